//! One group does not hold up the others.

use super::{Command, Counter, GATE, Hosts, add, count, counter, create, start, stop_all};
use driftless::{GroupId, Typed};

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
