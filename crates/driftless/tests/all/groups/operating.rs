//! The verdict and the maintenance of hosts, in `LocalHosts`.

use super::{
    Command, Counter, Hosts, add, count, counter, create, health_where, ids, start, stop_all, whole,
};
use crate::support::soon;
use driftless::raft::ChangeRefusal;
use driftless::{
    CallError, GroupError, GroupId, Groups, Host, LocalHosts, NodeId, RequestError, Typed,
};
use driftless_harness::{TIMEOUT, eventually_async};
use std::time::Duration;

pub(super) fn groups<const VERSION: u32>(_: NodeId) -> Groups {
    Groups::new().typed(.., |_| Typed::<Counter<VERSION>>::with_queries())
}

pub(super) fn host(hosts: &LocalHosts, id: u64) -> Host {
    hosts.host(NodeId(id)).with_timeout(TIMEOUT)
}

#[tokio::test]
async fn the_verdict_covers_the_groups_of_other_hosts_and_needs_no_majority() {
    let mut hosts = LocalHosts::start(5, groups::<0>).unwrap();
    let [first, third] = [1, 3].map(|id| host(&hosts, id));
    create(&first, 0..20, &[3, 4, 5]).await;
    let health = whole(&first).await;
    assert_eq!((health.groups, health.tolerated_failures), (20, 1));
    assert!(whole(&third).await.may_stop());

    hosts.stop_host(NodeId(5)).await;
    assert!(!third.health().await.unwrap().may_stop());
    let line = "groups 0, 1, 2, 3, 4, 5, 6, 7 and 12 more: host 5 is not connected\n";
    let health = health_where(&first, |it| it.may_stop() && it.to_string().contains(line)).await;
    assert_eq!((health.unavailable.len(), health.tolerated_failures), (0, 0));

    hosts.isolate(NodeId(1));
    let health = first.health().await.unwrap();
    assert_eq!((health.unavailable.len(), health.may_stop()), (20, false), "{health}");
    let client = hosts.client().await.unwrap();
    let group = client.group::<Counter>(GroupId(7)).with_timeout(TIMEOUT);
    assert_eq!(group.call(Command::Add(2)).await, Ok(2));

    hosts.heal_all();
    hosts.start_host(NodeId(5), groups::<0>(NodeId(5))).unwrap();
    whole(&first).await;
    assert_eq!(count(&host(&hosts, 5), 7).await, 2);
}

#[tokio::test]
async fn the_verdict_says_that_a_move_waits_for_a_newer_program() {
    let mut hosts = LocalHosts::start(1, groups::<1>).unwrap();
    let first = host(&hosts, 1);
    create(&first, [0], &[1]).await;
    let group = first.group::<Typed<Counter<1>>>(GroupId(0)).await.unwrap();
    group.watch_versions().wait_for(|versions| versions.agreed.machine == 1).await.unwrap();
    hosts.start_host(NodeId(2), groups::<0>(NodeId(2))).unwrap();
    host(&hosts, 2).groups().await.unwrap();
    let names_cause =
        |why: &String| why.contains("on host 2 does not run") && why.contains("version");
    tokio::select! {
        moved = first.move_group(GroupId(0), ids(&[2])) => panic!("{moved:?}"),
        _ = health_where(&first, |it| it.problems.values().any(names_cause)) => {}
    }
}

