//! Detects from the times of events whether the disk has stalled, and whether the process was
//! paused.

use driftless_raft::{Input, Ticket, Time};
use std::collections::VecDeque;

#[cfg(test)]
mod tests;

/// The disk has stalled if it does not respond within an election timeout divided by this number.
/// A leader then has time to hand over before the others miss its heartbeats.
const STALLED_AFTER: u64 = 2;
/// The process was paused if a deadline is handled too late by more than an election timeout
/// divided by this number.
const PAUSED_AFTER: u64 = 4;

#[derive(Debug)]
pub(crate) struct StallDetector {
    election_timeout_us: u64,
    /// Records that were handed to the log and are not durable yet, and when.
    pending: VecDeque<(Ticket, Time)>,
    is_stalled: bool,
    last_event: Option<Time>,
    /// When the process continued after a pause.
    resumed_at: Option<Time>,
}

impl StallDetector {
    pub(crate) fn new(election_timeout_us: u64) -> Self {
        Self {
            election_timeout_us,
            pending: VecDeque::new(),
            is_stalled: false,
            last_event: None,
            resumed_at: None,
        }
    }

    /// A record was handed to the log.
    pub(crate) fn submitted(&mut self, ticket: Ticket, now: Time) {
        self.pending.push_back((ticket, now));
    }

    /// The record with this ticket is durable, and all records before it.
    pub(crate) fn completed(&mut self, ticket: Ticket) {
        while self.pending.front().is_some_and(|(submitted, _)| *submitted <= ticket) {
            self.pending.pop_front();
        }
    }

    /// When the disk counts as stalled, if it does not respond before.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let (_, submitted) = self.pending.front().filter(|_| !self.is_stalled)?;
        Some(submitted.after(self.election_timeout_us / STALLED_AFTER))
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Returns the input for the algorithm if the disk has stalled or recovered since the last
    /// call.
    pub(crate) fn disk(&mut self, now: Time) -> Option<Input> {
        let after = self.election_timeout_us / STALLED_AFTER;
        let is_stalled = self.pending.front().is_some_and(|(_, at)| now.since(*at) >= after);
        let has_changed = std::mem::replace(&mut self.is_stalled, is_stalled) != is_stalled;
        let input = if is_stalled { Input::DiskStalled } else { Input::DiskRecovered };
        has_changed.then_some(input)
    }

    /// Whether the process was paused before the event at `now`. `deadline` returns when the node
    /// wanted to be woken.
    pub(crate) fn was_paused(
        &mut self,
        now: Time,
        deadline: impl FnOnce() -> Option<Time>,
    ) -> bool {
        let after = self.election_timeout_us / PAUSED_AFTER;
        let last_event = self.last_event.replace(now);
        // Mostly, the last event was a moment ago.
        let was_silent = last_event.is_some_and(|last| now.since(last) > after);
        let paused = was_silent && deadline().is_some_and(|deadline| now.since(deadline) > after);
        if paused {
            self.resumed_at = Some(now);
        }
        paused
    }

    /// Whether a message that arrives now may have waited while the process was paused.
    pub(crate) fn has_just_resumed(&self, now: Time) -> bool {
        let after = self.election_timeout_us / PAUSED_AFTER;
        self.resumed_at.is_some_and(|at| now.since(at) < after)
    }
}
