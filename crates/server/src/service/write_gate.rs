//! New writes of this member's clients wait here while it has too little time for its watchers.
//!
//! Watch streams close the gate for a short time (`watch/pace.rs`), and it opens by itself. So a watcher whose
//! client stops reading cannot leave it closed.
//!
//! The gate closes and opens gradually. Watchers notice a write only some tenths of a second later, so all
//! waiting writes at once would become the next backlog.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// The oldest writes pass after each such interval.
const INTERVAL: Duration = Duration::from_millis(10);
/// The most intervals that are made up for at once.
const INTERVALS_MAX: f64 = 20.0;

/// Their number at first, and its factor for an interval while the gate is closed. It is at least 1, so writes
/// never stop.
const FIRST_WRITES: f64 = 32.0;
const CLOSING_FACTOR: f64 = 0.9;

/// The gate opens mostly by a fixed step, like the window of TCP. The factor matters only at high rates.
const OPENING_WRITES: f64 = 0.13;
const OPENING_FACTOR: f64 = 1.01;

#[derive(Debug, Default)]
pub(super) struct WriteGate {
    /// Set from the closing until no write waits any more. It changes only under the lock.
    is_in_use: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    closed_until: Option<Instant>,
    waiting: VecDeque<oneshot::Sender<()>>,
}

impl WriteGate {
    pub(super) fn is_open(&self) -> bool {
        !self.is_in_use.load(SeqCst)
    }

    pub(super) fn was_closed_since(&self, time: Instant) -> bool {
        !self.is_open() || self.state.lock().closed_until > Some(time)
    }

    pub(super) async fn pass(&self) {
        let (allow, allowed) = oneshot::channel();
        {
            let mut state = self.state.lock();
            if self.is_open() {
                return;
            }
            state.waiting.push_back(allow);
        }
        let _ = allowed.await;
    }

    pub(super) fn close_for(self: &Arc<Self>, time: Duration) {
        let mut state = self.state.lock();
        state.closed_until = state.closed_until.max(Some(Instant::now() + time));
        if !self.is_in_use.swap(true, SeqCst) {
            tokio::spawn(Arc::clone(self).admit_writes());
        }
    }

    /// Runs until the gate is open.
    async fn admit_writes(self: Arc<Self>) {
        let mut writes = FIRST_WRITES;
        loop {
            let began = Instant::now();
            sleep(INTERVAL).await;
            // A saturated thread returns late.
            let intervals = began.elapsed().div_duration_f64(INTERVAL).min(INTERVALS_MAX);
            let mut state = self.state.lock();
            let is_closed = state.closed_until > Some(Instant::now());
            writes = if is_closed {
                (writes * CLOSING_FACTOR.powf(intervals)).max(1.0)
            } else {
                // For each turn and not each interval, so a saturated thread opens the gate more slowly.
                writes * OPENING_FACTOR + OPENING_WRITES
            };
            let mut left = writes.max(intervals) as usize;
            while left > 0
                && let Some(write) = state.waiting.pop_front()
            {
                // It fails if the client has gone.
                left -= usize::from(write.send(()).is_ok());
            }
            if !is_closed && state.waiting.is_empty() {
                return self.is_in_use.store(false, SeqCst);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinSet;

    #[tokio::test(start_paused = true)]
    async fn writes_pass_in_order_slowly_while_the_gate_is_closed_and_ever_faster_afterwards() {
        let (gate, began) = (Arc::new(WriteGate::default()), Instant::now());
        gate.close_for(Duration::from_secs(2));
        gate.close_for(INTERVAL);
        let mut writes = JoinSet::new();
        for number in 0..10_000 {
            let gate = Arc::clone(&gate);
            writes.spawn(async move {
                gate.pass().await;
                (number, began.elapsed().as_secs())
            });
        }
        let mut passed = writes.join_all().await;
        passed.sort_unstable();
        assert!(passed.is_sorted_by_key(|(_, second)| second));
        let in_second = |second| passed.iter().filter(|write| write.1 == second).count();
        assert_eq!(in_second(1), 100);
        assert!((900..1_300).contains(&in_second(2)) && in_second(3) > 4_000);
        assert!(gate.is_open() && gate.was_closed_since(began));
        assert!(!gate.was_closed_since(Instant::now()));
    }
}
