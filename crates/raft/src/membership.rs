//! Voters and quorums: §6 of the paper, chapter 4 of the thesis. Changes of membership are in
//! `change.rs`.

use crate::node_set::NodeSet;
use crate::types::{Index, NodeId};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

#[cfg(test)]
mod tests;

/// The members of a cluster, and the role of each.
///
/// All code that needs a quorum calls this type. No other code counts majorities.
///
/// # Examples
///
/// A quorum is a majority of the voters. A joint membership needs a majority of each set.
///
/// ```
/// use driftless_raft::{Membership, NodeId};
///
/// let old = Membership::of([1, 2, 3].map(NodeId));
/// assert!(old.is_quorum(|id| [1, 2].contains(&id.0)));
///
/// let joint = Membership { outgoing: old.voters, ..Membership::of([3, 4, 5].map(NodeId)) };
/// assert!(!joint.is_quorum(|id| [1, 2].contains(&id.0)));
/// assert!(joint.is_quorum(|id| [2, 3, 4].contains(&id.0)));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// The members whose votes and copies count. In a joint membership, C_new.
    pub voters: NodeSet,
    /// In a joint membership, C_old, whose majority is needed as well (§6). Otherwise empty.
    pub outgoing: NodeSet,
    /// Members that receive the log but do not count towards a quorum (thesis §4.2.1). A member
    /// that is also in `outgoing` becomes a learner when the joint membership is left.
    pub learners: NodeSet,
    /// The members that store the positions of entries but no payloads. They vote and
    /// acknowledge, but never lead (thesis §11.7.2).
    pub witnesses: NodeSet,
    /// Members that were re-admitted after they lost their disk, with the incarnation of their
    /// new disk. See [`Change::Readmit`].
    ///
    /// [`Change::Readmit`]: crate::Change::Readmit
    pub readmitted: BTreeMap<NodeId, u64>,
    /// Learners that were voters when they lost their disk, and are to become voters again.
    #[doc(alias = "voters_to_restore")]
    pub returning: NodeSet,
}

impl Membership {
    /// A membership with these voters.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self { voters: voters.into_iter().collect(), ..Self::default() }
    }

    /// Whether `id` is a member of any kind.
    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.learners.contains(&id)
    }

    /// All members, each once: voters, outgoing voters, learners.
    pub fn iter(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        let learners = self.learners.iter().copied().filter(|&id| !self.is_voter(id));
        self.every_voter().chain(learners)
    }

    /// All voters of both sets, each once.
    pub fn every_voter(&self) -> impl Iterator<Item = NodeId> + Clone + '_ {
        let outgoing = self.outgoing.iter().filter(|&id| !self.voters.contains(id));
        self.voters.iter().chain(outgoing).copied()
    }

    /// Whether `id` is a voter in either set.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// Whether `id` is a witness.
    pub fn is_witness(&self, id: NodeId) -> bool {
        self.witnesses.contains(&id)
    }

    /// Whether `id` may lead: it must be a voter that stores payloads.
    pub fn may_lead(&self, id: NodeId) -> bool {
        self.is_voter(id) && !self.is_witness(id)
    }

    /// Whether this is a joint membership, in which two sets of voters must agree separately
    /// (§6: "C_old,new").
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether the members for which `agree` returns true are a quorum: a majority of the
    /// voters and, in a joint membership, also a majority of the outgoing voters.
    pub fn is_quorum(&self, agree: impl Fn(NodeId) -> bool) -> bool {
        let majority = |set: &[NodeId]| {
            let agreeing = set.iter().filter(|&&id| agree(id)).count();
            agreeing > set.len() / 2
        };
        majority(&self.voters) && (self.outgoing.is_empty() || majority(&self.outgoing))
    }

    /// The highest index that a quorum has stored, where `held(id)` is the highest index that
    /// `id` has stored. Zero if there are no voters.
    pub fn quorum_index(&self, held: impl Fn(NodeId) -> Index) -> Index {
        let index = majority_index(&self.voters, &held);
        // Rule MC.6: a joint membership needs separate majorities of the old and the new voters.
        if self.is_joint() { index.min(majority_index(&self.outgoing, &held)) } else { index }
    }
}

/// The highest index that a majority of `set` has stored: the middle one of the sorted indexes.
fn majority_index(set: &[NodeId], held: &impl Fn(NodeId) -> Index) -> Index {
    // Most clusters have three voters.
    if let &[one, two, three] = set {
        let (one, two, three) = (held(one), held(two), held(three));
        return one.min(two).max(one.max(two).min(three));
    }
    // Larger sets are rare, and need an allocation.
    let mut few = [Index(0); 9];
    let mut many = Vec::new();
    let indexes = if let Some(few) = few.get_mut(..set.len()) {
        few
    } else {
        many.resize(set.len(), Index(0));
        &mut many[..]
    };
    for (index, &id) in indexes.iter_mut().zip(set) {
        *index = held(id);
    }
    indexes.sort_unstable();
    indexes.get(set.len().saturating_sub(1) / 2).copied().unwrap_or_default()
}
