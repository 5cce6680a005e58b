//! Members that are 30 to 150 ms apart: the time of a write, catching up over a narrow link, and
//! the return of a leader after packet loss.

use crate::drawn::with_random_faults;
use crate::support::Clients;
use driftless_node::raft::{Index, NodeId, Note, Role};
use driftless_sim::internal::{Observation, Observer};
use driftless_sim::scenario::{Fault, PlannedFault, Target};
use driftless_sim::{Campaign, RunReport, Scenario, Situation, World};
use std::collections::BTreeMap;

const MILLI: u64 = 1_000;
const SECOND: u64 = 1_000_000;

/// A cluster without faults. Its election timeout is ten of its longest round trips, and at least
/// the default.
fn healthy(number: u64, members: u64) -> Scenario {
    let drawn = Scenario::without_faults(Scenario::FIRST_DISTANT_SEED + number);
    let election_timeout_us = (20 * (drawn.latency_us + drawn.latency_spread_us)).max(SECOND);
    Scenario {
        members,
        clients: 4,
        think_us_max: 20 * MILLI,
        election_timeout_us,
        heartbeat_interval_us: election_timeout_us / 10,
        pre_vote: true,
        check_quorum: true,
        lease_drift_ppm: None,
        zones: 1,
        quiesce_after_us: None,
        clock_rates_ppm: Vec::new(),
        inflight_messages_max: 256,
        inflight_bytes_max: 16 << 20,
        message_bytes_max: 2_000,
        pending_bytes_max: 64 << 20,
        cache_bytes_max: 1 << 20,
        latency_jitter_us: 100,
        disk_us_max: 2 * MILLI,
        snapshot_every_entries: 1_000_000,
        ..drawn
    }
}

/// The events of a run until the end of the faults.
#[derive(Default)]
struct Timeline {
    until_us: u64,
    /// The time and the winner of each election.
    elections: Vec<(u64, NodeId)>,
    /// The leader that has committed an entry of its term, and since when.
    serving: Option<(NodeId, u64)>,
    commit_indexes: BTreeMap<NodeId, Index>,
    pending_writes: BTreeMap<u64, u64>,
    /// How long each write at the leader took.
    writes_us: Vec<u64>,
}

impl Observer for Timeline {
    fn observe(&mut self, at_us: u64, what: Observation<'_>) {
        let leader = self.serving.map(|(leader, _)| leader);
        match what {
            _ if at_us >= self.until_us => {}
            Observation::Step { member, notes, .. } => {
                let raft = member.node.unwrap().raft();
                if notes.iter().any(|note| matches!(note, Note::Elected { .. })) {
                    self.elections.push((at_us, member.id));
                }
                self.commit_indexes.insert(member.id, raft.commit_index());
                let committed = raft.log_terms().position_at(raft.commit_index());
                let serves = raft.role() == Role::Leader
                    && committed.is_some_and(|last| last.term == raft.term())
                    && self.elections.last().is_some_and(|(_, winner)| *winner == member.id);
                if serves != (leader == Some(member.id)) {
                    self.serving = serves.then_some((member.id, at_us));
                }
            }
            Observation::Request { token, member, text, .. }
                if leader == Some(member) && !text.contains("Read") =>
            {
                self.pending_writes.insert(token, at_us);
            }
            Observation::Answer { token, .. } => {
                self.writes_us.extend(self.pending_writes.remove(&token).map(|sent| at_us - sent));
            }
            _ => {}
        }
    }
}

