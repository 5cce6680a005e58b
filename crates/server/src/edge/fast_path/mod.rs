//! The fast path: the consensus thread serves a connection itself, which saves two wake-ups for each
//! request. This module admits connections while the load of the thread (`load.rs`) allows it.
//! `http2/activity.rs` decides whether the calls of a connection are short enough.

mod load;

use load::{BATCH_CALLS_MIN, INTERVAL, Load, WRITER_DIVISOR};
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Messages of peers wait for one turn of each connection on the fast path.
const CONNECTIONS_MAX: usize = 256;

/// Which connections the consensus thread serves. It serves none while they delay consensus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    /// Several, even if they saturate it. With one core, another thread would gain nothing.
    Always,
    /// Several, until their batches keep it busy.
    UntilBusy,
    /// The same, but only while the member has a single connection.
    SingleClient,
}

/// The consensus thread, as connections see it.
pub(crate) struct FastPath {
    runtime: Handle,
    sharing: Sharing,
    /// The number of HTTP/2 connections, and of those on the fast path.
    open: AtomicUsize,
    admitted: AtomicUsize,
    load: Mutex<Load>,
}

/// The fast path's interface for one connection, which counts as open until this is dropped.
pub(super) struct Candidate {
    path: Arc<FastPath>,
    /// Client threads lock the load only this rarely, so that they do not compete for it.
    next_report: Instant,
    next_attempt: Instant,
    /// Whether the connection may have written since its last report.
    is_writer: bool,
}

/// The short calls that a turn of a connection has started.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TurnCalls {
    pub(super) count: usize,
    pub(super) may_write: bool,
}

/// Counts a connection as admitted until it is dropped.
pub(super) struct Admission(Arc<FastPath>);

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
    pub(super) fn open(self: Arc<Self>, now: Instant) -> Candidate {
        self.open.fetch_add(1, Relaxed);
        Candidate { path: self, next_report: now, next_attempt: now, is_writer: false }
    }

    fn has_too_many_clients(&self) -> bool {
        self.sharing == Sharing::SingleClient && self.open.load(Relaxed) > 1
    }
}

impl Candidate {
    /// Reports a turn of the connection, on whichever thread.
    pub(super) fn report_turn(&mut self, now: Instant, calls: TurnCalls) {
        self.is_writer |= calls.may_write;
        let is_relevant = self.path.sharing != Sharing::Always && !self.path.has_too_many_clients();
        if is_relevant && calls.count >= BATCH_CALLS_MIN && now >= self.next_report {
            self.next_report = now + INTERVAL;
            let divisor = if std::mem::take(&mut self.is_writer) { WRITER_DIVISOR } else { 1 };
            self.path.load.lock().add_batch(now, calls.count / divisor);
        }
    }

    /// Admits the connection, if the thread has time for it.
    pub(super) fn admit(&mut self, now: Instant) -> Option<Admission> {
        if now < self.next_attempt || self.path.has_too_many_clients() {
            return None;
        }
        self.next_attempt = now + INTERVAL;
        if self.path.load.lock().is_shedding(now) {
            return None;
        }
        let add = |count| (count < CONNECTIONS_MAX).then_some(count + 1);
        self.path.admitted.fetch_update(Relaxed, Relaxed, add).ok()?;
        Some(Admission(Arc::clone(&self.path)))
    }
}

impl Drop for Candidate {
    fn drop(&mut self) {
        self.path.open.fetch_sub(1, Relaxed);
    }
}

impl Admission {
    /// The runtime of the consensus thread.
    pub(super) fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    /// Whether the connection must leave. To be called on the consensus thread, before each turn.
    pub(super) fn has_ended(&self, now: Instant) -> bool {
        let (needs_probe, is_shedding) = {
            let mut load = self.0.load.lock();
            (load.measure(now, thread_cpu_time), load.is_shedding(now))
        };
        if needs_probe {
            // A new task waits for all that are ready, like the message of a peer.
            let path = Arc::clone(&self.0);
            self.0.runtime.spawn(async move { path.load.lock().end_probe() });
        }
        is_shedding || self.0.has_too_many_clients()
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.0.admitted.fetch_sub(1, Relaxed);
    }
}

