//! Disk space: which entries may be handed to the log, and what members do while disks are full.
//!
//! The log executes its jobs in order, so votes would wait behind an entry that does not fit.
//! Therefore, entries are handed to the log only if it has already claimed disk space for them.
//! The log reports how many bytes it has claimed, and no other program can use these. In
//! addition, the log has a reserve for votes, terms and the empty entries of new leaders, so that
//! elections and reads work even if nothing else does.
//!
//! A cluster must be able to recover from full disks. While the disk is nearly full, part of the
//! claimed bytes is kept for entries that free space (deletions, compaction, the removal of a
//! member), and only those are appended. A leader without space transfers leadership to a member
//! with space.
//!
//! Deleted data leaves the disk only after a checkpoint, which needs some space itself. If another
//! program has taken that, the log returns the claimed bytes that deletions do not need.

use crate::envelope::Envelope;
use crate::port::LogJob;
use crate::port::machine::FreesSpace;
use bytes::Bytes;
use driftless_codec::{Entry, EntryKind};
use driftless_log::{Record, Room};
use driftless_raft::{Index, Membership, NodeId, Term, Ticket, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum size of a record on disk, without its entries.
pub(crate) const RECORD_BYTES: u64 = 512;
/// The maximum size of an entry on disk, without its payload.
const ENTRY_BYTES: u64 = 64;

/// The maximum space that is kept for entries that free space.
const RECLAIM_BYTES_MAX: u64 = 2 << 20;

/// A peer's report of a full disk is valid for this long. The peer repeats it.
const REPORT_LASTS_US: u64 = 1_000_000;
/// Reports of a full disk are repeated this often.
const REPORT_EVERY_US: u64 = 250_000;

/// A leader with a full disk transfers leadership to a member that has not reported a full disk
/// for this long.
const HAS_SPACE_AFTER_US: u64 = 10_000_000;

/// A follower that discarded entries is considered to lag for this long. The leader sends the
/// entries again.
const LAGS_US: u64 = 5_000_000;

/// The full disks, as far as one member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullDisks {
    /// The members whose disks are nearly full: this member, and the members that have reported a
    /// full disk to it. The leader knows all of them. A follower knows only its own disk and the
    /// leader's report.
    pub members: BTreeSet<NodeId>,
    /// Whether this member refuses commands: the cluster accepts only commands that free space, or
    /// this member is behind because its disk is full.
    pub refuses_writes: bool,
}

/// The accounting of disk space, which decides which entries may be handed to the log.
#[derive(Debug, Default)]
pub(crate) struct LogSpace {
    /// The last report of the log.
    reported: Room,
    /// Records that are not stored yet, and their sizes.
    in_flight: VecDeque<(Ticket, u64)>,
    in_flight_bytes: u64,
    /// Whether the log was asked to claim more space.
    is_claim_pending: bool,
    /// The size to which the log was asked to shrink its claim. Its reports until then are too high.
    shrinks_to: Option<u64>,
    frees_space: Option<FreesSpace>,
    /// Claimed bytes that are kept for entries that free space, while the disk is nearly full.
    reclaim_bytes: u64,
    /// Peers that reported a full disk, and when they did last. A leader that refuses writes
    /// reports one too.
    full_peers: BTreeMap<NodeId, Time>,
    /// The first entry that was discarded from the last append, and when.
    dropped: Option<(Index, Time)>,
    /// When this member last reported a full disk, and in which term.
    reported_at: Option<(Time, Term)>,
}

/// The size of the entries that may be handed to the log now, in one record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// For entries of any kind.
    pub(crate) any: u64,
    /// For entries that free space. Includes `any`.
    pub(crate) freeing: u64,
}

impl Budget {
    /// Subtracts `bytes` if they fit. Returns whether they do.
    fn take(&mut self, bytes: u64, frees_space: impl FnOnce() -> bool) -> bool {
        let fits = bytes <= self.any || bytes <= self.freeing && frees_space();
        if fits {
            self.any = self.any.saturating_sub(bytes);
            self.freeing -= bytes;
        }
        fits
    }
}

