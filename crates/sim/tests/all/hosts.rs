//! Hosts with many groups. `driftless sim --hosts` runs further seeds.

use crate::support::Clients;
use crate::typed::{Command, Queue};
use driftless_sim::internal::{shrink, typed_world};
use driftless_sim::random::Random;
use driftless_sim::scenario::{Fault, Sabotage, Target};
use driftless_sim::{Campaign, Outcome, RunReport, Scenario, Situation, World};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Odd seeds have registers, whose histories are checked. Even seeds have typed groups and remote clients.
fn run(scenario: Scenario) -> Outcome {
    let scenario = scenario.on_hosts();
    if scenario.seed % 2 == 1 {
        return World::of_groups(scenario, || Clients::with_padding(600)).run();
    }
    let command = |random: &mut Random| Command::Text("-".repeat(random.below(800) as usize));
    typed_world::<Queue>(scenario, &command, Arc::new(|_| true), false).run()
}

/// Runs the seeds until one fails.
fn campaign(seeds: Range<u64>) -> RunReport {
    let has_failed = AtomicBool::new(false);
    let verdict = Campaign::new(seeds.start, seeds.end - seeds.start).run_scenarios(
        |scenario| {
            if has_failed.load(Relaxed) {
                return Outcome { report: RunReport::default(), trace: 0, failure: None };
            }
            run(scenario)
        },
        |progress| has_failed.store(progress.failed > 0, Relaxed),
    );
    assert!(verdict.is_good(), "{:#?}", verdict.failures);
    verdict.report
}

#[test]
fn groups_are_created_moved_and_deleted_under_faults() {
    let report = campaign(0..3);
    for situation in [Situation::GroupCreated, Situation::GroupMoved, Situation::GroupDeleted] {
        assert!(report.of(situation) > 0, "never: {}", situation.text());
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn every_situation_of_hosts_occurs() {
    let report = campaign(3..100);
    assert_eq!(report.missing_on_hosts(), []);
    for situation in [
        Situation::Replaced,
        Situation::CrashInWrite,
        Situation::LostDiskRefused,
        Situation::SnapshotInstalled,
        Situation::Suspended,
        Situation::LeaderReplied,
        Situation::JoinedAsVoter,
        Situation::DistantFrame,
        Situation::NarrowLink,
        Situation::PacketLost,
        Situation::LongStall,
    ] {
        assert!(report.of(situation) > 0, "never: {}", situation.text());
    }
}

#[test]
fn a_seed_of_hosts_always_gives_the_same_run() {
    for seed in [1, 2] {
        assert_eq!(run(Scenario::draw(seed)).trace, run(Scenario::draw(seed)).trace);
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_failing_seed_of_hosts_is_shrunk() {
    let without_syncs = |seed| {
        let mut scenario = Scenario::draw(seed);
        scenario.sabotage = Some(Sabotage::DropSyncs);
        scenario
    };
    let fails =
        |scenario: &Scenario| scenario.fault_count() > 5 && run(scenario.clone()).failure.is_some();
    let scenario = (4..20).map(without_syncs).find(fails).expect("a power cut loses data");
    let shrunk = shrink(&scenario, run, 100).expect("it fails");
    assert!(2 * shrunk.faults.len() <= scenario.fault_count(), "{shrunk:?}");
    assert_eq!(run(scenario.with_faults(&shrunk.faults)).failure, Some(shrunk.failure));
}

/// An idle leader refused the re-admission until its followers had answered, and was idle again when the member
/// made its next attempt. Between distant hosts, the first attempts come too early, and the later ones are rare.
#[test]
#[ignore = "long: .ci/run runs it"]
fn idle_groups_readmit_the_members_of_a_host_with_a_new_disk() {
    let fault = Fault::WipeDisk { target: Target::Member(3), is_replacement: true };
    for number in 0..6 {
        let distant = Scenario::without_faults(Scenario::FIRST_DISTANT_SEED + number);
        let mut scenario = Scenario { members: 3, ..distant };
        scenario.add(6_000_000, fault);
        let outcome = run(scenario);
        assert_eq!(outcome.failure, None, "scenario {number}");
        assert_eq!(outcome.report.of(Situation::Replaced), 1);
    }
}
