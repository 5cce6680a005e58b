//! The loss of a majority: of a group, and of all hosts.

use super::{
    Command, Counter, Hosts, add, count, counter, create, health_where, ids, start, stop_all, whole,
};
use driftless::internal::{Request, ask, mark_for_restore, recover_hosts};
use driftless::{GroupId, Host};
use driftless_harness::{TIMEOUT, eventually, eventually_async, skip_without_unix};
use std::fs;

/// Starts a cluster of one host from the data of the stopped host `id`.
fn recover_alone(old: &Hosts, id: u64) -> (Hosts, Host) {
    let new = Hosts::new(1);
    let file = new.cluster.directory_of(9);
    recover_hosts(&[old.cluster.directory_of(id)], &file).unwrap();
    let host = start(new.builder(1).start_from(file));
    (new, host)
}

#[tokio::test]
async fn one_of_three_disks_is_enough_and_an_old_host_stays_out() {
    let cluster = Hosts::new(3);
    let directory = |id| cluster.cluster.directory_of(id);
    let hosts = cluster.start_all();
    create(&hosts[0], 0..6, &[1, 2, 3]).await;
    create(&hosts[0], [6], &[2]).await;
    let client = cluster.connect(1).await.group::<Counter>(GroupId(0)).with_timeout(TIMEOUT);
    let request = client.request_id().await.unwrap();
    assert_eq!(client.call_once(request, Command::Add(0)).await, Ok(0));
    for group in 0..6 {
        add(&hosts[1], group, 1).await;
        if group % 2 == 1 {
            counter(&hosts[0], group).await.snapshot().await.unwrap();
        }
        hosts[0]
            .move_group(GroupId(group), ids(if group < 3 { &[1, 2, 3] } else { &[1, 3] }))
            .await
            .unwrap();
        add(&hosts[0], group, group).await;
    }
    let file = directory(9);
    assert!(
        recover_hosts(&[directory(1)], &file).unwrap_err().to_string().contains("stop its host")
    );
    stop_all(hosts).await;

    let report = recover_hosts(&[directory(1)], &file).unwrap();
    assert!(report.contains("group 2: MAY LOSE") && report.contains("group 6: LOST"), "{report}");
    let restore = |id| {
        fs::remove_dir_all(directory(id)).unwrap();
        fs::create_dir(directory(id)).unwrap();
        mark_for_restore(&directory(id), &file).unwrap();
        cluster.start(id)
    };
    let old = cluster.start(2);
    let mut hosts = Vec::from([1, 3].map(restore));
    assert_eq!(client.call_once(request, Command::Add(0)).await, Ok(0));
    for group in 0..6 {
        assert_eq!(add(&hosts[1], group, 1).await, group + 2);
    }
    assert!(hosts[0].health().await.unwrap().to_string().contains("host 2 is not connected"));
    if cfg!(unix) {
        let is_named =
            || ask(&directory(1), Request::Status).unwrap().contains("OTHER CLUSTER").then_some(());
        eventually("the status names the cause", is_named);
    }
    old.stop().await;

    // The new logs serve an empty disk too.
    fs::remove_dir_all(directory(2)).unwrap();
    hosts.push(start(cluster.builder(2).replace_lost_disk()));
    // The lost group does not begin again with an empty state.
    create(&hosts[2], [6], &[2]).await;
    health_where(&hosts[2], |health| {
        health.problems.get(&GroupId(6)).is_some_and(|why| why.contains("import it"))
    })
    .await;
    counter(&hosts[0], 5).await.export(directory(8)).await.unwrap();
    hosts[2].import_group(GroupId(6), ids(&[2]), directory(8)).await.unwrap();
    assert_eq!(count(&hosts[2], 6).await, 7);
    whole(&hosts[2]).await;
    assert_eq!(count(&hosts[2], 2).await, 4);
    stop_all(hosts).await;
}

#[tokio::test]
async fn a_group_continues_from_its_survivor_and_the_dropped_members_keep_their_data() {
    if skip_without_unix("the admin socket") {
        return;
    }
    let cluster = Hosts::new(5);
    let app = |request| ask(&cluster.cluster.directory_of(2), request).unwrap();
    let mut hosts = cluster.start_all();
    create(&hosts[0], [0], &[1, 4, 5]).await;
    create(&hosts[0], [1], &[1, 2, 5]).await;
    add(&hosts[0], 0, 3).await;
    whole(&hosts[0]).await;
    hosts.remove(0).stop().await;
    assert_eq!(add(&hosts[2], 0, 100).await, 103);
    stop_all(hosts.split_off(2)).await;
    hosts.insert(0, cluster.start(1));
    count(&hosts[0], 1).await;

    let expected = "group 0: MAY LOSE its last commands, and continues from host 1; nothing is lost if that host has missed no acknowledged command; afterwards on hosts 1, 2, 3\n\n";
    eventually_async("only one group needs a recovery", async || {
        app(Request::PlanRecovery).starts_with(expected).then_some(())
    })
    .await;
    health_where(&hosts[0], |health| health.unavailable == [GroupId(0)]).await;
    assert!(ask(&cluster.cluster.directory_of(2), Request::Recover(0)).is_err());
    let code = app(Request::PlanRecovery)
        .rsplit(' ')
        .next()
        .unwrap()
        .trim_end_matches(".\n")
        .parse()
        .unwrap();
    app(Request::Recover(code));
    assert_eq!(add(&hosts[0], 0, 1).await, 4);
    assert!(app(Request::Recover(code)).contains("No group needs"));

    hosts.extend([4, 5].map(|id| cluster.start(id)));
    whole(&hosts[3]).await;
    assert_eq!(count(&hosts[2], 0).await, 4);
    stop_all(hosts).await;
    let (_directories, copy) = recover_alone(&cluster, 4);
    assert_eq!(count(&copy, 0).await, 103);
    copy.stop().await;
}
