//! A cluster within one process, as in the tests of an application.

use crate::support::recorder::{Recorder, contents, soon};
use driftless::raft::{Change, ChangeRefusal};
use driftless::{
    LocalCluster, MemberChange, NodeFailure, NodeId, NodeOptions, RequestError, StopReason,
};
use std::time::Duration;

#[tokio::test]
async fn commands_of_every_member_are_applied_by_all() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let leader = cluster.leader().await.status().node_id;
    for id in (1..=3).map(NodeId) {
        cluster.handle(id).propose(id.0.to_string().into(), soon()).await.unwrap();
    }
    // Larger than the payloads that are copied into frames, so it is written in several parts.
    cluster.handle(leader).propose(vec![7; 100_000].into(), soon()).await.unwrap();
    for id in (1..=3).map(NodeId) {
        let seen = contents(&cluster.handle(id)).await;
        assert_eq!(seen[..3], ["1", "2", "3"]);
        assert_eq!(seen[3].len(), 100_000);
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_restarted_member_has_its_state() {
    driftless_harness::limit_test_time();
    let mut cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let first = cluster.leader().await;
    first.propose("one".into(), soon()).await.unwrap();
    for id in [1, 2, 3].map(NodeId) {
        contents(&cluster.handle(id)).await;
    }
    for id in [1, 2, 3].map(NodeId) {
        cluster.stop_member(id).await;
    }
    // The state machines are in memory; the logs are durable.
    for id in [1, 2, 3].map(NodeId) {
        cluster.start_member(id, Recorder::default()).unwrap();
    }
    for id in [1, 2, 3].map(NodeId) {
        assert_eq!(contents(&cluster.handle(id)).await, ["one"]);
    }
    cluster.stop().await;
}

fn frequent_snapshots(id: NodeId) -> NodeOptions {
    let mut options = LocalCluster::<Recorder>::options(id);
    options.snapshot_every_entries = 10;
    options.retained_entries = 0;
    options
}

#[tokio::test]
async fn a_member_that_was_down_receives_a_snapshot() {
    driftless_harness::limit_test_time();
    let mut cluster =
        LocalCluster::start_on_current(3, frequent_snapshots, |_| Recorder::default()).unwrap();
    let away = cluster.leader().await.status().node_id;
    cluster.stop_member(away).await;
    let leader = cluster.leader().await;
    let mut expected: Vec<String> = Vec::new();
    // A second snapshot frees the entries before the first.
    while leader.metrics().snapshots_saved < 2 {
        expected.push(expected.len().to_string());
        leader.propose(expected[expected.len() - 1].clone().into(), soon()).await.unwrap();
    }
    cluster.start_member(away, Recorder::default()).unwrap();
    let back = cluster.handle(away);
    assert_eq!(contents(&back).await, expected);
    assert!(back.metrics().snapshots_received > 0, "{:?}", back.metrics());
    cluster.stop().await;
}

/// A new member joins, becomes a voter, replaces another one, and still exists after a
/// restart.
#[tokio::test]
async fn members_are_added_and_removed() {
    driftless_harness::limit_test_time();
    let mut cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let new = NodeId(4);
    let leader = cluster.leader().await;
    leader.propose("before".into(), soon()).await.unwrap();
    cluster.join_member(new, Recorder::default()).unwrap();
    leader.add_learner(new, "local", soon()).await.unwrap();
    let deadline = soon();
    while let Err(error) = leader.promote(new, deadline).await {
        assert!(matches!(error, RequestError::Change(ChangeRefusal::NotCaughtUp(_))), "{error}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Of four voters, three are needed: without the leader the new one must vote.
    let gone = leader.status().node_id;
    cluster.stop_member(gone).await;
    assert_eq!(contents(&cluster.handle(new)).await, ["before"]);
    cluster.handle(new).remove(gone, soon()).await.unwrap();
    cluster.stop_member(new).await;
    cluster.start_member(new, Recorder::default()).unwrap();
    cluster.handle(new).propose("after".into(), soon()).await.unwrap();
    assert_eq!(contents(&cluster.handle(new)).await, ["before", "after"]);
    let members = cluster.handle(new).members();
    assert_eq!(members.members.len(), 3);
    assert!(members.removed.contains(&gone));
    cluster.stop().await;
}

#[tokio::test]
async fn a_removed_member_stops() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let leader = cluster.leader().await;
    let id = NodeId(leader.status().node_id.0 % 3 + 1);
    // The other follower must have answered the new leader.
    let too_early = Err(RequestError::Change(ChangeRefusal::QuorumUnreachable));
    let remove = async || Some(leader.remove(id, soon()).await).filter(|it| *it != too_early);
    driftless_harness::eventually_async("the leader hears both followers", remove).await.unwrap();
    let ended = tokio::time::timeout_at(soon(), cluster.handle(id).ended()).await.unwrap();
    assert_eq!(ended, Err(NodeFailure::Stopped(StopReason::Removed)));
    leader.propose("on".into(), soon()).await.unwrap();
    cluster.stop().await;
}

/// More new members than the number of addresses of non-members that the log keeps.
#[tokio::test]
async fn many_members_join_in_one_change() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let leader = cluster.leader().await;
    let ids = || (100..180).map(NodeId);
    let change = MemberChange {
        changes: ids().map(Change::AddLearner).collect(),
        contacts: ids().map(|id| (id, "local".to_owned())).collect(),
        forced: false,
    };
    let members = leader.change_members(change, soon()).await.unwrap();
    assert_eq!(members.members.len(), 83);
    assert!(members.members.values().all(|member| member.address.is_some()), "{members:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn one_change_may_contain_a_member_twice() {
    driftless_harness::limit_test_time();
    let cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let leader = cluster.leader().await;
    let id = NodeId(7);
    let cases = [
        (vec![Change::AddLearner(id), Change::AddLearner(id)], true),
        (vec![Change::Remove(id), Change::Remove(id)], false),
        (vec![Change::AddLearner(NodeId(8)), Change::Remove(NodeId(8))], false),
    ];
    for (changes, is_member) in cases {
        let change = MemberChange { changes: changes.clone(), ..MemberChange::default() };
        match leader.change_members(change, soon()).await {
            Ok(members) => assert_eq!(members.members.contains_key(&id), is_member, "{changes:?}"),
            // Adding and removing a member in one change has no effect.
            Err(RequestError::Change(ChangeRefusal::NoChange)) if !is_member => {}
            Err(error) => panic!("{changes:?}: {error}"),
        }
    }
    cluster.stop().await;
}

#[tokio::test]
async fn leadership_is_transferred_right_after_an_election() {
    driftless_harness::limit_test_time();
    for _ in 0..10 {
        let cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
        let leader = cluster.leader().await;
        let to = NodeId(leader.status().node_id.0 % 3 + 1);
        assert_eq!(leader.transfer_leadership(to, soon()).await, Ok(()));
        cluster.stop().await;
    }
}
