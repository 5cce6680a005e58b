//! Carries out the effects of the Raft algorithm.

use crate::Node;
use crate::leadership::elections::StepInput;
use crate::port::{Action, StopReason};
use crate::replication::{Permission, split_backlog};
use crate::retry::HOUSEKEEPING_US;
use crate::snapshots::SnapshotRequest;
use crate::storage::ReadPurpose;
use crate::storage::cache::cost;
use driftless_codec::frame::AppendHead;
use driftless_codec::{Entry, PeerFrame};
use driftless_log::SnapshotMeta;
use driftless_raft::progress::Flow;
use driftless_raft::{
    Effect, Effects, Index, Input, Membership, Message, Moment, NodeId, Position, ReadId,
    ReadRefusal, SnapshotOutcome, Term, Time, TransferOutcome,
};

impl Node {
    /// Passes an input without effects to the algorithm at once, ahead of the waiting inputs.
    pub(crate) fn inform(&mut self, input: Input) {
        assert!(input.only_informs(), "the effects of this input would be lost");
        // Such an input uses neither the time nor the random number.
        self.raft.step(Moment { now: Time(0), random: 0 }, input, &mut Effects::new());
    }

    /// Passes `input` to the Raft algorithm and carries out its effects, until no further inputs
    /// result from them.
    pub(crate) fn step(&mut self, moment: Moment, input: Input, actions: &mut Vec<Action>) {
        let mut input = self.steps.begin(input);
        loop {
            let mut effects = self.steps.take_effects();
            let step_input = StepInput::of(&input);
            self.raft.step(moment, input, &mut effects);
            self.observe_leader(
                moment.now,
                step_input,
                effects.notes.as_deref().unwrap_or_default(),
            );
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
            Effect::Persist(persist) => {
                actions.push(self.storage.append(
                    moment.now,
                    &persist,
                    self.raft.last().index,
                    self.applier.applied().index,
                ));
            }
            // Replies wait until a follower has applied their commands, so its commit index must not be late.
            Effect::Send { to, message } if self.outcomes.delays_replies() => {
                self.peers.send(to, &PeerFrame::Raft(message), actions);
            }
            Effect::Send { to, message } => {
                for message in
                    self.replication.notices.send(to, message, moment.now).into_iter().flatten()
                {
                    self.peers.send(to, &PeerFrame::Raft(message), actions);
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
                assert_eq!(count, self.storage.payloads.offered() as u64, "accepted as proposed");
            }
            Effect::Refuse { .. } => self.steps.refuse_proposal(),
            Effect::StopSnapshot { to, .. } => {
                self.snapshots.end_sending(to);
            }
            Effect::AcceptChange { at, .. } => self.changes.set_result(Ok(at.index)),
            Effect::RefuseChange { reason } => self.changes.set_result(Err(reason)),
            Effect::MembershipChanged { membership } => {
                self.on_new_membership(&membership, actions);
            }
            Effect::RefuseTransfer { reason } => self.changes.transfers.refuse(reason),
            Effect::TransferEnded { to, outcome } => self.on_transfer_end(moment.now, to, outcome),
            Effect::Apply { through } => self.allow_applying(through, actions),
            Effect::Restore { snapshot } => self.restore_snapshot(snapshot, actions),
            Effect::ReadReady { id, index } => {
                self.requests.reads.confirmed(id, index);
                self.changes.read_confirmed(id, index);
            }
            Effect::ReadRefused { id, reason } => self.read_refused(moment.now, id, reason),
            Effect::RoleChanged { leader, .. } => {
                if leader.is_some() {
                    self.requests.requeue_all();
                }
                self.changes.mark_due();
                self.changes.transfers.role_changed(moment.now);
                self.changes.versions.mark_due();
                self.peers.mark_due();
                actions.push(Action::StatusChanged);
            }
        }
    }

    /// A membership is in the log, and so in effect.
    fn on_new_membership(&mut self, membership: &Membership, actions: &mut Vec<Action>) {
        let me = self.raft.id();
        let is_data_member = membership.contains(me) && !membership.is_witness(me);
        if is_data_member && self.lifecycle.joins_as_witness {
            // This member has received entries without their data, or has lost its data.
            actions.push(Action::Stop(StopReason::WithoutData(self.applier.applied())));
        }

        self.peers.mark_due();
        self.changes.mark_due();
    }

    fn on_transfer_end(&mut self, now: Time, to: NodeId, outcome: TransferOutcome) {
        self.changes.mark_due();

        // A target that has the whole log was told to start its election. Over slow links, that news is late.
        let last = self.raft.last().index;
        let was_told =
            self.raft.followers().any(|(id, progress)| id == to && progress.match_index() == last);
        let wait_us = if was_told { self.options.raft.election_timeout_us } else { 0 };
        self.changes.transfers.ended(to, outcome, now.after(wait_us));
    }

    /// The snapshot up to `last` has durably replaced the log, and must replace the state.
    fn restore_snapshot(&mut self, last: Position, actions: &mut Vec<Action>) {
        let membership = self.raft.log_terms().membership_at(last.index).clone();
        let meta = SnapshotMeta { last, membership };
        if self.is_witness() {
            self.witness_restored(meta, actions);
        } else {
            self.snapshots.restore(meta);
            self.advance_state_machine(actions);
        }
    }

    fn read_refused(&mut self, now: Time, id: ReadId, reason: ReadRefusal) {
        let reads = &mut self.requests.reads;
        // The algorithm would ignore a late answer that arrives during a pause.
        let is_late = reason == ReadRefusal::TimedOut && reads.requested_until() > now;
        reads.refused(id, if is_late { now } else { now.after(HOUSEKEEPING_US) });
    }

    fn allow_applying(&mut self, mut through: Index, actions: &mut Vec<Action>) {
        if let Some(records) = &mut self.storage.commit_records {
            let needs_record = records.want(through);
            through = records.applicable();
            if needs_record {
                self.inform(Input::WriteHardState);
                self.steps.then(Input::Wake);
            }
        }
        self.applier.allow(through);
        self.advance_state_machine(actions);
    }

    /// Sends the commit notices that no entries have replaced in time.
    pub(crate) fn send_due_notices(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.replication.notices.deadline().is_some_and(|deadline| deadline <= now) {
            self.send_held_notices(actions);
        }
    }

    pub(crate) fn send_held_notices(&mut self, actions: &mut Vec<Action>) {
        for (to, message) in self.replication.notices.take_all() {
            self.peers.send(to, &PeerFrame::Raft(message), actions);
        }
    }

    /// Sends the permitted entries, up to `last_max` and `bytes_max`.
    fn send_entries(
        &mut self,
        moment: Moment,
        permission: Permission,
        last_max: Index,
        bytes_max: u64,
        actions: &mut Vec<Action>,
    ) {
        let Permission { to, head, .. } = permission;
        let (term, first) = (head.term, head.prev_log.index.next());
        if !self.peers.reaches(to) || !self.replication.try_record_send(to, term, first, moment.now)
        {
            // The follower is unreachable, or was just sent these entries. The algorithm tries again when it responds.
            self.steps.then(Input::Unreadable { to, term });
            return;
        }

        let Some(entries) = self.storage.payloads.range(first, last_max, bytes_max) else {
            // The entries are no longer in memory. They are sent when the log has read them.
            actions.push(self.storage.read(
                ReadPurpose::Send(permission),
                first,
                last_max,
                bytes_max,
            ));
            return;
        };

        self.replication.notices.entries_sent(to, term, head.round, moment.now);
        let is_behind = first <= head.leader_commit || self.is_probed(to);
        if is_behind {
            // A backlog travels in small frames, so that none takes an election timeout to arrive.
            return self.send_backlog(&permission, &entries.to_entries(), actions);
        }

        let last = Index(head.prev_log.index.0 + entries.count() as u64);
        let bytes = entries.bytes();
        let frame = self.replication.frame(&permission, last, entries.iter());
        self.peers.send_frame(to, frame, actions);
        self.steps.then(Input::Sent { to, term, last, bytes });
    }

    /// Sends entries to a follower that is behind, in small frames.
    ///
    /// A follower hears nothing else while a frame travels. If that took an election timeout, a new term would
    /// begin, the follower would reject the frame, and the next leader would send it again.
    pub(crate) fn send_backlog(
        &mut self,
        permission: &Permission,
        entries: &[Entry],
        actions: &mut Vec<Action>,
    ) {
        let &Permission { to, mut head, witness } = permission;
        // The algorithm continues after the first entries that a probed follower acknowledges.
        let frames_max = if self.is_probed(to) { 1 } else { usize::MAX };
        let mut bytes = 0;
        for part in split_backlog(entries, self.options.raft.election_timeout_us).take(frames_max) {
            let last = part.last().expect("a part has an entry").position;
            let frame =
                self.replication.frame(&Permission { to, head, witness }, last.index, part.iter());
            self.peers.send_frame(to, frame, actions);
            head.prev_log = last;
            bytes += cost(part) as u64;
        }
        self.steps.then(Input::Sent { to, term: head.term, last: head.prev_log.index, bytes });
    }

    /// Whether this leader does not know yet where the log of `follower` ends.
    fn is_probed(&self, follower: NodeId) -> bool {
        self.raft
            .followers()
            .any(|(id, it)| id == follower && matches!(it.flow(), Flow::Probe { .. }))
    }

    /// Informs a witness of the newest snapshot. A witness does not need its data.
    fn send_snapshot_to_witness(&mut self, to: NodeId, term: Term, actions: &mut Vec<Action>) {
        let newest = self.snapshots.newest().cloned().filter(|_| self.peers.reaches(to));
        let outcome = match newest {
            Some(SnapshotMeta { last, membership }) => {
                let (leader, membership) = (self.raft.id(), Box::new(membership));
                let message = Message::InstallSnapshot { term, leader, last, membership };
                self.peers.send(to, &PeerFrame::Raft(message), actions);
                SnapshotOutcome::Delivered
            }
            None => SnapshotOutcome::Failed,
        };
        self.steps.then(Input::SnapshotSent { to, term, outcome });
    }
}
