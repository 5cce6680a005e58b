//! Scenarios combine all kinds of faults, and each kind has its effect.

use crate::support::Clients;
use driftless_sim::internal::shrink;
use driftless_sim::scenario::{Fault, PlannedFault, Sabotage, Target};
use driftless_sim::{RunReport, Scenario, Situation, World};
use std::collections::BTreeSet;
use std::fmt::Debug;

fn variant(value: impl Debug) -> String {
    format!("{value:?}").split(' ').next().unwrap().to_owned()
}

fn kinds_in(seed: u64) -> BTreeSet<String> {
    let scenario = Scenario::draw(seed);
    let mut kinds: BTreeSet<String> =
        scenario.faults.iter().map(|planned| variant(planned.fault)).collect();
    for (name, occurs) in [
        ("Distance", scenario.latency_spread_us > 0),
        ("Zones", scenario.zones > 1),
        ("Quiescence", scenario.quiesce_after_us.is_some()),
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
        (Scenario::FIRST_DISTANT_SEED, "Distance"),
    ] {
        let count = (first..first + 100).filter(|seed| kinds_in(*seed).contains(kind)).count();
        assert_eq!(count, 100, "{kind}");
    }
}

#[test]
fn each_fault_of_state_machines_reaches_single_members_and_hosts() {
    let (at_us, for_us) = (2_000_000, 6_000_000);
    let single = Scenario {
        members: 1,
        active_us: at_us + for_us,
        think_us_max: 20_000,
        snapshot_every_entries: 20,
        ..Scenario::without_faults(1)
    };
    for healthy in [single.clone(), single.on_hosts()] {
        let with = |fault: Option<Fault>| {
            let faults = fault.map(|fault| PlannedFault { at_us, fault }).into_iter().collect();
            World::of_groups(Scenario { faults, ..healthy.clone() }, Clients::default)
        };
        let report_with = |fault: Option<Fault>| {
            let outcome = with(fault).run();
            assert_eq!(outcome.failure, None, "{fault:?}");
            outcome.report
        };
        let usual = report_with(None);
        for (fault, rarer) in [
            (Fault::SlowSnapshots { delay_us_max: 20_000_000, for_us }, Situation::SnapshotSaved),
            (Fault::BlockedMachines { member: 1, for_us }, Situation::Acknowledged),
            (
                Fault::SlowJobs { one_in: 2, delay_us_max: 2_000_000, for_us },
                Situation::Acknowledged,
            ),
        ] {
            assert!(3 * report_with(Some(fault)).of(rarer) < 2 * usual.of(rarer), "{fault:?}");
        }

        // The report would also count the restarts by the operator, which come after the faults.
        let mut restarts = 0;
        let count =
            |line: &str| restarts += u64::from(line.contains(" 8.000000 s  member 1 starts"));
        let world = with(Some(Fault::FailedMachine { member: 1, for_us }));
        assert_eq!(world.narrated(Box::new(count)).run().failure, None);
        assert_eq!(restarts, 1);
    }
}

#[test]
fn shrinking_keeps_the_fault_that_a_failure_needs_and_removes_all_others() {
    let mut scenario = Scenario {
        members: 3,
        active_us: 12_000_000,
        sabotage: Some(Sabotage::ForgetVote),
        ..Scenario::without_faults(0)
    };
    scenario.add(0, Fault::PacketLoss { percent: 1, for_us: 1_000_000 });
    scenario.add(0, Fault::SlowJobs { one_in: 10, delay_us_max: 1_000, for_us: 9_000_000 });
    for member in 1..=scenario.members {
        scenario.add(9_000_000 + member * 200_000, Fault::FailedMachine { member, for_us: 1 });
    }

    let run = |scenario| World::of_scenario(scenario, Clients::default()).run();
    let shrunk = shrink(&scenario, run, 100).expect("a restarted member forgets its vote");
    let smallest = scenario.with_faults(&shrunk.faults);
    assert_eq!(smallest.fault_count(), 1, "{smallest:?}");
    assert!(matches!(smallest.faults[0].fault, Fault::FailedMachine { .. }));
}

/// A member from before the recovery calls the survivor, which reports a second cluster. The operator must not take
/// that report for the sign of an old disk, although the survivor has once lost its disk.
#[test]
fn the_operator_keeps_the_disk_of_a_survivor_that_was_once_re_admitted() {
    let mut report = RunReport::default();
    let scenarios = (0..).filter(|seed| seed % 16 != 15).map(Scenario::draw);
    for (pick, mut scenario) in (0..20).zip(scenarios.filter(|it| it.members == 3)) {
        // The end of the faults starts the former member at once, before the survivor has applied its removal.
        let wipe = Fault::WipeDisk { target: Target::Member(3), is_replacement: true };
        let faults = [(1_000_000, wipe), (8_900_000, Fault::LoseQuorum { pick })];
        scenario.faults = faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into();
        scenario.active_us = 9_000_000;

        let outcome = World::of_scenario(scenario, Clients::default()).run();
        assert_eq!(outcome.failure, None, "pick {pick}");
        assert!(outcome.report.of(Situation::Replaced) <= 1, "pick {pick}");
        report.add(&outcome.report);
    }
    assert!(report.of(Situation::QuorumLost) >= 10, "{report}");
}
