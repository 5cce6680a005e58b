//! New members that add and promote themselves. A simulation fails if one of them is not a voter
//! after the faults have ended.

use crate::drawn::open_to_further_faults;
use crate::support::Clients;
use driftless_sim::random::Random;
use driftless_sim::scenario::{Fault, PlannedFault, RequestedChange};
use driftless_sim::{RunReport, Scenario, Situation, World};

/// Adds three members that add themselves to each of `count` scenarios, from the seed `first` on.
fn run_with_joins(first: u64, count: usize) -> RunReport {
    let mut report = RunReport::default();
    for mut scenario in open_to_further_faults(first).take(count) {
        let seed = scenario.seed;
        let mut random = Random::new(!seed);
        for _ in 0..3 {
            let (requested, pick) = (RequestedChange::AddVoter, random.draw() | 1);
            scenario.add(
                random.below(scenario.active_us),
                Fault::Change { requested, pick, cut_us: 0 },
            );
        }

        let outcome = World::of_scenario(scenario, Clients::default()).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    report
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn new_members_become_voters_under_all_faults() {
    let report = run_with_joins(0, 38);
    assert!(report.of(Situation::JoinedAsVoter) >= 80, "{report}");
    assert!(report.of(Situation::RestartedBeforeJoin) >= 10, "{report}");
    assert!(report.of(Situation::RestartedAsLearner) >= 10, "{report}");
}

#[test]
fn distant_members_become_voters() {
    let report = run_with_joins(Scenario::FIRST_DISTANT_SEED, 19);
    assert!(report.of(Situation::JoinedAsVoter) >= 30, "{report}");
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
        // The new member catches up slowly, and without a snapshot. With two clients, that ends within the time for a change.
        let scenario = Scenario {
            members: 3,
            clients: 2,
            active_us: 8_000_000,
            election_timeout_us: 500_000,
            heartbeat_interval_us: 100_000,
            latency_us: 20_000,
            inflight_messages_max: 1,
            message_bytes_max: 200,
            snapshot_every_entries: 10_000,
            segment_bytes: 256 << 10,
            faults: faults.map(|(at_us, fault)| PlannedFault { at_us, fault }).to_vec(),
            ..Scenario::without_faults(seed)
        };
        let outcome = World::of_scenario(scenario, Clients::default()).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        report.add(&outcome.report);
    }
    assert!(report.of(Situation::QuorumLost) >= 80, "{report}");
}