/// Unlike elapsed time, this excludes waiting for a core, against which another thread does not help.
fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(sharing: Sharing) -> (Arc<FastPath>, Instant) {
        let (path, start) = (Arc::new(FastPath::new(sharing)), Instant::now());
        *path.load.lock() = Load::new(start, thread_cpu_time());
        (path, start)
    }

    fn reads(count: usize) -> TurnCalls {
        TurnCalls { count, may_write: false }
    }

    /// Uses the CPU for two intervals. Returns a time at which the thread appears saturated.
    fn work(since: Instant) -> Instant {
        let until = thread_cpu_time() + 2 * INTERVAL;
        while thread_cpu_time() < until {}
        since + INTERVAL
    }

    #[tokio::test]
    async fn the_number_of_connections_is_limited() {
        let (path, now) = path(Sharing::Always);
        let admit = || Arc::clone(&path).open(now).admit(now);
        let mut admitted: Vec<_> = (0..1_000).filter_map(|_| admit()).collect();
        assert_eq!(admitted.len(), CONNECTIONS_MAX);
        admitted.pop();
        assert!(admit().is_some());
    }

    #[tokio::test]
    async fn a_second_connection_closes_the_path_for_a_single_client() {
        let (path, now) = path(Sharing::SingleClient);
        let mut first = Arc::clone(&path).open(now);
        let admission = first.admit(now).unwrap();
        let mut second = path.open(now);
        assert!(admission.has_ended(now) && second.admit(now).is_none());
        drop(second);
        assert!(!admission.has_ended(now) && first.admit(now + INTERVAL).is_some());
    }

    #[tokio::test]
    async fn batches_leave_a_busy_thread_if_there_is_another_core() {
        for (sharing, may_write, calls, leaves) in [
            (Sharing::UntilBusy, false, BATCH_CALLS_MIN, true),
            (Sharing::UntilBusy, true, BATCH_CALLS_MIN * WRITER_DIVISOR, true),
            (Sharing::UntilBusy, true, BATCH_CALLS_MIN * WRITER_DIVISOR - 1, false),
            (Sharing::Always, false, BATCH_CALLS_MIN, false),
        ] {
            let (path, start) = path(sharing);
            let mut connections: Vec<_> = (0..64).map(|_| Arc::clone(&path).open(start)).collect();
            let admission = connections[0].admit(start).unwrap();
            let now = work(start);
            for connection in &mut connections {
                connection.report_turn(now, TurnCalls { count: 1, may_write });
                connection.report_turn(now, reads(calls));
            }
            assert_eq!(admission.has_ended(now), leaves, "{sharing:?}, {calls} calls");
            assert_eq!(connections[1].admit(now).is_none(), leaves);
        }
    }

    #[tokio::test]
    async fn small_batches_do_not_count() {
        let (path, start) = path(Sharing::UntilBusy);
        let admission = Arc::clone(&path).open(start).admit(start).unwrap();
        let now = work(start);
        for _ in 0..CONNECTIONS_MAX {
            Arc::clone(&path).open(start).report_turn(now, reads(BATCH_CALLS_MIN - 1));
        }
        assert!(!admission.has_ended(now));
    }

    #[tokio::test]
    async fn successive_batches_of_one_connection_are_not_added() {
        let (path, start) = path(Sharing::UntilBusy);
        let mut connection = path.open(start);
        let admission = connection.admit(start).unwrap();
        let now = work(start);
        (0..64).for_each(|_| connection.report_turn(now, reads(BATCH_CALLS_MIN)));
        assert!(!admission.has_ended(now));
    }

    #[tokio::test]
    async fn connections_leave_if_another_task_waits_for_long() {
        for lets_others_run in [true, false] {
            let (path, start) = path(Sharing::Always);
            let admission = path.open(start).admit(start).unwrap();
            assert!(!admission.has_ended(start + INTERVAL));
            if lets_others_run {
                tokio::task::yield_now().await;
            }
            assert_eq!(admission.has_ended(work(start + INTERVAL)), !lets_others_run);
        }
    }
}
