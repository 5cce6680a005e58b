//! Repairs damaged log entries with the data of other members.
//!
//! A member knows the terms and indexes of its entries even if their payloads are damaged, because
//! the log stores them separately. With a vote or an acknowledgement, however, a member guarantees
//! that it has the data. Therefore a member that finds damage when it starts does not take part
//! until its log is repaired. To the rest of the group, it is still down. Any member that has an
//! entry may send it, even if it is not the leader and even if other entries are damaged there. If
//! all members have compacted the entry, one of them sends a snapshot.
//!
//! If the *snapshot* of a member cannot be loaded when it starts, the member loses its state. But
//! it breaks no guarantee, because all entries that the snapshot covers are committed. Such a
//! member takes part, but does not lead until another member has sent it a snapshot.
//!
//! If a member does *not* have an entry, this proves nothing. If the entry was never committed, the
//! members without it form a quorum, elect a leader among themselves, and commit another entry in
//! its place.

use crate::node::Node;
use crate::node::snapshots::SnapshotRequest;
use crate::port::{Action, LogJob, Report, StopReason};
use crate::replication::ReadPurpose;
use driftless_codec::frame::RepairReply;
use driftless_codec::{Entry, PeerFrame};
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Input, Membership, Moment, NodeId, Position, Term, Time};
use std::collections::BTreeSet;

/// A request that is not answered is repeated after this time.
const RETRY_AFTER_US: u64 = 500_000;
/// A running member stops if it has not repaired an entry within this time. Another member can lead
/// then.
const GIVE_UP_AFTER_US: u64 = 2_000_000;
/// A member whose snapshot cannot be loaded requests another one after this time. If the leader
/// sends one unasked, it has started by then.
const SNAPSHOT_DELAY_US: u64 = 1_000_000;
/// The maximum number of entries in one reply, and the approximate maximum size of their payloads.
const REPAIR_ENTRIES_MAX: u64 = 4096;
const REPAIR_BYTES_MAX: u64 = 1 << 20;

/// The damage that is not repaired yet.
#[derive(Debug, Default)]
pub(crate) struct LogRepair {
    /// The damaged entries, in log order.
    damaged: Vec<Position>,
    /// Set if the damage was found while this member was already taking part. It continues to take
    /// part until this time.
    takes_part_until: Option<Time>,
    /// The time of the next request.
    request_at: Time,
    /// Whether the log is writing entries that were received.
    is_writing: bool,
    /// The members that have compacted the first damaged entry and have a snapshot that covers it.
    replicas: BTreeSet<NodeId>,
    /// Set if the snapshot cannot be loaded. Its replacement must cover the log up to this index.
    lost_snapshot: Option<Index>,
    /// The member from which a snapshot was last requested.
    requested_from: Option<NodeId>,
}

impl LogRepair {
    pub(crate) fn new(damaged: Vec<Position>) -> Self {
        Self { damaged, ..Self::default() }
    }

    /// The first damaged entry, and the number of damaged entries.
    pub(crate) fn found(&self) -> Option<(Position, usize)> {
        self.damaged.first().map(|first| (*first, self.damaged.len()))
    }

    /// Whether there is nothing to repair.
    pub(crate) fn is_done(&self) -> bool {
        self.damaged.is_empty() && self.lost_snapshot.is_none()
    }

    /// Whether this member has no state because its snapshot cannot be loaded.
    pub(crate) fn lacks_snapshot(&self) -> bool {
        self.lost_snapshot.is_some()
    }

    /// Treats the state at `applied` as lost, because it differs from that of the majority. No
    /// snapshot is requested before [`LogRepair::defer_request`] sets a time.
    pub(crate) fn discard_state(&mut self, applied: Index) {
        (self.lost_snapshot, self.request_at) = (Some(applied), Time(u64::MAX));
    }

    /// Whether a snapshot up to `last` would repair some of the damage.
    pub(crate) fn needs(&self, last: Index) -> bool {
        let first = self.damaged.first().map(|first| first.index);
        first.into_iter().chain(self.lost_snapshot).any(|least| least <= last)
    }

    /// The last index that can be applied: `last`, or the index before the first damaged entry.
    pub(crate) fn readable(&self, last: Index) -> Index {
        self.damaged.first().map_or(last, |first| last.min(first.index.previous()))
    }

    /// Makes the next request due now, because a peer has been reached or further entries are
    /// needed.
    pub(crate) fn request_now(&mut self, now: Time) {
        if !self.lacks_snapshot() {
            self.request_at = now;
        }
    }

    /// A snapshot was requested, or a part of it has arrived. There is no other request for
    /// `stall_us`, after which a transfer counts as stalled.
    pub(crate) fn defer_request(&mut self, now: Time, stall_us: u64) {
        self.request_at = now.after(stall_us);
    }

