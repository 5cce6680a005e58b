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
/// Above this share of a core, connections leave. Two threads have smaller batches, so a thread that
/// still has pauses is faster alone.
const LOAD_HIGH: f64 = 0.97;
/// With more connections than this, all of them leave: their reads fill the batches of two client
/// threads, and consensus confirms each batch at once. With fewer, one leaves after each interval if it
/// has batches of its own. For single calls, the wake-ups cost more than the second core gains.
const FEW_CONNECTIONS: usize = 16;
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
    pub(super) fn must_leave(&self, now: Instant, has_batches: bool) -> bool {
        let admitted = self.admitted.load(Relaxed);
        self.is_closed()
            || self.sharing != Sharing::Always
                && match self.load.lock().excess(now, admitted, thread_cpu_time) {
                    Excess::None => false,
                    Excess::OneConnection => has_batches,
                    Excess::AllConnections => true,
                }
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
    /// Whether all connections must leave until then.
    sheds_all: bool,
}

/// What must leave the thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Excess {
    None,
    OneConnection,
    AllConnections,
}

impl Load {
    fn new(now: Instant, cpu_time: Duration) -> Self {
        Self { since: now, cpu_time, paused_until: now, sheds_all: false }
    }

    /// Returns [`Excess::OneConnection`] only once for each interval.
    fn excess(
        &mut self,
        now: Instant,
        admitted: usize,
        cpu_time: impl FnOnce() -> Duration,
    ) -> Excess {
        if self.sheds_all && now < self.paused_until {
            return Excess::AllConnections;
        }
        let elapsed = now.saturating_duration_since(self.since);
        if elapsed < LOAD_INTERVAL {
            return Excess::None;
        }
        let cpu_time = cpu_time();
        let is_high = cpu_time.saturating_sub(self.cpu_time) > elapsed.mul_f64(LOAD_HIGH);
        (self.since, self.cpu_time) = (now, cpu_time);
        if !is_high {
            return Excess::None;
        }
        self.paused_until = now + OVERLOAD_PAUSE;
        self.sheds_all = admitted > FEW_CONNECTIONS;
        if self.sheds_all { Excess::AllConnections } else { Excess::OneConnection }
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
        assert!(path.must_leave(now, false) && path.admit(now).is_none());
        drop(second);
        assert!(!path.must_leave(now, false) && path.admit(now).is_some());
    }

    #[tokio::test]
    async fn a_saturated_thread_sheds_one_connection_and_admits_none() {
        let path = path(Sharing::UntilBusy);
        let start = Instant::now();
        *path.load.lock() = Load::new(start, Duration::ZERO);
        let at = |ms| start + Duration::from_millis(ms);
        let excess = |ms, cpu_ms| {
            path.load.lock().excess(at(ms), FEW_CONNECTIONS, || Duration::from_millis(cpu_ms))
        };
        assert_eq!(excess(30, 27), Excess::None);
        assert_eq!(excess(60, 57), Excess::OneConnection);
        assert_eq!(excess(61, 58), Excess::None);
        assert!(path.admit(at(61)).is_none());
        assert!(path.admit(at(60) + OVERLOAD_PAUSE).is_some());
    }

    #[test]
    fn a_saturated_thread_sheds_all_of_many_connections() {
        let start = Instant::now();
        let mut load = Load::new(start, Duration::ZERO);
        let mut excess = |ms, admitted, cpu_ms| {
            let now = start + Duration::from_millis(ms);
            load.excess(now, admitted, || Duration::from_millis(cpu_ms))
        };
        let many = FEW_CONNECTIONS + 1;
        assert_eq!(excess(30, many, 27), Excess::None);
        assert_eq!(excess(60, many, 57), Excess::AllConnections);
        assert_eq!(excess(61, 1, 58), Excess::AllConnections);
        assert_eq!(excess(60 + OVERLOAD_PAUSE.as_millis() as u64, many, 60), Excess::None);
    }
}
