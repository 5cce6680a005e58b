//! The agreement on versions, and members of older releases.

use super::cluster::{Cluster, options};
use crate::port::{ClientRequest, Event, NodeOptions, RequestToken, UpgradeWait};
use driftless_codec::Version;
use driftless_raft::NodeId;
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

fn holding(id: NodeId) -> NodeOptions {
    NodeOptions { holds_upgrades: true, ..options(id) }
}

impl Cluster {
    fn restart_with(&mut self, id: u64, version: u32) {
        self.kill(id);
        self.members.get_mut(&id).unwrap().machine.version = version;
        self.start(id);
    }

    fn complete_upgrade(&mut self, id: u64, token: u64) {
        let request = ClientRequest::CompleteUpgrade { token: RequestToken(token) };
        self.queue.push_back((id, Event::Client(request)));
        self.settle();
        self.advance(1_000_000);
    }
}

/// A seed draws upgrades, rollbacks, stops and the operator's commands.
#[test]
fn a_held_version_is_agreed_exactly_when_the_operator_asks_and_all_members_have_it() {
    let mut completions = 0;
    for seed in 0..40 {
        let mut cluster = Cluster::new(3, holding);
        cluster.advance(3_000_000);
        cluster.random = seed;
        let mut agreed = 0;
        for step in 0..20 {
            let [id, version, action] =
                [3, 4, 4].map(|bound| (cluster.moment().random >> 8) % bound);
            let (id, other) = (id + 1, (id + 1) % 3 + 1);
            let version_of = |cluster: &Cluster, id| cluster.members[&id].machine.version;
            match action {
                0 => {
                    cluster.complete_upgrade(id, step);
                    let common = (1..=3).map(|id| version_of(&cluster, id)).min().unwrap();
                    completions += common - agreed;
                    agreed = common;
                }
                1 => {
                    cluster.kill(other);
                    cluster.advance(3_000_000);
                    cluster.complete_upgrade(id, step);
                    cluster.restart_with(other, version_of(&cluster, other));
                }
                _ => cluster.restart_with(id, agreed + u32::from(version > 0)),
            }
            cluster.advance(3_000_000);

            let old = (1..=3).filter(|id| version_of(&cluster, *id) == agreed).map(NodeId);
            let expected = match Vec::from_iter(old) {
                old if old.len() == 3 => None,
                old if old.is_empty() => Some(UpgradeWait::Operator),
                old => Some(UpgradeWait::Members(old)),
            };
            let upgrade = cluster.running(id).upgrade();
            assert_eq!(upgrade.agreed.machine, agreed, "seed {seed}, step {step}");
            assert_eq!(upgrade.waits_for, expected, "seed {seed}, step {step}");
        }
    }
    assert!(completions >= 10, "{completions}");
}

#[test]
fn a_new_cluster_is_not_held_although_its_last_member_starts_late() {
    let mut cluster = Cluster::new(3, holding);
    (1..=3).for_each(|id| cluster.crash(id));
    cluster.restart_with(1, 4);
    cluster.restart_with(2, 4);
    cluster.advance(3_000_000);
    cluster.restart_with(3, 4);
    cluster.advance(3_000_000);
    assert_eq!(cluster.running(3).agreed_versions().machine, 4);
}
