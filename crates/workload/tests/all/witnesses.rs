//! Typed clients of two data members and a witness.

use driftless_sim::plan::{Fault, PlannedFault, RequestedChange, Target};
use driftless_sim::{Plan, Situation};
use driftless_workload::run_bank;

/// A burst of commands stalls the follower just before a loss. Few seeds have that timing.
#[test]
fn a_follower_that_stalls_must_catch_up_again() {
    let (requested, pick) = (RequestedChange::AddWitness, 18_115_630_774_879_933_444);
    let lose = |target| Fault::LoseOneBesideWitness { target, for_us: 5_690_000 };
    let faults = [
        (0, Fault::Bandwidth { us_per_kib: 15_000 }),
        (4_000_000, Fault::Change { requested, pick, cut_us: 0 }),
        (11_000_000, lose(Target::Leader(3))),
        (22_924_384, lose(Target::Member(1))),
        (34_935_245, lose(Target::Member(3))),
        (45_795_424, lose(Target::Leader(3))),
    ];
    let plan = Plan {
        seed: 20_173,
        clients: 3,
        active_us: 57_943_154,
        think_us_max: 100_000,
        patience_us: 2_276_000,
        election_timeout_us: 569_000,
        heartbeat_interval_us: 56_900,
        message_bytes_max: 2_000,
        latency_us: 9_000,
        latency_jitter_us: 5_000,
        disk_us_max: 300,
        cache_bytes_max: 1 << 20,
        segment_bytes: 32_768,
        reserve_bytes: 4_096,
        faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into(),
        ..Plan::draw(140_701_471)
    };
    let outcome = run_bank(plan.into(), None);
    assert_eq!(outcome.failure, None);
    assert_eq!(outcome.report.of(Situation::SurvivedOneLoss), 3, "the stall prevents one loss");
}
