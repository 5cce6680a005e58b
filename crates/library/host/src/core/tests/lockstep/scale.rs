//! How the work of a host depends on the number of hosts. `docs/benchmarks/results.md` has the printed figures.

use super::{Host, Hosts};
use crate::metadata::{Command, METADATA_GROUP};
use crate::spread::Spread;
use driftless_node::raft::{GroupId, NodeId, Zone};
use std::collections::BTreeSet;

const GROUPS: u64 = 1_000;

#[test]
#[ignore = "long: .ci/run runs it"]
fn twice_the_hosts_halve_the_work_of_the_busiest_host() {
    let turns = [3, 6, 12].map(|count| {
        let mut hosts = Hosts::in_three_zones(count);
        for _ in 0..10 {
            hosts.advance_ms(10);
            hosts.reset_counts();
            for group in 0..GROUPS {
                hosts.propose(GroupId(group), "a command".into());
            }
            hosts.settle();
        }
        let turns = hosts.busiest(|host| host.turns) / GROUPS as f64;
        let frames = hosts.busiest(|host| host.sent_frames) / GROUPS as f64;
        println!("{count} hosts: for each command, the busiest host has {turns:.2} turns, and sends {frames:.2} frames");
        turns
    });
    assert!(turns.windows(2).all(|pair| pair[1] < 0.6 * pair[0]), "{turns:?}");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn idle_traffic_depends_only_on_the_hosts() {
    let mut hosts = Hosts::in_three_zones(48);
    hosts.reset_counts();
    hosts.advance_ms(1_000);
    let frames = hosts.busiest(|host| host.sent_frames);
    let bytes = hosts.busiest(|host| host.sent_bytes);
    let all: u64 = hosts.all.values().map(|host| host.sent_frames).sum();
    println!(
        "48 idle hosts send {all} frames a second; the busiest sends {frames} frames with {bytes} bytes"
    );
    // Each peer gets a heartbeat on both connections, and one from the leader of the metadata group.
    let heartbeats = 1_000_000 / hosts.all[&NodeId(1)].core.shared.heartbeat_interval_us();
    assert!(frames <= (47 * 3 * heartbeats) as f64);
}

impl Hosts {
    /// Idle groups of three voters, which are placed as `create_group_anywhere` places them.
    fn in_three_zones(count: u64) -> Self {
        let ids: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let mut spread =
            Spread::new(ids.iter().map(|id| (*id, Zone(id.0 % 3))), std::iter::empty());
        let mut hosts = Self::new(&ids);
        for group in (0..GROUPS).map(GroupId) {
            hosts.propose(
                METADATA_GROUP,
                Command::Create(group, spread.choose(BTreeSet::new(), 3, |_| true)).encode(),
            );
        }
        hosts.advance_ms(15_000);
        hosts
    }

    fn reset_counts(&mut self) {
        for host in self.all.values_mut() {
            host.turns = 0;
            host.sent_frames = 0;
            host.sent_bytes = 0;
        }
    }

    fn busiest(&self, count: fn(&Host) -> u64) -> f64 {
        self.all.values().map(count).max().unwrap() as f64
    }
}
