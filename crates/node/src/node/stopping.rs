//! Saves the state before a graceful stop, so that the next program replays no command that this one has applied.

use crate::node::Node;
use crate::port::{Action, Answer, RequestError, RequestToken};

impl Node {
    /// From now on, this member serves no client and applies no further batch.
    pub(super) fn prepare_stop(&mut self, token: RequestToken, actions: &mut Vec<Action>) {
        self.lifecycle.stop_requests.get_or_insert_default().push(token);
        self.requests.stop(actions);
    }

    /// Takes the last snapshot, and answers the requests for it.
    pub(super) fn advance_stop(&mut self, actions: &mut Vec<Action>) {
        if self.lifecycle.stop_requests.as_ref().is_none_or(Vec::is_empty) || self.applier.is_busy()
        {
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

    pub(super) fn answer_stop_requests(&mut self, answer: &Answer, actions: &mut Vec<Action>) {
        let tokens = self.lifecycle.stop_requests.iter_mut().flat_map(std::mem::take);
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
