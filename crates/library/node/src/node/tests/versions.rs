//! The agreement on versions, and members of older releases.

use super::cluster::{Cluster, options};
use driftless_codec::Version;
use std::collections::BTreeMap;

fn agreed(cluster: &Cluster, id: u64) -> Version {
    cluster.members[&id].node.as_ref().expect("it runs").agreed_versions().protocol
}

#[test]
fn a_new_cluster_agrees_on_the_protocol_although_an_initial_member_is_down() {
    let mut cluster = Cluster::new(3, options);
    cluster.kill(3);
    cluster.advance(3_000_000);
    assert_eq!([1, 2].map(|id| agreed(&cluster, id)), [Version::NEWEST; 2]);
}

#[test]
fn a_new_cluster_keeps_the_protocol_of_a_connected_member_of_the_last_release() {
    let older = (1..=3).map(|id| (id, Version::OLDEST_PEER)).collect();
    let mut cluster = Cluster::with_older(3, options, older);
    cluster.advance(3_000_000);
    assert_eq!([1, 2, 3].map(|id| agreed(&cluster, id)), [Version::OLDEST_PEER; 3]);
}

#[test]
fn a_member_of_an_unsupported_release_gets_no_link_and_stops_no_member() {
    let mut cluster = Cluster::with_older(3, options, BTreeMap::from([(3, Version::COMPARISON)]));
    cluster.advance(3_000_000);
    cluster.propose(1, 1, "write");
    cluster.assert_applied(1, 1, "1");

    let old = &cluster.members[&3];
    assert_eq!(old.stopped, None);
    assert_eq!(old.node.as_ref().expect("it runs").status().last.index.0, 0);
}
