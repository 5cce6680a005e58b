//! Chooses the hosts of groups: for new groups, drains, recoveries, restores and rebalancing.
//!
//! The voters of a group are spread over the zones first. Among the hosts that this leaves, the one with the fewest
//! members wins, and then the one with the lowest ID. Each host computes a restore alone, so all releases must make
//! the same choices where all zones are equal.

#[cfg(test)]
mod tests;

use driftless_node::raft::{GroupId, NodeId, Zone};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The hosts of one group.
pub(crate) type Hosts = BTreeSet<NodeId>;

/// The hosts that may have members. Each choice counts for the next one.
#[derive(Clone, Debug)]
pub(crate) struct Spread(BTreeMap<NodeId, Load>);

#[derive(Clone, Copy, Debug)]
struct Load {
    zone: Zone,
    members: usize,
}

impl Spread {
    /// `members` has the host of each member that exists already.
    pub(crate) fn new(
        hosts: impl IntoIterator<Item = (NodeId, Zone)>,
        members: impl Iterator<Item = NodeId>,
    ) -> Self {
        let empty = hosts.into_iter().map(|(host, zone)| (host, Load { zone, members: 0 }));
        let mut loads: BTreeMap<NodeId, Load> = empty.collect();
        for host in members {
            loads.entry(host).and_modify(|load| load.members += 1);
        }
        Self(loads)
    }

    /// Keeps the known hosts among `chosen`, and adds hosts until there are `voters`. The result is smaller if no
    /// further host `accepts` the group.
    pub(crate) fn choose(
        &mut self,
        mut chosen: Hosts,
        voters: usize,
        accepts: impl Fn(NodeId) -> bool,
    ) -> Hosts {
        chosen.retain(|host| self.0.contains_key(host));
        while chosen.len() < voters
            && let Some(host) = self.best_beside(&chosen, &accepts)
        {
            self.load(host).members += 1;
            chosen.insert(host);
        }
        chosen
    }

    /// Replaces hosts of `groups` until no single replacement spreads a group over more zones, or evens out two hosts. All
    /// of their members must be counted.
    pub(crate) fn rebalance(
        &mut self,
        groups: &mut BTreeMap<GroupId, Hosts>,
        accepts: impl Fn(NodeId, GroupId) -> bool,
    ) {
        for (&group, hosts) in groups.iter_mut() {
            while let Some(from) = hosts.iter().copied().max_by_key(|host| self.rank(*host, hosts))
                && let Some(to) = self.best_beside(hosts, |host| accepts(host, group))
                && self.neighbours(to, hosts) + 1 < self.neighbours(from, hosts)
            {
                self.replace(hosts, from, to);
            }
        }
        while self.even_out(groups, &accepts) {}
    }

    /// Moves members between the most unequal hosts first, so that few members move twice. Returns whether any has moved.
    fn even_out(
        &mut self,
        groups: &mut BTreeMap<GroupId, Hosts>,
        accepts: impl Fn(NodeId, GroupId) -> bool,
    ) -> bool {
        // For each pair of hosts, the first group that was not tried yet.
        let mut untried = BTreeMap::new();
        for &from in self.0.keys() {
            untried.extend(self.0.keys().map(|&to| ((from, to), GroupId(0))));
        }
        let mut has_moved = false;
        while let Some((&(from, to), &first)) =
            untried.iter().min_by_key(|((from, to), _)| Reverse(self.excess(*from, *to)))
            && self.excess(from, to) > 1
        {
            let found = groups.range_mut(first..).find(|(group, hosts)| {
                hosts.contains(&from)
                    && !hosts.contains(&to)
                    && self.keeps_zones(hosts, from, to)
                    && accepts(to, **group)
            });
            if let Some((&group, hosts)) = found {
                self.replace(hosts, from, to);
                untried.insert((from, to), group);
                has_moved = true;
            } else {
                untried.remove(&(from, to));
            }
        }
        has_moved
    }

    /// The best host for a further voter of a group on `hosts`.
    fn best_beside(&self, hosts: &Hosts, accepts: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let free = self.0.keys().copied().filter(|host| !hosts.contains(host) && accepts(*host));
        free.min_by_key(|host| self.rank(*host, hosts))
    }

    /// Lower is better.
    fn rank(&self, host: NodeId, hosts: &Hosts) -> (usize, usize) {
        (self.neighbours(host, hosts), self.0[&host].members)
    }

    /// How many of `hosts` are in the zone of `host`.
    fn neighbours(&self, host: NodeId, hosts: &Hosts) -> usize {
        hosts.iter().filter(|other| self.0[other].zone == self.0[&host].zone).count()
    }

    /// Whether a group is spread over the zones at least as well after this replacement.
    fn keeps_zones(&self, hosts: &Hosts, from: NodeId, to: NodeId) -> bool {
        self.0[&from].zone == self.0[&to].zone
            || self.neighbours(to, hosts) < self.neighbours(from, hosts)
    }

    fn excess(&self, host: NodeId, over: NodeId) -> usize {
        self.0[&host].members.saturating_sub(self.0[&over].members)
    }

    fn replace(&mut self, hosts: &mut Hosts, from: NodeId, to: NodeId) {
        assert!(hosts.remove(&from), "the group has no voter on that host");
        assert!(hosts.insert(to), "the group would lose a voter");
        self.load(from).members -= 1;
        self.load(to).members += 1;
    }

    fn load(&mut self, host: NodeId) -> &mut Load {
        self.0.get_mut(&host).expect("only known hosts are chosen")
    }
}
