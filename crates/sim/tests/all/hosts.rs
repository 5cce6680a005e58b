//! Hosts with many groups.

use crate::support::Clients;
use driftless_sim::internal::{on_hosts, world_of_groups};
use driftless_sim::{Outcome, Plan};

fn run(seed: u64) -> Outcome {
    world_of_groups(on_hosts(Plan::draw(seed).into()), Clients::default).run()
}

#[test]
fn groups_are_created_moved_and_deleted_under_faults() {
    for seed in 0..12 {
        assert_eq!(run(seed).failure, None, "seed {seed}");
    }
}

#[test]
fn a_seed_of_hosts_always_gives_the_same_run() {
    assert_eq!(run(1).trace, run(1).trace);
}
