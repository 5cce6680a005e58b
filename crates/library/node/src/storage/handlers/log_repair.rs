//! Requests and supplies the data that repairs a damaged log. `storage/log_repair.rs` explains the
//! rules.

use crate::Node;
use crate::port::{Action, Report, StopReason};
use crate::snapshots::SnapshotRequest;
use crate::storage::ReadPurpose;
use crate::storage::log_repair::{RepairRequest, can_be_repaired};
use driftless_codec::frame::RepairReply;
use driftless_codec::{Entry, PeerFrame};
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Moment, NodeId, Position, Term, Time};
use std::collections::BTreeSet;

/// The maximum number of entries in one reply, and the approximate maximum size of their payloads.
const REPAIR_ENTRIES_MAX: u64 = 4096;
const REPAIR_BYTES_MAX: u64 = 1 << 20;

impl Node {
    /// Handles an entry that has to be applied or sent, and whose checksum does not match.
    pub(crate) fn on_damage(&mut self, now: Time, at: Position, actions: &mut Vec<Action>) {
        if !self.can_be_repaired() {
            actions.push(Action::Stop(StopReason::EntryDamaged(at)));
        } else if self.storage.repair.add_damage(now, at) {
            actions.push(Action::Report(Report::Mending { first: at, count: 1 }));
        }
    }

    /// Reports the damage that was found at the start.
    pub(crate) fn report_repair(&self, actions: &mut Vec<Action>) {
        if let Some((first, count)) = self.storage.repair.found() {
            actions.push(Action::Report(Report::Mending { first, count }));
        }
    }

    /// Requests damaged entries or a snapshot from other members when a request is due. Stops this
    /// member if it was running and the repair has taken too long.
    pub(crate) fn request_repair(&mut self, now: Time, actions: &mut Vec<Action>) {
        if let Some(first) = self.storage.repair.overdue(now) {
            actions.push(Action::Stop(StopReason::EntryDamaged(first)));
            return self.stop(actions);
        }
        match self.storage.repair.next_request(now) {
            None => {}
            Some(RepairRequest::Entries { first, last }) => {
                for peer in self.peers.reached().keys() {
                    self.peers.send(*peer, &PeerFrame::AskEntries { first, last }, actions);
                }
            }
            Some(RepairRequest::Snapshot { least, replicas }) => {
                let senders = replicas.unwrap_or_else(|| self.senders_of_state());
                if let Some(peer) = self.storage.repair.next_sender(&senders) {
                    self.storage.repair.defer_request(now, self.options.raft.snapshot_stall_us);
                    let term = self.raft.term();
                    self.peers.send(peer, &PeerFrame::AskSnapshot { term, least }, actions);
                }
            }
        }
    }

    /// The peers to ask for their state. This member applies nothing meanwhile, so it does not learn that a diverged peer was
    /// repaired. A peer that still differs refuses.
    fn senders_of_state(&self) -> BTreeSet<NodeId> {
        let reached = self.peers.reached().keys().copied();
        let with_data = reached.filter(|id| !self.raft.membership().is_witness(*id));
        let (differing, others): (BTreeSet<_>, BTreeSet<_>) =
            with_data.partition(|id| self.differs(*id));
        if others.is_empty() { differing } else { others }
    }

    /// Handles a request of `peer` for entries that are damaged on its disk.
    pub(crate) fn on_repair_request(
        &mut self,
        peer: NodeId,
        first: Position,
        last: Index,
        actions: &mut Vec<Action>,
    ) {
        if self.is_witness() {
            return;
        }
        let log_terms = self.raft.log_terms();
        let given = if first.index <= log_terms.base().index {
            RepairReply::InSnapshot
        } else if log_terms.contains(first) {
            let at_most = Index(first.index.0 + REPAIR_ENTRIES_MAX - 1);
            let last = last.min(self.raft.durable_index()).min(at_most);
            if first.index <= last {
                let purpose = ReadPurpose::Repair { to: peer };
                actions.push(self.storage.read(purpose, first.index, last, REPAIR_BYTES_MAX));
            }
            return;
        } else if first.index <= self.raft.commit_index() {
            RepairReply::Superseded
        } else {
            // It is not known yet which entry will be committed at this index.
            return;
        };
        self.peers.send(peer, &PeerFrame::GiveEntries { first, given }, actions);
    }

    /// Sends the entries that were read for `to`.
    pub(crate) fn send_repair_entries(
        &self,
        to: NodeId,
        entries: Vec<Entry>,
        actions: &mut Vec<Action>,
    ) {
        if let Some(first) = entries.first().map(|entry| entry.position) {
            let given = RepairReply::Entries(entries);
            self.peers.send(to, &PeerFrame::GiveEntries { first, given }, actions);
        }
    }

