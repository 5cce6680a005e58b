//! Typed clients of two data members and a witness.

use driftless_sim::scenario::{Fault, PlannedFault, RequestedChange, Target};
use driftless_sim::{Scenario, Situation};
use driftless_workload::run_bank;

const LOSS_AT_US: u64 = 11_000_000;
const ELECTION_TIMEOUT_US: u64 = 500_000;

/// Whether the leader is lost after the data members were cut off from each other for `stall_us`.
fn is_lost_after_stall(stall_us: u64) -> bool {
    let requested = RequestedChange::AddWitness;
    let for_us = 10 * ELECTION_TIMEOUT_US;
    let faults = [
        (4_000_000, Fault::Change { requested, pick: 0, cut_us: 0 }),
        (LOSS_AT_US - stall_us, Fault::PairCut { one: 1, other: 2, for_us: stall_us }),
        (LOSS_AT_US, Fault::LoseOneBesideWitness { target: Target::Leader(1), for_us }),
    ];
    let scenario = Scenario {
        seed: stall_us,
        // With so few commands, a stall often begins with heartbeats alone.
        clients: 1,
        think_us_max: 300_000,
        active_us: LOSS_AT_US + 2 * for_us,
        election_timeout_us: ELECTION_TIMEOUT_US,
        heartbeat_interval_us: ELECTION_TIMEOUT_US / 10,
        latency_us: 1_000,
        latency_jitter_us: 1_000,
        disk_us_max: 300,
        faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).into(),
        members: 2,
        clock_rates_ppm: Vec::new(),
        inflight_messages_max: 256,
        inflight_bytes_max: 16 << 20,
        patience_us: 4 * ELECTION_TIMEOUT_US,
        snapshot_every_entries: 1_000,
        retained_entries: 200,
        ..Scenario::without_faults(140_701_471)
    };

    let outcome = run_bank(scenario, None);
    assert_eq!(outcome.failure, None, "after a stall of {stall_us} us");
    outcome.report.of(Situation::SurvivedOneLoss) == 1
}

/// After half an election timeout, the leader continues with the witness. It is then the only member with all data.
#[test]
fn a_follower_that_stalls_must_catch_up_again() {
    let losses = |stalls_ms: std::ops::Range<u64>| {
        stalls_ms.step_by(10).filter(|stall_ms| is_lost_after_stall(stall_ms * 1_000)).count()
    };

    assert_eq!(losses(10..100), 9, "a short stall prevents no loss");
    assert!(losses(200..600) < 20, "a long stall prevents a loss if an entry waits");
}
