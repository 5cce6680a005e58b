//! The two drawings: plans never change, and scenarios combine all kinds of faults.

use crate::support::Clients;
use driftless_sim::internal::shrink;
use driftless_sim::plan::{Fault, Impairment, ImpairmentKind, PlannedFault, Sabotage, Target};
use driftless_sim::{Distance, PacketLoss, Plan, RunReport, Scenario, Situation, World};
use std::collections::BTreeSet;
use std::fmt::Debug;

/// Regression tests name their plans by these seeds. The hash is that of the plans of release 0.1.4.
#[test]
fn the_plan_of_a_seed_never_changes() {
    let mut hash = 0_u64;
    for first in [0, 800_000_000, 900_000_000, Plan::FIRST_DISTANT_SEED] {
        for seed in first..first + 2_000 {
            for byte in format!("{:?}{:?}", Plan::draw(seed), Distance::of(seed)).bytes() {
                hash = hash.wrapping_mul(1_000_003).wrapping_add(u64::from(byte));
            }
        }
    }
    assert_eq!(hash, 15_639_497_583_580_951_990);
}

fn variant(value: impl Debug) -> String {
    format!("{value:?}").split(' ').next().unwrap().to_owned()
}

fn kinds_in(seed: u64) -> BTreeSet<String> {
    let Scenario { plan, distance, impairments, .. } = Scenario::draw(seed);
    let mut kinds: BTreeSet<String> =
        plan.faults.iter().map(|planned| variant(planned.fault)).collect();
    kinds.extend(impairments.iter().map(|impairment| variant(impairment.kind)));
    for (name, occurs) in [
        ("Distance", distance.latency_spread_us > 0),
        ("PacketLoss", !distance.losses.is_empty()),
        ("Zones", plan.zones > 1),
        ("Quiescence", plan.quiesce_after_us.is_some()),
    ] {
        if occurs {
            kinds.insert(name.to_owned());
        }
    }
    kinds
}

#[test]
fn any_two_kinds_of_faults_meet_in_a_campaign() {
    let scenarios: Vec<_> = (0..3_000).map(kinds_in).collect();
    let mut kinds: BTreeSet<&String> = scenarios.iter().flatten().collect();
    // The check of a witness needs runs without other faults.
    kinds.retain(|kind| *kind != "LoseOneBesideWitness");
    assert_eq!(kinds.len(), 36, "{kinds:?}");
    for &one in &kinds {
        assert!(scenarios.iter().any(|chosen| !chosen.contains(one)), "{one} always occurs");
        for &other in &kinds {
            let meet =
                scenarios.iter().any(|chosen| chosen.contains(one) && chosen.contains(other));
            assert!(meet, "{one} never meets {other}");
        }
    }
}

#[test]
fn the_ranges_of_seeds_keep_their_faults() {
    for (first, kind) in [
        (800_000_000, "SlowSnapshots"),
        (900_000_000, "BlockedMachines"),
        (Plan::FIRST_DISTANT_SEED, "Distance"),
    ] {
        let count = (first..first + 100).filter(|seed| kinds_in(*seed).contains(kind)).count();
        assert_eq!(count, 100, "{kind}");
    }
}

#[test]
fn each_impairment_reaches_single_members_and_hosts() {
    let active_us = 8_000_000;
    let plan = Plan {
        members: 1,
        active_us,
        think_us_max: 20_000,
        snapshot_every_entries: 20,
        faults: Vec::new(),
        ..Plan::draw(1)
    };
    for healthy in [plan.clone().into(), Scenario::from(plan).on_hosts()] {
        let report_with = |kind: Option<ImpairmentKind>| {
            let mut scenario: Scenario = healthy.clone();
            scenario
                .impairments
                .extend(kind.map(|kind| Impairment::new(2_000_000..active_us, kind)));
            let outcome = World::of_groups(scenario, Clients::default).run();
            assert_eq!(outcome.failure, None, "{kind:?}");
            outcome.report
        };
        let usual = report_with(None);
        for (kind, rarer) in [
            (ImpairmentKind::SlowSnapshots { delay_us_max: 20_000_000 }, Situation::SnapshotSaved),
            (ImpairmentKind::BlockedMachines { member: 1 }, Situation::Acknowledged),
            (
                ImpairmentKind::SlowJobs { one_in: 2, delay_us_max: 2_000_000 },
                Situation::Acknowledged,
            ),
        ] {
            assert!(3 * report_with(Some(kind)).of(rarer) < 2 * usual.of(rarer), "{kind:?}");
        }

        // The report would also count the restarts by the operator, which come after the faults.
        let mut scenario: Scenario = healthy.clone();
        let failure = ImpairmentKind::FailedMachine { member: 1 };
        scenario.impairments.push(Impairment::new(2_000_000..active_us, failure));
        let mut restarts = 0;
        let count =
            |line: &str| restarts += u64::from(line.contains(" 8.000000 s  member 1 starts"));
        let outcome = World::of_groups(scenario, Clients::default).narrated(Box::new(count)).run();
        assert_eq!(outcome.failure, None);
        assert_eq!(restarts, 1);
    }
}

#[test]
fn shrinking_keeps_the_impairment_that_a_failure_needs_and_removes_all_other_faults() {
    let mut scenario = Scenario::from(Plan { members: 3, active_us: 12_000_000, ..Plan::draw(0) });
    scenario.distance.losses.push(PacketLoss { at_us: 0, for_us: 1_000_000, percent: 1 });
    scenario.plan.sabotage = Some(Sabotage::ForgetVote);
    scenario.plan.faults.clear();
    let slow = ImpairmentKind::SlowJobs { one_in: 10, delay_us_max: 1_000 };
    scenario.impairments = vec![Impairment::new(0..9_000_000, slow)];
    for member in 1..=scenario.plan.members {
        let from_us = 9_000_000 + member * 200_000;
        scenario
            .impairments
            .push(Impairment::new(from_us..from_us + 1, ImpairmentKind::FailedMachine { member }));
    }
    let run = |scenario| World::of_scenario(scenario, Clients::default()).run();
    let shrunk = shrink(&scenario, run, 100).expect("a restarted member forgets its vote");
    let smallest = scenario.with_faults(&shrunk.faults);
    assert_eq!(smallest.fault_count(), 1, "{smallest:?}");
    assert!(matches!(smallest.impairments[0].kind, ImpairmentKind::FailedMachine { .. }));
}

/// A member from before the recovery calls the survivor, which reports a second cluster. The operator must not take
/// that report for the sign of an old disk, although the survivor has once lost its disk.
#[test]
fn the_operator_keeps_the_disk_of_a_survivor_that_was_once_re_admitted() {
    let mut report = RunReport::default();
    let scenarios = (0..).filter(|seed| seed % 16 != 15).map(Scenario::draw);
    for (pick, mut scenario) in (0..20).zip(scenarios.filter(|it| it.plan.members == 3)) {
        // The end of the faults starts the former member at once, before the survivor has applied its removal.
        let wipe = Fault::WipeDisk { target: Target::Member(3), is_replacement: true };
        let faults = [(1_000_000, wipe), (8_900_000, Fault::LoseQuorum { pick })];
        scenario.plan.faults = faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into();
        scenario.plan.active_us = 9_000_000;
        scenario.impairments.clear();

        let outcome = World::of_scenario(scenario, Clients::default()).run();
        assert_eq!(outcome.failure, None, "plan {pick}");
        assert!(outcome.report.of(Situation::Replaced) <= 1, "plan {pick}");
        report.add(&outcome.report);
    }
    assert!(report.of(Situation::QuorumLost) >= 10, "{report}");
}
