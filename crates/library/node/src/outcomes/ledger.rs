//! Compares the hashes of this member with those of its peers and of the log, and finds that of the majority.
//!
//! Members cut their batches differently. So a member keeps its own hash for each unconfirmed entry, and a peer sends only
//! the hash at the end of a batch.

use crate::apply::answers::{data_voters, is_majority, void_digest};
use crate::apply::history::OutcomeEntry;
use crate::apply::tally::ComparisonEntry;
use driftless_codec::{Entry, EntryKind, OutcomeHash, Outcomes};
use driftless_raft::{Index, Membership, NodeId, Time};
use std::collections::{BTreeMap, VecDeque};

#[cfg(test)]
mod tests;

/// The most hashes of one peer that wait for this member to catch up. The newest replaces the last of them.
const AHEAD_MAX: usize = 256;
/// The most unconfirmed hashes of this member, which take 32 MiB. The older half is dropped beyond it.
const OWN_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The hash of this member after each entry with an outcome. The first one may be confirmed.
    own: VecDeque<OutcomeHash>,
    /// The entry at which `own` has begun.
    began_at: Index,
    peers: BTreeMap<NodeId, Peer>,
    /// The newest hash that both a majority and this member have had.
    confirmed: Option<OutcomeHash>,
    /// The last record in the log of a starting member, until the replay reaches its hash.
    last_record: Option<OutcomeHash>,
    /// The log of a starting member has a choice of its refuted state at this entry.
    chosen_at: Index,
    /// The last comparison in that log in which this member was not refuted.
    intact_at: Index,
}

#[derive(Debug, Default)]
struct Peer {
    report: Outcomes,
    /// Its own hashes, and its confirmed ones, that are not compared yet.
    own: VecDeque<OutcomeHash>,
    confirmed: VecDeque<OutcomeHash>,
    /// Its newest hash that equals the one of this member. It has a `program` only if the replies were compared.
    matched: Option<OutcomeHash>,
    difference: Option<Difference>,
}

/// The last hash of a peer is not the one of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    /// The first such hash is for this entry.
    pub(super) at: Index,
    /// Whether the failures or the changes differ, and not only the replies.
    pub(super) is_in_changes: bool,
    /// When the leader has noticed it.
    pub(super) since: Option<Time>,
}

/// The hashes that count for a majority.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counted {
    pub(super) counts_itself: bool,
    /// Whether the peers count whose states are copies.
    pub(super) counts_copies: bool,
    /// No later outcome is confirmed.
    pub(super) last: Index,
}

/// The result of comparing two hashes at one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Match {
    Equal,
    /// Different programs have computed the replies, so only the changes count.
    EqualChanges,
    OtherReplies,
    OtherChanges,
}

impl Match {
    fn of(own: &OutcomeHash, other: &OutcomeHash) -> Self {
        if own.changes != other.changes {
            Self::OtherChanges
        } else if own.program.is_none() || own.program != other.program {
            Self::EqualChanges
        } else if own.replies == other.replies {
            Self::Equal
        } else {
            Self::OtherReplies
        }
    }

    fn is_equal(self) -> bool {
        matches!(self, Self::Equal | Self::EqualChanges)
    }
}

impl Ledger {
    /// The hash begins again with this value, or a snapshot has brought it. Earlier comparisons say nothing about it.
    pub(super) fn begin(&mut self, hash: OutcomeHash) {
        self.own = VecDeque::from_iter((hash.at > Index(0)).then_some(hash));
        self.began_at = hash.at;
        self.confirmed = None;
        for peer in self.peers.values_mut() {
            peer.matched = None;
            peer.difference = None;
            peer.queue_report();
        }
    }

    /// Whether this member has no outcomes, like a server, or like a cluster that has not agreed on protocol 5.
    pub(super) fn is_empty(&self) -> bool {
        self.own.is_empty()
    }

