//! Repairs damaged log entries with the data of other members.
//!
//! A member knows the terms and indexes of its entries even if their payloads are damaged, because
//! the log stores them separately. With a vote or an acknowledgement, however, a member guarantees
//! that it has the data. Therefore a member that finds damage when it starts does not take part
//! until its log is repaired. To the rest of the cluster, it is still down. Any member that has an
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

use crate::port::LogJob;
use crate::retry::RETRY_AFTER_US;
use driftless_codec::Entry;
use driftless_raft::{Index, Membership, NodeId, Position, Time};
use std::collections::BTreeSet;

/// A running member stops if it has not repaired an entry within this time. Another member can lead
/// then.
const GIVE_UP_AFTER_US: u64 = 2_000_000;
/// A member whose snapshot cannot be loaded requests another one after this time. If the leader
/// sends one unasked, it has started by then.
const SNAPSHOT_DELAY_US: u64 = 1_000_000;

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

/// A member's request to its peers, to repair its log.
pub(crate) enum RepairRequest {
    /// These entries, from all peers.
    Entries { first: Position, last: Index },
    /// A snapshot that covers `least`, from one of `replicas`. `None`: from any data member.
    Snapshot { least: Index, replicas: Option<BTreeSet<NodeId>> },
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

    /// Whether this member is repairing its log, and does not take part until that is done.
    pub(crate) fn is_repairing(&self) -> bool {
        !self.damaged.is_empty() && self.takes_part_until.is_none()
    }

    /// Records a damaged entry that a running member has found. Returns whether it is new.
    pub(crate) fn add_damage(&mut self, now: Time, at: Position) -> bool {
        let Err(place) = self.damaged.binary_search(&at) else { return false };
        // A member that does not take part because of earlier damage still does not.
        if !self.is_repairing() {
            self.takes_part_until.get_or_insert(now.after(GIVE_UP_AFTER_US));
        }
        self.damaged.insert(place, at);
        self.request_now(now);
        true
    }

    /// The first damaged entry, if this member was running and the repair has taken too long.
    pub(crate) fn overdue(&self, now: Time) -> Option<Position> {
        self.damaged
            .first()
            .copied()
            .filter(|_| self.takes_part_until.is_some_and(|until| until <= now))
    }

    /// The request that is due now.
    pub(crate) fn next_request(&mut self, now: Time) -> Option<RepairRequest> {
        if self.is_done() || self.is_writing || now < self.request_at {
            return None;
        }
        let replicas = std::mem::take(&mut self.replicas);
        Some(match self.first_range() {
            Some((first, last)) if replicas.is_empty() => {
                self.request_at = now.after(RETRY_AFTER_US);
                RepairRequest::Entries { first, last }
            }
            // No member has sent the entry itself.
            Some((first, _)) => {
                RepairRequest::Snapshot { least: first.index, replicas: Some(replicas) }
            }
            None => RepairRequest::Snapshot { least: self.lost_snapshot?, replicas: None },
        })
    }

    /// Chooses one of the `senders` after the other, because some may be unable to send a snapshot.
    pub(crate) fn next_sender(&mut self, senders: &BTreeSet<NodeId>) -> Option<NodeId> {
        let next = senders.iter().find(|id| Some(**id) > self.requested_from).or(senders.first())?;
        self.requested_from = Some(*next);
        self.requested_from
    }

    /// Whether a reply about the entries from `first` on can be used.
    pub(crate) fn awaits(&self, first: Position) -> bool {
        self.damaged.first() == Some(&first) && !self.is_writing
    }

    /// `peer` has compacted the first damaged entry, and has a snapshot that covers it.
    pub(crate) fn add_replica(&mut self, peer: NodeId) {
        self.replicas.insert(peer);
    }

    /// Returns the job that replaces the damaged ones among `entries`.
    pub(crate) fn begin_writing(&mut self, mut entries: Vec<Entry>) -> LogJob {
        entries.retain(|entry| self.damaged.binary_search(&entry.position).is_ok());
        self.is_writing = true;
        LogJob::Mend { entries }
    }

    pub(crate) fn end_writing(&mut self) {
        self.is_writing = false;
    }

    /// Forgets the damage of repaired entries. Returns whether they were the last damaged ones.
    pub(crate) fn forget(&mut self, now: Time, is_repaired: impl Fn(Position) -> bool) -> bool {
        if self.damaged.is_empty() {
            return false;
        }
        self.damaged.retain(|at| !is_repaired(*at));
        self.replicas.clear();
        self.request_now(now);
        if self.damaged.is_empty() {
            self.takes_part_until = None;
        }
        self.damaged.is_empty()
    }

    /// The snapshot up to `last` cannot be loaded.
    pub(crate) fn lose_snapshot(&mut self, now: Time, last: Index) {
        (self.lost_snapshot, self.request_at) = (Some(last), now.after(SNAPSHOT_DELAY_US));
    }

    /// A snapshot was loaded. Returns whether it has replaced a lost one.
    pub(crate) fn snapshot_loaded(&mut self) -> bool {
        self.lost_snapshot.take().is_some()
    }
}

/// Whether other members may have the data that `me` has lost. (A joining member may not know the
/// members yet. A witness has no data that is worth repairing.)
pub(crate) fn can_be_repaired(me: NodeId, is_witness: bool, members: &Membership) -> bool {
    !is_witness
        && (members.voters.is_empty()
            || members.iter().any(|id| id != me && !members.is_witness(id)))
}