#[tokio::test]
async fn a_dead_host_is_drained_once_another_host_can_take_its_place() {
    let mut hosts = LocalHosts::start(3, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    create(&first, 0..10, &[1, 2, 3]).await;
    for group in 0..10 {
        add(&first, group, group).await;
    }
    hosts.stop_host(NodeId(3)).await;
    let refusal = first.drain(NodeId(3)).await.unwrap_err().to_string();
    assert!(refusal.contains("still has members"), "{refusal}");

    for id in [4, 5] {
        hosts.start_host(NodeId(id), groups::<0>(NodeId(id))).unwrap();
        host(&hosts, id).groups().await.unwrap();
    }
    eventually_async("the host is drained", async || first.drain(NodeId(3)).await.ok()).await;
    first.remove_host(NodeId(3)).await.unwrap();
    whole(&first).await;
    for (group, on) in first.groups().await.unwrap() {
        assert_eq!(on.len(), 3);
        assert_eq!(count(&host(&hosts, on[2].0), group.0).await, group.0);
    }
}

#[tokio::test]
async fn a_drained_host_gets_no_members_until_it_is_undrained() {
    let hosts = LocalHosts::start(4, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    create(&first, 0..4, &[1, 2, 3]).await;
    let members_of_third = async || {
        first.groups().await.unwrap().values().filter(|on| on.contains(&NodeId(3))).count()
    };

    eventually_async("the host is drained", async || first.drain(NodeId(3)).await.ok()).await;
    for group in 4..8 {
        host(&hosts, 2).create_group_anywhere(GroupId(group), 3).await.unwrap();
    }
    assert_eq!(members_of_third().await, 0);

    first.undrain(NodeId(3)).await.unwrap();
    first.create_group_anywhere(GroupId(8), 3).await.unwrap();
    assert_eq!(members_of_third().await, 1);
}

#[tokio::test]
async fn a_host_hands_over_and_its_metrics_do_not_grow_with_the_groups() {
    let hosts = LocalHosts::start(3, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    whole(&first).await;
    let series = first.prometheus().await.unwrap().lines().count();
    create(&first, 0..30, &[1, 2, 3]).await;
    whole(&first).await;
    let leads_nothing = async || {
        first.hand_over().await.ok()?;
        first.prometheus().await.ok().filter(|text| text.contains("\ndriftless_host_leaders 0\n"))
    };
    let text = eventually_async("the host leads no group", leads_nothing).await;
    assert_eq!(text.lines().count(), series);
    assert!(text.contains("\ndriftless_groups 30\n"), "{text}");

    create(&first, [30], &[1]).await;
    add(&first, 30, 1).await;
    assert!(first.hand_over().await.unwrap_err().to_string().contains("30"));
    let proposals = async || {
        first
            .prometheus()
            .await
            .unwrap()
            .lines()
            .find(|line| line.starts_with("driftless_proposals_total"))
            .unwrap()
            .to_owned()
    };
    let before = proposals().await;
    first.delete_group(GroupId(30)).await.unwrap();
    assert_eq!(proposals().await, before);
    assert!(!before.ends_with(" 0"));
}

#[tokio::test]
async fn the_host_names_the_id_of_a_member_and_refuses_one_that_cannot_run() {
    let hosts = LocalHosts::start(2, groups::<0>).unwrap();
    let first = host(&hosts, 1);
    create(&first, [0], &[1]).await;
    let group = counter(&first, 0).await;
    for expected in [2, 1_000_002] {
        let id = first.member_id(GroupId(0), NodeId(2)).await.unwrap();
        assert_eq!(id, NodeId(expected));
        group.add_learner(id, "any", soon()).await.unwrap();
        whole(&first).await;
        let second = group.add_learner(NodeId(5_000_002), "any", soon()).await;
        assert_eq!(second, Err(RequestError::Change(ChangeRefusal::AlreadyMember(id))));
        group.remove(id, soon()).await.unwrap();
    }
    assert_eq!(
        group.add_voter(NodeId(9), "any", soon()).await,
        Err(RequestError::NoSuchHost(NodeId(9)))
    );
    assert!(matches!(first.member_id(GroupId(0), NodeId(9)).await, Err(GroupError::Invalid(_))));

    let reserved = hosts.client().await.unwrap().group::<Counter>(GroupId(u64::MAX));
    let called = reserved.with_timeout(Duration::MAX).call(Command::Add(1)).await;
    assert!(matches!(called, Err(CallError::Refused(_))), "{called:?}");
}

#[cfg(feature = "tls")]
#[tokio::test]
async fn an_expired_certificate_is_in_the_verdict_and_the_metrics() {
    for (year, seconds) in [(2000, 946_684_800_u64), (2200, 7_258_118_400)] {
        let hosts = super::Hosts::new(1);
        let key = rcgen::KeyPair::generate().unwrap();
        let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        let [certificate_file, key_file] =
            ["crt", "key"].map(|name| hosts.cluster.directory.path().join(name));
        std::fs::write(&certificate_file, parameters.self_signed(&key).unwrap().pem()).unwrap();
        std::fs::write(&key_file, key.serialize_pem()).unwrap();
        let options =
            driftless::TlsOptions::mutual(&certificate_file, &key_file, &certificate_file);
        let groups = driftless::Groups::new().bytes(.., |_, _| crate::support::Recorder::default());
        let builder =
            driftless::Builder::new(NodeId(1), "test", hosts.cluster.directory_of(1), groups);
        let host = super::start(
            builder.members(&hosts.cluster.addresses).tls(driftless::Tls::load(options).unwrap()),
        );

        let health = host.health().await.unwrap();
        assert_eq!(health.to_string().contains("host 1 has an expired certificate"), year == 2000);
        let line = format!("\ndriftless_certificate_expiry_timestamp_seconds {seconds}\n");
        assert!(host.prometheus().await.unwrap().contains(&line));
        host.stop().await;
    }
}

#[tokio::test]
async fn hosts_whose_members_have_diverged_are_not_healthy() {
    let setup = Hosts::new(3);
    let hosts =
        [1, 2, 3].map(|id| start(setup.builder(id).compare_every(Duration::from_millis(100))));
    create(&hosts[0], [1, 2], &[1, 2, 3]).await;
    whole(&hosts[0]).await;

    counter(&hosts[0], 2).await.call(Command::Diverge).await.unwrap();
    let health = health_where(&hosts[0], |health| health.unavailable == [GroupId(2)]).await;
    assert!(health.problems[&GroupId(2)].contains("the states differ"), "{health}");
    stop_all(hosts).await;
}
