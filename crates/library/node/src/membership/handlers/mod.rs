//! Executes the steps of membership changes and leadership transfers. `membership/` decides on them.

pub(crate) mod bootstrap;
pub(crate) mod forced;
pub(crate) mod joining;
mod upgrades;

use crate::Node;
use crate::membership::ChangeContext;
use crate::membership::change_request::{ChangeRequest, ChangeStep, added};
use crate::membership::leadership_transfers::Transfer;
use crate::membership::obstacle::ChangeObstacle;
use crate::port::{Action, Answer, Report, RequestError, RequestToken};
use crate::requests::refuse;
use bytes::Bytes;
use driftless_codec::{EntryKind, PeerFrame};
use driftless_raft::{
    Change, ChangeRefusal, Index, Input, Moment, NodeId, Role, Time, TransferRefusal,
};
use std::collections::BTreeMap;

/// The stage of a member that has returned with a new disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readmission {
    /// The member waits for [`Change::Readmit`].
    Waits {
        /// The incarnation of its new disk.
        incarnation: u64,
    },
    /// The member was a voter, and is a learner until [`Change::Promote`].
    CatchesUp,
}

impl Node {
    /// The members with a new disk that do not have their previous role yet, as far as this member knows.
    pub fn readmissions(&self) -> BTreeMap<NodeId, Readmission> {
        let in_force = self.raft.membership();
        let mut stages = BTreeMap::new();
        stages.extend(in_force.returning.iter().map(|id| (*id, Readmission::CatchesUp)));
        let waiting = self.peers.identities.waiting(in_force);
        stages.extend(waiting.map(|(id, incarnation)| (id, Readmission::Waits { incarnation })));
        stages
    }

    /// Advances every pending change as far as possible now.
    pub(crate) fn advance_changes(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let Some(requests) = self.changes.take_due() else { return };
        let mut is_blocked = false;
        let mut reads = Vec::new();
        for mut pending in requests {
            match self.advance_change(moment, &mut pending, is_blocked, &mut reads, actions) {
                None => {
                    is_blocked |= pending.blocks_others();
                    self.changes.put_back(pending);
                }
                Some(answer) => {
                    actions.extend(pending.token.map(|token| Action::Answer { token, answer }));
                }
            }
        }
        self.settle_transfers(moment, actions);
        self.readmit_lost_disks(moment, actions);

        // An only voter confirms a read in the same step, so the changes must be back in their list.
        if !reads.is_empty() {
            for read in reads {
                self.step(moment, read, actions);
            }
            self.advance_changes(moment, actions);
        }
    }

    /// Takes the next step of a change. Returns the answer to its client, if the change has ended.
    fn advance_change(
        &mut self,
        moment: Moment,
        pending: &mut ChangeRequest,
        is_blocked: bool,
        reads: &mut Vec<Input>,
        actions: &mut Vec<Action>,
    ) -> Option<Answer> {
        let now = moment.now;
        let context =
            ChangeContext { now, raft: &self.raft, applier: &self.applier, peers: &self.peers };
        match self.changes.next_step(pending, context, is_blocked)? {
            ChangeStep::End(answer) => return Some(answer),
            ChangeStep::Read { id, deadline } => reads.push(Input::Read { id, deadline }),
            ChangeStep::ProposeAddresses(entries) => {
                self.propose_own(moment, EntryKind::PeerAddress, &entries, actions);
            }
            ChangeStep::Ask { leader, changes, forced, .. } if leader == self.raft.id() => {
                let reply = self.start_change(moment, changes, forced, actions);
                return pending.on_leader_reply(now, self.applier.applied().index, reply);
            }
            ChangeStep::Ask { leader, request, changes, forced } => {
                let frame = PeerFrame::AskChange { request, changes, forced };
                self.send_to_leader(moment, leader, &frame, actions);
            }
        }
        None
    }

    /// As leader: starts a membership change. Returns its index in the log, or the reason for the
    /// refusal.
    pub(crate) fn start_change(
        &mut self,
        moment: Moment,
        changes: Vec<Change>,
        forced: bool,
        actions: &mut Vec<Action>,
    ) -> Result<Index, ChangeRefusal> {
        if self.raft.role() != Role::Leader {
            return Err(ChangeRefusal::NotLeader { leader: self.raft.leader() });
        }
        if let Some(obstacle) = self.find_obstacle(moment.now, &changes, forced) {
            let refusal = obstacle.refusal(self.raft.log_terms().membership_index());
            match obstacle {
                ChangeObstacle::FoundersNotInLog => self.publish_founders(moment, actions),
                ChangeObstacle::LearnerIsIdle => {
                    self.propose_own(moment, EntryKind::Noop, &[Bytes::new()], actions);
                }
                ChangeObstacle::AwaitsAnswers => self.end_quiescence(moment, actions),
                _ => {}
            }
            return Err(refusal);
        }
        self.changes.take_result();
        self.step(moment, Input::ChangeMembership { changes, forced }, actions);
        self.changes.take_result().unwrap_or(Err(ChangeRefusal::TermNotCommitted))
    }

