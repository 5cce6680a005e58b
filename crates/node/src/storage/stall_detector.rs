//! Detects from the times of events whether the disk has stalled, and whether the process was
//! paused.

use driftless_raft::{Index, Ticket, Time};
use std::collections::VecDeque;

#[cfg(test)]
mod tests;

/// The disk has stalled if it does not respond within an election timeout divided by this number.
/// A leader then has time to hand over, if that helps, before the others miss its heartbeats.
const STALLED_AFTER: u64 = 2;
/// A follower keeps up if it has stored the entries that are older than an election timeout divided
/// by this number. A stalled leader checks its followers at the same interval.
const KEEPS_UP_WITHIN: u64 = 4;
/// After this many election timeouts, a stalled leader gives up in any case. Its followers may be
/// behind only because they need entries from its disk.
const STALLED_TIMEOUTS_MAX: u64 = 5;
/// The process was paused if a deadline is handled too late by more than an election timeout
/// divided by this number.
const PAUSED_AFTER: u64 = 4;

#[derive(Debug)]
pub(crate) struct StallDetector {
    election_timeout_us: u64,
    /// The records that were handed to the log and are not durable yet.
    pending: VecDeque<Pending>,
    is_stalled: bool,
    /// Set while the disk stalls and this member has not given up the right to lead.
    review: Option<Review>,
    last_event: Option<Time>,
    /// When the process continued after a pause.
    resumed_at: Option<Time>,
}

#[derive(Debug)]
struct Pending {
    ticket: Ticket,
    submitted: Time,
    /// The last entry of the log at that time.
    last: Index,
}

/// The next decision whether a stalled member gives up.
#[derive(Debug)]
struct Review {
    at: Time,
    /// Whether the followers did not keep up at the previous one.
    was_common: bool,
}

impl StallDetector {
    pub(crate) fn new(election_timeout_us: u64) -> Self {
        Self {
            election_timeout_us,
            pending: VecDeque::new(),
            is_stalled: false,
            review: None,
            last_event: None,
            resumed_at: None,
        }
    }

    /// A record was handed to the log, whose last entry is then `last`.
    pub(crate) fn submitted(&mut self, ticket: Ticket, now: Time, last: Index) {
        self.pending.push_back(Pending { ticket, submitted: now, last });
    }

    /// The record with this ticket is durable, and all records before it.
    pub(crate) fn completed(&mut self, ticket: Ticket) {
        while self.pending.front().is_some_and(|oldest| oldest.ticket <= ticket) {
            self.pending.pop_front();
        }
    }

    /// When the disk counts as stalled if it does not respond before, or when to review a stall.
    pub(crate) fn deadline(&self) -> Option<Time> {
        if self.is_stalled {
            return self.review.as_ref().map(|review| review.at);
        }
        Some(self.pending.front()?.submitted.after(self.election_timeout_us / STALLED_AFTER))
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    fn has_waited(&self, now: Time, for_us: u64) -> bool {
        self.pending.front().is_some_and(|oldest| now.since(oldest.submitted) >= for_us)
    }

    /// Returns whether the disk is stalled, if that has changed since the last call.
    pub(crate) fn update(&mut self, now: Time) -> Option<bool> {
        let is_stalled = self.has_waited(now, self.election_timeout_us / STALLED_AFTER);
        if std::mem::replace(&mut self.is_stalled, is_stalled) == is_stalled {
            return None;
        }
        self.review = is_stalled.then_some(Review { at: now, was_common: false });
        Some(is_stalled)
    }

    /// Returns true once in a stall, when another member should lead. `is_stored` says whether
    /// enough other members have an entry.
    ///
    /// If all disks stall, an election only adds to the pause. At the end of such a stall, one disk is
    /// the first to respond. So the followers must then keep up in two reviews.
    pub(crate) fn gives_up(&mut self, now: Time, is_stored: impl FnOnce(Index) -> bool) -> bool {
        let Some(review) = self.review.take_if(|review| review.at <= now) else { return false };
        let within_us = self.election_timeout_us / KEEPS_UP_WITHIN;
        let older = self.pending.iter().take_while(|it| now.since(it.submitted) >= within_us);
        let keeps_up = older.last().is_none_or(|newest| is_stored(newest.last));
        let gives_up = keeps_up && !review.was_common
            || self.has_waited(now, STALLED_TIMEOUTS_MAX * self.election_timeout_us);
        if !gives_up {
            self.review = Some(Review { at: now.after(within_us.max(1)), was_common: !keeps_up });
        }
        gives_up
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
