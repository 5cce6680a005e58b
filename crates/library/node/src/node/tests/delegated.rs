//! Snapshots that a follower sends on behalf of the leader.

use super::cluster::{Cluster, elected};
use super::member::snapshot_job;
use super::snapshots::frequent_snapshots;
use crate::port::{Event, NodeOptions, Report};
use crate::port::{SnapshotChunk, SnapshotJob};
use driftless_raft::{NodeId, Role};

/// Returns the leader, a stopped follower that needs a snapshot, and a follower that has one.
fn with_lagging_follower(options: fn(NodeId) -> NodeOptions) -> (Cluster, u64, u64, u64) {
    let mut cluster = elected(3, options);
    let (leader, followers) = (cluster.leader(), cluster.followers());
    let (follower, other) = (followers[0], followers[1]);
    cluster.kill(follower);
    for token in 0..40 {
        cluster.propose(leader, token, "command");
    }
    (cluster, leader, follower, other)
}

/// The members that have sent a snapshot, and the leader that delegated each transfer.
fn sent(cluster: &Cluster) -> Vec<(u64, Option<NodeId>)> {
    let members = cluster.members.iter();
    let reports = members.flat_map(|(id, member)| member.reports.iter().map(|it| (*id, it)));
    let sent = |(id, report): (u64, &Report)| match report {
        Report::SnapshotSent { for_leader, .. } => Some((id, *for_leader)),
        _ => None,
    };
    reports.filter_map(sent).collect()
}

/// Restarts the follower, and runs until it has received this number of bytes of a snapshot.
fn run_until_received(cluster: &mut Cluster, follower: u64, bytes: u64) {
    cluster.start(follower);
    for _ in 0..100 {
        let next = cluster
            .members
            .iter()
            .filter_map(|(id, member)| Some((member.node.as_ref()?.deadline()?.0, *id)));
        let (at, id) = next.min().expect("a member has a deadline");
        cluster.now = cluster.now.max(at);
        cluster.queue.push_back((id, Event::Wake));
        while !cluster.queue.is_empty() {
            if cluster.members[&follower].received >= bytes {
                return;
            }
            cluster.deliver_one();
        }
    }
    panic!("no snapshot is sent");
}

fn assert_caught_up(cluster: &mut Cluster, follower: u64) {
    cluster.advance(20_000_000);
    assert_eq!(cluster.members[&follower].machine.seen.len(), 40);
    assert_eq!(cluster.members[&follower].loads, 1);
    cluster.assert_same_state();
}

#[test]
fn a_follower_sends_the_snapshot_for_the_leader() {
    let (mut cluster, leader, follower, other) = with_lagging_follower(frequent_snapshots);
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(sent(&cluster), [(other, Some(NodeId(leader)))]);
    assert_caught_up(&mut cluster, follower);
}

#[test]
fn the_leader_sends_the_snapshot_if_delegation_is_disabled() {
    let (mut cluster, leader, follower, _) = with_lagging_follower(|id| {
        let mut options = frequent_snapshots(id);
        options.raft.snapshots_from_followers = false;
        options
    });
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(sent(&cluster), [(leader, None)]);
    assert_caught_up(&mut cluster, follower);
}

#[test]
fn a_delegate_without_a_snapshot_takes_one() {
    let (mut cluster, leader, follower, other) = with_lagging_follower(|id| match id {
        NodeId(2) => NodeOptions { snapshot_every_entries: 1_000, ..frequent_snapshots(id) },
        _ => frequent_snapshots(id),
    });
    assert_eq!(other, 2, "this member has taken no snapshot");
    assert!(cluster.members[&other].disk.snapshot.is_none());
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(sent(&cluster), [(other, Some(NodeId(leader)))]);
    assert_caught_up(&mut cluster, follower);
}

#[test]
fn the_leader_sends_the_snapshot_if_the_delegate_cannot_read_its_own() {
    let (mut cluster, leader, follower, other) = with_lagging_follower(frequent_snapshots);
    cluster.members.get_mut(&other).expect("a member").snapshot_damaged = true;
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(sent(&cluster), [(leader, None)]);
    let failed =
        |report: &&Report| matches!(report, Report::SnapshotNotSent { for_leader: Some(_), .. });
    let reports = &cluster.members[&other].reports;
    assert_eq!(reports.iter().filter(failed).count(), 1, "it is asked only once: {reports:?}");
    assert_caught_up(&mut cluster, follower);
}

#[test]
fn the_leader_sends_the_snapshot_if_the_delegate_crashes() {
    let (mut cluster, leader, follower, other) = with_lagging_follower(frequent_snapshots);
    run_until_received(&mut cluster, follower, 30);
    cluster.kill(other);
    cluster.advance(2_000_000);
    assert_eq!(sent(&cluster), [(leader, None)]);
    cluster.start(other);
    assert_caught_up(&mut cluster, follower);
}

/// The transfer resumes, because both parts have the same author.
#[test]
fn a_restarted_receiver_resumes_with_the_same_sender() {
    let (mut cluster, leader, follower, other) = with_lagging_follower(frequent_snapshots);
    run_until_received(&mut cluster, follower, 70);
    cluster.kill(follower);
    let had = cluster.members[&follower].received;
    let chunks = cluster.members[&follower].chunks.len();
    cluster.start(follower);
    cluster.advance(2_000_000);
    assert_eq!(sent(&cluster), [(other, Some(NodeId(leader)))]);
    // The last chunk of seven bytes may not have been acknowledged.
    let resumed = cluster.members[&follower].chunks[chunks];
    assert!((had - 7..=had).contains(&resumed), "at byte {resumed} of {had}");
    assert_caught_up(&mut cluster, follower);
}

/// A delegate stops when its leader is gone, and the next leader starts a new transfer.
#[test]
fn a_delegated_transfer_ends_if_the_leader_crashes() {
    let (mut cluster, leader, follower, other) = with_lagging_follower(frequent_snapshots);
    run_until_received(&mut cluster, follower, 30);
    cluster.kill(leader);
    let node = |cluster: &Cluster, id: u64| {
        let node = cluster.members[&id].node.as_ref().expect("it runs");
        (node.status().role, node.snapshots.is_idle())
    };
    assert!(node(&cluster, other).1, "the delegate has stopped");
    cluster.advance(10_000_000);
    assert_eq!(node(&cluster, other).0, Role::Leader, "only this member has all committed entries");
    assert_eq!(sent(&cluster), [(other, None)]);
    cluster.start(leader);
    assert_caught_up(&mut cluster, follower);
}

/// The leader has lost a link to its delegate, and sends the snapshot itself. The delegate does not know that.
#[test]
fn a_delegate_gives_way_if_the_receiver_discards_its_chunks() {
    let (mut cluster, _, follower, other) = with_lagging_follower(frequent_snapshots);
    run_until_received(&mut cluster, follower, 30);
    let meta = cluster.members[&other].disk.snapshot.clone().expect("it sends one");
    let of_another_sender =
        SnapshotChunk { meta, maker: 1, offset: 0, bytes: "".into(), done: false };
    snapshot_job(
        cluster.members.get_mut(&follower).expect("a member"),
        SnapshotJob::Receive(of_another_sender),
    );
    cluster.settle();
    let gives_way = |report: &Report| matches!(report, Report::SnapshotNotSent { .. });
    assert!(cluster.members[&other].reports.iter().any(gives_way));
    assert_caught_up(&mut cluster, follower);
}
