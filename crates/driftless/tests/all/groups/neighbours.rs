//! One group does not hold up the others.

use super::{Command, Counter, GATE, Hosts, add, count, counter, create, start, stop_all};
use crate::support::{Cluster, fast_elections};
use driftless::{App, Builder, Bytes, Context, GroupId, Groups, NodeId, Typed};
use serde::{Deserialize, Serialize};
use std::sync::OnceLock;

#[tokio::test]
async fn three_blocked_groups_and_a_failed_group_delay_no_other() {
    let cluster = Hosts::new(3);
    let hosts = cluster.start_all();
    create(&hosts[0], 0..5, &[1, 2, 3]).await;
    let mut blocked = tokio::task::JoinSet::new();
    for group in 0..3 {
        let handle = counter(&hosts[0], group).await;
        blocked.spawn(async move { handle.call(Command::Wait).await });
    }
    let failing = counter(&hosts[1], 3).await;
    add(&hosts[1], 3, 5).await;
    assert!(failing.call(Command::Panic).await.is_err());
    assert!(failing.ended().await.unwrap_err().to_string().contains("a bug"));

    for expected in 1..=30 {
        assert_eq!(add(&hosts[expected as usize % 3], 4, 1).await, expected);
    }
    assert!(blocked.try_join_next().is_none());
    GATE.set(()).unwrap();
    assert_eq!(blocked.join_all().await, [Ok(0), Ok(0), Ok(0)]);
    assert_eq!(count(&hosts[2], 0).await, 0);
    stop_all(hosts).await;

    // Version 1 has fixed the bug.
    let hosts = [1, 2, 3]
        .map(|id| start(cluster.lone_builder::<1>(id).members(&cluster.cluster.addresses)));
    let fixed = hosts[0].group::<Typed<Counter<1>>>(GroupId(3)).await.unwrap();
    assert_eq!(fixed.call(Command::Add(1)).await, Ok(6));
    stop_all(hosts).await;
}

/// Ignores its commands. With `BLOCKS`, it first waits for [`FOLLOWERS_GATE`].
#[derive(Default, Serialize, Deserialize)]
struct Sink<const BLOCKS: bool>;

static FOLLOWERS_GATE: OnceLock<()> = OnceLock::new();

impl<const BLOCKS: bool> App for Sink<BLOCKS> {
    type Command = Bytes;
    type Reply = ();

    fn apply(&mut self, _: Bytes, _: &mut Context<Self>) {
        BLOCKS.then(|| FOLLOWERS_GATE.wait());
    }
}

#[tokio::test]
async fn a_blocked_follower_leaves_the_memory_for_commands_to_other_groups() {
    let cluster = Cluster::new(3, fast_elections);
    let hosts = [1, 2, 3].map(|id| {
        let groups = Groups::new().typed(0..u64::from(id == 3), |_| Typed::<Sink<true>>::new());
        let groups = groups.typed(.., |_| Typed::<Sink<false>>::new());
        let builder = Builder::new(NodeId(id), "test", cluster.directory_of(id), groups);
        start(builder.members(&cluster.addresses).pending_bytes_max(1 << 20))
    });
    create(&hosts[0], [0], &[1, 2]).await;
    create(&hosts[0], [1], &[1, 2, 3]).await;
    let sink = async |host: usize, group| {
        hosts[host].group::<Typed<Sink<false>>>(GroupId(group)).await.unwrap()
    };
    // A learner never leads.
    let (busy, deadline) = (sink(0, 0).await, crate::support::soon());
    busy.add_learner(NodeId(3), "any:1", deadline).await.unwrap();
    let command = Bytes::from(vec![0; 50 << 10]);
    for _ in 0..40 {
        busy.call(command.clone()).await.unwrap();
    }
    let blocked = hosts[2].group::<Typed<Sink<true>>>(GroupId(0)).await.unwrap();
    let has_all =
        async || (blocked.status().durable_index >= busy.status().commit_index).then_some(());
    driftless_harness::eventually_async("the learner has stored the commands", has_all).await;

    let result = sink(2, 1).await.call(command).await;
    FOLLOWERS_GATE.set(()).unwrap();
    assert_eq!(result, Ok(()));
    stop_all(hosts).await;
}
