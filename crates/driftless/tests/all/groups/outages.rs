//! Hosts that stay away.

use super::{Command, Counter, Hosts, add, create, ids, start, stop_all};
use driftless::{GroupError, GroupId, NodeId, Typed};
use driftless_harness::{TIMEOUT, reserve_address};
use std::process;
use std::time::Duration;

#[tokio::test]
async fn hosts_that_restart_without_a_majority_resume_their_groups_but_no_deleted_one() {
    let cluster = Hosts::new(5);
    let hosts = cluster.start_all();
    create(&hosts[0], 0..2, &[1, 2, 3]).await;
    for group in 0..2 {
        add(&hosts[0], group, 1).await;
        add(&hosts[1], group, 1).await;
    }
    // No later entry of the metadata group carries the commit index of this deletion to the disk.
    hosts[0].delete_group(GroupId(1)).await.unwrap();
    stop_all(hosts).await;

    let hosts = [1, 2].map(|id| cluster.start(id));
    assert_eq!(add(&hosts[0], 0, 1).await, 3);
    let deleted = hosts[0].group::<Typed<Counter>>(GroupId(1)).await;
    assert!(matches!(deleted, Err(GroupError::Deleted(_))), "{:?}", deleted.err());

    let third = cluster.start(5);
    create(&hosts[0], [2], &[1]).await;
    assert_eq!(add(&hosts[0], 2, 7).await, 7);
    stop_all(hosts.into_iter().chain([third])).await;
}

#[tokio::test]
async fn an_old_copy_of_a_host_resumes_no_group_beside_a_host_that_has_joined_later() {
    let cluster = Hosts::new(3);
    let mut hosts = cluster.start_all();
    create(&hosts[0], [0], &[1]).await;
    add(&hosts[0], 0, 1).await;

    let (original, copy) = (cluster.cluster.directory_of(1), cluster.cluster.directory_of(9));
    hosts.remove(0).stop().await;
    let copied = process::Command::new("cp").arg("-r").args([&original, &copy]).status();
    assert!(copied.unwrap().success());
    let first = cluster.start(1);
    assert_eq!(add(&first, 0, 1).await, 2);
    first.stop().await;

    let joining = cluster.lone_builder::<0>(4).member(NodeId(4), reserve_address());
    let fourth = start(joining.join_through(&cluster.cluster.addresses[1]));
    fourth.groups().await.unwrap();
    stop_all(hosts).await;

    // The second start finds the fourth host among the stored peers.
    std::fs::remove_dir_all(&original).unwrap();
    std::fs::rename(copy, original).unwrap();
    for _ in 0..2 {
        let old = cluster.start(1).with_timeout(Duration::from_secs(3));
        let group = old.group::<Typed<Counter>>(GroupId(0)).await;
        assert!(group.is_err(), "the group has lost a command, and runs");
        old.stop().await;
    }
    fourth.stop().await;
}

#[tokio::test]
async fn an_idle_client_finds_the_host_that_has_replaced_the_only_one_that_it_knew() {
    let cluster = Hosts::new(1);
    let first = cluster.start(1);
    create(&first, [0], &[1]).await;
    let client = cluster.connect(1).await;

    let joining = cluster.lone_builder::<0>(2).member(NodeId(2), reserve_address());
    let second = start(joining.join_through(&cluster.cluster.addresses[0]));
    second.groups().await.unwrap();
    second.move_group(GroupId(0), ids(&[2])).await.unwrap();
    first.stop().await;
    let counter = client.group::<Counter>(GroupId(0)).with_timeout(TIMEOUT);
    assert_eq!(counter.call(Command::Add(4)).await.unwrap(), 4);
    second.stop().await;
}

/// The directory of a lone host becomes idle. Its limit for waiting commands must not drop to zero then.
#[tokio::test]
async fn a_host_that_was_alone_accepts_many_changes_from_a_new_host_at_once() {
    let cluster = Hosts::new(1);
    let first = cluster.start(1);
    create(&first, [0], &[1]).await;
    let joining = cluster.lone_builder::<0>(2).member(NodeId(2), reserve_address());
    let second = start(joining.join_through(&cluster.cluster.addresses[0]));
    second.groups().await.unwrap();
    tokio::join!(create(&first, 1..50, &[1]), create(&second, 50..100, &[2]));
    stop_all([first, second]).await;
}
