//! Hands over the leadership while the state machine does not finish a batch.
//! `leadership/apply_watch.rs` decides when.

use crate::Node;
use crate::apply::answers::{data_voters, is_majority};
use crate::port::{Action, Report};
use driftless_codec::{ApplyProbe, PeerFrame};
use driftless_raft::{Moment, NodeId, Role, Time};

impl Node {
    /// Measures the time of the current batch. As leader, asks the voters about a slow batch.
    pub(super) fn watch_apply(&mut self, now: Time, actions: &mut Vec<Action>) {
        let me = self.raft.id();
        let after = self.applier.is_busy().then(|| self.applier.applied().index);
        self.slow_apply.observe(now, after, self.raft.role() == Role::Leader);
        if self.slow_apply_deadline().is_some_and(|deadline| deadline <= now) {
            self.slow_apply.asked(now);
            // Members cut their batches differently. A voter that has applied only a part of this
            // batch may be about to begin the slow command.
            let question = PeerFrame::ApplyProbe(ApplyProbe::Question(self.applier.last_begun()));
            let members = self.raft.membership();
            for &voter in members.voters.iter().filter(|id| **id != me && members.may_lead(**id)) {
                self.peers.send(voter, &question, actions);
            }
        }
    }

    /// When [`Node::watch_apply`] must ask the voters.
    pub(super) fn slow_apply_deadline(&self) -> Option<Time> {
        let deadline = self.slow_apply.deadline().filter(|_| self.raft.role() == Role::Leader);
        deadline.filter(|_| self.raft.membership().voters.len() > 1)
    }

    pub(crate) fn on_apply_probe(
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
                    let is_faster = self.slow_apply.on_question(now, last);
                    // A snapshot may hold the state, although no batch waits for it yet.
                    (is_faster || self.could_confirm_as_leader(now, peer))
                        && self.why_unfit(now).is_none()
                        && !self.snapshots.is_saving()
                };
                if is_fit && last <= self.applier.applied().index {
                    let confirmation = PeerFrame::ApplyProbe(ApplyProbe::Confirmation(last));
                    self.peers.send(peer, &confirmation, actions);
                }
            }
            ApplyProbe::Confirmation(last) => {
                let applied = self.applier.applied().index;
                self.changes.probation.confirmed(now, &self.raft, peer, last, applied);
                if self.raft.role() == Role::Leader
                    && self.applier.is_busy()
                    && last == self.applier.last_begun()
                    && self.slow_apply.confirmed(now, peer)
                {
                    self.hand_over_for_apply(moment, actions);
                }
            }
        }
    }

    /// Whether the outcomes of this member wait for a majority, although it reaches enough fit voters besides `leader`.
    /// Some of them then get no entries from that leader, so even an equally slow successor ends the outage.
    fn could_confirm_as_leader(&self, now: Time, leader: NodeId) -> bool {
        let members = self.raft.membership();
        let could_confirm = |id: &&NodeId| {
            **id == self.raft.id()
                || **id != leader && self.peers.reaches(**id) && !self.fitness_of(**id).is_unfit
        };
        self.outcomes.waiting_since().is_some_and(|since| self.slow_apply.is_announced(now, since))
            && is_majority(data_voters(members).filter(could_confirm).count(), members)
    }

    /// Hands over to the best of the voters that have applied the batch.
    fn hand_over_for_apply(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if let Some(to) = self.successors(moment.now).find(|id| self.slow_apply.has_confirmed(*id))
            && self.hand_over(moment, to, actions)
        {
            let busy_us = self.slow_apply.begin_transfer(moment.now);
            actions.push(Action::Report(Report::HandsOverForApply { to, busy_us }));
        }
    }
}
