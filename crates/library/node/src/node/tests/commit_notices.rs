//! When followers learn that an entry is committed.

use super::cluster::{Cluster, elected, options};
use crate::port::Answer;

/// A cluster after 20 writes at the leader, and one of its followers.
fn after_writes(pause_us: u64) -> (Cluster, u64) {
    let mut cluster = elected(3, options);
    // Followers forward the entries that open their sessions.
    cluster.advance(2_000_000);
    for token in 0..20 {
        cluster.advance(pause_us);
        cluster.propose(cluster.leader(), token, "write");
    }
    let follower = cluster.followers()[0];
    (cluster, follower)
}

fn applied(cluster: &Cluster, id: u64) -> usize {
    cluster.members[&id].machine.seen.len()
}

#[test]
fn separate_writes_are_announced_at_once() {
    let (cluster, follower) = after_writes(5_000);
    assert_eq!(applied(&cluster, follower), 20);
}

#[test]
fn the_last_write_of_a_burst_is_announced_after_three_milliseconds() {
    let (mut cluster, follower) = after_writes(0);
    assert_eq!(applied(&cluster, follower), 19);
    cluster.advance(3_000);
    assert_eq!(applied(&cluster, follower), 20);
}

#[test]
fn a_read_at_a_follower_does_not_wait_for_a_held_notice() {
    for number in 0..2 {
        let (mut cluster, _) = after_writes(0);
        let follower = cluster.followers()[number];
        cluster.read(follower, 100);
        assert_eq!(cluster.answer(follower, 100), Some(&Answer::ReadReady));
        assert_eq!(applied(&cluster, follower), 20);
    }
}

#[test]
fn a_write_at_a_follower_does_not_wait_for_a_held_notice() {
    let (mut cluster, follower) = after_writes(0);
    cluster.propose(follower, 100, "forwarded");
    cluster.assert_applied(follower, 100, "21");
}
