//! Hosts keep what their groups have acknowledged, whatever the next program makes of the logs.

use super::{Hosts, create, start, stop_all};
use crate::support::fast_elections;
use crate::typed::changed_programs::{Command, Shop};
use driftless::internal::{Request, ask};
use driftless::{Builder, CallError, GroupId, Groups, Handle, Host, NodeId, Typed};
use driftless_harness::{TIMEOUT, eventually_async};
use std::time::Duration;

const GROUPS: u64 = 4;

fn start_all<const FEE: u64>(cluster: &Hosts, compare_every: Duration) -> Vec<Host> {
    let start = |id| {
        let groups = Groups::new().typed(.., |_| Typed::<Shop<FEE>>::new());
        let builder = Builder::new(NodeId(id), "test", cluster.cluster.directory_of(id), groups);
        let builder = builder.options(fast_elections(NodeId(id))).compare_every(compare_every);
        start(builder.members(&cluster.cluster.addresses))
    };
    [1, 2, 3].map(start).into()
}

async fn shop<const FEE: u64>(host: &Host, group: u64) -> Handle<Typed<Shop<FEE>>> {
    host.group(GroupId(group)).await.unwrap()
}

async fn balance<const FEE: u64>(host: &Host, group: u64) -> Result<u64, CallError> {
    shop::<FEE>(host, group).await.read(|shop| shop.balance).await
}

async fn until_all_read<const FEE: u64>(
    hosts: &[Host],
    groups: impl Iterator<Item = u64>,
    expected: u64,
) {
    for group in groups {
        for host in hosts {
            let has_it = async || (balance::<FEE>(host, group).await == Ok(expected)).then_some(());
            eventually_async("the member has the balance", has_it).await;
        }
    }
}

async fn with_deposits(cluster: &Hosts, compare_every: Duration) -> Vec<Host> {
    let hosts = start_all::<0>(cluster, compare_every);
    create(&hosts[0], 0..GROUPS, &[1, 2, 3]).await;
    for group in 0..GROUPS {
        shop::<0>(&hosts[0], group).await.call(Command::Deposit(100)).await.unwrap();
    }
    until_all_read::<0>(&hosts, 0..GROUPS, 100).await;
    hosts
}

#[tokio::test]
async fn after_a_graceful_stop_each_group_continues_from_its_acknowledged_state() {
    let cluster = Hosts::new(3);
    for host in with_deposits(&cluster, TIMEOUT).await {
        host.stop_gracefully(TIMEOUT).await;
    }
    let hosts = start_all::<1>(&cluster, TIMEOUT);
    for group in 0..GROUPS {
        assert_eq!(balance::<1>(&hosts[2], group).await, Ok(100));
    }
    stop_all(hosts).await;
}

#[tokio::test]
async fn one_command_accepts_the_changed_replays_of_all_groups() {
    let (cluster, interval) = (Hosts::new(3), Duration::from_millis(300));
    let hosts = with_deposits(&cluster, interval).await;
    // A comparison follows each command within two intervals.
    for group in 0..GROUPS {
        let comparison = shop::<0>(&hosts[0], group).await.watch_comparison();
        eventually_async("the states are compared", async || {
            comparison.borrow().is_confirmed.then_some(())
        })
        .await;
    }
    tokio::time::sleep(4 * interval).await;
    stop_all(hosts).await;

    let hosts = start_all::<1>(&cluster, interval);
    for group in 0..GROUPS {
        let error = balance::<1>(&hosts[0], group).await.unwrap_err().to_string();
        assert!(error.contains("`VERSION`"), "{error}");
    }
    let chosen = ask(&cluster.cluster.directory_of(1), Request::ChooseState).unwrap();
    assert!(chosen.contains(&GROUPS.to_string()), "{chosen}");
    until_all_read::<1>(&hosts, 0..GROUPS, 99).await;
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_group_whose_members_answer_differently_stops_alone() {
    let cluster = Hosts::new(3);
    let hosts = with_deposits(&cluster, Duration::from_secs(300)).await;
    let chosen = shop::<0>(&hosts[1], 0).await.call(Command::Gamble).await.unwrap();
    let health = eventually_async("the group is unavailable", async || {
        hosts[0].health().await.ok().filter(|health| health.unavailable == [GroupId(0)])
    });
    let health = health.await;
    assert!(
        health.problems[&GroupId(0)].contains("choose-state") && !health.may_stop(),
        "{health}"
    );
    assert!(balance::<0>(&hosts[0], 0).await.is_err());
    until_all_read::<0>(&hosts, 1..GROUPS, 100).await;
    hosts[0].export(cluster.cluster.directory_of(9)).await.unwrap();

    ask(&cluster.cluster.directory_of(2), Request::InGroup(0, "choose-state")).unwrap();
    until_all_read::<0>(&hosts, 0..1, chosen).await;
    stop_all(hosts).await;
}
