//! A leader that commits nothing steps down if the other voters could commit without it, and stays otherwise.

use super::cluster::{Cluster, elected, options};
use super::disk::{FULL, NEARLY_FULL, set_room};
use super::members::named;
use super::snapshots::frequent_snapshots;
use crate::port::Answer;
use driftless_raft::{Change, NodeId, Role, Zone};

const SECOND: u64 = 1_000_000;

pub(super) fn hang(cluster: &mut Cluster, id: u64) {
    cluster.members.get_mut(&id).expect("a member").stalled = Some(Vec::new());
}

/// The leader never hears the restarted follower, because their handshake waits for its disk.
#[test]
fn a_restarted_follower_helps_to_replace_a_leader_whose_disk_hangs() {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    cluster.kill(followers[0]);
    hang(&mut cluster, leader);
    cluster.propose(leader, 1, "first");
    cluster.advance(SECOND);
    cluster.start(followers[0]);
    cluster.advance(6 * SECOND);
    cluster.propose(followers[1], 2, "second");
    cluster.advance(6 * SECOND);
    let answer = cluster.answer(followers[1], 2);
    assert!(matches!(answer, Some(Answer::Applied { .. })), "{answer:?}");
}

/// The nearly full voter still stores entries, so the leader commits, and the backstop never acts.
#[test]
fn a_leader_whose_disk_hangs_is_replaced_although_its_quorum_has_a_nearly_full_voter() {
    for size in [3, 5] {
        let mut cluster = elected(size, options);
        let (leader, followers) = (cluster.leader(), cluster.followers());
        set_room(&mut cluster, [followers[0]], NEARLY_FULL);
        if size == 5 {
            cluster.kill(followers[3]);
        }
        cluster.advance(SECOND);

        hang(&mut cluster, leader);
        cluster.propose(leader, 1, "first");
        cluster.advance(SECOND);
        if size == 5 {
            cluster.start(followers[3]);
        }
        cluster.advance(2 * SECOND);
        assert!(followers[1..].contains(&cluster.leader()), "a voter with space leads");

        for (token, &id) in (2..).zip(&followers[1..]) {
            cluster.propose(id, token, "command");
            cluster.advance(SECOND);
            let answer = cluster.answer(id, token);
            assert!(matches!(answer, Some(Answer::Applied { .. })), "member {id}: {answer:?}");
        }
    }
}

/// One follower waits for a snapshot from the hung disk, and the other for its handshake.
#[test]
fn a_follower_that_needs_a_snapshot_helps_to_replace_a_new_leader_whose_disk_hangs() {
    let mut cluster = elected(3, frequent_snapshots);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let (behind, current) = (followers[0], followers[1]);
    cluster.kill(behind);
    for token in 1..=35 {
        cluster.propose(leader, token, "command");
    }
    cluster.kill(leader);
    cluster.kill(current);

    cluster.start(behind);
    cluster.start(leader);
    let role = |cluster: &Cluster| cluster.members[&leader].node.as_ref().unwrap().raft().role();
    cluster.run_until(|cluster| role(cluster) == Role::Leader);
    hang(&mut cluster, leader);
    cluster.start(current);

    cluster.advance(10 * SECOND);
    cluster.propose(behind, 100, "command");
    cluster.advance(SECOND);
    cluster.assert_applied(behind, 100, "36");
}

#[test]
fn a_leader_stays_while_no_quorum_of_other_disks_can_work() {
    for is_one_down in [false, true] {
        let mut cluster = elected(3, options);
        let leader = cluster.leader();
        if is_one_down {
            cluster.kill(cluster.followers()[0]);
        }
        (1..=3).for_each(|id| hang(&mut cluster, id));
        cluster.propose(leader, 1, "first");
        cluster.advance(60 * SECOND);
        cluster.read(leader, 2);
        assert_eq!(cluster.answer(leader, 2), Some(&Answer::ReadReady));
    }
}

/// No command reaches the leader, so only its handshake waits.
#[test]
fn a_restarted_data_member_and_a_witness_replace_a_leader_whose_disk_hangs() {
    let mut cluster = elected(2, named);
    let leader = cluster.leader();
    let follower = cluster.followers()[0];
    cluster.join(3);
    cluster.change(leader, 1, &[Change::AddWitness(NodeId(3))], &[3]);
    cluster.assert_changed(leader, 1);

    hang(&mut cluster, leader);
    cluster.kill(follower);
    cluster.start(follower);
    cluster.advance(8 * SECOND);
    cluster.propose(follower, 2, "command");
    cluster.advance(SECOND);
    cluster.assert_applied(follower, 2, "1");
}

#[test]
fn a_healthy_leader_stays_if_the_others_have_no_quorum_without_it() {
    for is_full in [false, true] {
        let mut cluster = elected(3, options);
        let leader = cluster.leader();
        let followers = cluster.followers();
        cluster.kill(followers[0]);
        if is_full {
            set_room(&mut cluster, [followers[1]], FULL);
        } else {
            hang(&mut cluster, followers[1]);
        }

        cluster.propose(leader, 1, "command");
        cluster.assert_no_election(60 * SECOND);
        cluster.read(leader, 2);
        assert_eq!(cluster.answer(leader, 2), Some(&Answer::ReadReady));
    }
}

/// Member 1 leads, and has long waited for the zone of member 3.
fn waiting_for_a_zone() -> Cluster {
    let mut cluster = elected(3, |id| {
        let mut options = named(id);
        options.raft.commit_zones_min = 2;
        options.raft.zone = Zone(id.0 / 3);
        options.raft.election_rank = id.0 as u32;
        options
    });
    cluster.kill(3);
    cluster.propose(1, 1, "command");
    cluster.assert_no_election(60 * SECOND);
    cluster
}

#[test]
fn a_leader_that_waits_for_a_zone_stays_and_can_remove_it() {
    let mut cluster = waiting_for_a_zone();
    cluster.change(1, 2, &[Change::Remove(NodeId(3))], &[]);
    cluster.assert_changed(1, 2);
}

#[test]
fn a_leader_whose_disk_hangs_after_it_has_stored_the_waiting_entries_is_replaced() {
    let mut cluster = waiting_for_a_zone();
    hang(&mut cluster, 1);
    cluster.start(3);
    cluster.advance(10 * SECOND);

    cluster.propose(3, 2, "command");
    cluster.advance(SECOND);
    cluster.assert_applied(3, 2, "2");
}

/// The silent voter is dead, so the leader has guessed wrongly.
#[test]
fn the_cluster_serves_again_when_the_disk_of_a_resigned_leader_responds() {
    let mut cluster = elected(3, options);
    let old = cluster.leader();
    cluster.kill(cluster.followers()[0]);
    cluster.propose_with_stall(1, &[old], 20 * SECOND);

    cluster.advance(3 * SECOND);
    cluster.propose(old, 2, "command");
    cluster.advance(SECOND);
    cluster.assert_applied(old, 2, "2");
}
