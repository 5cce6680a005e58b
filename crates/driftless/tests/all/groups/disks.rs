//! The disk that all groups of a host share.

use super::{Hosts, RECORDERS, add, count, counter, create, start, stop_all};
use crate::support::{Recorder, soon};
use driftless::{GroupId, LogOptions, MemberKind, NodeId};
use driftless_harness::eventually_async;
use std::fs;

#[tokio::test]
async fn a_host_with_a_lost_disk_is_refused_until_the_disk_is_declared_replaced() {
    let cluster = Hosts::new(3);
    let mut hosts = cluster.start_all();
    create(&hosts[0], 0..10, &[1, 2, 3]).await;
    for group in 0..10 {
        add(&hosts[2], group, group).await;
    }
    hosts.remove(2).stop().await;
    let directory = cluster.cluster.directory_of(3);
    fs::remove_dir_all(&directory).unwrap();
    let error = cluster.start(3).wait().await.unwrap_err().to_string();
    assert!(error.contains("data directory"), "{error}");

    fs::remove_dir_all(&directory).unwrap();
    hosts.push(start(cluster.builder(3).replace_lost_disk()));
    for group in 0..10 {
        let handle = counter(&hosts[2], group).await;
        assert_eq!(count(&hosts[2], group).await, group);
        let votes =
            async || (handle.members().members[&NodeId(3)].kind == MemberKind::Voter).then_some(());
        eventually_async("the member votes again", votes).await;
    }
    hosts.remove(0).stop().await;
    for group in 0..10 {
        assert_eq!(add(&hosts[1], group, 1).await, group + 1);
    }
    stop_all(hosts).await;
}

#[tokio::test]
async fn quiet_groups_do_not_keep_the_log_from_being_freed() {
    const SEGMENT_BYTES: u64 = 64 << 10;
    let cluster = Hosts::new(1);
    let builder = || cluster.builder(1).log_options(LogOptions::small(SEGMENT_BYTES));
    let host = start(builder());
    create(&host, 0..20, &[1]).await;
    for group in 0..20 {
        add(&host, group, group).await;
    }
    for group in RECORDERS..RECORDERS + 10 {
        create(&host, [group], &[1]).await;
        let busy = host.group::<Recorder>(GroupId(group)).await.unwrap();
        for _ in 0..20 {
            busy.propose(vec![0; 20 << 10].into(), soon()).await.unwrap();
        }
        host.delete_group(GroupId(group)).await.unwrap();
    }
    let bytes = || -> u64 {
        let files = cluster.cluster.directory_of(1).read_dir().unwrap();
        files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
    };
    eventually_async("the log shrinks", async || (bytes() < 16 * SEGMENT_BYTES).then_some(()))
        .await;
    host.stop().await;

    let host = start(builder());
    for group in 0..20 {
        assert_eq!(count(&host, group).await, group);
    }
    host.stop().await;
}
