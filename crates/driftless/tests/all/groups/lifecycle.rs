//! Groups are created, moved and deleted, and hosts come and go.

use super::{
    Command, Counter, Hosts, RECORDERS, add, count, counter, create, ids, start, stop_all,
};
use crate::support::{Recorder, contents, soon};
use driftless::{CallError, GroupError, GroupId, NodeId, Typed};
use driftless_harness::{eventually_async, reserve_address};
use std::time::Duration;

#[tokio::test]
async fn groups_keep_their_states_and_timers_across_a_restart_of_all_hosts() {
    let cluster = Hosts::new(3);
    let hosts = cluster.start_all();
    create(&hosts[0], (0..20).chain([RECORDERS]), &[1, 2, 3]).await;
    for group in 0..20 {
        assert_eq!(add(&hosts[group as usize % 3], group, group).await, group);
    }
    let recorder = hosts[1].group::<Recorder>(GroupId(RECORDERS)).await.unwrap();
    recorder.propose("bytes".into(), soon()).await.unwrap();
    counter(&hosts[2], 7).await.snapshot().await.unwrap();
    counter(&hosts[0], 0).await.call(Command::AddLater(Duration::from_secs(1))).await.unwrap();
    stop_all(hosts).await;
    assert!(recorder.ended().await.is_ok());

    let hosts = cluster.start_all();
    for group in 1..20 {
        assert_eq!(count(&hosts[2], group).await, group);
    }
    assert_eq!(contents(&hosts[0].group(GroupId(RECORDERS)).await.unwrap()).await, ["bytes"]);
    eventually_async("the timer fires", async || (count(&hosts[1], 0).await == 1).then_some(()))
        .await;
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_group_moves_to_a_new_host_and_back() {
    let cluster = Hosts::new(1);
    let first = cluster.start(1);
    create(&first, [5], &[1]).await;
    add(&first, 5, 7).await;
    let joining = cluster.lone_builder::<0>(2).member(NodeId(2), reserve_address());
    let second = start(joining.join_through(&cluster.cluster.addresses[0]));
    let elsewhere = second.group::<Typed<Counter>>(GroupId(5)).await.unwrap_err();
    assert_eq!(elsewhere, GroupError::Elsewhere(GroupId(5), ids(&[1])));

    let old = counter(&first, 5).await;
    first.move_group(GroupId(5), [NodeId(2)]).await.unwrap();
    assert!(old.ended().await.unwrap_err().is_removal());
    assert_eq!(add(&second, 5, 1).await, 8);
    assert!(first.remove_host(NodeId(2)).await.unwrap_err().to_string().contains("group 5"));

    second.move_group(GroupId(5), [NodeId(1)]).await.unwrap();
    assert_eq!(add(&first, 5, 1).await, 9);
    first.remove_host(NodeId(2)).await.unwrap();
    assert!(second.wait().await.unwrap_err().is_removal());
    first.remove_host(NodeId(2)).await.unwrap();
    assert_eq!(add(&first, 5, 1).await, 10);
    first.delete_group(GroupId(5)).await.unwrap();
    assert!(first.remove_host(NodeId(1)).await.unwrap_err().to_string().contains("last host"));
    create(&first, [6], &[1]).await;
    first.stop().await;
}

#[tokio::test]
async fn a_host_either_is_removed_or_gets_a_group() {
    let cluster = Hosts::new(3);
    let hosts = cluster.start_all();
    create(&hosts[0], [0], &[1, 2, 3]).await;
    hosts[0].delete_group(GroupId(0)).await.unwrap();
    let (removed, created) = tokio::join!(
        hosts[0].remove_host(NodeId(3)),
        hosts[0].create_group(GroupId(1), [NodeId(3)])
    );
    assert_ne!(removed.is_ok(), created.is_ok(), "{removed:?}, {created:?}");
    let error = removed.and(created).unwrap_err().to_string();
    assert!(error.contains("host 3"), "{error}");
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_host_whose_removal_is_refused_gets_further_groups() {
    let cluster = Hosts::new(3);
    // Without host 2, the others would have no majority.
    let hosts = [1, 2].map(|id| cluster.start(id));
    create(&hosts[0], [0], &[1]).await;
    let error = hosts[0].remove_host(NodeId(2)).await.unwrap_err().to_string();
    assert!(error.contains("quorum"), "{error}");
    create(&hosts[0], [1], &[2]).await;
    assert_eq!(add(&hosts[1], 1, 1).await, 1);
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_move_to_the_host_of_a_witness_gives_that_host_the_data() {
    let cluster = Hosts::new(3);
    let hosts = cluster.start_all();
    create(&hosts[0], [1], &[1, 2]).await;
    add(&hosts[0], 1, 7).await;
    counter(&hosts[0], 1).await.add_witness(NodeId(3), "any:1", soon()).await.unwrap();
    hosts[0].move_group(GroupId(1), [NodeId(3)]).await.unwrap();
    assert_eq!(count(&hosts[2], 1).await, 7);
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_deleted_group_does_not_return_with_a_host_that_was_down() {
    let cluster = Hosts::new(3);
    let mut hosts = cluster.start_all();
    create(&hosts[0], [1], &[3]).await;
    add(&hosts[2], 1, 1).await;
    counter(&hosts[2], 1).await.snapshot().await.unwrap();
    hosts.remove(2).stop().await;
    hosts[0].delete_group(GroupId(1)).await.unwrap();

    hosts.push(cluster.start(3));
    let deleted = GroupError::Deleted(GroupId(1));
    assert_eq!(hosts[2].group::<Typed<Counter>>(GroupId(1)).await.unwrap_err(), deleted);
    assert_eq!(hosts[2].create_group(GroupId(1), [NodeId(3)]).await.unwrap_err(), deleted);
    let snapshots = cluster.cluster.directory_of(3).join("snapshots");
    let is_empty = async || snapshots.read_dir().unwrap().next().is_none().then_some(());
    eventually_async("its snapshot is erased", is_empty).await;
    stop_all(hosts).await;
}

#[tokio::test]
async fn each_group_agrees_on_a_version_during_a_rolling_upgrade() {
    let cluster = Hosts::new(3);
    let mut hosts = cluster.start_all();
    create(&hosts[0], [1], &[1, 2]).await;
    create(&hosts[0], [2], &[1, 2, 3]).await;
    let mut upgrade = async |id: u64| {
        hosts.remove(0).stop().await;
        hosts.push(start(cluster.lone_builder::<1>(id).members(&cluster.cluster.addresses)));
        hosts[2].clone()
    };
    let first = upgrade(1).await;
    let call_new = async |group| {
        let handle = first.group::<Typed<Counter<1>>>(GroupId(group)).await.unwrap();
        handle.call(Command::New).await
    };
    upgrade(2).await;
    eventually_async("group 1 agrees", async || call_new(1).await.ok()).await;
    assert!(matches!(call_new(2).await, Err(CallError::NotAgreed { .. })));
    upgrade(3).await;
    eventually_async("group 2 agrees", async || call_new(2).await.ok()).await;
    stop_all(hosts).await;
}

#[tokio::test]
async fn mistakes_are_refused_with_their_cause() {
    let cluster = Hosts::new(1);
    let host = cluster.start(1);
    create(&host, [1], &[1]).await;
    let refusals = [
        (host.create_group(GroupId(2), []).await, "at least one host"),
        (host.create_group(GroupId(2), [NodeId(9)]).await, "no host 9"),
        (host.create_group(GroupId(u64::MAX), [NodeId(1)]).await, "reserved"),
        (host.move_group(GroupId(2), [NodeId(1)]).await, "group 2 does not exist"),
        (host.delete_group(GroupId(2)).await, "group 2 does not exist"),
        (host.group::<Recorder>(GroupId(1)).await.map(drop), "Recorder"),
        (host.create_group(GroupId(2 * RECORDERS), [NodeId(1)]).await, "no range"),
        (host.remove_host(NodeId(9)).await, "no host 9"),
    ];
    for (result, cause) in refusals {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    host.stop().await;
    let error = cluster.cluster.start(1).unwrap_err().to_string();
    assert!(error.contains("start_host"), "{error}");

    let single = Hosts::new(1);
    single.cluster.start(1).unwrap().stop().await;
    let error = single.builder(1).start_host().unwrap_err().to_string();
    assert!(error.contains("single group"), "{error}");
}
