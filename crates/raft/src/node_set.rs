//! Sets of members. They are small and every step reads them, so they are sorted vectors.

use crate::types::NodeId;
use alloc::vec::{self, Vec};
use core::fmt;
use core::ops::Deref;
use core::slice;

#[cfg(test)]
mod tests;

/// A set of member IDs, in ascending order.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct NodeSet {
    ids: Vec<NodeId>,
}

impl NodeSet {
    /// The empty set.
    pub const NONE: Self = Self { ids: Vec::new() };

    /// Whether the set contains `id`.
    pub fn contains(&self, id: &NodeId) -> bool {
        // For a small set, a linear search is faster than a binary search.
        if self.ids.len() <= 8 {
            return self.ids.iter().any(|other| other == id);
        }
        self.ids.binary_search(id).is_ok()
    }

    /// Adds `id`. Returns whether it was new.
    pub fn insert(&mut self, id: NodeId) -> bool {
        // IDs are usually added in ascending order.
        let at = if self.ids.last().is_none_or(|last| *last < id) {
            Err(self.ids.len())
        } else {
            self.ids.binary_search(&id)
        };
        at.map_err(|at| self.ids.insert(at, id)).is_err()
    }

    /// Removes `id`. Returns whether the set contained it.
    pub fn remove(&mut self, id: &NodeId) -> bool {
        self.ids.binary_search(id).map(|at| self.ids.remove(at)).is_ok()
    }

    /// Keeps only the IDs for which `stays` returns true.
    pub fn retain(&mut self, stays: impl FnMut(&NodeId) -> bool) {
        self.ids.retain(stays);
    }

    /// The IDs that are in both sets.
    pub fn intersection<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a NodeId> {
        self.ids.iter().filter(|id| other.contains(id))
    }

    /// The IDs that are not in `other`.
    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a NodeId> {
        self.ids.iter().filter(|id| !other.contains(id))
    }
}

impl Deref for NodeSet {
    type Target = [NodeId];

    fn deref(&self) -> &[NodeId] {
        &self.ids
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        let mut ids: Vec<NodeId> = ids.into_iter().collect();
        ids.sort_unstable();
        ids.dedup();
        Self { ids }
    }
}

impl Extend<NodeId> for NodeSet {
    fn extend<I: IntoIterator<Item = NodeId>>(&mut self, ids: I) {
        for id in ids {
            self.insert(id);
        }
    }
}

impl IntoIterator for NodeSet {
    type Item = NodeId;
    type IntoIter = vec::IntoIter<NodeId>;

    fn into_iter(self) -> Self::IntoIter {
        self.ids.into_iter()
    }
}

impl<'a> IntoIterator for &'a NodeSet {
    type Item = &'a NodeId;
    type IntoIter = slice::Iter<'a, NodeId>;

    fn into_iter(self) -> Self::IntoIter {
        self.ids.iter()
    }
}

/// Formatted as a set, because the order has no meaning.
impl fmt::Debug for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.ids).finish()
    }
}
