//! A leader whose state machine does not finish a batch hands over, if another voter has finished it.

use super::cluster::{Cluster, elected, options};
use super::disk::set_room;
use super::members::named;
use crate::Node;
use crate::port::{Event, NodeOptions, Report};
use crate::snapshots::due::Reason;
use driftless_log::Room;
use driftless_raft::{Change, NodeId, Term};
use std::collections::BTreeMap;

const SECOND: u64 = 1_000_000;
/// A leader gives up in a stall of this duration, if the other disks are fast.
const STALL_US: u64 = 700_000;

fn quiescing(id: NodeId) -> NodeOptions {
    let mut options = options(id);
    options.raft.quiesce_after_us = Some(SECOND / 4);
    options
}

impl Cluster {
    pub(super) fn running(&self, id: u64) -> &Node {
        self.members[&id].node.as_ref().expect("it runs")
    }

    fn highest_term(&self) -> Term {
        let nodes = self.members.values().filter_map(|member| member.node.as_ref());
        nodes.map(|node| node.status().term).max().expect("a member runs")
    }

    /// The next batches of these members do not end by themselves.
    pub(super) fn block(&mut self, ids: impl IntoIterator<Item = u64>) {
        for id in ids {
            self.members.get_mut(&id).expect("a member").applies_wait = true;
        }
    }

    pub(super) fn end_batch(&mut self, id: u64) {
        if let Some(outcome) = self.members.get_mut(&id).expect("a member").batch.take() {
            self.queue.push_back((id, Event::Applied(outcome)));
            self.settle();
        }
    }

    pub(super) fn unblock(&mut self, id: u64) {
        self.members.get_mut(&id).expect("a member").applies_wait = false;
        self.end_batch(id);
    }

    /// Blocks the leader in a command, and returns its ID.
    fn block_leader(&mut self) -> u64 {
        let leader = self.leader();
        self.block([leader]);
        self.propose(leader, 1, "slow");
        leader
    }

    /// Proposes a command, for whose sync these members need `stall_us`.
    pub(super) fn propose_with_stall(&mut self, token: u64, ids: &[u64], stall_us: u64) {
        for id in ids {
            self.members.get_mut(id).expect("a member").stalled = Some(Vec::new());
        }
        self.propose(self.leader(), token, "command");
        self.advance(stall_us);
        for &id in ids {
            let waiting = self.members.get_mut(&id).expect("a member").stalled.take();
            self.queue.extend(waiting.into_iter().flatten().map(|done| (id, Event::Log(done))));
        }
        self.settle();
    }

    #[track_caller]
    pub(super) fn assert_no_election(&mut self, micros: u64) {
        let term = self.highest_term();
        self.advance(micros);
        assert_eq!(self.highest_term(), term);
    }
}

/// A seed draws how long one command takes on each member.
#[test]
fn a_leader_hands_over_once_and_only_if_it_takes_twice_as_long_as_a_voter() {
    const STEP_US: u64 = SECOND / 20;
    let mut counts = [0; 2];
    for seed in 0..200 {
        let size = [2, 3, 3, 5][seed as usize % 4];
        let mut cluster = elected(size, if seed % 3 == 0 { quiescing } else { options });
        cluster.random = seed;
        let mut below = |bound: u64| (cluster.moment().random >> 8) % bound;
        let common = below(80);
        let steps = |id| (id, common + [below(4), below(40), below(400)][below(3) as usize]);
        let steps: BTreeMap<u64, u64> = (1..=size).map(steps).collect();
        let (old, term) = (cluster.leader(), cluster.highest_term());
        cluster.block(1..=size);
        cluster.propose(old, 1, "slow");
        let mut changed_at = None;
        for step in 0..500 {
            steps.iter().filter(|(_, end)| **end == step).for_each(|(id, _)| cluster.unblock(*id));
            cluster.advance(STEP_US);
            if cluster.leader() != old {
                assert!(steps[&cluster.leader()] <= step, "seed {seed}: the successor is blocked");
                changed_at.get_or_insert(step + 1);
            }
        }
        let fastest = steps.iter().filter(|(id, _)| **id != old).map(|(_, end)| *end).min();
        let fastest = fastest.expect("a follower").max(SECOND / STEP_US);
        let limit = fastest + fastest.min(10 * SECOND / STEP_US);
        // The leader asks every fifth step, which can delay both confirmations.
        let expected = limit..=limit + 16;
        match changed_at {
            Some(at) => assert!(expected.contains(&at), "seed {seed}: {at} with {steps:?}"),
            None => assert!(steps[&old] <= *expected.end(), "seed {seed}: {steps:?}"),
        }
        let elections = u64::from(changed_at.is_some());
        assert_eq!(cluster.highest_term().0, term.0 + elections, "seed {seed}");
        cluster.assert_same_state();
        counts[elections as usize] += 1;
    }
    assert!(counts.iter().all(|count| *count >= 20), "{counts:?}");
}

