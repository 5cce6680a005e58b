//! Chooses hosts for a group whose own hosts are gone: in a drain, a recovery or a restore.

use driftless_node::raft::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// The hosts that can get members, each with the number of its members.
pub(crate) struct Spread(BTreeMap<NodeId, usize>);

impl Spread {
    /// `members` has the host of each member that exists already.
    pub(crate) fn new(
        hosts: impl IntoIterator<Item = NodeId>,
        members: impl Iterator<Item = NodeId>,
    ) -> Self {
        let mut counts: BTreeMap<NodeId, usize> = hosts.into_iter().map(|host| (host, 0)).collect();
        for host in members {
            counts.entry(host).and_modify(|count| *count += 1);
        }
        Self(counts)
    }

    /// Replaces each of `hosts` that is not available or is `excluded`, by the host with the fewest members. The result
    /// is smaller if no host is left.
    pub(crate) fn replace(
        &mut self,
        hosts: &BTreeSet<NodeId>,
        excluded: &[NodeId],
    ) -> BTreeSet<NodeId> {
        let mut chosen = hosts.clone();
        chosen.retain(|host| self.0.contains_key(host) && !excluded.contains(host));
        while chosen.len() < hosts.len() {
            let free = self
                .0
                .iter_mut()
                .filter(|(host, _)| !chosen.contains(host) && !excluded.contains(host));
            let Some((&host, count)) = free.min_by_key(|(_, count)| **count) else { break };
            *count += 1;
            chosen.insert(host);
        }
        chosen
    }
}
