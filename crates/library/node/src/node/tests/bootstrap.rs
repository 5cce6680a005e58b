//! The bootstrap of the cluster and the addresses of its members, in the log and in the data
//! directories.

use super::cluster::{Cluster, elected, options};
use super::member::{Disk, open_snapshots};
use crate::continued_state;
use crate::port::{Answer, ClientRequest, Event, MemberChange, NodeOptions, RequestToken};
use driftless_codec::Versions;
use driftless_log::KnownCluster;
use driftless_raft::{Change, GroupId, NodeId, Position, Time};
use std::collections::{BTreeMap, BTreeSet};

fn names(ids: std::ops::RangeInclusive<u64>) -> BTreeMap<NodeId, String> {
    ids.map(|id| (NodeId(id), id.to_string())).collect()
}

fn named(id: NodeId) -> NodeOptions {
    NodeOptions { addresses: names(1..=3), ..options(id) }
}

fn with_snapshots(id: NodeId) -> NodeOptions {
    NodeOptions { snapshot_every_entries: 5, retained_entries: 0, ..named(id) }
}

/// All data directories contain the same bootstrap, and these addresses.
#[track_caller]
fn assert_known(cluster: &Cluster, addresses: &BTreeMap<NodeId, String>) {
    let founding = cluster.members[&1].disk.cluster.founding;
    assert!(founding.is_complete());
    for (id, member) in &cluster.members {
        let KnownCluster { founding: known, addresses: of, .. } = &member.disk.cluster;
        assert_eq!((*known, of), (founding, addresses), "member {id}");
    }
}

#[test]
fn peer_addresses_are_read_from_the_data_directory() {
    let mut cluster = elected(3, named);
    assert_known(&cluster, &names(1..=3));
    cluster.options = options;
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.start(id);
        let others: BTreeSet<u64> = (1..=3).filter(|other| *other != id).collect();
        assert_eq!(cluster.members[&id].dials, others, "member {id}");
    }
    cluster.advance(3_000_000);
    cluster.leader();
    assert_known(&cluster, &names(1..=3));
}

/// Both receive a snapshot in place of the first entries. The witness receives only its metadata.
#[test]
fn joining_members_learn_the_founding() {
    let mut cluster = elected(3, with_snapshots);
    let leader = cluster.leader();
    for token in 1..=20 {
        cluster.propose(leader, token, "one");
    }
    cluster.advance(1_000_000);
    for (id, change) in [(4, Change::AddLearner(NodeId(4))), (5, Change::AddWitness(NodeId(5)))] {
        cluster.join(id);
        let addresses = BTreeMap::from([(NodeId(id), id.to_string())]);
        let change = MemberChange { contacts: addresses, ..change.into() };
        let (token, deadline) = (RequestToken(100 + id), Time(cluster.now + 20_000_000));
        let request = ClientRequest::Change { token, change, deadline };
        cluster.queue.push_back((leader, Event::Client(request)));
        cluster.settle();
        cluster.advance(5_000_000);
        assert_eq!(cluster.answer(leader, token.0), Some(&Answer::Changed));
    }
    assert_eq!(cluster.members[&4].loads, 1);
    let founding = cluster.members[&1].disk.cluster.founding;
    for id in [4, 5] {
        assert_eq!(cluster.members[&id].disk.cluster.founding, founding, "member {id}");
    }
    assert_eq!(cluster.members[&4].disk.cluster.addresses, names(1..=5));
}

/// Only member 1 has a restored state.
fn with_one_restored_member() -> Cluster {
    let mut cluster = Cluster::new(3, named);
    for id in 1..=3 {
        cluster.kill(id);
        cluster.members.get_mut(&id).unwrap().disk = Disk::default();
    }
    let state = continued_state(GroupId(1), &names(1..=3), 7, Position::ZERO, Versions::default());
    let disk = &mut cluster.members.get_mut(&1).unwrap().disk;
    let mut empty = std::io::Cursor::new(Vec::new());
    open_snapshots(disk).save_snapshot(&state.meta, &state.sidecar, 1, &mut empty).unwrap();
    disk.snapshot = Some(state.meta);
    disk.hard_state = state.record.hard_state;
    disk.cluster = state.cluster;
    cluster
}

#[test]
fn empty_members_elect_only_the_member_that_offers_data() {
    let mut cluster = with_one_restored_member();
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.kill(1);
    cluster.advance(20_000_000);
    assert!([2, 3].iter().all(|id| cluster.members[id].disk.entries.is_empty()));

    cluster.start(1);
    cluster.advance(10_000_000);
    cluster.propose(2, 1, "one");
    assert_eq!((cluster.members[&2].loads, cluster.members[&3].loads), (1, 1));
    cluster.assert_same_state();
}

#[test]
fn two_of_three_empty_members_start_without_the_third() {
    let mut cluster = with_one_restored_member();
    cluster.start(2);
    cluster.start(3);
    cluster.advance(10_000_000);
    assert_ne!(cluster.leader(), 1);
}
