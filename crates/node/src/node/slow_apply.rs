//! Hands over the leadership while the state machine does not finish a batch.
//! `membership/slow_apply.rs` decides when.

use crate::node::Node;
use crate::port::{Action, Report};
use driftless_codec::internal::{ApplyProbe, PeerMessage};
use driftless_raft::{Input, Moment, NodeId, Role, Time};

impl Node {
    /// Measures the time of the current batch. As leader, asks the voters about a slow batch.
    pub(super) fn watch_apply(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let (now, me) = (moment.now, self.raft.id());
        let after = self.applier.is_busy().then(|| self.applier.applied().index);
        self.slow_apply.observe(now, after, self.raft.role() == Role::Leader);
        if self.slow_apply_deadline().is_some_and(|deadline| deadline <= now) {
            self.slow_apply.asked(now);
            // Members cut their batches differently. A voter that has applied only a part of this
            // batch may be about to begin the slow command.
            let question = PeerMessage::ApplyProbe(ApplyProbe::Question(self.applier.last_begun()));
            let members = self.raft.membership();
            for &voter in members.voters.iter().filter(|id| **id != me && members.may_lead(**id)) {
                self.peers.send_message(voter, &question, actions);
            }
        }
        self.yield_while_blocked(moment, actions);
    }

    /// When [`Node::watch_apply`] must ask the voters.
    pub(super) fn slow_apply_deadline(&self) -> Option<Time> {
        let deadline = self.slow_apply.deadline().filter(|_| self.raft.role() == Role::Leader);
        deadline.filter(|_| self.raft.membership().voters.len() > 1)
    }

    pub(super) fn on_apply_probe(
        &mut self,
        moment: Moment,
        peer: NodeId,
        probe: ApplyProbe,
        actions: &mut Vec<Action>,
    ) {
        let now = moment.now;
        match probe {
            ApplyProbe::Question(last) => {
                // A voter is asked whether it should lead, and a learner only whether it works (`probation.rs`).
                let is_fit = if self.raft.membership().learners.contains(&self.raft.id()) {
                    !self.is_corrupt() && !self.storage.space.is_low()
                } else {
                    self.slow_apply.on_question(now, last) && self.can_take_over(now)
                };
                if is_fit && last <= self.applier.applied().index {
                    let confirmation = PeerMessage::ApplyProbe(ApplyProbe::Confirmation(last));
                    self.peers.send_message(peer, &confirmation, actions);
                }
            }
            ApplyProbe::Confirmation(last) => {
                self.changes.probation.confirmed(now, &self.raft, peer, last);
                if self.raft.role() == Role::Leader
                    && self.applier.is_busy()
                    && last == self.applier.last_begun()
                    && self.slow_apply.confirmed(now, peer)
                {
                    self.hand_over_for_apply(moment, peer, actions);
                }
            }
        }
    }

    fn hand_over_for_apply(&mut self, moment: Moment, to: NodeId, actions: &mut Vec<Action>) {
        let deadline = moment.now.after(self.options.raft.election_timeout_us);
        self.step(moment, Input::TransferLeadership { to, deadline }, actions);
        if self.changes.transfers.take_refusal().is_none() {
            let busy_us = self.slow_apply.begin_transfer(moment.now, deadline);
            actions.push(Action::Report(Report::HandsOverForApply { to, busy_us }));
        }
    }
}