fn run(scenario: &Scenario, clients: Clients) -> (Timeline, RunReport) {
    let mut timeline = Timeline { until_us: scenario.active_us, ..Timeline::default() };
    let outcome = World::of_scenario(scenario.clone(), clients).observed(&mut timeline).run();
    assert_eq!(outcome.failure, None, "{scenario}");
    (timeline, outcome.report)
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn simulations_of_distant_members_succeed() {
    let run = |drawn| {
        let scenario = Scenario { outage: Vec::new(), ..drawn };
        World::of_scenario(scenario, Clients::with_padding(8_000)).run()
    };
    let mut verdict = Campaign::new(Scenario::FIRST_DISTANT_SEED, 100).run_scenarios(run, |_| {});
    assert!(verdict.is_good(), "{:#?}, missing: {:?}", verdict.failures, verdict.missing);

    // The drawn commands and chunks are too small to fill a narrow link, other than by coincidence.
    for drawn in with_random_faults(Scenario::FIRST_DISTANT_SEED).take(20) {
        let seed = drawn.seed;
        let mut scenario = Scenario {
            snapshot_chunk_bytes: 32 << 10,
            snapshot_every_entries: 20,
            retained_entries: 1,
            ..drawn
        };
        scenario.faults.retain(|planned| !matches!(planned.fault, Fault::Bandwidth { .. }));
        scenario.add(0, Fault::Bandwidth { us_per_kib: 30 * MILLI });
        let outcome = World::of_scenario(scenario, Clients::with_padding(16_000)).run();
        assert_eq!(outcome.failure, None, "seed {seed}");
        verdict.report.add(&outcome.report);
    }
    for situation in [
        Situation::DistantFrame,
        Situation::NarrowLink,
        Situation::PacketLost,
        Situation::LongStall,
    ] {
        assert!(verdict.report.of(situation) > 0, "never: {}", situation.text());
    }
}

#[test]
fn a_write_at_the_leader_takes_one_round_trip_to_the_nearest_majority_and_one_sync() {
    const SYNC_US: u64 = 10 * MILLI;
    for number in 0..10 {
        let members = 3 + number % 2 * 2;
        let mut scenario = Scenario {
            clients: 1,
            active_us: 60 * SECOND,
            disk_us_max: 0,
            ..healthy(number, members)
        };
        for target in (1..=members).map(Target::Member) {
            // Such a disk takes exactly 20 us for each job.
            let fault =
                Fault::SlowDisk { target, factor: SYNC_US / 20, for_us: scenario.active_us };
            scenario.faults.push(PlannedFault { at_us: 0, fault });
        }
        let (timeline, _) = run(&scenario, Clients::default());
        let (leader, _) = timeline.serving.unwrap();
        let others = (1..=members).map(NodeId).filter(|id| *id != leader);
        let mut round_trips: Vec<u64> =
            others.map(|id| 2 * scenario.latency_between_us(leader, id)).collect();
        round_trips.sort_unstable();
        let limit_us = round_trips[members as usize / 2 - 1] + SYNC_US;
        // The client's own link and the state machine take up to 2 ms.
        let expected = limit_us..limit_us + 2 * MILLI;
        // Some writes open a session, or wait for a disk that is busy.
        let writes = &timeline.writes_us;
        let in_time = writes.iter().filter(|took_us| expected.contains(took_us)).count();
        assert!(in_time * 10 > writes.len() * 8, "{scenario}: {writes:?}, not {expected:?}");
    }
}

/// A follower is down while clients write. It returns when all links carry 10 KiB a second. With
/// `is_needed`, the other follower stops then. The leader must stay, and the follower catch up.
fn catch_up(mut scenario: Scenario, is_needed: bool) -> RunReport {
    let (stops_at_us, returns_at_us) = (10 * SECOND, 90 * SECOND);
    // One block, which its sender keeps in memory: the simulated disk cannot read a removed file.
    let clients = || Clients::with_padding(60 << 10);
    scenario.active_us = stops_at_us;
    let (leader, _) = run(&scenario, clients()).0.serving.unwrap();
    let (behind, other) = (leader.0 % 3 + 1, (leader.0 + 1) % 3 + 1);
    scenario.active_us = 180 * SECOND;
    let mut add = |at_us, fault| scenario.faults.push(PlannedFault { at_us, fault });
    let stop = |member, for_us| Fault::Crash { target: Target::Member(member), for_us };
    add(stops_at_us, stop(behind, returns_at_us - stops_at_us));
    add(returns_at_us, Fault::Bandwidth { us_per_kib: 100 * MILLI });
    if is_needed {
        add(returns_at_us + 2 * SECOND, stop(other, 90 * SECOND));
    }
    let (timeline, report) = run(&scenario, clients());
    let is_stable = timeline.serving.is_some_and(|(_, since)| since < stops_at_us);
    assert!(is_stable, "{scenario}: elections {:?}", timeline.elections);
    let [ahead, behind] = [leader, NodeId(behind)].map(|id| timeline.commit_indexes[&id].0);
    assert!(ahead - behind < 20, "{scenario}: the follower is at {behind} of {ahead}");
    report
}

#[test]
fn a_follower_receives_entries_over_a_narrow_link_and_the_leader_stays() {
    for number in 0..3 {
        let report = catch_up(healthy(number, 3), false);
        assert!(report.of(Situation::NarrowLink) > 0);
    }
}

/// Heartbeats wait behind the entries for several election timeouts.
#[test]
fn the_leader_stays_if_its_quorum_needs_the_follower_that_catches_up() {
    for number in 0..3 {
        catch_up(healthy(number, 3), true);
    }
}

/// The log normally keeps 100 entries for a follower. Clients write more during the transfer.
#[test]
fn a_follower_receives_a_snapshot_over_a_narrow_link_and_the_leader_stays() {
    for number in 0..2 {
        let scenario = Scenario {
            snapshot_every_entries: 50,
            retained_entries: 100,
            snapshot_chunk_bytes: 512,
            ..healthy(number, 3)
        };
        let report = catch_up(scenario, false);
        assert!((1..=2).contains(&report.of(Situation::SnapshotInstalled)), "number {number}");
    }
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn most_leaders_survive_a_second_of_heavy_loss_and_the_others_are_replaced_soon() {
    let (mut lost, mut late) = (0, Vec::new());
    for number in 0..100 {
        let mut scenario = Scenario {
            // The default timeout, with round trips of up to 100 ms.
            latency_us: 30 * MILLI,
            latency_spread_us: 20 * MILLI,
            election_timeout_us: SECOND,
            heartbeat_interval_us: 100 * MILLI,
            active_us: 9 * SECOND,
            ..healthy(number, 3 + number % 2 * 2)
        };
        scenario.add(4 * SECOND, Fault::PacketLoss { percent: 50, for_us: SECOND });
        let (_, since) = run(&scenario, Clients::default()).0.serving.unwrap();
        lost += u64::from(since > 4 * SECOND);
        if since > 5 * SECOND + 3 * scenario.election_timeout_us {
            late.push((number, since - 5 * SECOND));
        }
    }
    assert!(late.is_empty(), "(number, us after the loss): {late:?}");

    // It is about 50 if leaders do not allow for retransmissions.
    assert!((1..=30).contains(&lost), "{lost} clusters lost their leader");
}