    /// Returns the first reason why this leader must not begin the changes now.
    fn find_obstacle(
        &mut self,
        now: Time,
        changes: &[Change],
        forced: bool,
    ) -> Option<ChangeObstacle> {
        let members = self.applier.members();
        if self.applier.applied().index < self.raft.log_terms().membership_index() {
            Some(ChangeObstacle::LastChangeNotApplied)
        } else if self.has_differing_state() {
            Some(ChangeObstacle::StateDiverged)
        } else if changes.iter().filter_map(added).any(|id| members.is_removed(id)) {
            Some(ChangeObstacle::AddsRemovedMember)
        } else if changes.iter().any(|change| self.readmits_absent_disk(change)) {
            Some(ChangeObstacle::DiskHasNotCalled)
        } else if !members.is_founded() && !self.has_founders_in_log() {
            Some(ChangeObstacle::FoundersNotInLog)
        } else if forced {
            None
        } else {
            let probe = self.changes.disk_probes.obstacle(now, &self.raft, changes);
            let lacks_answers = self.changes.confirmation.must_wait(now, &self.raft, changes);
            probe.or(lacks_answers.then_some(ChangeObstacle::AwaitsAnswers))
        }
    }

    /// Whether `change` replaces a re-admitted disk by one that does not wait here.
    fn readmits_absent_disk(&self, change: &Change) -> bool {
        let &Change::Readmit { id, incarnation } = change else { return false };
        let in_force = self.raft.membership();
        let replaces = in_force.readmitted.get(&id).is_some_and(|disk| *disk != incarnation);
        let waits = self.peers.identities.waiting(in_force).any(|disk| disk == (id, incarnation));
        in_force.contains(id) && replaces && !waits
    }

    /// Handles a change that another member requests.
    pub(crate) fn on_change_request(
        &mut self,
        moment: Moment,
        peer: NodeId,
        request: u64,
        changes: Vec<Change>,
        forced: bool,
        actions: &mut Vec<Action>,
    ) {
        let answer = if self.raft.membership().contains(peer) {
            self.start_change(moment, changes, forced, actions)
        } else if changes == [Change::AddLearner(peer)] && !self.peers.is_closed() {
            return self.on_join_request(moment.now, peer, actions);
        } else {
            Err(ChangeRefusal::NotLeader { leader: None })
        };
        self.peers.send(peer, &PeerFrame::ChangeAnswer { request, answer }, actions);
    }

    /// As leader: re-admits members that have returned with a new disk, if the option
    /// `readmit_lost_disks` is set.
    fn readmit_lost_disks(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.raft.role() != Role::Leader || !self.options.readmit_lost_disks {
            return;
        }
        for (id, incarnation) in self.peers.identities.lost(self.raft.membership()) {
            let change = vec![Change::Readmit { id, incarnation }];
            match self.start_change(moment, change, false, actions) {
                Ok(_) => actions.push(Action::Report(Report::Readmitting { peer: id })),
                // The leader waits for its followers, so it tries again after their answers. An idle group
                // would be quiesced again before the member's next attempt to connect.
                Err(ChangeRefusal::TermNotCommitted | ChangeRefusal::AwaitsAnswers) => {
                    self.changes.mark_due();
                }
                // The member keeps trying to connect, and each attempt leads to another try here.
                Err(_) => self.peers.identities.forget_lost(id),
            }
        }
    }

    /// Handles an operator's request to transfer leadership to `to`.
    pub(crate) fn request_transfer(
        &mut self,
        moment: Moment,
        token: RequestToken,
        to: NodeId,
        deadline: Time,
        actions: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        if self.raft.role() != Role::Leader {
            return Err(RequestError::NotLeader { leader: self.raft.leader() });
        }
        self.end_quiescence(moment, actions);
        let connected_at = self.peers.reached().get(&to).copied();
        let asked_since = connected_at.max(self.raft.woke_at()).unwrap_or_default();
        let timeout_us = self.options.raft.election_timeout_us;
        let transfer = self.changes.transfers.request(token, to, deadline, asked_since, timeout_us);
        self.changes.mark_due();
        self.begin_transfer(moment, transfer, actions)
    }

    fn begin_transfer(
        &mut self,
        moment: Moment,
        transfer: Transfer,
        actions: &mut Vec<Action>,
    ) -> Result<(), RequestError> {
        let Transfer { to, deadline, .. } = transfer;
        // The target would refuse all writes until it has handed the leadership back.
        let space = &self.storage.space;
        let heard_at = self.raft.followers().find(|(id, _)| *id == to).map(|(_, it)| it.heard_at());
        let has_answered = self.raft.answered_round(to, moment.now).is_some();
        // Late answers do not advance `heard_at`.
        let earliest = Time(moment.now.0.saturating_sub(self.options.raft.election_timeout_us));
        let is_full =
            has_answered && heard_at.is_some_and(|at| space.was_full(to, at.max(earliest)));
        if is_full && !space.is_low() {
            return Err(RequestError::Transfer(TransferRefusal::CannotLead(to)));
        }
        self.step(moment, Input::TransferLeadership { to, deadline }, actions);
        self.changes.transfers.begun(moment.now, transfer)
    }

    /// Answers the transfer requests whose result is known.
    fn settle_transfers(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        for transfer in self.changes.transfers.take_unreachable() {
            // The answer of the target may arrive with any event.
            self.changes.mark_due();
            let token = transfer.token;
            if let Err(error) = self.begin_transfer(moment, transfer, actions) {
                refuse(token, error, actions);
            }
        }
        let (me, leader) = (self.raft.id(), self.raft.leader());
        actions.extend(self.changes.transfers.settle(moment.now, me, leader));
    }
}
