//! Complete simulations of a small state machine: they succeed, are reproducible, and cover
//! the required situations.

use crate::drawn::{open_to_further_faults, with_random_faults};
use crate::support::Clients;
use driftless_sim::scenario::{Fault, PlannedFault, Target};
use driftless_sim::{Campaign, Outcome, RunReport, Scenario, Situation, World};

fn run(scenario: Scenario) -> Outcome {
    World::of_scenario(scenario, Clients::default()).run()
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn two_hundred_simulations_succeed() {
    let run = |scenario| World::of_scenario(scenario, Clients::default()).run();
    let verdict = Campaign::new(0, 200).run_scenarios(run, |_| {});
    assert!(verdict.is_good(), "{:#?}", verdict.failures);
    assert!(verdict.report.of(Situation::SnapshotInstalled) > 0, "{}", verdict.report);
    assert!(verdict.report.of(Situation::FollowerTruncated) > 0, "{}", verdict.report);
    assert!(verdict.report.of(Situation::SpaceReserved) > 0, "{}", verdict.report);
    assert!(verdict.report.of(Situation::JoinedAsVoter) > 0, "{}", verdict.report);
}

#[test]
fn a_seed_is_reproducible() {
    let traces: Vec<u64> = (300..312)
        .map(|seed| {
            let (first, second) = (run(Scenario::draw(seed)), run(Scenario::draw(seed)));
            assert_eq!(first.trace, second.trace, "seed {seed}");
            assert_eq!(first.report, second.report, "seed {seed}");
            first.trace
        })
        .collect();
    let mut different = traces.clone();
    different.sort_unstable();
    different.dedup();
    assert_eq!(different.len(), traces.len(), "different seeds give different runs");
}

#[test]
fn the_event_log_does_not_change_a_run() {
    let without_log = run(Scenario::draw(5));
    let mut lines = 0;
    let count = Box::new(|_: &str| lines += 1);
    let with_log = World::of_scenario(Scenario::draw(5), Clients::default()).narrated(count).run();
    assert_eq!(without_log.trace, with_log.trace);
    assert!(lines > 100, "{lines} lines");
}

/// Under all faults, each request to the application on the leader is answered by its deadline.
#[test]
#[ignore = "long: .ci/run runs it"]
fn applications_ask_the_leader() {
    let mut report = RunReport::default();
    for scenario in with_random_faults(0).take(60) {
        let seed = scenario.seed;
        let outcome = run(Scenario { asks_leader: true, ..scenario });
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    assert!(report.of(Situation::LeaderReplied) >= 2_000, "{report}");
}

/// All disks are full while clients write, and one leader after another crashes: the next leader
/// is elected and serves reads, writes are refused, and where a snapshot fits, the log frees
/// space by itself.
#[test]
#[ignore = "long: .ci/run runs it"]
fn elections_and_reads_work_on_full_disks() {
    let mut report = RunReport::default();
    for seed in 0..60 {
        let spare_bytes = if seed % 2 == 0 { 0 } else { 30_000 };
        let full = Fault::FullDiskOfAll { for_us: 8_000_000, spare_bytes };
        let kill = Fault::Crash { target: Target::Leader(1), for_us: 200_000 };
        let faults = [(2, full), (3, kill), (5, kill), (7, kill)];
        let faults =
            faults.map(|(second, fault)| PlannedFault { at_us: second * 1_000_000, fault });
        let scenario = Scenario {
            members: 3,
            active_us: 10_000_000,
            election_timeout_us: 200_000,
            heartbeat_interval_us: 40_000,
            think_us_max: 20_000,
            faults: faults.to_vec(),
            ..Scenario::without_faults(seed)
        };
        let outcome = run(scenario);
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    for (situation, times) in [
        (Situation::ElectedOnFullDisk, 150),
        (Situation::ReadOnFullDisk, 1_000),
        (Situation::RefusedDiskFull, 100),
        (Situation::FreedOnFullDisk, 1),
        (Situation::SpaceFreed, 5),
    ] {
        assert!(report.of(situation) >= times, "{}: {report}", situation.text());
    }
}

/// The leader's own log and snapshots fill its disk, and the others have space: one of them becomes
/// the leader, with little effect on clients.
#[test]
#[ignore = "long: .ci/run runs it"]
fn a_full_disk_of_the_leader_does_not_block_clients() {
    let mut report = RunReport::default();
    for seed in 0..40 {
        let target = Target::Leader(1);
        let full = |at_us| {
            let fault = Fault::FullDisk { target, for_us: 15_000_000, spare_bytes: seed * 2_000 };
            PlannedFault { at_us, fault }
        };
        let scenario = Scenario {
            members: 3,
            active_us: 20_000_000,
            election_timeout_us: 200_000,
            heartbeat_interval_us: 40_000,
            think_us_max: 20_000,
            faults: vec![full(2_000_000)],
            ..Scenario::without_faults(seed)
        };
        let outcome = run(scenario);
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    assert!(report.of(Situation::HandedOverFullDisk) >= 1, "{report}");
}

/// A corrupted byte or a lost write has one of three results: the member repairs the damaged
/// entries from its peers, or gets a new disk and is re-admitted, or the damage has no effect.
#[test]
#[ignore = "long: .ci/run runs it"]
fn corrupted_disks_are_repaired_or_replaced() {
    let mut report = RunReport::default();
    for mut scenario in open_to_further_faults(0).take(141) {
        let seed = scenario.seed;
        if scenario.members < 3 {
            continue;
        }
        let target = Target::Member(1 + seed % scenario.members);
        let fault = if seed % 4 == 0 {
            Fault::LoseWrite { target }
        } else {
            Fault::Rot { target, pick: seed * 0x9e37_79b9 }
        };
        let is_replaced = |planned: &PlannedFault| {
            matches!(planned.fault, Fault::Rot { .. } | Fault::LoseWrite { .. })
        };
        scenario.faults.retain(|planned| !is_replaced(planned));
        scenario.add(scenario.active_us / 2, fault);
        let outcome = run(scenario);
        assert_eq!(outcome.failure, None, "seed {seed}, {fault:?}");
        report.add(&outcome.report);
    }
    let replaced = [Situation::DamageDetected, Situation::Replaced, Situation::PromotedAgain];
    for situation in replaced.into_iter().chain([Situation::EntriesRepaired]) {
        assert!(report.of(situation) >= 10, "{}: {report}", situation.text());
    }
}
