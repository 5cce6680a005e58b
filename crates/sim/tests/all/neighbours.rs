//! Copies and empty members do not harm a running cluster.

use driftless_sim::internal::run_with_neighbours;
use std::ops::Range;

fn campaign(seeds: Range<u64>) {
    let describe = |seed| Some(format!("seed {seed}: {}", run_with_neighbours(seed)?));
    let failures: Vec<String> = seeds.filter_map(describe).take(5).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_cluster_survives_its_neighbours() {
    campaign(0..200);
}

/// The variable `FIRST_SEED` chooses other seeds.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_cluster_survives_many_neighbours() {
    let first = std::env::var("FIRST_SEED").map_or(200, |seed| seed.parse().unwrap());
    campaign(first..first + 5_000);
}
