//! Replies that wait for a majority, beside blocked state machines and cut links.

use super::cluster::{Cluster, options};
use crate::Confirmation;
use crate::port::NodeOptions;
use driftless_raft::NodeId;

const SECOND: u64 = 1_000_000;

fn confirming(options: fn(NodeId) -> NodeOptions) -> Cluster {
    let mut cluster = Cluster::new(3, options);
    for id in 1..=3 {
        cluster.crash(id);
        cluster.members.get_mut(&id).unwrap().machine.is_compared = true;
    }
    (1..=3).for_each(|id| cluster.start(id));
    cluster.advance(10 * SECOND);
    assert_eq!(cluster.running(1).comparer.verdict().confirmation, Confirmation::ByMajority);
    cluster
}

/// Lets a batch take six seconds on both followers. Returns the leader and the followers.
fn after_a_slow_batch(cluster: &mut Cluster) -> [u64; 3] {
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.block(followers.clone());
    cluster.propose(leader, 1, "slow");
    cluster.advance(6 * SECOND);
    for &id in &followers {
        cluster.unblock(id);
    }
    [leader, followers[0], followers[1]]
}

#[test]
fn a_blocked_leader_hands_over_soon_if_its_successor_could_confirm_with_a_cut_off_voter() {
    for is_cut_first in [true, false] {
        let mut cluster = confirming(options);
        let [leader, slow, other] = after_a_slow_batch(&mut cluster);
        cluster.block([leader]);
        if !is_cut_first {
            cluster.propose(slow, 2, "confirmed by the followers");
        }
        cluster.unlink(other);
        cluster.connect(slow, other);
        cluster.connect(other, slow);
        cluster.settle();
        cluster.advance(SECOND / 10);

        cluster.propose(slow, 3, "waits");
        assert_eq!(cluster.answer(slow, 3), None);
        cluster.advance(4 * SECOND);
        cluster.assert_applied(slow, 3, if is_cut_first { "2" } else { "3" });
    }
}

#[test]
fn a_blocked_leader_stays_beside_an_equally_slow_voter_if_a_hand_over_would_confirm_nothing_more() {
    let others: [fn(&mut Cluster, u64); 3] =
        [|_, _| {}, |cluster, id| cluster.kill(id), |cluster, id| cluster.block([id])];
    for trouble in others {
        let mut cluster = confirming(options);
        let [leader, slow, other] = after_a_slow_batch(&mut cluster);
        trouble(&mut cluster, other);
        cluster.block([leader]);
        cluster.propose(slow, 2, "command");
        cluster.assert_no_election(10 * SECOND);
    }
}

#[test]
fn an_idle_cluster_records_its_last_outcome_and_then_sends_nothing() {
    let mut cluster = confirming(|id| {
        let mut options = options(id);
        options.raft.quiesce_after_us = Some(SECOND / 4);
        options
    });
    for (token, id) in (1..).zip(1..=3) {
        cluster.propose(id, token, "command");
        cluster.advance(SECOND / 10);
    }
    cluster.advance(5 * SECOND);
    for id in 1..=3 {
        let node = cluster.running(id);
        assert_eq!(node.applier.history().recorded_at, node.applier.history().hash.at);
        assert_eq!(node.outcomes.deadline, None);
    }

    let written = |cluster: &Cluster| -> usize {
        cluster.members.values().map(|member| member.written_bytes).sum()
    };
    let before = written(&cluster);
    cluster.advance(60 * SECOND);
    assert_eq!(written(&cluster), before);
}
