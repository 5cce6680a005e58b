//! The fast path: the consensus thread serves a connection itself, which saves two wake-ups for each
//! request. This module decides whether the thread has time for that. `http2/activity.rs` decides
//! whether the calls of a connection are short enough.

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Messages of peers wait for one turn of each connection on the fast path.
const CONNECTIONS_MAX: usize = 64;
/// The load of the thread is measured over this time.
const LOAD_INTERVAL: Duration = Duration::from_millis(30);
/// Above this share of a core, one connection leaves after each interval. Two threads have smaller
/// batches, so a thread that still has pauses is faster alone.
const LOAD_HIGH: f64 = 0.97;
/// After an interval with a high load, no connection is admitted for this long.
const OVERLOAD_PAUSE: Duration = Duration::from_millis(500);

/// Which connections the consensus thread serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// Several, whatever its load. With one core, another thread would gain nothing.
    Always,
    /// Several, until it is saturated.
    UntilBusy,
    /// One that is the only connection of the member, until the thread is saturated.
    SingleClient,
}

/// The consensus thread, as connections see it.
pub(crate) struct FastPath {
    pub(super) runtime: Handle,
    sharing: Sharing,
    /// The number of HTTP/2 connections, and of those on the fast path.
    open: AtomicUsize,
    admitted: AtomicUsize,
    load: Mutex<Load>,
}

/// Counts a connection as open, or as admitted, until it is dropped.
pub(super) struct Counted {
    path: Arc<FastPath>,
    counter: fn(&FastPath) -> &AtomicUsize,
}

impl FastPath {
    /// The fast path on the current runtime, which runs consensus.
    pub(crate) fn new(sharing: Sharing) -> Self {
        Self {
            runtime: Handle::current(),
            sharing,
            open: AtomicUsize::new(0),
            admitted: AtomicUsize::new(0),
            load: Mutex::new(Load::new(Instant::now(), thread_cpu_time())),
        }
    }

    /// Registers a new connection.
    pub(super) fn open(self: &Arc<Self>) -> Counted {
        self.open.fetch_add(1, Relaxed);
        Counted { path: Arc::clone(self), counter: |path| &path.open }
    }

    /// Admits a connection, if the thread has time for it.
    pub(super) fn admit(self: &Arc<Self>, now: Instant) -> Option<Counted> {
        if self.is_closed() || now < self.load.lock().paused_until {
            return None;
        }
        let add = |count| (count < CONNECTIONS_MAX).then_some(count + 1);
        self.admitted.fetch_update(Relaxed, Relaxed, add).ok()?;
        Some(Counted { path: Arc::clone(self), counter: |path| &path.admitted })
    }

    /// Whether the calling connection must leave. To be called on the consensus thread.
    pub(super) fn must_leave(&self, now: Instant) -> bool {
        self.is_closed()
            || self.sharing != Sharing::Always && self.load.lock().is_high(now, thread_cpu_time)
    }

    fn is_closed(&self) -> bool {
        self.sharing == Sharing::SingleClient && self.open.load(Relaxed) > 1
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        (self.counter)(&self.path).fetch_sub(1, Relaxed);
    }
}

/// The load of the consensus thread.
struct Load {
    /// The start of the current interval, and the CPU time of the thread then.
    since: Instant,
    cpu_time: Duration,
    paused_until: Instant,
}

impl Load {
    fn new(now: Instant, cpu_time: Duration) -> Self {
        Self { since: now, cpu_time, paused_until: now }
    }

    /// Returns true once after each interval with a high load.
    fn is_high(&mut self, now: Instant, cpu_time: impl FnOnce() -> Duration) -> bool {
        let elapsed = now.saturating_duration_since(self.since);
        if elapsed < LOAD_INTERVAL {
            return false;
        }
        let cpu_time = cpu_time();
        let is_high = cpu_time.saturating_sub(self.cpu_time) > elapsed.mul_f64(LOAD_HIGH);
        (self.since, self.cpu_time) = (now, cpu_time);
        if is_high {
            self.paused_until = now + OVERLOAD_PAUSE;
        }
        is_high
    }
}

/// Unlike elapsed time, this excludes waiting for a core, against which another thread does not help.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(sharing: Sharing) -> Arc<FastPath> {
        Arc::new(FastPath::new(sharing))
    }

    #[tokio::test]
    async fn the_number_of_connections_is_limited() {
        let path = path(Sharing::Always);
        let mut admitted: Vec<_> = (0..100).filter_map(|_| path.admit(Instant::now())).collect();
        assert_eq!(admitted.len(), CONNECTIONS_MAX);
        admitted.pop();
        assert!(path.admit(Instant::now()).is_some());
    }

    #[tokio::test]
    async fn a_second_connection_closes_the_path_for_a_single_client() {
        let path = path(Sharing::SingleClient);
        let now = path.load.lock().since;
        let _first = path.open();
        let second = path.open();
        assert!(path.must_leave(now) && path.admit(now).is_none());
        drop(second);
        assert!(!path.must_leave(now) && path.admit(now).is_some());
    }

    #[tokio::test]
    async fn a_saturated_thread_sheds_one_connection_and_admits_none() {
        let path = path(Sharing::UntilBusy);
        let start = Instant::now();
        *path.load.lock() = Load::new(start, Duration::ZERO);
        let at = |ms| start + Duration::from_millis(ms);
        let is_high =
            |ms, cpu_ms| path.load.lock().is_high(at(ms), || Duration::from_millis(cpu_ms));
        assert!(!is_high(30, 27));
        assert!(is_high(60, 57));
        assert!(!is_high(61, 58));
        assert!(path.admit(at(61)).is_none());
        assert!(path.admit(at(60) + OVERLOAD_PAUSE).is_some());
    }
}
