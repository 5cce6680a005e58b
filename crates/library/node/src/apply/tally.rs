//! The replicated part of a comparison: its entries, the digests in them, and the verdict. All
//! members reach the same verdict at the same entry, and snapshots contain it.

use crate::apply::answers::{
    Answers, Sources, data_voters, is_majority, put_indexes, put_rows, take_rows, void_digest,
};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::Version;
use driftless_codec::wire::{DecodeError, Reader};
use driftless_raft::{Index, Membership, NodeId};
use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
mod tests;

/// The payload of an entry of kind `Noop` that belongs to a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ComparisonEntry {
    /// Begins a comparison of the state at this entry. It has no effect unless `after` is the
    /// current comparison, so that members that ask at the same time share one.
    Begin { after: Index },
    /// The digest of the state that `member` had at entry `at`. If that state is a copy, `sources` has the other members
    /// that have computed it.
    Digest { at: Index, member: NodeId, digest: u64, sources: Sources },
    /// The operator has chosen the state that `member` had at entry `at`. It has no effect if a majority agrees.
    Choice { at: Index, member: NodeId },
}

const BEGIN: u8 = 1;
const DIGEST: u8 = 2;

impl ComparisonEntry {
    pub(crate) fn encode(&self) -> Bytes {
        let (kind, words) = match self {
            Self::Begin { after } => (BEGIN, vec![after.0]),
            Self::Digest { at, member, digest, sources } => {
                let sources = sources.iter().flat_map(|(source, last)| [source.0, last.0]);
                (DIGEST, [at.0, member.0, *digest].into_iter().chain(sources).collect())
            }
            // No comparison begins at entry 0.
            Self::Choice { at, member } => (DIGEST, vec![0, member.0, at.0]),
        };
        std::iter::once(kind).chain(words.iter().flat_map(|word| word.to_le_bytes())).collect()
    }

    /// `None` for any other payload, such as the empty one of a new leader.
    pub(crate) fn decode(payload: &[u8]) -> Option<Self> {
        let (&kind @ (BEGIN | DIGEST), rest) = payload.split_first()? else { return None };
        let (words, []) = rest.as_chunks() else { return None };
        let words: Vec<u64> = words.iter().copied().map(u64::from_le_bytes).collect();

        match (kind, &words[..]) {
            (BEGIN, &[after]) => Some(Self::Begin { after: Index(after) }),
            (DIGEST, &[0, member, at]) => {
                Some(Self::Choice { at: Index(at), member: NodeId(member) })
            }
            (DIGEST, &[at, member, digest, ref sources @ ..]) if at > 0 => {
                let (pairs, []) = sources.as_chunks() else { return None };
                let sources =
                    pairs.iter().map(|&[source, last]| (NodeId(source), Index(last))).collect();
                Some(Self::Digest { at: Index(at), member: NodeId(member), digest, sources })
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
    answers: Answers,
    /// The last comparison that has confirmed a state. Older copies count like originals.
    pub(crate) agreed_at: Index,
    /// The members that differ from the majority, each with the last comparison that showed it.
    pub(crate) differing: BTreeMap<NodeId, Index>,
    /// Whether voters differ, and no majority of them has agreed since.
    pub(crate) is_undecided: bool,
    /// It is not replicated, and is in no snapshot.
    pub(crate) out_of_step: OutOfStep,
    /// The last choice that has taken effect. It is in no snapshot either.
    pub(crate) last_choice: Option<AppliedChoice>,
}

/// The digests for comparisons that have not begun here. Their members have applied other entries than this member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OutOfStep {
    /// The members whose last digest was of this kind.
    pub(crate) members: BTreeSet<NodeId>,
    /// The last entry with such a digest.
    pub(crate) last: Index,
    /// The comparison before the current one, if this process has seen it end.
    previous_at: Option<Index>,
}

/// The state of `member` was chosen by the entry at `entry`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppliedChoice {
    pub(crate) entry: Index,
    pub(crate) member: NodeId,
    /// Whether that state was known to contradict a majority. Only such a choice accepts a contradiction.
    pub(crate) was_refuted: bool,
}

impl Tally {
    /// Applies the entry at `index`.
    pub(crate) fn apply(&mut self, index: Index, entry: ComparisonEntry, members: &Membership) {
        match entry {
            ComparisonEntry::Begin { after } if after == self.at => {
                self.out_of_step.previous_at = Some(after);
                self.at = index;
                self.answers = Answers::default();
            }
            ComparisonEntry::Digest { at, member, digest, sources }
                if at == self.at && members.contains(member) =>
            {
                self.answers.add(member, digest, sources);
                self.out_of_step.members.remove(&member);
                self.judge(members);
            }
            ComparisonEntry::Digest { at, member, .. }
                if self.has_not_begun(at) && members.contains(member) =>
            {
                self.out_of_step.members.insert(member);
                self.out_of_step.last = index;
            }
            ComparisonEntry::Choice { at, member }
                if at == self.at && self.may_be_chosen(member, members) =>
            {
                let was_refuted = self.digest_of(member) == Some(void_digest(member));
                self.choose(member);
                self.last_choice = Some(AppliedChoice { entry: index, member, was_refuted });
            }
            ComparisonEntry::Begin { .. }
            | ComparisonEntry::Digest { .. }
            | ComparisonEntry::Choice { .. } => {}
        }
    }

