//! The calls that macOS and other Unix systems use in place of the calls in `linux.rs`.

use rustix::time::{ClockId, clock_gettime};
use socket2::Socket;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The time since some fixed moment. On macOS, this clock continues while the machine sleeps
/// (clock_gettime(3)). On other systems, it may stop.
pub(crate) fn uptime() -> Duration {
    static LATEST_NS: AtomicU64 = AtomicU64::new(0);
    let reading = clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default();
    latest_of(reading, &LATEST_NS)
}

/// The latest of all readings. macOS derives its monotonic clock from the wall clock, so a reading can
/// be some microseconds earlier than the previous one.
fn latest_of(reading: Duration, latest_ns: &AtomicU64) -> Duration {
    let previous_ns = latest_ns.fetch_max(reading.as_nanos() as u64, Ordering::Relaxed);
    reading.max(Duration::from_nanos(previous_ns))
}

/// Does nothing. Only Linux takes this hint.
pub(crate) fn drop_cache(_file: &File, _offset: u64) {}

/// The system's own limit applies, so a connection to a failed machine stays open for longer.
#[expect(clippy::unnecessary_wraps, reason = "the call of Linux can fail")]
pub(crate) fn limit_retransmission(_socket: &Socket, _limit: Duration) -> io::Result<()> {
    Ok(())
}

/// An open directory has no other path than its own.
pub(super) fn short_path(_directory: &File) -> io::Result<PathBuf> {
    let text = "the path is too long for a Unix socket: use a path of at most 90 bytes";
    Err(io::Error::new(io::ErrorKind::InvalidFilename, text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Type};
    use std::io::Write as _;
    use std::time::Instant;

    #[test]
    fn the_clock_is_not_slower_than_the_timers() {
        let (before, started) = (uptime(), Instant::now());
        std::thread::sleep(Duration::from_millis(20));
        let elapsed = started.elapsed();
        // The clock of macOS counts whole microseconds, and the system may adjust its rate.
        assert!(uptime() + Duration::from_millis(1) >= before + elapsed);
    }

    #[test]
    fn the_clock_stands_still_while_its_source_is_behind() {
        let latest_ns = AtomicU64::new(0);
        let read = |micros| latest_of(Duration::from_micros(micros), &latest_ns).as_micros();
        assert_eq!([20, 10, 15, 21].map(read), [20, 20, 20, 21]);
    }

    #[test]
    fn files_and_sockets_work_without_the_hints() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"data").unwrap();
        drop_cache(&file, 0);
        assert_eq!(file.metadata().unwrap().len(), 4);
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        limit_retransmission(&socket, Duration::from_secs(5)).unwrap();
    }

    #[test]
    fn a_path_that_is_too_long_for_a_socket_is_explained() {
        let error = short_path(&File::open(".").unwrap()).unwrap_err();
        assert!(error.to_string().contains("too long for a Unix socket"), "{error}");
    }
}
