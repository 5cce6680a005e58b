//! Keeps the events and the results of reads back until a majority has confirmed the state that they show (ADR 20).
//!
//! A read sees the newest state, which may be unconfirmed. So it runs at once, and only its result waits.

use crate::error::{CallError, unavailable};
use crate::feed::Feed;
use driftless_machine::internal::UnconfirmedState;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

/// How much of a member's state is confirmed.
#[derive(Default)]
pub(crate) struct Gate(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    /// The number of times that the state was replaced. Steps of different states say nothing about each other.
    generation: u64,
    /// The last confirmed step of this generation.
    confirmed: Option<u64>,
    /// The number of times that the waiting reads have failed.
    refusals: u64,
    /// The number of reads that have had to wait. It gives each its key in `waiting`.
    reads: u64,
    waiting: BTreeMap<u64, Waker>,
}

/// The result of a read, which must not be shown before its state is confirmed.
pub struct Provisional<T> {
    value: T,
    /// `None` if that state is confirmed.
    awaited: Option<AwaitedStep>,
}

pub(crate) struct AwaitedStep {
    gate: Arc<Gate>,
    key: u64,
    step: u64,
    refusals: u64,
}

/// The state after `step`, for the node.
struct StateAfter {
    gate: Arc<Gate>,
    feed: Arc<Feed>,
    generation: u64,
    step: u64,
}

impl Gate {
    /// The confirmation that a read of the state after `step` still needs. The caller has locked that state.
    pub(crate) fn awaited(self: &Arc<Self>, step: u64) -> Option<AwaitedStep> {
        let mut progress = self.0.lock();
        if progress.confirmed >= Some(step) {
            return None;
        }
        progress.reads += 1;
        let Progress { reads: key, refusals, .. } = *progress;
        Some(AwaitedStep { gate: self.clone(), key, step, refusals })
    }

    /// The current state, which is that after `step`.
    pub(crate) fn state(self: &Arc<Self>, feed: Arc<Feed>, step: u64) -> Box<dyn UnconfirmedState> {
        let generation = self.0.lock().generation;
        Box::new(StateAfter { gate: self.clone(), feed, generation, step })
    }

    /// Another state replaces the current one. The caller has locked it.
    pub(crate) fn replace_state(&self) {
        self.change(|progress| {
            progress.generation += 1;
            progress.confirmed = None;
            progress.refusals += 1;
        });
    }

    fn change(&self, change: impl FnOnce(&mut Progress)) {
        let mut progress = self.0.lock();
        change(&mut progress);
        let waiting = std::mem::take(&mut progress.waiting);
        drop(progress);
        waiting.into_values().for_each(Waker::wake);
    }
}

impl UnconfirmedState for StateAfter {
    fn confirm(&self) {
        self.gate.change(|progress| {
            if progress.generation == self.generation {
                progress.confirmed = Some(self.step);
                // With the lock, so that no snapshot restarts the feed in between.
                self.feed.advance(self.step);
            }
        });
    }

    fn refuse(&self) {
        self.gate.change(|progress| progress.refusals += 1);
    }
}

impl fmt::Debug for StateAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StateAfter").field(&self.step).finish()
    }
}

impl<T> Provisional<T> {
    pub(crate) fn new(value: T, awaited: Option<AwaitedStep>) -> Self {
        Self { value, awaited }
    }

    /// Changes the result. It still waits for the same state.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Provisional<U> {
        Provisional { value: change(self.value), awaited: self.awaited }
    }

    /// The result, if it need not wait.
    pub fn if_confirmed(self) -> Result<T, Self> {
        if self.awaited.is_none() { Ok(self.value) } else { Err(self) }
    }

    /// Waits for the confirmation, without a time limit.
    pub async fn confirmed(self) -> Result<T, CallError> {
        let Self { value, awaited } = self;
        if let Some(awaited) = awaited {
            poll_fn(|context| awaited.poll(context.waker())).await?;
        }
        Ok(value)
    }

    pub(crate) fn poll(&self, waker: &Waker) -> Poll<Result<(), CallError>> {
        self.awaited.as_ref().map_or(Poll::Ready(Ok(())), |awaited| awaited.poll(waker))
    }

    /// The result, although it may be unconfirmed.
    pub(crate) fn unchecked(&self) -> &T {
        &self.value
    }

    pub(crate) fn into_unchecked(self) -> T {
        self.value
    }
}

/// A result that depends on no state.
impl<T> From<T> for Provisional<T> {
    fn from(value: T) -> Self {
        Self::new(value, None)
    }
}

impl AwaitedStep {
    fn poll(&self, waker: &Waker) -> Poll<Result<(), CallError>> {
        let mut progress = self.gate.0.lock();
        if progress.refusals != self.refusals {
            return Poll::Ready(Err(unconfirmed_read()));
        }
        if progress.confirmed >= Some(self.step) {
            return Poll::Ready(Ok(()));
        }
        progress.waiting.insert(self.key, waker.clone());
        Poll::Pending
    }
}

impl Drop for AwaitedStep {
    fn drop(&mut self) {
        // A waker may own a task with another read, so it is dropped after the lock.
        let waker = self.gate.0.lock().waiting.remove(&self.key);
        drop(waker);
    }
}

/// The error of a read whose state was not confirmed.
pub fn unconfirmed_read() -> CallError {
    unavailable("no majority has confirmed the state of this member", false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_that_gives_up_leaves_no_waker() {
        let gate = Arc::<Gate>::default();
        let reads = [1, 2].map(|step| gate.awaited(step).unwrap());
        for read in reads.iter().chain(&reads) {
            assert!(read.poll(Waker::noop()).is_pending());
        }
        assert_eq!(gate.0.lock().waiting.len(), 2);

        drop(reads);
        assert!(gate.0.lock().waiting.is_empty());
    }
}
