//! The replicated part of a comparison: its entries, the digests in them, and the verdict. All
//! members reach the same verdict at the same entry, and snapshots contain it.

use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::wire::{DecodeError, Reader};
use driftless_raft::{Index, Membership, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// The payload of an entry of kind `Noop` that belongs to a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ComparisonEntry {
    /// Begins a comparison of the state at this entry. It has no effect unless `after` is the
    /// current comparison, so that members that ask at the same time share one.
    Begin { after: Index },
    /// The digest of the state that `member` had at entry `at`.
    Digest { at: Index, member: NodeId, digest: u64 },
    /// The operator has chosen the state that `member` had at entry `at`. It has no effect if a majority agrees.
    Choice { at: Index, member: NodeId },
}

const BEGIN: u8 = 1;
const DIGEST: u8 = 2;

/// The digest with which `member` answers without vouching for its state. No other member has it.
pub(crate) fn void_digest(member: NodeId) -> u64 {
    u64::from_le_bytes(*b"no state") ^ member.0
}

impl ComparisonEntry {
    pub(crate) fn encode(self) -> Bytes {
        let (kind, words): (u8, &[u64]) = match self {
            Self::Begin { after } => (BEGIN, &[after.0]),
            Self::Digest { at, member, digest } => (DIGEST, &[at.0, member.0, digest]),
            // As a digest for entry 0, it passes the leaders of all releases, and has no effect on older members.
            Self::Choice { at, member } => (DIGEST, &[0, member.0, at.0]),
        };
        std::iter::once(kind).chain(words.iter().flat_map(|word| word.to_le_bytes())).collect()
    }

    /// `None` for any other payload, such as the empty one of a new leader.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let (kind, words) = payload.split_first()?;
        match (*kind, words.as_chunks()) {
            (BEGIN, ([after], [])) => {
                Some(Self::Begin { after: Index(u64::from_le_bytes(*after)) })
            }
            (DIGEST, (&[at, member, digest], [])) => {
                Some(match [at, member, digest].map(u64::from_le_bytes) {
                    [0, member, at] => Self::Choice { at: Index(at), member: NodeId(member) },
                    [at, member, digest] => {
                        Self::Digest { at: Index(at), member: NodeId(member), digest }
                    }
                })
            }
            _ => None,
        }
    }
}

/// The current comparison, and the verdicts that no later one has revised.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// The entry at which the state is compared; 0 before the first comparison.
    pub(crate) at: Index,
    digests: BTreeMap<NodeId, u64>,
    /// The members that differ from the majority, each with the last comparison that showed it.
    pub(crate) differing: BTreeMap<NodeId, Index>,
    /// Whether voters differ, and no majority of them has agreed since.
    pub(crate) is_undecided: bool,
    /// The members whose last digest is for a comparison that has not begun here. They have applied other entries
    /// than this member, so this set is not replicated, and is in no snapshot.
    pub(crate) out_of_step: BTreeSet<NodeId>,
    /// The last choice that has taken effect. It is in no snapshot either.
    pub(crate) last_choice: Option<AppliedChoice>,
}

/// The state of `member` was chosen by the entry at `entry`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedChoice {
    pub(crate) entry: Index,
    pub(crate) member: NodeId,
}

impl Tally {
    /// Applies the entry at `index`.
    pub(crate) fn apply(&mut self, index: Index, entry: ComparisonEntry, members: &Membership) {
        match entry {
            ComparisonEntry::Begin { after } if after == self.at => {
                self.at = index;
                self.digests.clear();
            }
            ComparisonEntry::Digest { at, member, digest }
                if at == self.at && members.contains(member) =>
            {
                self.digests.entry(member).or_insert(digest);
                self.out_of_step.remove(&member);
                self.judge(members);
            }
            ComparisonEntry::Digest { at, member, .. }
                if at > self.at && members.contains(member) =>
            {
                self.out_of_step.insert(member);
            }
            ComparisonEntry::Choice { at, member }
                if at == self.at && self.may_be_chosen(member, members) =>
            {
                self.choose(member);
                self.last_choice = Some(AppliedChoice { entry: index, member });
            }
            ComparisonEntry::Begin { .. }
            | ComparisonEntry::Digest { .. }
            | ComparisonEntry::Choice { .. } => {}
        }
    }

    fn judge(&mut self, members: &Membership) {
        let Some(majority) = self.majority(members) else {
            self.is_undecided |= self.has_conflict(members);
            return;
        };
        self.is_undecided = false;
        for (member, digest) in &self.digests {
            if *digest == majority {
                self.differing.remove(member);
            } else {
                self.differing.insert(*member, self.at);
            }
        }
    }

    fn may_be_chosen(&self, member: NodeId, members: &Membership) -> bool {
        self.has_digest_of(member)
            && !self.differing.contains_key(&member)
            && self.majority(members).is_none()
    }

    /// The members with another digest than `winner` differ. A late digest must not give their state a majority.
    fn choose(&mut self, winner: NodeId) {
        let chosen = self.digests[&winner];
        for (member, digest) in &mut self.digests {
            if *digest == chosen {
                self.differing.remove(member);
            } else {
                self.differing.insert(*member, self.at);
                *digest = void_digest(*member);
            }
        }
        if chosen == void_digest(winner) {
            self.digests.remove(&winner);
        }
        self.is_undecided = false;
    }