    /// The first damaged entry, and the last index of the damaged entries that follow it without a
    /// gap.
    fn first_range(&self) -> Option<(Position, Index)> {
        let first = *self.damaged.first()?;
        let is_next = |pair: &&[Position]| pair[1].index == pair[0].index.next();
        let following = self.damaged.windows(2).take_while(is_next).count() as u64;
        Some((first, Index(first.index.0 + following)))
    }
}

impl Node {
    /// Whether this member is repairing its log, and does not take part until that is done.
    pub(crate) fn is_repairing(&self) -> bool {
        !self.repair.damaged.is_empty() && self.repair.takes_part_until.is_none()
    }

    /// Handles an entry that has to be applied or sent, and whose checksum does not match.
    pub(crate) fn on_damage(&mut self, now: Time, at: Position, actions: &mut Vec<Action>) {
        if !self.can_be_repaired() {
            actions.push(Action::Stop(StopReason::EntryDamaged(at)));
        } else if let Err(place) = self.repair.damaged.binary_search(&at) {
            // A member that does not take part because of earlier damage still does not.
            if !self.is_repairing() {
                self.repair.takes_part_until.get_or_insert(now.after(GIVE_UP_AFTER_US));
            }
            self.repair.damaged.insert(place, at);
            self.repair.request_now(now);
            actions.push(Action::Report(Report::Mending { first: at, count: 1 }));
        }
    }

    /// Starts the repair of damage that was found at the start. To the Raft algorithm, the disk of
    /// this member is stalled.
    pub(crate) fn begin_repair(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if let Some((first, count)) = self.repair.found() {
            actions.push(Action::Report(Report::Mending { first, count }));
            self.step(moment, Input::DiskStalled, actions);
        }
    }

    /// Requests damaged entries or a snapshot from other members when a request is due. Stops this
    /// member if it was running and the repair has taken too long.
    pub(crate) fn request_repair(&mut self, now: Time, actions: &mut Vec<Action>) {
        if let Some(first) = self.repair.damaged.first()
            && self.repair.takes_part_until.is_some_and(|until| until <= now)
        {
            actions.push(Action::Stop(StopReason::EntryDamaged(*first)));
            self.stop(actions);
            return;
        }
        if self.repair.is_done() || self.repair.is_writing || now < self.repair.request_at {
            return;
        }
        let replicas = std::mem::take(&mut self.repair.replicas);
        match (self.repair.first_range(), self.repair.lost_snapshot) {
            (Some((first, last)), _) if replicas.is_empty() => {
                self.repair.request_at = now.after(RETRY_AFTER_US);
                for peer in self.links.reached.keys() {
                    self.links.send(*peer, &PeerFrame::AskEntries { first, last }, actions);
                }
            }
            // No member has sent the entry itself.
            (Some((first, _)), _) => self.request_snapshot(now, first.index, &replicas, actions),
            (None, Some(least)) => {
                let members = self.raft.membership();
                let reached = self.links.reached.keys().copied();
                let senders =
                    reached.filter(|id| !members.is_witness(*id) && !self.differs(*id)).collect();
                self.request_snapshot(now, least, &senders, actions);
            }
            (None, None) => {}
        }
    }

    /// Requests a snapshot from one of the `senders` after the other, because some may be unable to
    /// send one.
    fn request_snapshot(
        &mut self,
        now: Time,
        least: Index,
        senders: &BTreeSet<NodeId>,
        actions: &mut Vec<Action>,
    ) {
        let requested_from = self.repair.requested_from;
        let next = senders.iter().find(|id| Some(**id) > requested_from).or(senders.first());
        if let Some(&peer) = next {
            self.repair.requested_from = Some(peer);
            self.repair.defer_request(now, self.options.raft.snapshot_stall_us);
            let term = self.raft.term();
            self.links.send(peer, &PeerFrame::AskSnapshot { term, least }, actions);
        }
    }