    /// Handles the reply of `peer` to a request for entries.
    pub(crate) fn on_repair_reply(
        &mut self,
        moment: Moment,
        peer: NodeId,
        first: Position,
        given: RepairReply,
        actions: &mut Vec<Action>,
    ) {
        if !self.storage.repair.awaits(first) {
            return;
        }
        match given {
            RepairReply::Entries(entries) => {
                actions.push(Action::Log(self.storage.repair.begin_writing(entries)));
            }
            // The log of the leader replaces this entry and all entries after it.
            RepairReply::Superseded => self.forget_damage(moment, |_| true, actions),
            RepairReply::InSnapshot => self.storage.repair.add_replica(peer),
        }
    }

    /// The log has repaired the entries in `repaired`.
    pub(crate) fn on_entries_repaired(
        &mut self,
        moment: Moment,
        repaired: &[Position],
        actions: &mut Vec<Action>,
    ) {
        self.storage.repair.end_writing();
        // If there are none, the received entries are not the ones that were damaged. Another
        // member may have those.
        if !repaired.is_empty() {
            let is_repaired = |at| repaired.binary_search(&at).is_ok();
            self.forget_damage(moment, is_repaired, actions);
        }
    }

    /// Handles a request of `to` for a snapshot that repairs its damage.
    pub(crate) fn on_snapshot_request(
        &mut self,
        moment: Moment,
        to: NodeId,
        request_term: Term,
        least: Index,
        actions: &mut Vec<Action>,
    ) {
        if self.is_witness() || self.snapshots.sending_to(to).is_some() {
            return;
        }
        // The snapshot is sent on behalf of the receiver and not of the leader. There may be no
        // leader until the receiver is repaired. And no leader must be told that the receiver has
        // stored its log up to here, because the snapshot may be of a later term by the time that
        // it is sent.
        let term = self.raft.term().max(request_term);
        let request = SnapshotRequest { to, term, leader: to, least, resume: None };
        self.begin_sending_snapshot(moment, request, actions);
        if self.snapshots.sending_to(to).is_none() {
            // The Raft algorithm has not requested this snapshot, and must not be told that it failed.
            self.steps.cancel_last();
        }
    }

    /// Handles a received snapshot that is durable. Returns false if the Raft algorithm must decide
    /// what it replaces.
    ///
    /// A snapshot that covers damage is used like one of this member's own, if it covers only
    /// entries that were applied or would have been applied without the damage. While the log is
    /// being repaired, a snapshot that covers no damage is ignored.
    pub(crate) fn adopt_snapshot(
        &mut self,
        moment: Moment,
        meta: &SnapshotMeta,
        actions: &mut Vec<Action>,
    ) -> bool {
        let last = meta.last.index;
        if !self.storage.repair.needs(last) {
            return self.storage.repair.is_repairing();
        }
        if last > self.raft.commit_index() {
            return false;
        }
        if last <= self.raft.last_applied() && self.raft.log_terms().position_at(last).is_some() {
            self.snapshots.set_newest(meta.clone());
            self.snapshots.depend_on_file();
            if self.is_worth_loading(last) {
                self.snapshots.loads.request(meta.clone());
            }
            self.compact(moment, last, actions);
            self.advance_state_machine(actions);
            self.forget_covered_damage(moment, actions);
        }
        // Otherwise the log does not reach up to `last` yet, and the snapshot is requested again.
        true
    }

    /// Ends the repair of damaged entries that a snapshot has replaced.
    pub(crate) fn forget_covered_damage(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let base = self.raft.log_terms().base().index;
        self.forget_damage(moment, |at| at.index <= base, actions);
    }

    fn forget_damage(
        &mut self,
        moment: Moment,
        is_repaired: impl Fn(Position) -> bool,
        actions: &mut Vec<Action>,
    ) {
        if self.storage.repair.forget(moment.now, is_repaired) {
            self.end_repair(actions);
            self.advance_state_machine(actions);
        }
    }

    /// Handles the loss of the snapshot on which the log builds. Returns whether the repair has
    /// started. It cannot if no other member has the data, or if this snapshot is itself the
    /// replacement of a lost one.
    pub(crate) fn begin_snapshot_repair(&mut self, moment: Moment, last: Index) -> bool {
        if self.storage.repair.lacks_snapshot() || !self.can_be_repaired() {
            return false;
        }
        self.storage.repair.lose_snapshot(moment.now, last);
        self.snapshots.lose_newest();
        true
    }

    fn can_be_repaired(&self) -> bool {
        can_be_repaired(self.raft.id(), self.is_witness(), self.raft.membership())
    }

    /// The state machine has loaded a snapshot, so a lost one is replaced.
    pub(crate) fn on_snapshot_replaced(&mut self, actions: &mut Vec<Action>) {
        let me = self.raft.id();
        let is_copy = self.applier.members().is_copy(me);
        let has_differed = self.comparer.state_replaced(self.differs(me), is_copy);
        if self.storage.repair.snapshot_loaded() && !has_differed {
            self.end_repair(actions);
        }
    }

    /// Reports the end of the repair, if nothing remains.
    fn end_repair(&self, actions: &mut Vec<Action>) {
        if self.storage.repair.is_done() {
            actions.push(Action::Report(Report::Mended));
        }
    }
}
