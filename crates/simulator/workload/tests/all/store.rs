//! Simulations of the key-value store.

use crate::fixed_scenarios::snapshot_of_the_majority;
use driftless_kv::{Command, MemberAttributes, Store};
use driftless_node::machine::{Batch, StateMachine as _};
use driftless_sim::scenario::Sabotage;
use driftless_sim::{Campaign, Scenario, Situation};
use driftless_workload::{StoreRun, SyncFault, run_campaign, run_store};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

#[test]
#[ignore = "long: .ci/run runs it"]
fn five_hundred_simulations_succeed() {
    let verdict = run_campaign(&Campaign::new(0, 500), &|scenario| scenario, &|_| {});
    assert!(verdict.is_good(), "{:#?}", verdict.failures);
    for situation in [
        Situation::ElectionUnderLoad,
        Situation::FollowerTruncated,
        Situation::SnapshotInstalled,
        Situation::CrashBetweenWriteAndSync,
        Situation::DistantFrame,
        Situation::NarrowLink,
        Situation::PacketLost,
        Situation::LongStall,
    ] {
        assert!(verdict.report.of(situation) > 0, "{situation:?}\n{}", verdict.report);
    }
}

/// Changes a part of the store that the clients do not read.
fn spoil(store: &mut Store, number: u64) {
    let attributes = MemberAttributes { id: 1_000 + number, ..MemberAttributes::default() };
    let commands = [Command::Publish(attributes).encode()];
    store.apply(&Batch::new(&commands));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_fault_in_the_state_of_a_member_is_found_and_healed() {
    let mut events = ["is changed", "is kept in", "of the majority again", "no majority agrees"]
        .map(|words| (words, 0));
    for scenario in (0..40).map(Scenario::draw).chain([snapshot_of_the_majority()]) {
        let seed = scenario.seed;
        let count = Box::new(|line: &str| {
            for (words, count) in &mut events {
                *count += u64::from(line.contains(*words));
            }
        });
        let outcome = run_store(
            scenario,
            StoreRun { spoil: Some(spoil), narrator: Some(count), ..StoreRun::default() },
        );
        assert_eq!(outcome.failure, None, "seed {seed}");
    }
    assert!(events.iter().all(|(_, count)| *count >= 10), "{events:?}");
}

#[test]
fn a_simulation_is_reproducible() {
    for seed in [1, 20, 300, Scenario::FIRST_DISTANT_SEED] {
        let run = || {
            let scenario = Scenario::draw(seed);
            run_store(scenario, StoreRun::default())
        };
        let (first, second) = (run(), run());
        assert_eq!(first.trace, second.trace, "seed {seed}");
        assert_eq!(first.report, second.report, "seed {seed}");
    }
}

#[test]
fn lost_writes_and_stale_reads_are_detected() {
    for sabotage in [Sabotage::SkipApply, Sabotage::ReadWithoutBarrier, Sabotage::ApplyTwice] {
        let failed = (0..20).find_map(|seed| {
            let scenario = Scenario { sabotage: Some(sabotage), ..Scenario::draw(seed) };
            run_store(scenario, StoreRun::default()).failure
        });
        assert!(failed.is_some(), "{sabotage:?} was not found");
    }
}

#[test]
fn checkpoints_survive_the_faults_of_their_disks() {
    run_with_value_files(0..12);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn checkpoints_survive_in_many_runs() {
    run_with_value_files(12..300);
}

fn run_with_value_files(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let run = StoreRun { has_value_file: true, ..StoreRun::default() };
        assert_eq!(run_store(Scenario::draw(seed), run).failure, None, "seed {seed}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn faults_in_the_syncs_of_the_value_file_are_detected() {
    for fault in [SyncFault::Skipped, SyncFault::Late, SyncFault::NameNotSynced] {
        let found = (0..400).find_map(|seed| {
            let run =
                StoreRun { has_value_file: true, sync_fault: Some(fault), ..StoreRun::default() };
            Some((seed, run_store(Scenario::draw(seed), run).failure?))
        });
        let (seed, failure) = found.unwrap_or_else(|| panic!("{fault:?} was not found"));
        println!("{fault:?}: seed {seed}");
        assert!(format!("{failure:?}").contains("values at byte"), "{fault:?}: {failure:?}");
    }
}

#[test]
fn leases_are_renewed_and_end_in_simulations() {
    let (mut renewed, mut expired) = (0, 0);
    for seed in 0..20 {
        let scenario = Scenario::draw(seed);
        let run = StoreRun::default();
        let events = Arc::clone(&run.lease_events);
        let failure = run_store(scenario, run).failure;
        assert!(failure.is_none(), "seed {seed}: {failure:?}");
        renewed += events.renewed.load(Relaxed);
        expired += events.expired.load(Relaxed);
    }
    assert!(renewed > 100 && expired > 20, "{renewed} renewals, {expired} expired");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn leases_that_end_early_are_detected() {
    let fails = |seed| {
        let scenario = Scenario::draw(seed);
        let failure =
            run_store(scenario, StoreRun { ignores_drift: true, ..StoreRun::default() }).failure;
        failure.is_some_and(|failure| failure.detail.contains("early"))
    };
    assert!((0..100).any(fails));
}
