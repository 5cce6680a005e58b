//! Driftless chooses the hosts, and one broken group holds up no other.

use super::operating::{groups, host};
use super::{Command, Counter, add, count, counter, create, health_where, ids, whole};
use driftless::{App, Context, GroupError, GroupId, Groups, Host, LocalHosts, NodeId, Typed};
use driftless_harness::{TIMEOUT, eventually_async};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

async fn members_of(host: &Host, id: u64) -> usize {
    host.groups().await.unwrap().values().filter(|on| on.contains(&NodeId(id))).count()
}

#[tokio::test]
async fn concurrent_creations_wait_for_enough_hosts_and_create_each_group_once() {
    let mut hosts = LocalHosts::start(2, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    whole(&first).await;
    let impatient = first.with_timeout(Duration::from_millis(300));
    let refusal = impatient.create_group_anywhere(GroupId(0), 3).await.unwrap_err();
    assert!(refusal.to_string().contains("too few hosts"), "{refusal}");

    let mut creations = JoinSet::new();
    for number in 0..20 {
        let host = host(&hosts, 1 + number % 2);
        creations.spawn(async move {
            host.create_group_anywhere(GroupId(number / 2), 3).await.unwrap();
        });
    }
    assert!(first.groups().await.unwrap().is_empty());
    hosts.start_host(NodeId(3), groups::<0>(NodeId(3))).unwrap();
    creations.join_all().await;
    whole(&first).await;
    add(&first, 7, 5).await;

    hosts.stop_host(NodeId(3)).await;
    first.create_group_anywhere(GroupId(7), 3).await.unwrap();
    assert_eq!((members_of(&first, 3).await, count(&first, 7).await), (10, 5));
    first.delete_group(GroupId(7)).await.unwrap();
    assert_eq!(
        first.create_group_anywhere(GroupId(7), 1).await,
        Err(GroupError::Deleted(GroupId(7)))
    );
}

#[tokio::test]
async fn rebalancing_can_be_interrupted_and_leaves_a_group_with_a_learner_alone() {
    let hosts = LocalHosts::start(4, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    create(&first, 0..23, &[1]).await;
    counter(&first, 0).await.add_learner(NodeId(2), "any", Instant::now() + TIMEOUT).await.unwrap();
    whole(&first).await;
    let plan = eventually_async("all hosts have answered", async || {
        Some(first.plan_rebalance().await.unwrap())
            .filter(|it| !it.to_string().contains("get no members"))
    })
    .await;
    assert_eq!((plan.moves.len(), members_of(&first, 1).await), (17, 23), "{plan}");

    let has_begun = async || (members_of(&first, 4).await > 0).then_some(());
    tokio::select! {
        moved = first.rebalance() => drop(moved.unwrap()),
        () = eventually_async("a move begins", has_begun) => {}
    }
    let second = host(&hosts, 2);
    let has_no_moves = async || {
        second.rebalance().await.ok().filter(|it| it.moves.is_empty() && it.left_alone.len() == 1)
    };
    let plan = eventually_async("the hosts are balanced", has_no_moves).await;
    assert!(plan.left_alone[&GroupId(0)].contains("learners"), "{plan}");
    for id in 1..=4 {
        assert_eq!(members_of(&first, id).await, 6);
    }
}

#[tokio::test]
async fn rebalancing_is_refused_only_while_a_drain_runs() {
    let hosts = LocalHosts::start(2, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    create(&first, 0..4, &[2]).await;
    whole(&first).await;
    let mut drain = Box::pin(first.drain(NodeId(2)));
    let is_refused = async {
        // A refusal comes at once. A plan that has begun before the drain could outlast it.
        loop {
            tokio::select! {
                biased;
                Err(error) = first.plan_rebalance() => break error.to_string(),
                () = tokio::task::yield_now() => {}
            }
        }
    };
    tokio::select! {
        biased;
        drained = &mut drain => panic!("no plan was refused: {drained:?}"),
        refusal = is_refused => assert!(refusal.contains("host 2 is being drained"), "{refusal}"),
    }
    first.rebalance().await.unwrap_err();
    drain.await.unwrap();
    assert_eq!(first.rebalance().await.unwrap().moves.len(), 0);
    first.undrain(NodeId(2)).await.unwrap();
    assert_eq!(first.rebalance().await.unwrap().moves.len(), 2);
}

#[tokio::test]
async fn a_group_that_has_panicked_stays_behind_in_a_drain_and_a_backup() {
    let hosts = LocalHosts::start(3, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    create(&first, 0..5, &[3]).await;
    whole(&first).await;
    counter(&host(&hosts, 3), 2).await.call(Command::Panic).await.unwrap_err();

    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("backup");
    assert_eq!(
        first.export_without(&file, [GroupId(22)]).await,
        Err(GroupError::Unknown(GroupId(22)))
    );
    first.export_without(&file, [GroupId(2)]).await.unwrap();

    let refusal = first.drain(NodeId(3)).await.unwrap_err().to_string();
    assert!(refusal.contains("still has members:\ngroup 2: "), "{refusal}");
    assert_eq!(members_of(&first, 3).await, 1);
    first.remove_host(NodeId(3)).await.unwrap_err();
    health_where(&host(&hosts, 3), driftless::Health::may_stop).await;
}

#[tokio::test]
async fn a_drain_passes_over_a_host_with_an_older_application() {
    let hosts =
        LocalHosts::start(3, |id| if id.0 == 2 { groups::<0>(id) } else { groups::<1>(id) })
            .unwrap();
    let first = host(&hosts, 1);
    create(&first, [0], &[1]).await;
    let group = first.group::<Typed<Counter<1>>>(GroupId(0)).await.unwrap();
    eventually_async("the version is agreed", async || group.call(Command::New).await.ok()).await;
    whole(&first).await;
    first.drain(NodeId(1)).await.unwrap();
    assert_eq!(first.groups().await.unwrap()[&GroupId(0)], ids(&[3]));
}

/// While this is set, [`Gated`] blocks on the hosts that run it with `true`.
static IS_CLOSED: AtomicBool = AtomicBool::new(true);

#[derive(Default, Serialize, Deserialize)]
struct Gated<const WAITS: bool>(u64);

impl<const WAITS: bool> App for Gated<WAITS> {
    type Command = ();
    type Reply = u64;

    fn apply(&mut self, (): (), _: &mut Context<Self>) -> u64 {
        while WAITS && IS_CLOSED.load(Relaxed) {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.0 += 1;
        self.0
    }
}

#[tokio::test]
async fn a_move_keeps_the_old_member_until_the_new_one_applies_commands() {
    let hosts = LocalHosts::start(2, |id| match id.0 {
        1 => Groups::new().typed(.., |_| Typed::<Gated<false>>::new()),
        _ => Groups::new().typed(.., |_| Typed::<Gated<true>>::new()),
    })
    .unwrap();
    let first = host(&hosts, 1);
    create(&first, [0, 1], &[1]).await;
    let mut moves = Vec::new();
    for group in [0, 1].map(GroupId) {
        let old = first.group::<Typed<Gated<false>>>(group).await.unwrap();
        old.call(()).await.unwrap();
        let mover = first.clone();
        moves.push(tokio::spawn(async move { mover.move_group(group, ids(&[2])).await }));
        health_where(&first, |it| {
            it.problems.get(&group).is_some_and(|why| why.contains("host 2 has not applied"))
        })
        .await;
        assert_eq!(old.call(()).await, Ok(2));
    }

    first.delete_group(GroupId(1)).await.unwrap();
    health_where(&first, |it| it.to_string().contains("host 2 needs a restart")).await;
    assert!(!moves[0].is_finished());
    IS_CLOSED.store(false, Relaxed);
    moves.remove(0).await.unwrap().unwrap();
    whole(&first).await;
}
