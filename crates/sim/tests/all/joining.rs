//! New members that add and promote themselves. A simulation fails if one of them is not a voter
//! after the faults have ended.

use crate::support::Clients;
use driftless_sim::plan::{Fault, PlannedFault, RequestedChange};
use driftless_sim::random::Random;
use driftless_sim::{Plan, RunReport, Situation, World};
use std::ops::Range;

/// The plan of `seed` with all its faults, and with three members that add themselves.
fn with_joins(seed: u64) -> Plan {
    let (mut plan, mut random) = (Plan::draw(seed), Random::new(!seed));
    for _ in 0..3 {
        let (requested, pick) = (RequestedChange::AddVoter, random.draw() | 1);
        let fault = Fault::Change { requested, pick, cut_us: 0 };
        plan.faults.push(PlannedFault { at_us: random.below(plan.active_us), fault });
    }
    plan
}

/// The summed report of these seeds, each with its joins.
fn run(seeds: Range<u64>) -> RunReport {
    let mut report = RunReport::default();
    // The plans of the other seeds need exactly two data members and a witness.
    for seed in seeds.filter(|seed| seed % 16 != 15) {
        let outcome = World::new(with_joins(seed), Clients::default()).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    report
}

/// The number of occurrences of the situation that contains `words`.
fn count(report: &RunReport, words: &str) -> u64 {
    report.of_joining().find(|(text, _)| text.contains(words)).unwrap().1
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn new_members_become_voters_under_all_faults() {
    let report = run(0..40);
    assert!(count(&report, "became a voter") >= 80, "{report}");
    assert!(count(&report, "restarted before") >= 10, "{report}");
    assert!(count(&report, "restarted as a learner") >= 10, "{report}");
}

#[test]
fn distant_members_become_voters() {
    let report = run(Plan::FIRST_DISTANT_SEED..Plan::FIRST_DISTANT_SEED + 20);
    assert!(count(&report, "became a voter") >= 30, "{report}");
}

/// The first entries of a new member are older than the recovery. If it stored them without the new bootstrap ID, it
/// belonged to the former cluster after its next start.
#[test]
fn a_member_joins_a_recovered_cluster_despite_full_disks_and_a_power_cut() {
    let mut report = RunReport::default();
    for seed in 0..100 {
        let mut random = Random::new(seed);
        let full_at_us = random.between(3_500_000, 5_000_000);
        let cut_at_us = full_at_us + random.between(500_000, 2_000_000);
        let faults = [
            (3_000_000, Fault::LoseQuorum { pick: random.draw() }),
            (full_at_us, Fault::FullDiskOfAll { for_us: 3_000_000, spare_bytes: 4_000 }),
            (cut_at_us, Fault::PowerCutOfAll { for_us: 100_000 }),
        ];
        // The new member catches up slowly, and without a snapshot.
        let plan = Plan {
            members: 3,
            active_us: 8_000_000,
            election_timeout_us: 500_000,
            heartbeat_interval_us: 100_000,
            latency_us: 20_000,
            inflight_messages_max: 1,
            message_bytes_max: 200,
            snapshot_every_entries: 10_000,
            segment_bytes: 256 << 10,
            faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).to_vec(),
            ..Plan::draw(seed)
        };
        let outcome = World::new(plan, Clients::default()).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    assert!(report.of(Situation::QuorumLost) >= 80, "{report}");
}
