//! Followers, tasks of the leader, metrics and options, and the faults of a `LocalCluster`.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::raft::{RestartError, Term};
use driftless::{Handle, LocalCluster, NodeId, NodeStartError, RequestError, StartError};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

/// Three members. On a slow machine, only a long timeout keeps the leader.
fn steady() -> LocalCluster<Recorder> {
    driftless_harness::limit_test_time();
    let options = |id: NodeId| {
        let mut options = LocalCluster::<Recorder>::options(id);
        options.raft.election_timeout_us = 2_000_000;
        options
    };
    LocalCluster::start_with(3, options, |_| Recorder::default()).unwrap()
}

fn others(leader: &Handle<Recorder>) -> [NodeId; 2] {
    let id = leader.status().node_id.0;
    [id % 3 + 1, (id + 1) % 3 + 1].map(NodeId)
}

async fn until(holds: impl Fn() -> bool) {
    let deadline = soon();
    while !holds() {
        assert!(Instant::now() < deadline, "the condition holds in time");
        sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test]
async fn the_leader_shows_the_lag_of_a_follower_that_is_cut_off() {
    let cluster = steady();
    let leader = cluster.leader().await;
    let (own, [behind, current]) = (leader.status().node_id, others(&leader));
    let follower = |id| leader.followers().unwrap().into_iter().find(|it| it.id == id).unwrap();
    cluster.cut(own, behind);
    for _ in 0..5 {
        leader.propose("one".into(), soon()).await.unwrap();
    }
    until(|| follower(behind).lag >= 5 && !follower(behind).is_connected).await;
    until(|| follower(current).lag == 0 && follower(current).is_connected).await;
    assert!(cluster.handle(behind).reader().lock().unwrap().is_empty());
    assert_eq!(cluster.handle(current).followers(), None);
    let line = format!("driftless_follower_connected{{member=\"{}\"}} 0\n", behind.0);
    assert!(leader.prometheus().contains(&line));

    cluster.heal(behind, own);
    until(|| follower(behind).lag == 0 && follower(behind).is_connected).await;
    cluster.stop().await;
    assert_eq!(leader.followers(), None);
}

#[tokio::test]
async fn a_task_runs_during_each_leadership_and_sees_earlier_commands() {
    driftless_harness::limit_test_time();
    let mut cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let (started, mut starts) = mpsc::unbounded_channel();
    let register = |id| {
        let (handle, started) = (cluster.handle(NodeId(id)), started.clone());
        let commands = handle.reader().clone();
        handle.while_leading(move |term| {
            let (running, dropped) = oneshot::channel::<()>();
            started.send((NodeId(id), term, commands.lock().unwrap().len(), dropped)).unwrap();
            async move {
                let _running = running;
                std::future::pending::<()>().await;
            }
        })
    };
    let tasks = [1, 2, 3].map(register);
    let mut previous = Term(0);
    // With four leaderships, one member has two.
    for round in 0..4 {
        let (id, dropped) = loop {
            let (id, term, seen, dropped) =
                timeout_at(soon(), starts.recv()).await.unwrap().unwrap();
            // A slow machine causes further elections.
            if term > previous {
                assert_eq!(seen, round);
                cluster.heal_all();
                cluster.handle(id).propose("one".into(), soon()).await.unwrap();
                previous = (1..=3).map(|id| cluster.handle(NodeId(id)).term()).max().unwrap();
                break (id, dropped);
            }
        };
        let leader = cluster.leader().await.status();
        previous = previous.max(leader.term);
        if round < 3 {
            cluster.isolate(leader.node_id);
        } else {
            cluster.kill_member(id).await;
        }
        timeout_at(soon(), dropped).await.expect("the task is dropped").unwrap_err();
    }
    cluster.stop().await;
    for task in tasks {
        timeout_at(soon(), task).await.expect("it ends with its node").unwrap();
    }
}

#[tokio::test]
async fn an_isolated_leader_is_replaced_and_a_killed_member_keeps_its_data() {
    driftless_harness::limit_test_time();
    let mut cluster = LocalCluster::start(3, |_| Recorder::default()).unwrap();
    let old = cluster.leader().await;
    let id = old.status().node_id;
    old.propose("one".into(), soon()).await.unwrap();
    cluster.isolate(id);
    let new = cluster.leader().await;
    assert_ne!(new.status().node_id, id);
    new.propose("two".into(), soon()).await.unwrap();

    let (pending, ()) = tokio::join!(old.read_barrier(soon()), cluster.kill_member(id));
    assert_eq!(pending, Err(RequestError::Stopped));
    cluster.start_member(id, Recorder::default()).unwrap();
    let shortly = Instant::now() + Duration::from_millis(100);
    cluster.handle(id).read_barrier(shortly).await.expect_err("it is still cut off");
    cluster.heal_all();
    assert_eq!(contents(&cluster.handle(id)).await, ["one", "two"]);

    for id in (1..=3).map(NodeId) {
        cluster.kill_member(id).await;
    }
    for id in (1..=3).map(NodeId) {
        cluster.start_member(id, Recorder::default()).unwrap();
    }
    assert_eq!(contents(&cluster.leader().await).await, ["one", "two"]);
}

#[tokio::test]
async fn metrics_have_the_names_and_types_of_the_server() {
    let cluster = Cluster::new(1, fast_elections);
    let handle = cluster.start(1).unwrap().handle();
    handle.propose("one".into(), soon()).await.unwrap();
    let snapshot = handle.snapshot().await.unwrap();
    let text = handle.prometheus();
    let manual = include_str!("../../../../docs/operators/metrics.md");
    let library_manual = include_str!("../../../../docs/library/operating.md");
    let (mut family, mut values) = ("?", BTreeMap::new());
    for line in text.lines().filter(|line| !line.starts_with("# HELP ")) {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|it| it.split_once(' ')) {
            let is_known = manual.contains(&format!("| `{name}` | {kind} |"));
            assert!(is_known || library_manual.contains(&format!("| `{name}` |")), "{line}");
            family = name;
        } else {
            let (series, value) = line.split_once(' ').unwrap();
            assert!(series.starts_with(family), "{line}");
            value.parse::<f64>().unwrap();
            assert_eq!(values.insert(series, value), None, "{line}");
        }
    }
    assert_eq!(values["etcd_server_is_leader"], "1");
    assert_eq!(values["driftless_proposals_total"], "1");
    assert_eq!(values["driftless_raft_term"], handle.term().0.to_string());
    assert_eq!(values["driftless_snapshot_index"], snapshot.index.0.to_string());
    let syncs = values["etcd_disk_wal_fsync_duration_seconds_count"];
    assert_ne!(syncs, "0");
    assert_eq!(values["etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"}"], syncs);
    handle.stop().await;
}

#[tokio::test]
async fn setters_change_the_options_in_any_order() {
    let cluster = Cluster::new(1, fast_elections);
    let [short, long] = [20, 50].map(Duration::from_millis);
    let options = || fast_elections(NodeId(1));
    for builder in [
        cluster.builder(1).heartbeat_interval(long).election_timeout(short),
        cluster.builder(1).election_timeout(short).heartbeat_interval(long),
        cluster.builder(1).heartbeat_interval(long).options(options()).election_timeout(short),
        cluster.builder(1).election_timeout(short).heartbeat_interval(long).options(options()),
    ] {
        let Err(StartError::Node(error)) = builder.start() else { panic!("it is refused") };
        let timing =
            RestartError::Timing { heartbeat_interval_us: 50_000, election_timeout_us: 20_000 };
        assert_eq!(error, NodeStartError::Restart(timing));
    }
    cluster.builder(1).election_timeout(Duration::MAX).start().unwrap_err();

    let builder = cluster.builder(1).election_timeout(short).quiesce_after(long);
    let builder = builder.command_bytes_max(3).options(options()).snapshot_every_entries(2);
    let handle = builder.start().unwrap().handle();
    let refused = handle.propose("four".into(), soon()).await;
    assert_eq!(refused, Err(RequestError::TooLarge { bytes: 4, bytes_max: 3 }));
    handle.propose("one".into(), soon()).await.unwrap();
    until(|| handle.status().snapshot.is_some()).await;
    handle.with_timeout(Duration::MAX).export(cluster.directory.path().join("file")).await.unwrap();
    handle.stop().await;
}
