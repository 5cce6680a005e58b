//! Hosts with many groups. `HOST_SEEDS=100..200` runs other seeds, and a single seed prints its events.

use driftless_sim::Plan;
use driftless_sim::internal::{HostsOutcome, simulate_hosts};
use std::collections::BTreeMap;
use std::ops::Range;

fn run(seed: u64, narrates: bool) -> HostsOutcome {
    let groups = if seed % 16 == 3 { 100 } else { 8 };
    simulate_hosts(
        Plan::draw(seed),
        groups,
        narrates.then(|| Box::new(|line: &str| println!("{line}")) as _),
    )
}

/// Returns how often each situation occurred.
fn campaign(seeds: Range<u64>) -> BTreeMap<&'static str, u64> {
    let chosen = std::env::var("HOST_SEEDS").ok().map(|text| match text.split_once("..") {
        Some((from, until)) => from.parse().unwrap()..until.parse().unwrap(),
        None => text.parse().unwrap()..text.parse::<u64>().unwrap() + 1,
    });
    let seeds = chosen.unwrap_or(seeds);
    let half = |parity| {
        let seeds = seeds.clone();
        let narrates = seeds.end - seeds.start == 1;
        move || {
            seeds
                .skip(parity)
                .step_by(2)
                .map(|seed| (seed, run(seed, narrates)))
                .collect::<Vec<_>>()
        }
    };
    let outcomes =
        [0, 1].map(|parity| std::thread::spawn(half(parity))).map(|it| it.join().unwrap());
    let (mut situations, mut failures) = (BTreeMap::new(), Vec::new());
    for (seed, outcome) in outcomes.into_iter().flatten() {
        failures.extend(outcome.failure.map(|failure| format!("HOST_SEEDS={seed}: {failure}")));
        outcome
            .situations
            .into_iter()
            .for_each(|(it, count)| *situations.entry(it).or_default() += count);
    }
    println!("{situations:#?}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    situations
}

#[test]
fn groups_are_created_moved_and_deleted_under_faults() {
    assert!(campaign(0..12)["a group was moved"] > 0);
}

#[test]
#[ignore = "long"]
fn every_situation_of_hosts_occurs() {
    let situations = campaign(12..100);
    for situation in [
        "a disk was replaced",
        "a group was deleted",
        "a host lost power in the middle of its disk's work",
        "a host was added",
        "a host with a lost or old disk was refused",
        "a job was blocked",
        "a member was re-admitted",
        "a member without a snapshot kept an old segment",
        "a segment was recycled",
        "a snapshot was sent",
        "a state machine failed",
        "a task waited for disk space",
        "records of several groups shared a sync",
        "the leaders spread again",
    ] {
        assert!(situations.contains_key(situation), "never: {situation}");
    }
}

#[test]
fn a_seed_of_hosts_always_gives_the_same_run() {
    assert_eq!(run(1, false).trace, run(1, false).trace);
}