    /// Handles a request of `peer` for entries that are damaged on its disk.
    pub(crate) fn on_repair_request(
        &mut self,
        peer: NodeId,
        (first, last): (Position, Index),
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
                let (first, bytes_max) = (first.index, REPAIR_BYTES_MAX);
                let id = self.replication.begin_read(ReadPurpose::Repair { to: peer });
                actions.push(Action::Log(LogJob::Read { id, first, last, bytes_max }));
            }
            return;
        } else if first.index <= self.raft.commit_index() {
            RepairReply::Superseded
        } else {
            // It is not known yet which entry will be committed at this index.
            return;
        };
        self.links.send(peer, &PeerFrame::GiveEntries { first, given }, actions);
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
            self.links.send(to, &PeerFrame::GiveEntries { first, given }, actions);
        }
    }

    /// Handles the reply of `peer` to a request for entries.
    pub(crate) fn on_repair_reply(
        &mut self,
        moment: Moment,
        peer: NodeId,
        (first, given): (Position, RepairReply),
        actions: &mut Vec<Action>,
    ) {
        let is_requested = self.repair.damaged.first() == Some(&first);
        if !is_requested || self.repair.is_writing {
            return;
        }
        match given {
            RepairReply::Entries(mut entries) => {
                let damaged = &self.repair.damaged;
                entries.retain(|entry| damaged.binary_search(&entry.position).is_ok());
                self.repair.is_writing = true;
                actions.push(Action::Log(LogJob::Mend { entries }));
            }
            // The log of the leader replaces this entry and all entries after it.
            RepairReply::Superseded => self.forget_damage(moment, |_| true, actions),
            RepairReply::InSnapshot => drop(self.repair.replicas.insert(peer)),
        }
    }

    /// The log has repaired the entries in `repaired`.
    pub(crate) fn on_entries_repaired(
        &mut self,
        moment: Moment,
        repaired: &[Position],
        actions: &mut Vec<Action>,
    ) {
        self.repair.is_writing = false;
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
        (request_term, least): (Term, Index),
        actions: &mut Vec<Action>,
    ) {
        if self.is_witness() || self.snapshots.sending.contains_key(&to) {
            return;
        }
        // The snapshot is sent on behalf of the receiver and not of the leader. There may be no
        // leader until the receiver is repaired. And no leader must be told that the receiver has
        // stored its log up to here, because the snapshot may be of a later term by the time that
        // it is sent.
        let term = self.raft.term().max(request_term);
        let request = SnapshotRequest { to, term, leader: to, least, resume: None };
        self.begin_sending_snapshot(moment, request, actions);
        match self.snapshots.sending.get_mut(&to) {
            Some(sending) => sending.is_requested = true,
            // The Raft algorithm has not requested this snapshot, and must not be told that it
            // failed.
            None => self.steps.cancel_last(),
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
        if !self.repair.needs(last) {
            return self.is_repairing();
        }
        if last > self.raft.commit_index() {
            return false;
        }
        if last <= self.raft.last_applied() && self.raft.log_terms().position_at(last).is_some() {
            self.snapshots.newest = Some(meta.clone());
            if self.is_worth_loading(last) {
                self.snapshots.to_load = Some(meta.clone());
            }
            self.compact(moment, last, actions);
            self.pump(actions);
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
        if self.repair.damaged.is_empty() {
            return;
        }
        self.repair.damaged.retain(|at| !is_repaired(*at));
        self.repair.replicas.clear();
        self.repair.request_now(moment.now);
        if self.repair.damaged.is_empty() {
            self.repair.takes_part_until = None;
            self.end_repair(moment, actions);
            self.pump(actions);
        }
    }

    /// Handles the loss of the snapshot on which the log builds. Returns whether the repair has
    /// started. It cannot if no other member has the data, or if this snapshot is itself the
    /// replacement of a lost one.
    pub(crate) fn begin_snapshot_repair(
        &mut self,
        moment: Moment,
        last: Index,
        actions: &mut Vec<Action>,
    ) -> bool {
        if self.repair.lacks_snapshot() || !self.can_be_repaired() {
            return false;
        }
        self.repair.lost_snapshot = Some(last);
        self.repair.request_at = moment.now.after(SNAPSHOT_DELAY_US);
        self.snapshots.lose_newest();
        // This member cannot lead: to the Raft algorithm, its disk is stalled.
        self.step(moment, Input::DiskStalled, actions);
        true
    }

    fn can_be_repaired(&self) -> bool {
        can_be_repaired(self.raft.id(), self.is_witness(), self.raft.membership())
    }

    /// The state machine has loaded a snapshot, so a lost one is replaced.
    pub(crate) fn on_snapshot_replaced(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let has_differed = self.state_replaced();
        if self.repair.lost_snapshot.take().is_some() && !has_differed {
            self.end_repair(moment, actions);
        }
    }

    /// If nothing remains to be repaired, this member takes part fully again.
    fn end_repair(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.repair.is_done() {
            actions.push(Action::Report(Report::Mended));
            self.allow_leading(moment, actions);
        }
    }
}

/// Whether other members may have the data that `me` has lost. (A joining member may not know the
/// members yet. A witness has no data that is worth repairing.)
pub(crate) fn can_be_repaired(me: NodeId, is_witness: bool, members: &Membership) -> bool {
    !is_witness
        && (members.voters.is_empty()
            || members.iter().any(|id| id != me && !members.is_witness(id)))
}
