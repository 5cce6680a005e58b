//! Carries out the effects of the Raft algorithm.

use crate::node::snapshots::SnapshotRequest;
use crate::node::{HOUSEKEEPING_US, Node};
use crate::port::{Action, LogJob, StopReason};
use crate::replication::{Permission, ReadPurpose};
use crate::storage::cache::cost;
use driftless_codec::frame::AppendHead;
use driftless_codec::{Entry, PeerFrame};
use driftless_log::SnapshotMeta;
use driftless_raft::{
    Effect, Index, Input, Message, Moment, NodeId, Persist, SnapshotOutcome, Term, Time,
};

impl Node {
    /// Passes `input` to the Raft algorithm and carries out its effects, until no further inputs
    /// result from them.
    pub(crate) fn step(&mut self, moment: Moment, input: Input, actions: &mut Vec<Action>) {
        let mut input = self.steps.begin(input);
        loop {
            let mut effects = self.steps.take_effects();
            self.raft.step(moment, input, &mut effects);
            for effect in effects.list.drain(..) {
                self.carry_out(moment, effect, actions);
            }
            self.steps.put_back(effects);
            let Some(next) = self.steps.next() else { break };
            input = next;
        }
        self.replication.end_step();
    }

    fn carry_out(&mut self, moment: Moment, effect: Effect, actions: &mut Vec<Action>) {
        match effect {
            Effect::Persist(persist) => self.persist(moment.now, &persist, actions),
            Effect::Send { to, message } => {
                for message in
                    self.replication.notices.send(to, message, moment.now).into_iter().flatten()
                {
                    self.links.send(to, &PeerFrame::Raft(message), actions);
                }
            }
            Effect::SendEntries {
                to,
                term,
                prev,
                last_max,
                bytes_max,
                leader_commit,
                round,
                witness,
            } => {
                let head = AppendHead { term, prev_log: prev, leader_commit, round };
                let permission = Permission { to, head, witness };
                self.send_entries(moment, permission, last_max, bytes_max, actions);
            }
            Effect::SendSnapshot { to, term, witness: true, .. } => {
                self.send_snapshot_to_witness(to, term, actions);
            }
            Effect::SendSnapshot { to, term, leader, least, resume, witness: false } => {
                let request = SnapshotRequest { to, term, leader, least, resume };
                self.begin_sending_snapshot(moment, request, actions);
            }
            Effect::Accept { count, .. } => {
                assert_eq!(count, self.payloads.offered() as u64, "accepted as proposed");
            }
            Effect::Refuse { .. } => self.steps.refuse_proposal(),
            Effect::StopSnapshot { to, .. } => {
                self.snapshots.sending.remove(&to);
            }
            Effect::AcceptChange { at, .. } => self.changes.result = Some(Ok(at.index)),
            Effect::RefuseChange { reason } => self.changes.result = Some(Err(reason)),
            Effect::MembershipChanged { membership } => {
                let me = self.raft.id();
                if self.lifecycle.joins_as_witness
                    && membership.contains(me)
                    && !membership.is_witness(me)
                {
                    // This member has received entries without their data, or has lost its data. It
                    // cannot be a data member.
                    let at = self.applier.applied;
                    actions.push(Action::Stop(StopReason::WithoutData(at)));
                }
                self.links.due = true;
                self.changes.due = true;
            }
            Effect::RefuseTransfer { reason } => self.changes.transfers.refuse(reason),
            Effect::TransferEnded { to, outcome } => {
                self.changes.due = true;
                self.changes.transfers.ended(to, outcome);
            }
            Effect::Apply { through } => {
                self.applier.target = self.applier.target.max(through);
                self.pump(actions);
            }
            Effect::Restore { snapshot } => {
                let membership = self.raft.log_terms().membership_at(snapshot.index).clone();
                let meta = SnapshotMeta { last: snapshot, membership };
                if self.is_witness() {
                    self.witness_restored(meta, actions);
                } else {
                    self.snapshots.to_load = Some(meta);
                    self.pump(actions);
                }
            }
            Effect::ReadReady { id, index } => self.reads.confirmed(id, index),
            Effect::ReadRefused { id, .. } => {
                self.reads.refused(id, moment.now.after(HOUSEKEEPING_US));
            }
            Effect::RoleChanged { leader, .. } => {
                if leader.is_some() {
                    self.proposals.requeue_all();
                    self.reads.abandon();
                    self.leader_requests.requeue_all();
                }
                self.changes.due = true;
                self.changes.transfers.role_changed_at = moment.now;
                self.versions.due = true;
                self.links.due = true;
                actions.push(Action::StatusChanged);
            }
        }
    }