    /// The digest of more than half of the voters that store data.
    pub(crate) fn majority(&self, members: &Membership) -> Option<u64> {
        majority(&self.digests, members)
    }

    /// Whether voters have different digests in the current comparison, or so many are void that the others are no
    /// majority. A voter that is known to differ does not count.
    pub(crate) fn has_conflict(&self, members: &Membership) -> bool {
        let mut digests = BTreeSet::new();
        let mut void_count = 0;
        for id in data_voters(members).filter(|id| !self.differing.contains_key(id)) {
            match self.digests.get(id) {
                Some(&digest) if digest == void_digest(*id) => void_count += 1,
                digest => digests.extend(digest.copied()),
            }
        }
        digests.len() > 1 || void_count > 0 && 2 * void_count >= data_voters(members).count()
    }

    /// Whether a member has answered with a void digest, and waits for a majority that can repair it.
    pub(crate) fn has_unjudged_void(&self) -> bool {
        let is_unjudged = |id: &NodeId| !self.differing.contains_key(id);
        self.digests.iter().any(|(id, digest)| *digest == void_digest(*id) && is_unjudged(id))
    }

    /// Whether `member` has a digest in the current comparison, or is known to differ.
    pub(crate) fn has_answer_of(&self, member: NodeId) -> bool {
        self.has_digest_of(member) || self.differing.contains_key(&member)
    }

    /// Whether so many voters are out of step that no majority can confirm the state of this member.
    pub(crate) fn is_outnumbered(&self, members: &Membership) -> bool {
        let others = data_voters(members).filter(|id| self.out_of_step.contains(id)).count();
        others > 0 && 2 * others >= data_voters(members).count()
    }

    /// Whether `member` has a digest in the current comparison.
    pub(crate) fn has_digest_of(&self, member: NodeId) -> bool {
        self.digests.contains_key(&member)
    }

    /// Whether a majority has the digest of `member` in the current comparison.
    pub(crate) fn confirms(&self, member: NodeId, members: &Membership) -> bool {
        self.digests.get(&member).is_some_and(|digest| self.majority(members) == Some(*digest))
    }

    /// Forgets the members that were removed or have a new disk. The others may be a majority now.
    pub(crate) fn change_members(&mut self, before: &Membership, now: &Membership) {
        let stays =
            |id: &NodeId| now.contains(*id) && before.readmitted.get(id) == now.readmitted.get(id);
        self.digests.retain(|id, _| stays(id));
        self.differing.retain(|id, _| stays(id));
        self.out_of_step.retain(stays);
        self.judge(now);
    }

    /// Appends nothing before the first comparison, so that the releases can read the sidecar until
    /// the members agree on a version with comparisons.
    pub(crate) fn put(&self, out: &mut BytesMut) {
        if self.at == Index(0) {
            return;
        }
        out.put_u64_le(self.at.0);
        out.put_u8(u8::from(self.is_undecided));
        put_rows(out, self.digests.iter().map(|(id, digest)| (*id, *digest)));
        put_rows(out, self.differing.iter().map(|(id, at)| (*id, at.0)));
    }

    /// Decodes the result of [`Tally::put`], at the end of a sidecar.
    pub(crate) fn take(reader: &mut Reader) -> Result<Self, DecodeError> {
        if reader.remaining() == 0 {
            return Ok(Self::default());
        }
        Ok(Self {
            at: Index(reader.u64("the entry of the comparison")?),
            is_undecided: reader.bool("whether the comparison is undecided")?,
            digests: take_rows(reader, |digest| digest)?,
            differing: take_rows(reader, Index)?,
            ..Self::default()
        })
    }
}

/// The digest of more than half of the voters that store data.
pub(crate) fn majority(digests: &BTreeMap<NodeId, u64>, members: &Membership) -> Option<u64> {
    let of = |id: &NodeId| digests.get(id).copied().filter(|digest| *digest != void_digest(*id));
    let digests = || data_voters(members).filter_map(of);
    let count = |digest: u64| digests().filter(|other| *other == digest).count();
    digests().find(|digest| 2 * count(*digest) > data_voters(members).count())
}

pub(crate) fn data_voters(members: &Membership) -> impl Iterator<Item = &NodeId> {
    members.voters.iter().filter(|id| !members.is_witness(**id))
}

fn put_rows(out: &mut BytesMut, rows: impl ExactSizeIterator<Item = (NodeId, u64)>) {
    out.put_u32_le(rows.len() as u32);
    for (id, value) in rows {
        out.put_u64_le(id.0);
        out.put_u64_le(value);
    }
}

fn take_rows<T>(
    reader: &mut Reader,
    value: impl Fn(u64) -> T,
) -> Result<BTreeMap<NodeId, T>, DecodeError> {
    (0..reader.count(16, "the number of compared members")?)
        .map(|_| Ok((NodeId(reader.u64("a compared member")?), value(reader.u64("its result")?))))
        .collect()
}
