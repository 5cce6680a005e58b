//! Disk space: which entries may be handed to the log, and what members do while disks are full.
//!
//! The log executes its jobs in order, so votes would wait behind an entry that does not fit.
//! Therefore, entries are handed to the log only if it has already claimed disk space for them.
//! The log reports how many bytes it has claimed, and no other program can use these. In
//! addition, the log has a reserve for votes, terms and the empty entries of new leaders, so that
//! elections and reads work even if nothing else does.
//!
//! A group must be able to recover from full disks. While the disk is nearly full, part of the
//! claimed bytes is kept for entries that free space (deletions, compaction, the removal of a
//! member), and only those are appended. A leader without space transfers leadership to a member
//! with space.

use crate::envelope::Envelope;
use crate::node::Node;
use crate::port::{Action, LogJob, Report};
use bytes::Bytes;
use driftless_codec::frame::ForwardRefusal;
use driftless_codec::{Entry, EntryKind, PeerFrame};
use driftless_log::{Record, Room};
use driftless_raft::{Index, Input, Message, Moment, NodeId, Role, Ticket, Time};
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
/// The pause between two attempts to transfer leadership.
const HAND_OVER_EVERY_US: u64 = 5_000_000;
/// During these attempts, the leader accepts commands as long as they fit. After this time it
/// refuses them.
const HAND_OVER_WITHIN_US: u64 = 10_000_000;

/// A follower that discarded entries is considered to lag for this long. The leader sends the
/// entries again.
const LAGS_US: u64 = 5_000_000;

/// If entries wait this long because no quorum has space for them, they are given up: the
/// deletions after them have to wait as well.
const BLOCKED_MAX_US: u64 = 5_000_000;

/// Returns whether a command frees space.
pub type FreesSpace = fn(&Bytes) -> bool;

