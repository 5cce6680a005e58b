//! New members that add and promote themselves. A simulation fails if one of them is not a voter
//! after the faults have ended.

use crate::support::Clients;
use driftless_sim::plan::{Fault, PlannedFault, RequestedChange};
use driftless_sim::random::Random;
use driftless_sim::{Plan, RunReport, World};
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