    /// This member has computed a further outcome.
    pub(super) fn add(&mut self, hash: OutcomeHash) {
        // One tick can fire several timers.
        self.own.pop_back_if(|last| last.at == hash.at);
        if self.own.len() == OWN_MAX {
            self.own.drain(..OWN_MAX / 2);
        }
        self.own.push_back(hash);
    }

    pub(super) fn received(&mut self, peer: NodeId, report: Outcomes) {
        let peer = self.peers.entry(peer).or_default();
        if report.own.is_none() {
            *peer = Peer { confirmed: std::mem::take(&mut peer.confirmed), ..Peer::default() };
        }
        peer.report = report;
        peer.queue_report();
    }

    pub(super) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// The last message of `peer`.
    pub(super) fn report_of(&self, peer: NodeId) -> Outcomes {
        self.peers.get(&peer).map_or_default(|peer| peer.report)
    }

    /// These entries follow the state of the starting member `me` in its log. A record is true even if it is not committed.
    pub(crate) fn search(&mut self, entries: &[Entry], me: NodeId) {
        for entry in entries.iter().filter(|entry| entry.kind == EntryKind::Noop) {
            if let Some(OutcomeEntry::Record(hash)) = OutcomeEntry::of(entry) {
                self.last_record = Some(hash);
            }
            match ComparisonEntry::decode(&entry.payload) {
                Some(ComparisonEntry::Digest { at, member, digest, .. })
                    if member == me && digest != void_digest(me) =>
                {
                    self.intact_at = at;
                }
                Some(ComparisonEntry::Choice { at, member })
                    if member == me && at != self.intact_at =>
                {
                    self.chosen_at = entry.position.index;
                }
                _ => {}
            }
        }
    }

    /// Whether the replay has not reached the last hash in the log yet.
    pub(crate) fn awaits_record(&self) -> bool {
        self.last_record.is_some()
    }

    /// Compares the hashes for the entries up to `applied`. Returns an entry at which this member contradicts a majority.
    /// Hashes before the entry `chosen_at` refute nothing.
    pub(super) fn judge(&mut self, applied: Index, chosen_at: Index) -> Option<Index> {
        let is_due = |hash: &mut OutcomeHash| hash.at <= applied;
        let mut of_majority = Vec::from_iter(self.last_record.take_if(is_due));
        for peer in self.peers.values_mut() {
            while let Some(hash) = peer.own.pop_front_if(is_due) {
                if let Some(own) = hash_at(&self.own, hash.at) {
                    peer.compare(own, hash);
                }
            }
            while let Some(hash) = peer.confirmed.pop_front_if(is_due) {
                if self.confirmed.is_none_or(|confirmed| confirmed.at < hash.at) {
                    of_majority.push(hash);
                }
            }
        }
        of_majority.into_iter().filter_map(|hash| self.check(hash, chosen_at)).min()
    }

    /// Compares the hash of a majority, for an entry that is applied. Returns that entry if this member contradicts it.
    pub(super) fn check(&mut self, hash: OutcomeHash, chosen_at: Index) -> Option<Index> {
        if hash.at < chosen_at.max(self.chosen_at) {
            return None;
        }
        if !Match::of(hash_at(&self.own, hash.at)?, &hash).is_equal() {
            return Some(hash.at);
        }
        self.confirm(hash);
        None
    }

    /// Confirms the newest hash that a majority of `members` shares with this member, whose ID is `me`.
    pub(super) fn count(
        &mut self,
        me: NodeId,
        members: &Membership,
        Counted { counts_itself, counts_copies, last }: Counted,
    ) {
        let matched = |id: &NodeId| {
            if *id == me {
                return self.own.back().copied().filter(|_| counts_itself);
            }
            self.peers.get(id).filter(|peer| counts_copies || !peer.report.is_copy)?.matched
        };
        let has_majority = |at: Index, needs_replies: bool| {
            let covers = |it: &OutcomeHash| it.at >= at && (it.program.is_some() || !needs_replies);
            is_majority(data_voters(members).filter_map(matched).filter(covers).count(), members)
        };

        let entries = data_voters(members).filter_map(matched).map(|hash| hash.at.min(last));
        let is_new = |at: &Index| {
            self.confirmed.is_none_or(|it| (it.at, it.program.is_some()) < (*at, true))
        };
        let Some(at) = entries.filter(is_new).filter(|at| has_majority(*at, false)).max() else {
            return;
        };
        let Some(own) = hash_at(&self.own, at) else { return };
        let program = own.program.filter(|_| has_majority(at, true));
        self.confirm(OutcomeHash { at, program, ..*own });
    }