impl LogSpace {
    /// Whether the disk is nearly full.
    pub(crate) fn is_low(&self) -> bool {
        self.reported.low_space
    }

    /// Whether `peer` has reported a full disk in the last `within_us`.
    fn is_full(&self, peer: NodeId, now: Time, within_us: u64) -> bool {
        self.full_peers.get(&peer).is_some_and(|reported| now.since(*reported) < within_us)
    }

    /// The entries that may be handed to the log now.
    pub(crate) fn budget(&self) -> Budget {
        let used = self.in_flight_bytes + RECORD_BYTES;
        let claimed = self.reported.claimed_bytes.min(self.shrinks_to.unwrap_or(u64::MAX));
        let freeing = claimed.saturating_sub(used);
        Budget { any: freeing.saturating_sub(self.reclaim_bytes), freeing }
    }

    /// Whether `command` frees space.
    pub(crate) fn frees_space(&self, command: &Bytes) -> bool {
        self.frees_space.is_some_and(|frees_space| frees_space(command))
    }

    /// Whether an entry may be appended while the disk is nearly full. Commands must free space.
    /// All other entries are allowed, because clients can send no commands without sessions,
    /// members and addresses.
    pub(crate) fn is_allowed_when_full(&self, kind: EntryKind, payload: &Bytes) -> bool {
        kind != EntryKind::Command
            || Envelope::decode(payload).is_ok_and(|envelope| self.frees_space(&envelope.command))
    }

    /// A record was handed to the log.
    pub(super) fn begin_append(&mut self, ticket: Ticket, record: &Record) {
        let bytes = record_bytes(record);
        self.in_flight.push_back((ticket, bytes));
        self.in_flight_bytes += bytes;
    }

    /// All records up to `ticket` are stored.
    pub(super) fn stored(&mut self, ticket: Ticket) {
        while let Some(&(earlier, bytes)) = self.in_flight.front()
            && earlier <= ticket
        {
            self.in_flight.pop_front();
            self.in_flight_bytes -= bytes;
        }
    }

    /// The log reports its space for new records.
    pub(crate) fn update(&mut self, space: Room) {
        let was_low = self.is_low();
        self.reported = space;
        self.is_claim_pending = false;
        if !space.low_space {
            self.reclaim_bytes = 0;
        } else if !was_low {
            // The rest is for entries that are already on their way.
            self.reclaim_bytes = (space.claimed_bytes / 2).min(RECLAIM_BYTES_MAX);
        }
    }

    /// Other groups use the log too, so only `bytes` of the claimed space are left.
    pub(crate) fn set_unused(&mut self, bytes: u64) {
        self.reported.claimed_bytes = bytes + self.in_flight_bytes;
    }

    /// Entries of `bytes` do not fit. Returns the request for more space, if one must be sent.
    /// While the log writes, wait for its next report instead, because it claims space as it
    /// writes.
    pub(crate) fn request_claim(&mut self, bytes: u64) -> Option<LogJob> {
        let waits = self.is_claim_pending || self.is_low() || !self.in_flight.is_empty();
        if waits || bytes <= self.budget().any {
            return None;
        }
        self.is_claim_pending = true;
        Some(LogJob::Claim { bytes: bytes + RECORD_BYTES })
    }

    /// A checkpoint that would free space has failed. Returns the request that makes space for it, if the disk is nearly
    /// full. The log keeps the bytes for deletions, and as many for the entries before them.
    pub(crate) fn request_shrinking(&mut self) -> Option<LogJob> {
        if !self.is_low() || self.is_waiting_for_log() {
            return None;
        }
        Some(LogJob::ShrinkClaim { bytes: *self.shrinks_to.insert(2 * RECLAIM_BYTES_MAX) })
    }