#[test]
fn the_log_names_the_reason() {
    let mut cluster = elected(3, options);
    let old = cluster.block_leader();
    cluster.advance(3 * SECOND);
    let report = Report::HandsOverForApply { to: NodeId(cluster.leader()), busy_us: 2 * SECOND };
    assert!(cluster.members[&old].reports.contains(&report));
    let election = cluster.running(old).elections().next_back().unwrap();
    let reason = election.reason(|_| "old".into());
    assert_eq!(reason, "old handed over because its state machine is blocked");
}

#[test]
fn a_blocked_member_is_not_elected_again_before_its_batch_ends() {
    for seed in 0..20 {
        let mut cluster = elected(5, if seed % 2 == 0 { quiescing } else { options });
        cluster.random = seed;
        let old = cluster.block_leader();
        cluster.advance(10 * SECOND);
        cluster.kill(cluster.leader());
        for _ in 0..100 {
            cluster.advance(SECOND / 20);
            assert_ne!(cluster.running(old).status().leader, Some(NodeId(old)), "seed {seed}");
        }
        cluster.unblock(old);
        cluster.assert_no_election(10 * SECOND);
        assert!(!cluster.running(old).leadership.abstains);
    }
}

#[test]
fn a_blocked_member_leads_until_the_others_have_the_entries_that_only_it_has() {
    let mut cluster = elected(3, options);
    let old = cluster.block_leader();
    cluster.advance(3 * SECOND);
    let second = cluster.leader();
    let third = 6 - old - second;
    cluster.kill(third);
    cluster.propose(second, 2, "missed");
    cluster.kill(second);
    cluster.start(third);
    cluster.advance(15 * SECOND);
    assert_eq!(cluster.leader(), third);
    assert_eq!(cluster.members[&third].machine.seen, ["slow", "missed"]);
}

#[test]
fn a_voter_that_has_applied_a_part_of_the_batch_is_not_further() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.block_leader(), cluster.followers());
    cluster.propose(leader, 2, "short");
    cluster.advance(SECOND / 10);
    cluster.block(followers);
    cluster.propose(leader, 3, "slow on all members");
    cluster.end_batch(leader);
    // The followers begin the last command, but do not count as slow.
    for id in cluster.followers() {
        let node = cluster.members.get_mut(&id).unwrap().node.as_mut().unwrap();
        node.slow_apply = crate::leadership::apply_watch::SlowApply::new(100 * SECOND);
    }
    cluster.assert_no_election(30 * SECOND);
}

#[test]
fn a_voter_that_is_blocked_in_a_later_batch_does_not_take_over() {
    let mut cluster = elected(3, options);
    let leader = cluster.block_leader();
    cluster.advance(SECOND / 2);
    cluster.block(cluster.followers());
    cluster.propose(leader, 2, "later");
    cluster.assert_no_election(30 * SECOND);
}

/// The followers have begun the same snapshot one entry later, and have no batch that waits for it.
#[test]
fn a_voter_takes_over_only_after_its_snapshot() {
    let mut cluster = elected(3, options);
    let old = cluster.block_leader();
    cluster.advance(SECOND / 10);
    let followers = cluster.followers();
    for id in &followers {
        cluster
            .members
            .get_mut(id)
            .unwrap()
            .node
            .as_mut()
            .unwrap()
            .snapshots
            .begin_saving(Reason::Interval);
    }
    cluster.assert_no_election(30 * SECOND);
    cluster
        .members
        .get_mut(&followers[1])
        .unwrap()
        .node
        .as_mut()
        .unwrap()
        .snapshots
        .checkpoint_saved(driftless_raft::Time(0), false);
    cluster.assert_no_election(10 * SECOND);
    cluster.advance(SECOND);
    assert_eq!((cluster.leader(), cluster.members[&old].batch.is_some()), (followers[1], true));
}

#[test]
fn a_voter_with_a_full_disk_does_not_take_over() {
    let mut cluster = elected(3, options);
    let followers = cluster.followers();
    set_room(&mut cluster, [followers[0]], Room { claimed_bytes: 1 << 20, low_space: true });
    cluster.block_leader();
    cluster.advance(3 * SECOND);
    assert_eq!(cluster.leader(), followers[1]);
}

#[test]
fn witnesses_and_learners_do_not_take_over() {
    let mut cluster = elected(3, named);
    let (leader, voters) = (cluster.leader(), cluster.followers());
    for (id, change) in [(4, Change::AddLearner(NodeId(4))), (5, Change::AddWitness(NodeId(5)))] {
        cluster.join(id);
        cluster.change(leader, 100 + id, &[change], &[id]);
        cluster.assert_changed(leader, 100 + id);
    }
    cluster.advance(3 * SECOND);
    cluster.block(voters);
    cluster.block_leader();
    cluster.assert_no_election(30 * SECOND);
    assert_eq!(cluster.members[&4].machine.seen, ["slow"]);
}

