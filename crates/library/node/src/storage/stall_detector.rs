//! Detects from the times of events whether the disk has stalled, and whether the process was
//! paused.

use driftless_raft::{Index, Role, Ticket, Time};
use std::collections::VecDeque;

#[cfg(test)]
mod tests;

/// The disk has stalled if it does not respond within an election timeout divided by this number.
/// A leader then has time to hand over, if that helps, before the others miss its heartbeats.
const STALLED_AFTER: u64 = 2;
/// A leader gives up if it waits this many times as long for a record as its followers did. With equal
/// disks, the factor can be two or three, because the record may wait for earlier syncs.
const SLOWER_BY: u64 = 4;
/// The process was paused if a deadline is handled too late by more than an election timeout
/// divided by this number.
const PAUSED_AFTER: u64 = 4;

#[derive(Debug)]
pub(crate) struct StallDetector {
    election_timeout_us: u64,
    /// The records that were handed to the log and are not durable yet.
    pending: VecDeque<Pending>,
    is_stalled: bool,
    /// Whether this member has given up the right to lead in the current stall.
    has_given_up: bool,
    reviewed_at: Time,
    /// How long the disk took for the last record.
    last_took_us: u64,
    last_event: Option<Time>,
    /// When the process continued after a pause.
    resumed_at: Option<Time>,
}

#[derive(Debug)]
struct Pending {
    ticket: Ticket,
    submitted: Time,
    /// Its last entry. A record without entries says nothing about the followers.
    last: Option<Index>,
    /// Set once the followers have stored that entry.
    gives_up_at: Option<Time>,
}

impl StallDetector {
    pub(crate) fn new(election_timeout_us: u64) -> Self {
        Self {
            election_timeout_us,
            pending: VecDeque::new(),
            is_stalled: false,
            has_given_up: false,
            reviewed_at: Time(0),
            last_took_us: 0,
            last_event: None,
            resumed_at: None,
        }
    }

    /// A record was handed to the log, with its last entry if it has entries.
    pub(crate) fn submitted(&mut self, ticket: Ticket, now: Time, last: Option<Index>) {
        self.pending.push_back(Pending { ticket, submitted: now, last, gives_up_at: None });
    }

    /// The record with this ticket is durable, and all records before it.
    pub(crate) fn completed(&mut self, ticket: Ticket, now: Time) {
        while let Some(oldest) = self.pending.front().filter(|oldest| oldest.ticket <= ticket) {
            self.last_took_us = now.since(oldest.submitted);
            self.pending.pop_front();
        }
    }

    /// When to call [`Self::update`] and [`Self::gives_up`].
    pub(crate) fn deadline(&self, role: Role) -> Option<Time> {
        let stalls_at =
            self.pending.front()?.submitted.after(self.election_timeout_us / STALLED_AFTER);
        let review_at = self.review_at().filter(|_| self.is_stalled || role == Role::Leader);
        review_at.into_iter().chain((!self.is_stalled).then_some(stalls_at)).min()
    }

    /// A leader looks at its followers this often while it waits, to learn how long their disks take.
    fn review_interval_us(&self) -> u64 {
        (self.election_timeout_us / STALLED_AFTER / SLOWER_BY).max(1)
    }

    fn review_at(&self) -> Option<Time> {
        let oldest = self.pending.front().filter(|_| !self.has_given_up)?;
        Some(oldest.submitted.max(self.reviewed_at).after(self.review_interval_us()))
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled
    }

    /// Whether another member should lead until the disk responds.
    pub(crate) fn has_given_up(&self) -> bool {
        self.has_given_up
    }

    pub(crate) fn last_took_us(&self) -> u64 {
        self.last_took_us
    }

    /// Returns whether the disk is stalled, if that has changed since the last call.
    pub(crate) fn update(&mut self, now: Time) -> Option<bool> {
        let waited_us = self.pending.front().map(|oldest| now.since(oldest.submitted));
        let is_stalled = waited_us >= Some(self.election_timeout_us / STALLED_AFTER);
        if std::mem::replace(&mut self.is_stalled, is_stalled) == is_stalled {
            return None;
        }
        self.has_given_up = false;
        Some(is_stalled)
    }

    /// Returns true once in a stall, when another member should lead. `is_stored` says whether enough followers have
    /// an entry to elect a leader.
    ///
    /// If all disks are slow, an election only adds to the pause, and stops reads and renewals.
    pub(crate) fn gives_up(
        &mut self,
        now: Time,
        role: Role,
        is_stored: impl Fn(Index) -> bool,
    ) -> bool {
        if self.review_at().is_some_and(|at| at <= now) {
            self.review(now, is_stored);
        }
        if !self.is_stalled || self.has_given_up {
            return false;
        }
        self.has_given_up = match role {
            Role::Leader => {
                self.pending.iter().any(|record| record.gives_up_at.is_some_and(|at| at <= now))
            }
            // It asks for no vote before its disk responds, and the others may be as slow.
            Role::Candidate => false,
            Role::Follower | Role::PreCandidate => true,
        };
        self.has_given_up
    }

    /// Notes the records that the followers have stored since the last review.
    fn review(&mut self, now: Time, is_stored: impl Fn(Index) -> bool) {
        self.reviewed_at = now;
        let interval_us = self.review_interval_us();
        let mut behind_us = 0;
        for record in self.pending.iter_mut().filter(|record| record.gives_up_at.is_none()) {
            let Some(last) = record.last else { continue };
            if !is_stored(last) {
                behind_us = now.since(record.submitted);
                break;
            }
            let took_us = now.since(record.submitted).max(interval_us);
            record.gives_up_at = Some(record.submitted.after(SLOWER_BY * took_us));
        }
        // The disks of the followers may have stalled a moment after this one.
        for record in &mut self.pending {
            if let Some(at) = &mut record.gives_up_at {
                *at = record.submitted.after(SLOWER_BY * behind_us).max(*at);
            }
        }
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