    /// The log has shrunk its claim. Its next report has the new size.
    pub(crate) fn claim_shrunk(&mut self) {
        let claimed = &mut self.reported.claimed_bytes;
        *claimed = self.shrinks_to.take().map_or(*claimed, |bytes| bytes.min(*claimed));
    }

    /// Whether the log has not finished a record or a request about its space.
    pub(crate) fn is_waiting_for_log(&self) -> bool {
        self.is_claim_pending || self.shrinks_to.is_some() || !self.in_flight.is_empty()
    }

    /// Whether a report of a full disk is due. If so, it counts as sent now. The leader of a new term gets one at once.
    pub(crate) fn is_report_due(&mut self, now: Time, term: Term) -> bool {
        let is_recent = |(at, then): (Time, Term)| then == term && now.since(at) < REPORT_EVERY_US;
        let is_due = !self.reported_at.is_some_and(is_recent);
        if is_due {
            self.reported_at = Some((now, term));
        }
        is_due
    }

    /// The number of `entries`, from the first on, that fit. Empty entries use the reserve of the
    /// log.
    pub(crate) fn fitting(&self, entries: &[Entry]) -> usize {
        let mut budget = self.budget();
        let fits = |entry: &&Entry| {
            let frees_space = || self.is_allowed_when_full(entry.kind, &entry.payload);
            entry.payload.is_empty() || budget.take(entry_bytes(entry.payload.len()), frees_space)
        };
        entries.iter().take_while(fits).count()
    }

    pub(crate) fn set_frees_space(&mut self, frees_space: FreesSpace) {
        self.frees_space = Some(frees_space);
    }

    /// A peer reports a full disk. The peer is a follower that discards entries or is about to,
    /// or a leader that refuses writes.
    pub(crate) fn peer_is_full(&mut self, now: Time, peer: NodeId) {
        self.full_peers.insert(peer, now);
    }

    /// The peers whose reports of a full disk are still valid.
    pub(crate) fn full_peers(&self, now: Time) -> BTreeSet<NodeId> {
        let reported = self.full_peers.keys().copied();
        reported.filter(|peer| self.is_full(*peer, now, REPORT_LASTS_US)).collect()
    }

    pub(crate) fn a_quorum_has_space(&self, now: Time, members: &Membership) -> bool {
        self.full_peers.is_empty()
            || members.is_quorum(|id| !self.is_full(id, now, REPORT_LASTS_US))
    }

    /// Whether `peer` had a full disk when it answered the heartbeat that was sent at `heard_at`. In an idle group,
    /// that is the latest news.
    pub(crate) fn was_full(&self, peer: NodeId, heard_at: Time) -> bool {
        self.is_full(peer, heard_at, REPORT_LASTS_US)
    }

    /// Whether `peer` has had space for long enough to become the leader.
    pub(crate) fn has_space_to_lead(&self, now: Time, peer: NodeId) -> bool {
        !self.is_full(peer, now, HAS_SPACE_AFTER_US)
    }

    /// The entries of an append were discarded, from `first` on.
    pub(crate) fn dropped(&mut self, now: Time, first: Index) {
        self.dropped = Some((first, now));
    }

    /// Whether this follower, whose log ends at `last`, cannot answer its clients' commands. It
    /// answers a command when it applies it, and its disk has no space for the entries before.
    pub(crate) fn lags(&self, now: Time, last: Index) -> bool {
        self.is_low()
            && self.dropped.is_some_and(|(first, at)| now.since(at) < LAGS_US && last < first)
    }
}

/// The maximum size of `record` on disk.
pub fn record_bytes(record: &Record) -> u64 {
    let entries = &record.entries;
    RECORD_BYTES + entries.payload_bytes() as u64 + entries.len() as u64 * ENTRY_BYTES
}

/// The maximum size on disk of an entry with a payload of this length.
pub(crate) fn entry_bytes(payload: usize) -> u64 {
    payload as u64 + ENTRY_BYTES
}
