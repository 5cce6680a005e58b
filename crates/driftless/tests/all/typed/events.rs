//! Subscriptions, in the process of a member and through a client.

use super::proxy::{self, Faults};
use super::{Command, Counter, Members, connect};
use driftless::{CallError, Notice, Subscription};
use driftless_typed::steps_of;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

const LONG: Duration = Duration::from_secs(60);

async fn next(subscription: &mut Subscription<Counter>) -> Notice<u64> {
    timeout(LONG, subscription.next()).await.expect("a notice arrives").unwrap()
}

#[tokio::test]
async fn a_client_gets_every_event_once_while_members_restart() {
    let members = Members::new(3);
    let mut running = members.start_all();
    let client = connect(&members.clients.join(",")).await;
    client.call(Command::Add(1)).await.unwrap();
    let mut subscription = client.subscribe("count").await.unwrap();
    let reader = tokio::spawn(async move {
        let mut counts = Vec::new();
        while counts.len() < 60 {
            // A wait that is cancelled loses nothing.
            match timeout(Duration::from_millis(3), subscription.next()).await {
                Ok(Ok(Notice::Events(events))) => counts.extend(events),
                Ok(other) => panic!("{other:?}"),
                Err(_) => {}
            }
        }
        counts
    });
    for round in 0..6 {
        running.remove(0).stop().await;
        for _ in 0..10 {
            client.call(Command::Add(1)).await.unwrap();
        }
        running.push(members.start(round % 3 + 1, |port| port));
    }
    assert_eq!(timeout(LONG, reader).await.unwrap().unwrap(), (2..62).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_client_that_only_waits_leaves_a_member_that_hangs() {
    let members = Members::new(1);
    let (running, faults) = (members.start_all(), Arc::<Faults>::default());
    let proxy = proxy::start(members.clients[0].clone(), faults.clone()).await;
    let client = connect(&format!("{proxy},{}", members.clients[0])).await;
    let mut subscription = client.subscribe("count").await.unwrap();
    assert!(timeout(Duration::from_millis(100), subscription.next()).await.is_err());
    faults.hangs.store(true, Relaxed);
    running[0].handle().call(Command::Add(5)).await.unwrap();
    assert_eq!(next(&mut subscription).await, Notice::Events(vec![5]));
}

#[tokio::test]
async fn events_that_only_a_snapshot_contains_are_a_gap() {
    let members = Members::new(1);
    let member = members.start(1, |port| port);
    let client = connect(&members.clients[0]).await;
    let mut remote = client.subscribe("count").await.unwrap();
    let mut local = member.handle().subscribe("count").await.unwrap();
    client.call(Command::Add(1)).await.unwrap();
    member.handle().snapshot().await.unwrap();
    member.stop().await;
    assert_eq!(next(&mut local).await, Notice::Events(vec![1]));
    assert!(matches!(local.next().await, Err(CallError::Unavailable { .. })));

    let _member = members.start(1, |port| port);
    assert_eq!(next(&mut remote).await, Notice::Gap);
    client.call(Command::Add(1)).await.unwrap();
    assert_eq!(next(&mut remote).await, Notice::Events(vec![2]));
}

#[tokio::test]
async fn a_slow_subscriber_gets_a_gap_and_one_of_another_topic_does_not() {
    let members = Members::new(1);
    let member = members.start(1, |port| port);
    let (handle, client) = (member.handle().with_timeout(LONG), connect(&members.clients[0]).await);
    let mut slow =
        [handle.subscribe("busy").await.unwrap(), client.subscribe("busy").await.unwrap()];
    let mut other = handle.subscribe("count").await.unwrap();
    for command in [Command::Emit("busy".into(), 140_000), Command::Add(1)] {
        handle.call(command).await.unwrap();
    }
    assert_eq!(next(&mut other).await, Notice::Events(vec![1]));
    for subscription in &mut slow {
        assert_eq!(next(subscription).await, Notice::Gap);
    }
    handle.call(Command::Emit("busy".into(), 2)).await.unwrap();
    for subscription in &mut slow {
        assert_eq!(next(subscription).await, Notice::Events(vec![0, 1]));
    }
}

#[tokio::test]
async fn ten_thousand_waiters_of_one_client_add_no_entries_and_hold_up_no_call() {
    let members = Members::new(1);
    let member = members.start(1, |port| port);
    let client = connect(&members.clients[0]).await;
    client.call(Command::Add(1)).await.unwrap();
    let steps = || steps_of(member.handle().reader()).if_confirmed().ok().flatten();
    let (mut subscribing, mut waiting, before) = (JoinSet::new(), JoinSet::new(), steps());
    for number in 0..10_000 {
        let client = client.clone();
        subscribing.spawn(async move { client.subscribe((number % 2).to_string()).await.unwrap() });
    }
    for mut subscription in subscribing.join_all().await {
        waiting.spawn(async move { next(&mut subscription).await });
    }
    assert_eq!(client.query(()).await, Ok(1));
    assert_eq!(steps(), before);
    for topic in ["0", "1"] {
        client.call(Command::Emit(topic.into(), 1)).await.unwrap();
        for _ in 0..5_000 {
            assert_eq!(waiting.join_next().await.unwrap().unwrap(), Notice::Events(vec![0]));
        }
        assert!(waiting.try_join_next().is_none());
    }
}