    /// Whether this member knows that it has begun no comparison at entry `at`.
    fn has_not_begun(&self, at: Index) -> bool {
        at > self.at || at < self.at && self.out_of_step.previous_at.is_some_and(|it| it < at)
    }

    fn judge(&mut self, members: &Membership) {
        let Some(majority) = self.majority(members) else {
            self.is_undecided |= self.has_conflict(members);
            return;
        };
        let is_unanimous =
            self.answers.voters_with(majority, members).len() == data_voters(members).count();
        if is_unanimous || self.answers.of_independent_majority(members, self.agreed_at).is_some() {
            self.agreed_at = self.at;
        }

        self.is_undecided = false;
        for (member, digest) in &self.answers.digests {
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
        let chosen = self.answers.digests[&winner];
        for (member, digest) in &mut self.answers.digests {
            if *digest == chosen {
                self.differing.remove(member);
            } else {
                self.differing.insert(*member, self.at);
                *digest = void_digest(*member);
            }
        }
        if chosen == void_digest(winner) {
            self.answers.retain(|id| *id != winner);
        }
        self.is_undecided = false;
    }

    /// The digest that wins the current comparison. It needs more than half of the data voters.
    ///
    /// Copies count separately only while there is no dispute. Otherwise a cluster whose members have all copied their
    /// states could never confirm one.
    pub(crate) fn majority(&self, members: &Membership) -> Option<u64> {
        if let Some(digest) = self.answers.of_independent_majority(members, self.agreed_at) {
            return Some(digest);
        }
        if self.is_undecided || self.has_conflict(members) {
            return None;
        }

        // The members that have lost a choice must not reverse it with the state that has lost.
        let has_not_lost = |id: &NodeId| {
            self.differing.get(id).is_none_or(|at| self.answers.has_copied_since(*id, *at))
        };
        let digest = self.answers.most_common(members)?;
        self.answers.voters_with(digest, members).iter().any(has_not_lost).then_some(digest)
    }

    /// Whether a state would win the current comparison if copies counted separately, but does not.
    pub(crate) fn has_majority_of_copies(&self, members: &Membership) -> bool {
        self.answers.most_common(members).is_some() && self.majority(members).is_none()
    }

    /// Whether voters have different digests in the current comparison, or so many are void that the others are no
    /// majority. A voter that is known to differ does not count.
    pub(crate) fn has_conflict(&self, members: &Membership) -> bool {
        let mut digests = BTreeSet::new();
        let mut void_count = 0;
        for id in data_voters(members).filter(|id| !self.differing.contains_key(id)) {
            match self.answers.digests.get(id) {
                Some(&digest) if digest == void_digest(*id) => void_count += 1,
                digest => digests.extend(digest.copied()),
            }
        }
        digests.len() > 1 || void_count > 0 && 2 * void_count >= data_voters(members).count()
    }

    /// Whether a member has answered with a void digest, and waits for a majority that can repair it.
    pub(crate) fn has_unjudged_void(&self) -> bool {
        let is_unjudged = |id: &NodeId| !self.differing.contains_key(id);
        self.answers
            .digests
            .iter()
            .any(|(id, digest)| *digest == void_digest(*id) && is_unjudged(id))
    }

    /// Whether `member` has a digest in the current comparison, or is known to differ.
    pub(crate) fn has_answer_of(&self, member: NodeId) -> bool {
        self.has_digest_of(member) || self.differing.contains_key(&member)
    }

    /// Whether so many voters are out of step that no majority can confirm the state of this member.
    pub(crate) fn is_outnumbered(&self, members: &Membership) -> bool {
        let others = self.count_out_of_step(members);
        others > 0 && 2 * others >= data_voters(members).count()
    }

    /// Whether a majority has applied other entries than this member.
    pub(crate) fn has_other_history(&self, members: &Membership) -> bool {
        is_majority(self.count_out_of_step(members), members)
    }

    fn count_out_of_step(&self, members: &Membership) -> usize {
        data_voters(members).filter(|id| self.out_of_step.members.contains(id)).count()
    }

    /// The digest of `member` in the current comparison.
    pub(crate) fn digest_of(&self, member: NodeId) -> Option<u64> {
        self.answers.digests.get(&member).copied()
    }

    /// Whether `member` has a digest in the current comparison.
    pub(crate) fn has_digest_of(&self, member: NodeId) -> bool {
        self.answers.digests.contains_key(&member)
    }

    /// Whether a majority has the digest of `member` in the current comparison.
    pub(crate) fn confirms(&self, member: NodeId, members: &Membership) -> bool {
        let own = self.answers.digests.get(&member);
        own.is_some_and(|digest| self.majority(members) == Some(*digest))
    }

    /// Forgets the members that were removed or have a new disk. The others may be a majority now.
    pub(crate) fn change_members(&mut self, before: &Membership, now: &Membership) {
        let stays =
            |id: &NodeId| now.contains(*id) && before.readmitted.get(id) == now.readmitted.get(id);
        self.answers.retain(stays);
        self.differing.retain(|id, _| stays(id));
        self.out_of_step.members.retain(stays);
        self.judge(now);
    }

    /// Appends nothing before the first comparison.
    pub(crate) fn put(&self, out: &mut BytesMut, protocol: Version) {
        if self.at == Index(0) {
            return;
        }
        out.put_u64_le(self.at.0);
        out.put_u8(u8::from(self.is_undecided));
        put_rows(out, self.answers.digests.iter().map(|(id, digest)| (*id, *digest)));
        put_indexes(out, &self.differing);

        if protocol >= Version::RELEASE_0_3 {
            out.put_u64_le(self.agreed_at.0);
            self.answers.put_copies(out);
        }
    }

    /// Decodes the result of [`Tally::put`], at the end of a sidecar.
    pub(crate) fn take(reader: &mut Reader, protocol: Version) -> Result<Self, DecodeError> {
        let mut tally = Self::default();
        if reader.remaining() == 0 {
            return Ok(tally);
        }
        tally.at = Index(reader.u64("the entry of the comparison")?);
        tally.is_undecided = reader.bool("whether the comparison is undecided")?;
        tally.answers.digests = take_rows(reader, |digest| digest)?;
        tally.differing = take_rows(reader, Index)?;

        if protocol >= Version::RELEASE_0_3 {
            tally.agreed_at = Index(reader.u64("the last agreeing comparison")?);
            tally.answers.take_copies(reader)?;
        }
        Ok(tally)
    }
}