    fn confirm(&mut self, hash: OutcomeHash) {
        let rank = |hash: OutcomeHash| (hash.at, hash.program.is_some());
        if self.confirmed.is_some_and(|confirmed| rank(confirmed) >= rank(hash)) {
            return;
        }
        self.confirmed = Some(hash);

        let older = self.own.partition_point(|own| own.at <= hash.at) - 1;
        self.own.drain(..older);
        // A host may have thousands of idle groups.
        if self.own.len() == 1 && self.own.capacity() > 16 {
            self.own.shrink_to_fit();
        }
    }

    pub(super) fn confirmed(&self) -> Option<OutcomeHash> {
        self.confirmed
    }

    /// The outcomes up to this entry are confirmed.
    pub(crate) fn confirmed_through(&self) -> Index {
        self.confirmed.map_or(Index(0), |hash| hash.at)
    }

    /// The difference to `peer`, if no majority has decided it.
    pub(super) fn difference(&mut self, peer: NodeId) -> Option<&mut Difference> {
        let confirmed = self.confirmed_through();
        self.peers.get_mut(&peer)?.difference.as_mut().filter(|it| it.at > confirmed)
    }

    /// The last entry at which `peer` has had the hash of this member. `None` if it announces no hashes.
    pub(super) fn matched_through(&self, peer: NodeId) -> Option<Index> {
        let peer = self.peers.get(&peer).filter(|peer| peer.report.own.is_some())?;
        Some(peer.matched.map_or(Index(0), |hash| hash.at))
    }

    /// Whether the last compared hash of `peer` is not that of this member.
    pub(super) fn differs_from(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|peer| peer.difference.is_some())
    }

    /// Whether this member or a peer has no hash of the replies, because several programs have computed them.
    pub(super) fn lacks_replies(&self, is_connected: impl Fn(NodeId) -> bool) -> bool {
        let connected = self.peers.iter().filter(|(id, _)| is_connected(**id));
        let mut hashes =
            connected.filter_map(|(_, peer)| peer.report.own.as_ref()).chain(self.own.back());
        hashes.any(|hash| hash.program.is_none() && hash.at >= self.began_at)
    }
}

impl Peer {
    fn queue_report(&mut self) {
        for (queue, hash) in
            [(&mut self.own, self.report.own), (&mut self.confirmed, self.report.confirmed)]
        {
            let Some(hash) = hash else { continue };
            let is_full = queue.len() == AHEAD_MAX;
            queue.pop_back_if(|last| is_full || last.at == hash.at);
            queue.push_back(hash);
        }
    }

    fn compare(&mut self, own: &OutcomeHash, hash: OutcomeHash) {
        let result = Match::of(own, &hash);
        if result.is_equal() {
            let program = hash.program.filter(|_| result == Match::Equal);
            self.matched = Some(OutcomeHash { program, ..hash });
            self.difference = None;
        } else {
            let first = Difference { at: hash.at, is_in_changes: false, since: None };
            self.difference.get_or_insert(first).is_in_changes = result == Match::OtherChanges;
        }
    }
}

/// The hash of this member as of an applied entry, unless it was dropped.
fn hash_at(own: &VecDeque<OutcomeHash>, at: Index) -> Option<&OutcomeHash> {
    own.get(own.partition_point(|hash| hash.at <= at).checked_sub(1)?)
}