/// The full disks, as far as one member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FullDisks {
    /// The members whose disks are nearly full: this one, and those that reported it to this one.
    /// The leader knows all of them. A follower knows only its own disk and the leader's report.
    pub members: BTreeSet<NodeId>,
    /// Whether this member refuses commands: the group accepts only commands that free space, or
    /// this member is behind because its disk is full.
    pub refuses_writes: bool,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(crate) struct LogSpace {
    /// The last report of the log.
    reported: Room,
    /// Records that are not stored yet, and their sizes.
    in_flight: VecDeque<(Ticket, u64)>,
    in_flight_bytes: u64,
    /// Whether the log was asked to claim more space.
    is_claim_pending: bool,
    frees_space: Option<FreesSpace>,
    /// Claimed bytes that are kept for entries that free space, while the disk is nearly full.
    reclaim_bytes: u64,
    /// Peers that reported a full disk, and when they did last. A leader that refuses writes
    /// reports one too.
    full_peers: BTreeMap<NodeId, Time>,
    /// The first entry that was discarded from the last append, and when.
    dropped: Option<(Index, Time)>,
    /// When this member last reported a full disk.
    reported_at: Option<Time>,
    /// Since when this member leads with a full disk.
    full_leader_since: Option<Time>,
    /// The earliest time of the next attempt to transfer leadership.
    hand_over_at: Time,
    /// The commit index of a leader whose entries wait because no quorum has space for them, and
    /// since when.
    blocked_since: Option<(Index, Time)>,
    /// When this member gave up its leadership for that reason.
    pub(crate) yielded_at: Option<Time>,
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
        let freeing = self.reported.claimed_bytes.saturating_sub(used);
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
    pub(crate) fn begin_append(&mut self, ticket: Ticket, record: &Record) {
        let entries = &record.entries;
        let bytes =
            RECORD_BYTES + entries.payload_bytes() as u64 + entries.len() as u64 * ENTRY_BYTES;
        self.in_flight.push_back((ticket, bytes));
        self.in_flight_bytes += bytes;
    }

    /// All records up to `ticket` are stored.
    pub(crate) fn stored(&mut self, ticket: Ticket) {
        while let Some(&(earlier, bytes)) = self.in_flight.front()
            && earlier <= ticket
        {
            self.in_flight.pop_front();
            self.in_flight_bytes -= bytes;
        }
    }

    /// The log reports its space for new records.
    fn update(&mut self, space: Room) {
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
}

impl Node {
    /// Sets the function that recognises commands that free space, such as deletions. These
    /// commands are replicated while disks are nearly full. To be called before the first event.
    /// All members should use the same function.
    pub fn set_frees_space(&mut self, frees_space: FreesSpace) {
        self.space.frees_space = Some(frees_space);
    }

    /// The disks that are nearly full, as far as this member knows.
    pub fn full_disks(&self, now: Time) -> FullDisks {
        let space = &self.space;
        let reported = space.full_peers.keys().copied();
        let mut members: BTreeSet<NodeId> =
            reported.filter(|peer| space.is_full(*peer, now, REPORT_LASTS_US)).collect();
        let refuses_writes = match self.raft.leader() {
            Some(leader) if leader == self.raft.id() => self.is_out_of_space(now),
            Some(leader) => members.contains(&leader) || self.lags_for_space(now),
            None => false,
        };
        if space.is_low() {
            members.insert(self.raft.id());
        }
        FullDisks { members, refuses_writes }
    }

    /// The log reports its free space.
    pub(crate) fn on_space_report(
        &mut self,
        moment: Moment,
        space: Room,
        actions: &mut Vec<Action>,
    ) {
        let was_low = self.space.is_low();
        self.snapshots.set_low_space(space.low_space);
        self.space.update(space);
        if space.low_space != was_low {
            actions.push(Action::Report(Report::DiskSpace { is_low: space.low_space }));
        }
        if space.low_space && !was_low {
            self.save_space(moment, actions);
        }
    }

    /// The log needs a snapshot, to shrink before the disk is full.
    pub(crate) fn snapshot_wanted(&mut self, actions: &mut Vec<Action>) {
        if self.snapshots.request_by_log() {
            self.pump(actions);
        }
    }

    /// A peer reports a full disk. The peer is a follower that discards entries or is about to,
    /// or a leader that refuses writes.
    pub(crate) fn peer_is_full(&mut self, now: Time, peer: NodeId) {
        self.space.full_peers.insert(peer, now);
    }

    /// Whether only commands that free space are accepted: the disk of this leader is nearly full
    /// and no other member can take over, or so many disks are full that no quorum could store an
    /// entry.
    pub(crate) fn is_out_of_space(&self, now: Time) -> bool {
        !self.a_quorum_has_space(now) || self.space.is_low() && !self.will_hand_over(now)
    }

    /// Whether this follower cannot answer its clients' commands. It answers a command when it
    /// applies it, and its disk has no space for the entries before.
    pub(crate) fn lags_for_space(&self, now: Time) -> bool {
        let lags =
            |(first, at): (Index, Time)| now.since(at) < LAGS_US && self.raft.last().index < first;
        self.space.is_low() && self.space.dropped.is_some_and(lags)
    }

    fn will_hand_over(&self, now: Time) -> bool {
        let since = self.space.full_leader_since.unwrap_or(now);
        now.since(since) < HAND_OVER_WITHIN_US && self.transfer_target(now).is_some()
    }

    /// Returns a member that can become the leader, if a quorum without this member has space for
    /// the entries.
    fn transfer_target(&self, now: Time) -> Option<NodeId> {
        let me = self.raft.id();
        let has_space = |id| id != me && !self.space.is_full(id, now, HAS_SPACE_AFTER_US);
        let membership = self.raft.membership();
        let can_lead =
            |id: &NodeId| has_space(*id) && membership.may_lead(*id) && self.links.reaches(*id);
        let mut voters = membership.voters.iter().copied();
        voters.find(can_lead).filter(|_| membership.is_quorum(has_space))
    }

    fn a_quorum_has_space(&self, now: Time) -> bool {
        self.space.full_peers.is_empty()
            || self.raft.membership().is_quorum(|id| !self.space.is_full(id, now, REPORT_LASTS_US))
    }

    /// Keeps the group available if some disks are full and others have space. Called with every
    /// batch of events.
    pub(crate) fn manage_full_disks(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if self.raft.role() != Role::Leader {
            (self.space.full_leader_since, self.space.blocked_since) = (None, None);
            let pause_us = 2 * self.options.raft.election_timeout_us;
            // By then, the others have elected another leader, if they can.
            if self.space.yielded_at.take_if(|at| now.since(*at) >= pause_us).is_some() {
                self.allow_leading(moment, actions);
            }
            return;
        }
        if self.is_out_of_space(now) {
            self.report_refusal(now, actions);
        }
        if self.space.is_low() {
            self.hand_over_for_space(moment, actions);
        } else {
            self.space.full_leader_since = None;
        }
        self.give_up_blocked_entries(moment, actions);
    }

    /// Reports to the followers that this leader refuses writes. They show it to their own
    /// operators, and learn it only from the leader.
    fn report_refusal(&mut self, now: Time, actions: &mut Vec<Action>) {
        if self.space.is_report_due(now) {
            let peers: Vec<NodeId> = self.links.reached.keys().copied().collect();
            for peer in peers {
                self.links.send(peer, &disk_is_full(), actions);
            }
        }
    }

    fn hand_over_for_space(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        let since = *self.space.full_leader_since.get_or_insert(now);
        // By then, the others have reported whether their disks are full as well.
        if now.since(since) < REPORT_LASTS_US || now < self.space.hand_over_at {
            return;
        }
        if let Some(to) = self.transfer_target(now) {
            self.space.hand_over_at = now.after(HAND_OVER_EVERY_US);
            actions.push(Action::Report(Report::HandsOverForSpace { to }));
            let deadline = now.after(self.options.raft.election_timeout_us);
            self.step(moment, Input::TransferLeadership { to, deadline }, actions);
            // A refusal would otherwise answer the next request of an operator.
            self.changes.transfers.take_refusal();
        }
    }

    /// Gives up leadership if entries have waited too long because no quorum has space for them.
    /// A new leader without these entries truncates them, and the members whose clients sent them
    /// propose them again.
    fn give_up_blocked_entries(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        let committed = self.raft.commit_index();
        if committed == self.raft.last().index || self.a_quorum_has_space(now) {
            self.space.blocked_since = None;
            return;
        }
        let me = self.raft.id();
        let others = self.raft.membership().is_quorum(|id| id != me && self.links.reaches(id));
        match self.space.blocked_since {
            Some((at, since)) if at == committed => {
                if others && now.since(since) >= BLOCKED_MAX_US {
                    self.space.yielded_at = Some(now);
                    self.step(moment, Input::DiskStalled, actions);
                }
            }
            _ => self.space.blocked_since = Some((committed, now)),
        }
    }

    /// Discards the entries of a received append that do not fit into this member's log, and
    /// reports the full disk. Without entries the append is a heartbeat, so the leader keeps its
    /// quorum. The leader sends the entries again when it learns that they are missing.
    ///
    /// A member whose disk is nearly full reports it before it discards anything. Entries that
    /// the leader has already sent still fit then, and deletions after them can be stored.
    pub(crate) fn drop_unfitting(
        &mut self,
        now: Time,
        from: NodeId,
        message: &mut Message,
        entries: &mut Vec<Entry>,
        actions: &mut Vec<Action>,
    ) {
        let Message::Append { prev_log, runs, memberships, leader_commit, .. } = message else {
            return;
        };
        let first_missing = self.raft.log_terms().first_missing(runs);
        let held =
            first_missing.map_or(entries.len(), |first| (first.0 - prev_log.index.0 - 1) as usize);
        let fitting = held + self.space.fitting(&entries[held..]);
        if self.space.is_low() && (self.space.is_report_due(now) || fitting < entries.len()) {
            self.links.send(from, &disk_is_full(), actions);
        }
        let Some(unfitting) = entries.get(fitting) else { return };
        if let Some(job) = self.space.request_claim(entry_bytes(unfitting.payload.len())) {
            actions.push(Action::Log(job));
        }
        entries.truncate(fitting);
        let last = Index(prev_log.index.0 + fitting as u64);
        self.space.dropped = Some((last.next(), now));
        runs.cut_after(last);
        memberships.cut_after(last);
        *leader_commit = (*leader_commit).min(last);
    }
}

impl LogSpace {
    /// Whether a report of a full disk is due. If so, it counts as sent now.
    fn is_report_due(&mut self, now: Time) -> bool {
        let is_due = self.reported_at.is_none_or(|at| now.since(at) >= REPORT_EVERY_US);
        if is_due {
            self.reported_at = Some(now);
        }
        is_due
    }

    /// The number of `entries`, from the first on, that fit. Empty entries use the reserve of the
    /// log.
    fn fitting(&self, entries: &[Entry]) -> usize {
        let mut budget = self.budget();
        let fits = |entry: &&Entry| {
            let frees_space = || self.is_allowed_when_full(entry.kind, &entry.payload);
            entry.payload.is_empty() || budget.take(entry_bytes(entry.payload.len()), frees_space)
        };
        entries.iter().take_while(fits).count()
    }
}

/// The report of a full disk: a refusal without commands.
fn disk_is_full() -> PeerFrame {
    PeerFrame::ForwardRefused { refusal: ForwardRefusal::DiskFull, sequences: Vec::new() }
}

/// The maximum size on disk of an entry with a payload of this length.
pub(crate) fn entry_bytes(payload: usize) -> u64 {
    payload as u64 + ENTRY_BYTES
}
