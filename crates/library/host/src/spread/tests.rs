//! Generated clusters, judged by the result alone.

use super::{Hosts, Spread};
use crate::random::Random;
use driftless_node::raft::{GroupId, NodeId, Zone};
use std::collections::{BTreeMap, BTreeSet};

type Groups = BTreeMap<GroupId, Hosts>;

fn spread(hosts: u64, zones: u64, groups: &Groups) -> Spread {
    Spread::new(
        (0..hosts).map(|id| (NodeId(id), Zone(id % zones))),
        groups.values().flatten().copied(),
    )
}

fn members_of(host: u64, groups: &Groups) -> usize {
    groups.values().filter(|hosts| hosts.contains(&NodeId(host))).count()
}

fn copies(before: &Groups, after: &Groups) -> usize {
    after.iter().map(|(group, hosts)| hosts.difference(&before[group]).count()).sum()
}

#[test]
fn rebalancing_spreads_over_zones_evens_out_each_zone_and_ends() {
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let mut below = |bound: u64| random.next_u64() % bound;
        let hosts = 3 + below(10);
        let zones = 1 + below(hosts.min(5));
        let used = 1 + below(hosts);
        let before: Groups = (0..below(80))
            .map(|group| (GroupId(group), (0..=below(5)).map(|_| NodeId(below(used))).collect()))
            .collect();
        // In half of the seeds, no host has this ID.
        let full = below(2 * hosts);
        let accepts = |host: NodeId, _| host.0 != full;
        let mut after = before.clone();
        spread(hosts, zones, &before).rebalance(&mut after, accepts);

        let open: Vec<u64> = (0..hosts).filter(|host| *host != full).collect();
        let open_zones: BTreeSet<u64> = open.iter().map(|host| host % zones).collect();
        for (group, on) in &after {
            assert_eq!(on.len(), before[group].len(), "seed {seed}");
            assert!(on.difference(&before[group]).all(|host| host.0 != full), "seed {seed}");
            let covered: BTreeSet<u64> = on.iter().map(|host| host.0 % zones).collect();
            assert!(covered.len() >= on.len().min(open_zones.len()), "seed {seed}: {on:?}");
        }
        for one in 0..hosts {
            for &other in open.iter().filter(|other| *other % zones == one % zones) {
                assert!(members_of(one, &after) <= members_of(other, &after) + 1, "seed {seed}");
            }
        }
        let mut again = after.clone();
        spread(hosts, zones, &after).rebalance(&mut again, accepts);
        assert_eq!(again, after, "seed {seed}");
    }
}

#[test]
fn only_the_share_of_the_new_hosts_is_copied() {
    for (old, all, zones) in [(3, 4, 1), (3, 6, 3), (5, 6, 1), (6, 12, 3), (12, 48, 4)] {
        let mut chooser = spread(old, zones, &Groups::new());
        let before: Groups = (0..960)
            .map(|group| (GroupId(group), chooser.choose(Hosts::new(), 3, |_| true)))
            .collect();
        let mut after = before.clone();
        spread(all, zones, &before).rebalance(&mut after, |_, _| true);
        let share = (3 * 960 / all) as usize;
        assert!((0..all).all(|host| members_of(host, &after) == share), "{old} to {all}");
        assert_eq!(copies(&before, &after), share * (all - old) as usize, "{old} to {all}");
    }
}

#[test]
fn within_one_zone_the_fewest_members_and_then_the_lowest_id_decide() {
    let mut spread = spread(4, 1, &[(GroupId(0), [NodeId(0)].into())].into());
    let mut replace =
        |hosts: [u64; 2]| Vec::from_iter(spread.choose(hosts.map(NodeId).into(), 2, |_| true));
    assert_eq!(replace([0, 9]), [0, 1].map(NodeId));
    assert_eq!(replace([8, 9]), [2, 3].map(NodeId));
    assert_eq!(replace([8, 9]), [0, 1].map(NodeId));
}
