//! The digests of one comparison, and how many of them are independent (ADR 8).
//!
//! A member that has loaded the snapshot of another member also has the mistakes of that member. So both count as one,
//! until a comparison has confirmed the state.

use bytes::{BufMut, BytesMut};
use driftless_codec::wire::{DecodeError, Reader};
use driftless_raft::{Index, Membership, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The members that have computed a state, each with the last entry that it has applied to that state.
pub(crate) type Sources = BTreeMap<NodeId, Index>;

/// The digest with which `member` answers without vouching for its state. No other member has it.
pub(crate) fn void_digest(member: NodeId) -> u64 {
    u64::from_le_bytes(*b"no state") ^ member.0
}

/// The voters that store data.
pub(crate) fn data_voters(members: &Membership) -> impl Iterator<Item = &NodeId> {
    members.voters.iter().filter(|id| !members.is_witness(**id))
}

/// Whether `count` is more than half of the voters that store data.
pub(crate) fn is_majority(count: usize, members: &Membership) -> bool {
    2 * count > data_voters(members).count()
}

/// The answers of the members to one comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Answers {
    pub(crate) digests: BTreeMap<NodeId, u64>,
    /// For each member whose state is a copy, the other members that have computed it.
    copies: BTreeMap<NodeId, Sources>,
}

impl Answers {
    /// Only the first answer of a member counts.
    pub(crate) fn add(&mut self, member: NodeId, digest: u64, sources: Sources) {
        if self.digests.contains_key(&member) {
            return;
        }
        self.digests.insert(member, digest);
        if !sources.is_empty() {
            self.copies.insert(member, sources);
        }
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&NodeId) -> bool) {
        self.digests.retain(|id, _| stays(id));
        self.copies.retain(|id, _| stays(id));
    }

    /// The data voters that have answered with `digest`.
    pub(crate) fn voters_with(&self, digest: u64, members: &Membership) -> Vec<NodeId> {
        let has_it = |id: &NodeId| self.digests.get(id) == Some(&digest);
        data_voters(members)
            .copied()
            .filter(|id| has_it(id) && digest != void_digest(*id))
            .collect()
    }

    /// The digest of more than half of the data voters, if each copy counts.
    pub(crate) fn most_common(&self, members: &Membership) -> Option<u64> {
        let mut digests = self.digests.values().copied();
        digests.find(|digest| is_majority(self.voters_with(*digest, members).len(), members))
    }

    /// The digest of more than half of the data voters, if each copy since entry `agreed_at` counts once with its original.
    pub(crate) fn of_independent_majority(
        &self,
        members: &Membership,
        agreed_at: Index,
    ) -> Option<u64> {
        self.most_common(members).filter(|digest| {
            let voters = self.voters_with(*digest, members);
            is_majority(self.count_independent(&voters, agreed_at), members)
        })
    }

    /// The number of groups among `voters`, if those with a common source since entry `agreed_at` are one group.
    pub(crate) fn count_independent(&self, voters: &[NodeId], agreed_at: Index) -> usize {
        let mut groups: Vec<BTreeSet<NodeId>> = Vec::new();
        for &voter in voters {
            let recent = self.copies.get(&voter).into_iter().flatten();
            let recent = recent.filter(|(_, last)| **last > agreed_at).map(|(source, _)| *source);
            let own: BTreeSet<NodeId> = recent.chain([voter]).collect();

            let related = groups.extract_if(.., |group| !group.is_disjoint(&own));
            let merged = related.flatten().chain(own.iter().copied()).collect();
            groups.push(merged);
        }
        groups.len()
    }

    /// Whether `member` has loaded the state of another member as of entry `at` or later.
    pub(crate) fn has_copied_since(&self, member: NodeId, at: Index) -> bool {
        self.copies.get(&member).is_some_and(|sources| sources.values().any(|last| *last >= at))
    }

    pub(crate) fn put_copies(&self, out: &mut BytesMut) {
        out.put_u32_le(self.copies.len() as u32);
        for (id, sources) in &self.copies {
            out.put_u64_le(id.0);
            put_indexes(out, sources);
        }
    }

    /// Decodes the result of [`Answers::put_copies`].
    pub(crate) fn take_copies(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        for _ in 0..reader.count(12, "the number of copied states")? {
            let member = NodeId(reader.u64("a member with a copied state")?);
            self.copies.insert(member, take_rows(reader, Index)?);
        }
        Ok(())
    }
}

pub(crate) fn put_indexes(out: &mut BytesMut, rows: &BTreeMap<NodeId, Index>) {
    put_rows(out, rows.iter().map(|(id, index)| (*id, index.0)));
}

pub(crate) fn put_rows(out: &mut BytesMut, rows: impl ExactSizeIterator<Item = (NodeId, u64)>) {
    out.put_u32_le(rows.len() as u32);
    for (id, value) in rows {
        out.put_u64_le(id.0);
        out.put_u64_le(value);
    }
}

/// Decodes the result of [`put_rows`] or [`put_indexes`].
pub(crate) fn take_rows<T>(
    reader: &mut Reader,
    value: impl Fn(u64) -> T,
) -> Result<BTreeMap<NodeId, T>, DecodeError> {
    (0..reader.count(16, "the number of compared members")?)
        .map(|_| Ok((NodeId(reader.u64("a compared member")?), value(reader.u64("its result")?))))
        .collect()
}
