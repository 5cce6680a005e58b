//! The calls that only Linux has. `portable.rs` has the same functions for other Unix systems.

use rustix::fs::{Advice, fadvise};
use rustix::time::{ClockId, clock_gettime};
use socket2::Socket;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::time::Duration;

/// The time since some fixed moment, including the time during which the machine was suspended.
pub(crate) fn uptime() -> Duration {
    clock_gettime(ClockId::Boottime).try_into().unwrap_or_default()
}

/// From `offset` on, removes the clean pages of a file from the page cache, and starts to write the dirty pages.
pub(crate) fn drop_cache(file: &File, offset: u64) {
    let _ = fadvise(file, offset, None, Advice::DontNeed);
}

/// Closes the connection if sent data stays unacknowledged for this long.
pub(crate) fn limit_retransmission(socket: &Socket, limit: Duration) -> io::Result<()> {
    socket.set_tcp_user_timeout(Some(limit))
}

/// A short path of an open directory, which is valid while the directory stays open.
#[expect(clippy::unnecessary_wraps, reason = "other systems have no such path")]
pub(super) fn short_path(directory: &File) -> io::Result<PathBuf> {
    Ok(format!("/proc/self/fd/{}", directory.as_raw_fd()).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::configure_socket;
    use crate::net::listen::PeerListener;
    use socket2::SockRef;

    /// The kernel's uptime also includes suspended time. (On a machine that was suspended
    /// since its start, other clocks differ from it.)
    #[test]
    fn the_clock_advances_during_suspend() {
        let before = uptime();
        let text = std::fs::read_to_string("/proc/uptime").unwrap();
        let after = uptime();
        let seconds: f64 = text.split(' ').next().unwrap().parse().unwrap();
        // The uptime is given in hundredths of a second, rounded down.
        let (from, until) = (before.as_secs_f64() - 0.011, after.as_secs_f64() + 0.001);
        assert!((from..until).contains(&seconds), "{seconds} is not in {from} to {until}");
    }

    /// TCP keepalive sends no probes while data is unacknowledged, so this needs the user timeout.
    #[tokio::test]
    async fn unacknowledged_data_times_out_within_five_seconds() {
        let listener = PeerListener::bind("127.0.0.1:0", None).unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr()).await.unwrap();
        configure_socket(&stream).unwrap();
        let limit = SockRef::from(&stream).tcp_user_timeout().unwrap();
        assert!(limit.is_some_and(|limit| limit <= Duration::from_secs(5)), "{limit:?}");
    }
}
