//! Members take turns at slow snapshots, and a leader with a stalled disk hands over only if that helps.

use crate::drawn::with_random_faults;
use crate::support::Clients;
use driftless_node::raft::{NodeId, Term};
use driftless_sim::internal::{Observation, Observer};
use driftless_sim::scenario::{Fault, PlannedFault, Target};
use driftless_sim::{Scenario, World};
use std::collections::{BTreeMap, BTreeSet};

const SLOW_SNAPSHOTS: u64 = 800_000_000;
const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// A cluster without faults.
fn healthy(seed: u64, members: u64) -> Scenario {
    Scenario {
        members,
        clients: 4,
        active_us: 15 * SECOND,
        think_us_max: 20 * MILLI,
        election_timeout_us: SECOND,
        heartbeat_interval_us: 100 * MILLI,
        lease_drift_ppm: None,
        zones: 1,
        clock_rates_ppm: Vec::new(),
        inflight_messages_max: 256,
        inflight_bytes_max: 16 << 20,
        message_bytes_max: 1 << 20,
        pending_bytes_max: 64 << 20,
        cache_bytes_max: 1 << 20,
        latency_jitter_us: 100,
        disk_us_max: 2 * MILLI,
        retained_entries: 50,
        ..Scenario::without_faults(seed)
    }
}

/// The beginning of a snapshot.
#[derive(Debug)]
struct Begin {
    /// The entries since the member's previous snapshot began.
    entries: u64,
    /// The number of other members that were saving.
    others: usize,
}

/// The snapshots and the terms until the end of the faults. The first snapshot of a member does not count,
/// because its duration was unknown.
#[derive(Default)]
struct Timeline {
    until_us: u64,
    saving: BTreeSet<NodeId>,
    /// The applied index of each member at its last step, and when its last snapshot began.
    applied: BTreeMap<NodeId, u64>,
    began: BTreeMap<NodeId, u64>,
    snapshots: Vec<Begin>,
    /// The most entries since its last snapshot after which a member has not begun the next one.
    entries_max: u64,
    /// When each term with a leader began.
    terms: BTreeMap<Term, u64>,
}

impl Observer for Timeline {
    fn observe(&mut self, at_us: u64, what: Observation<'_>) {
        let Observation::Step { member, .. } = what else { return };
        let Some(node) = member.node.filter(|_| at_us < self.until_us) else { return };
        let (id, status) = (member.id, node.status());
        if status.leader.is_some() {
            self.terms.entry(status.term).or_insert(at_us);
        }
        let applied = status.applied_index.0;
        let has_saved = self.began.contains_key(&id);
        let entries = applied.saturating_sub(*self.began.get(&id).unwrap_or(&0));
        let has_applied = self.applied.insert(id, applied) != Some(applied);
        if !node.is_saving_snapshot() {
            self.saving.remove(&id);
            if has_applied {
                self.entries_max = self.entries_max.max(entries);
            }
        } else if self.saving.insert(id) {
            self.snapshots
                .extend(has_saved.then_some(Begin { entries, others: self.saving.len() - 1 }));
            self.began.insert(id, applied);
        }
    }
}

fn run(scenario: Scenario) -> Timeline {
    let (seed, mut timeline) =
        (scenario.seed, Timeline { until_us: scenario.active_us, ..Timeline::default() });
    let outcome = World::of_scenario(scenario, Clients::default()).observed(&mut timeline).run();
    assert_eq!(outcome.failure, None, "seed {seed}");
    timeline
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_quorum_is_free_of_snapshots_unless_the_log_has_doubled() {
    const EVERY: u64 = 150;
    let (mut in_turn, mut overdue) = (0, 0);
    for seed in SLOW_SNAPSHOTS..SLOW_SNAPSHOTS + 12 {
        let members = [3, 4, 5][seed as usize % 3];
        let clients = [1, 2, 4, 12][seed as usize % 4];
        let mut scenario =
            Scenario { snapshot_every_entries: EVERY, clients, ..healthy(seed, members) };
        scenario
            .add(0, Fault::SlowSnapshots { delay_us_max: 400 * MILLI, for_us: scenario.active_us });

        let timeline = run(scenario);
        assert!(timeline.entries_max < 2 * EVERY, "seed {seed}: {}", timeline.entries_max);
        for Begin { entries, others } in timeline.snapshots {
            let has_free_quorum = (others as u64) < (members - 1) / 2;
            assert!(
                has_free_quorum || entries >= 2 * EVERY,
                "seed {seed}: {others} others, {entries} entries"
            );
            *(if has_free_quorum { &mut in_turn } else { &mut overdue }) += 1;
        }
    }
    assert!(in_turn > 50 && overdue > 0, "{in_turn} in turn, {overdue} overdue");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn simulations_with_slow_snapshots_succeed() {
    let scenarios = with_random_faults(SLOW_SNAPSHOTS).take(30);
    assert!(scenarios.map(|scenario| run(scenario).snapshots.len()).sum::<usize>() > 100);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_leader_with_a_stalled_disk_hands_over_only_if_a_quorum_of_others_works() {
    for seed in 0..12 {
        let (at_us, for_us) = (5 * SECOND, 700 * MILLI + seed * 200 * MILLI);
        let elections = |targets: &[Target]| {
            // The disks stall and recover a few milliseconds apart, in any order.
            let stall = |(n, &target): (usize, &Target)| PlannedFault {
                at_us: at_us + (n as u64 + seed) % 3 * 5 * MILLI,
                fault: Fault::StallDisk { target, for_us },
            };
            let mut faults: Vec<_> = targets.iter().enumerate().map(stall).collect();
            faults.sort_by_key(|fault| fault.at_us);
            let scenario = Scenario {
                faults,
                active_us: 10 * SECOND,
                snapshot_every_entries: 1_000_000,
                ..healthy(seed, 3)
            };
            run(scenario).terms.into_values().filter(|began_us| *began_us > at_us).count()
        };
        assert_eq!(elections(&[Target::Leader(1)]), 1, "seed {seed}");
        // Whichever two members these are, the third one cannot be elected.
        assert_eq!(elections(&[1, 2].map(Target::Member)), 0, "seed {seed}");
        assert_eq!(elections(&[1, 2, 3].map(Target::Member)), 0, "seed {seed}");
    }
}