    /// Sends the commit notices that no entries have replaced in time.
    pub(crate) fn send_due_notices(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.replication.notices.deadline().is_some_and(|deadline| deadline <= now) {
            for (to, message) in self.replication.notices.take_all() {
                self.links.send(to, &PeerFrame::Raft(message), actions);
            }
        }
    }

    fn persist(&mut self, now: Time, persist: &Persist, actions: &mut Vec<Action>) {
        let ticket = persist.ticket;
        self.stalls.submitted(ticket, now);
        let record = self.payloads.record(persist, self.applier.applied.index);
        self.space.begin_append(ticket, &record);
        actions.push(Action::Log(LogJob::Append { ticket, record }));
    }

    fn send_entries(
        &mut self,
        moment: Moment,
        permission: Permission,
        last_max: Index,
        bytes_max: u64,
        actions: &mut Vec<Action>,
    ) {
        let Permission { to, head, witness } = permission;
        let (term, first) = (head.term, head.prev_log.index.next());
        if !self.links.reaches(to) || !self.replication.begin(to, (term, first), moment.now) {
            // The algorithm tries again when the follower responds.
            self.steps.then(Input::Unreadable { to, term });
            return;
        }
        if let Some(entries) = self.payloads.range(first, last_max, bytes_max) {
            let last = Index(head.prev_log.index.0 + entries.count() as u64);
            let bytes = entries.bytes();
            let frame = self.replication.frame((head, last, witness), entries.iter());
            self.links.send_frame(to, frame, actions);
            self.replication.notices.entries_sent(to, (term, head.round), moment.now);
            self.steps.then(Input::Sent { to, term, last, bytes });
        } else {
            let id = self.replication.begin_read(ReadPurpose::Send(permission));
            actions.push(Action::Log(LogJob::Read { id, first, last: last_max, bytes_max }));
        }
    }

    /// Sends entries that were read from the log.
    pub(crate) fn send_read_entries(
        &mut self,
        permission: &Permission,
        entries: &[Entry],
        actions: &mut Vec<Action>,
    ) {
        let &Permission { to, head, witness } = permission;
        let last = Index(head.prev_log.index.0 + entries.len() as u64);
        let bytes = cost(entries) as u64;
        let frame = self.replication.frame((head, last, witness), entries.iter());
        self.links.send_frame(to, frame, actions);
        self.steps.then(Input::Sent { to, term: head.term, last, bytes });
    }

    /// Informs a witness of the newest snapshot. A witness does not need its data.
    fn send_snapshot_to_witness(&mut self, to: NodeId, term: Term, actions: &mut Vec<Action>) {
        let newest = self.snapshots.newest.clone().filter(|_| self.links.reaches(to));
        let outcome = match newest {
            Some(SnapshotMeta { last, membership }) => {
                let (leader, membership) = (self.raft.id(), Box::new(membership));
                let message = Message::InstallSnapshot { term, leader, last, membership };
                self.links.send(to, &PeerFrame::Raft(message), actions);
                SnapshotOutcome::Delivered
            }
            None => SnapshotOutcome::Failed,
        };
        self.steps.then(Input::SnapshotSent { to, term, outcome });
    }
}