#[test]
fn a_single_voter_continues() {
    let mut cluster = elected(1, options);
    cluster.block_leader();
    cluster.assert_no_election(4 * SECOND);
    cluster.unblock(1);
    cluster.assert_applied(1, 1, "1");
}

#[test]
fn a_quiesced_cluster_is_silent_again_after_the_transfer() {
    let mut cluster = elected(3, quiescing);
    let old = cluster.block_leader();
    let written = |cluster: &Cluster| -> usize {
        cluster.members.values().map(|member| member.written_bytes).sum()
    };
    for _ in ["blocked", "idle"] {
        cluster.advance(10 * SECOND);
        let before = written(&cluster);
        cluster.advance(60 * SECOND);
        assert_eq!(written(&cluster), before);
        assert_ne!(cluster.leader(), old);
        cluster.unblock(old);
    }
}

/// Each state machine finishes its batches only every 4.5 s, and the three do so in turn.
#[test]
fn members_that_are_equally_slow_keep_their_leader_until_it_hangs() {
    let mut cluster = elected(3, options);
    let mut tokens = 0..;
    let mut run = |cluster: &mut Cluster, hanging: Option<u64>| {
        for id in (1..=3).cycle().take(30) {
            if hanging != Some(id) {
                cluster.unblock(id);
                cluster.block([id]);
            }
            // The command arrives late, so a follower has no batch for a while.
            cluster.advance(SECOND);
            cluster.propose(cluster.leader(), tokens.next().unwrap(), "command");
            cluster.advance(SECOND / 2);
        }
        cluster.highest_term()
    };
    let term = run(&mut cluster, None);
    assert_eq!(run(&mut cluster, None), term);
    let leader = cluster.leader();
    assert_eq!(run(&mut cluster, Some(leader)), term.next());
}

#[test]
fn three_members_with_slow_disks_or_slow_state_machines_settle_on_a_leader() {
    assert_leadership_settles(3);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn five_members_with_slow_disks_or_slow_state_machines_settle_on_a_leader() {
    assert_leadership_settles(5);
}

/// Each member has a slow disk, a slow state machine or neither, in all combinations.
fn assert_leadership_settles(size: u32) {
    for combination in 0..3_u64.pow(size) {
        let with = |digit| -> Vec<u64> {
            let ids = (1..=size).filter(|id| combination / 3_u64.pow(id - 1) % 3 == digit);
            ids.map(u64::from).collect()
        };
        let (disks, machines, healthy) = (with(0), with(1), with(2));
        let mut cluster = elected(size.into(), options);
        let mut terms = Vec::new();
        // The rounds last for longer than a member remembers one stall.
        for round in 0..30 {
            cluster.block(machines.iter().copied());
            cluster.propose_with_stall(round, &disks, STALL_US);
            cluster.advance(3 * SECOND);
            for &id in &machines {
                cluster.unblock(id);
            }
            terms.push(cluster.highest_term());
        }
        let faults = format!("slow disks: {disks:?}, slow state machines: {machines:?}");
        assert_eq!(terms[5], terms[29], "{faults}");
        assert!(healthy.is_empty() || !machines.contains(&cluster.leader()), "{faults}");
    }
}

#[test]
fn a_leader_that_gave_up_for_its_disk_still_replaces_a_blocked_successor() {
    for (stall_us, since_stall_us, expected_us) in [
        (STALL_US, SECOND, 20 * SECOND),
        (25 * SECOND, SECOND, 20 * SECOND),
        (STALL_US, 21 * SECOND, 2 * SECOND),
        (25 * SECOND, 21 * SECOND, 2 * SECOND),
    ] {
        let mut cluster = elected(3, options);
        let (first, others) = (cluster.leader(), cluster.followers());
        cluster.propose_with_stall(0, &[first], stall_us);
        cluster.advance(since_stall_us);
        assert_ne!(cluster.leader(), first);
        cluster.block(others);
        cluster.block_leader();
        cluster.assert_no_election(expected_us - SECOND);
        cluster.advance(2 * SECOND);
        assert_eq!(cluster.leader(), first);
    }
}

#[test]
fn a_stall_of_all_disks_does_not_delay_a_later_hand_over() {
    let mut cluster = elected(3, options);
    cluster.propose_with_stall(0, &[1, 2, 3], STALL_US);
    let old = cluster.block_leader();
    cluster.advance(3 * SECOND);
    assert_ne!(cluster.leader(), old);
}
