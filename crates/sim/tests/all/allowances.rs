//! The exceptions to what a run owes: their tables in the manual, and the deadlines that they forgive.

use crate::support::Clients;
use driftless_sim::internal::DEFAULT_OPTIONS_SEEDS;
use driftless_sim::scenario::{Fault, MemberFault, OutageStep, RequestedChange, StepKind, Target};
use driftless_sim::{Allowance, AllowanceKind, Outcome, Scenario, Stall, Verdict, World};
use std::fmt::Write as _;

const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;
const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/contributors/simulation.md");

fn table_of(kind: AllowanceKind) -> String {
    let mut table = "| allowance | reason |\n|---|---|\n".to_owned();
    for allowance in Allowance::ALL.iter().filter(|allowance| allowance.kind() == kind) {
        let rate = allowance.one_in().map(|runs| format!(" **At most one in {runs} runs.**"));
        let (statement, reason) = (allowance.statement(), allowance.reason());
        writeln!(table, "| {statement}{} | {reason} |", rate.unwrap_or_default()).unwrap();
    }
    table
}

/// `text` with another table in the place of the first one after `heading`.
fn with_table(text: &str, heading: &str, table: &str) -> String {
    let section = text.find(heading).unwrap();
    let start = section + text[section..].find("\n|").unwrap() + 1;
    let length = text[start..].find("\n\n").map_or(text.len() - start, |end| end + 1);
    format!("{}{table}{}", &text[..start], &text[start + length..])
}

#[test]
fn the_manual_lists_each_allowance() {
    let manual = std::fs::read_to_string(MANUAL).unwrap().replace("\r\n", "\n");
    let mut expected = manual.clone();
    for (heading, kind) in [
        ("### Limits\n", AllowanceKind::Limit),
        ("### Extreme settings\n", AllowanceKind::Extreme),
        ("### Open failures\n", AllowanceKind::OpenFailure),
    ] {
        expected = with_table(&expected, heading, &table_of(kind));
    }

    if std::env::var_os("UPDATE_MANUAL").is_some() {
        std::fs::write(MANUAL, expected).unwrap();
    } else {
        assert!(manual == expected, "run this test with UPDATE_MANUAL=1");
    }
}

/// An outage whose last step lets no packet pass, so that no cluster can serve.
fn outage_without_links(mut scenario: Scenario, before: &[StepKind]) -> Outcome {
    let kinds = before.iter().copied().chain([StepKind::Loss { percent: 100 }]);
    let step = |kind| OutageStep { follows_idle_time: false, target: Target::Member(1), kind };
    scenario.outage = kinds.map(step).collect();
    World::of_groups(scenario, Clients::default).run()
}

fn quiet_scenario() -> Scenario {
    Scenario {
        members: 3,
        zones: 1,
        clock_rates_ppm: vec![SECOND; 3],
        election_timeout_us: 500 * MILLI,
        heartbeat_interval_us: 100 * MILLI,
        pre_vote: true,
        check_quorum: true,
        inflight_messages_max: 256,
        active_us: 3 * SECOND,
        ..Scenario::without_faults(1)
    }
}

#[test]
fn a_standstill_is_forgiven_only_under_extreme_settings() {
    let slow_disk = |delay_us| StepKind::SlowDisk { on_all: false, delay_us };
    let death = StepKind::Fail { how: MemberFault::Killed, count: 1 };
    let hosts = || quiet_scenario().on_hosts();
    let tiny = Scenario { inflight_messages_max: 1, message_bytes_max: 100, ..quiet_scenario() };

    for (scenario, before, allowance) in [
        (quiet_scenario(), &[][..], None),
        (quiet_scenario(), &[death], None),
        (quiet_scenario(), &[slow_disk(600 * MILLI)], None),
        (hosts(), &[], None),
        (hosts(), &[slow_disk(400 * MILLI)], None),
        (hosts(), &[slow_disk(600 * MILLI)], Some(Allowance::SlowDisksAndLinks)),
        (tiny.clone(), &[], None),
        (tiny.on_hosts(), &[], Some(Allowance::TinyWindow)),
    ] {
        let mut verdict = Verdict::default();
        verdict.add(1, outage_without_links(scenario, before));

        let stalls: Vec<_> = verdict.failures.iter().map(|(_, failure)| failure.stall).collect();
        if let Some(allowance) = allowance {
            assert_eq!(verdict.forgiven, [(1, allowance)]);
            assert!(verdict.is_good(), "{:?}", verdict.failures);
        } else {
            assert_eq!(stalls, [Some(Stall::Service)], "{before:?}");
        }
    }
}

/// Three voters promote a learner, and their leader loses its disk at once. The new quorum needs the learner, whose own
/// disk is too slow to store that entry before a power cut.
fn promotion_before_a_lost_disk(seed: u64, learner_was_readmitted: bool) -> Outcome {
    let (learner, leader) = (Target::Member(4), Target::Leader(1));
    let change = |requested| Fault::Change { requested, pick: 0, cut_us: 0 };
    let mut scenario = Scenario {
        members: 3,
        zones: 1,
        clock_rates_ppm: vec![SECOND; 3],
        disk_us_max: 300,
        active_us: 12 * SECOND,
        faults: Vec::new(),
        ..Scenario::draw(seed)
    };

    scenario.add(2 * SECOND, change(RequestedChange::AddLearner));
    if learner_was_readmitted {
        scenario.add(5 * SECOND, Fault::WipeDisk { target: learner, is_replacement: true });
    }
    scenario.add(10 * SECOND, change(RequestedChange::Promote));
    // By this time, the learner has stored the entry that probes its disk.
    scenario.add(10_020 * MILLI, Fault::StallDisk { target: learner, for_us: SECOND });
    scenario.add(10_500 * MILLI, Fault::WipeDisk { target: leader, is_replacement: true });
    scenario.add(10_500 * MILLI, Fault::PowerCut { target: learner, for_us: MILLI });
    World::of_scenario(scenario, Clients::default()).run()
}

fn promotions_before_lost_disks(learner_was_readmitted: bool) -> Verdict {
    let mut verdict = Verdict::default();
    for seed in DEFAULT_OPTIONS_SEEDS.take(8) {
        verdict.add(seed, promotion_before_a_lost_disk(seed, learner_was_readmitted));
    }
    verdict
}

#[test]
fn a_missed_promotion_is_forgiven_but_not_often() {
    let verdict = promotions_before_lost_disks(true);

    assert_eq!(verdict.failures, []);
    assert_eq!(verdict.report.exceeded(), [Allowance::MissedPromotion], "{:#}", verdict.report);
    assert!(!verdict.is_good());
}

/// So a replacement under a new ID avoids the open failure.
#[test]
fn a_member_with_its_first_disk_votes_without_its_promotion() {
    let verdict = promotions_before_lost_disks(false);

    assert_eq!(verdict.failures, []);
    assert_eq!(verdict.forgiven, []);
}
