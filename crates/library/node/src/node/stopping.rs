//! Saves the state before a graceful stop, so that the next program replays no command that this one has applied.
//!
//! A stopping member first *drains*: it stores no further command, and applies those that it has. So if all members stop
//! at once, each acknowledged command is in the snapshots of a majority, whose state wins after the restart.

use crate::Node;
use crate::port::{Action, Answer, RequestError, RequestToken};
use crate::timekeeper::tick_in;
use driftless_codec::{Entry, EntryKind};
use driftless_raft::{Message, Time};

/// The draining ends after this number of heartbeat intervals, because the last entries may never be committed.
const DRAIN_HEARTBEATS_MAX: u64 = 3;

/// A graceful stop that has begun.
#[derive(Debug)]
pub(crate) struct Stopping {
    /// The requests that wait for the last snapshot.
    requests: Vec<RequestToken>,
    /// `None` once the member applies no further batch.
    pub(crate) drains_until: Option<Time>,
}

impl Node {
    /// From now on, this member serves no client.
    pub(crate) fn prepare_stop(
        &mut self,
        now: Time,
        token: RequestToken,
        actions: &mut Vec<Action>,
    ) {
        let drain_us = DRAIN_HEARTBEATS_MAX * self.options.raft.heartbeat_interval_us;
        let begun = Stopping { requests: Vec::new(), drains_until: Some(now.after(drain_us)) };
        self.lifecycle.stopping.get_or_insert(begun).requests.push(token);
        self.requests.stop(actions);
    }

    /// Removes the entries that this stopping member lacks from an append, if they would change the state. Returns
    /// whether the rest of the message is of use. Otherwise, a response would only make the leader repeat it at once.
    pub(crate) fn refuse_new_commands(
        &self,
        message: &mut Message,
        entries: &mut Vec<Entry>,
    ) -> bool {
        let held = self.held_entries(message, entries);
        let changes_state =
            |entry: &Entry| entry.kind == EntryKind::Command || tick_in(entry).is_some();
        if !entries[held..].iter().any(changes_state) {
            return true;
        }
        Self::shorten_append(message, entries, held);
        matches!(message, Message::Append { leader_commit, .. } if *leader_commit > self.raft.commit_index())
    }

    /// Ends the draining, takes the last snapshot, and answers the requests for it.
    pub(crate) fn advance_stop(&mut self, now: Time, actions: &mut Vec<Action>) {
        let Some(stopping) = &mut self.lifecycle.stopping else { return };
        if let Some(until) = stopping.drains_until {
            if now < until && self.applier.applied().index < self.raft.last().index {
                return;
            }
            stopping.drains_until = None;
            // The followers may be draining too.
            self.send_held_notices(actions);
        }

        let has_requests =
            self.lifecycle.stopping.as_ref().is_some_and(|it| !it.requests.is_empty());
        if !has_requests || self.applier.is_busy() {
            return;
        }
        if !self.has_state_to_save() {
            self.answer_stop_requests(&Answer::Changed, actions);
        } else if self.snapshots.has_failed() {
            self.answer_stop_requests(&Answer::Refused(RequestError::Stopped), actions);
        } else if !self.snapshots.is_demanded() {
            self.demand_snapshot(actions);
        }
    }

    pub(crate) fn answer_stop_requests(&mut self, answer: &Answer, actions: &mut Vec<Action>) {
        let tokens =
            self.lifecycle.stopping.iter_mut().flat_map(|it| std::mem::take(&mut it.requests));
        actions.extend(tokens.map(|token| Action::Answer { token, answer: answer.clone() }));
    }

    /// A member that has not served, or whose state is known to be wrong, leaves its log to the next program.
    fn has_state_to_save(&self) -> bool {
        self.lifecycle.last_change.is_some_and(|entry| !self.snapshots.covers(entry))
            && self.comparer.knows_dispute()
            && !self.has_unproven_replay()
            && !self.differs(self.raft.id())
            && !self.storage.repair.lacks_snapshot()
            && !self.is_witness()
    }
}
