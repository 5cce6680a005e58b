//! Members that start with only their address, their readiness, and their graceful stop.

use crate::support::{Cluster, Recorder, contents, fast_elections, soon};
use driftless::{Builder, Handle, MemberKind, NodeId, NodeOptions, Role, Running, StartError};
use driftless_harness::{TIMEOUT, eventually_async, wait_until};
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

const INITIAL: usize = 3;

fn builder(cluster: &Cluster, pod: usize) -> Builder<Recorder> {
    let directory = cluster.directory_of(pod as u64 + 1);
    Builder::at_address(&cluster.addresses[pod], "test", directory, Recorder::default())
        .members(&cluster.addresses[..INITIAL])
        .allow_joins()
        .options((cluster.options)(NodeId(1)))
}

fn begin(builder: Builder<Recorder>) -> JoinHandle<Running<Recorder>> {
    spawn_blocking(|| builder.start().unwrap())
}

async fn ready(starts: Vec<JoinHandle<Running<Recorder>>>) -> Vec<Handle<Recorder>> {
    let mut members = Vec::new();
    for start in starts {
        members.push(start.await.unwrap().handle());
    }
    for member in &members {
        eventually_async("it is ready", async || member.ready().await.ok()).await;
    }
    members
}

async fn start(cluster: &Cluster, pods: std::ops::Range<usize>) -> Vec<Handle<Recorder>> {
    ready(pods.map(|pod| begin(builder(cluster, pod))).collect()).await
}

async fn stop(members: Vec<Handle<Recorder>>) {
    for member in members {
        member.stop().await;
    }
}

#[tokio::test]
async fn members_wait_for_all_initial_ones_and_further_ones_get_ids_of_their_own() {
    let cluster = Cluster::new(9, fast_elections);
    let mut starts: Vec<_> = (1..9).map(|pod| begin(builder(&cluster, pod))).collect();
    sleep(Duration::from_secs(1)).await;
    assert!(!starts.iter().any(JoinHandle::is_finished));

    starts.insert(0, begin(builder(&cluster, 0)));
    let members = ready(starts).await;
    let mut ids: Vec<u64> = members.iter().map(|member| member.status().node_id.0).collect();
    ids[INITIAL..].sort_unstable();
    assert_eq!(ids, [1, 2, 3, 4, 5, 6, 7, 8, 9]);
    stop(members).await;
}

#[tokio::test]
async fn with_both_options_a_lost_disk_is_replaced_but_the_first_start_is_not() {
    let cluster = Cluster::new(INITIAL, fast_elections);
    let begin = |pod| begin(builder(&cluster, pod).replace_lost_disk().readmit_lost_disks());
    let mut members = ready((0..INITIAL).map(begin).collect()).await;
    members[0].propose("one".into(), soon()).await.unwrap();

    members.remove(2).stop().await;
    std::fs::remove_dir_all(cluster.directory_of(3)).unwrap();
    members.extend(ready(vec![begin(2)]).await);
    members.remove(0).stop().await;
    members[1].propose("two".into(), soon()).await.unwrap();
    assert_eq!(members[1].status().node_id, NodeId(3));
    assert_eq!(contents(&members[1]).await, ["one", "two"]);
    stop(members).await;
}

#[tokio::test]
async fn a_learner_that_has_lost_its_disk_completes_its_join() {
    let cluster = Cluster::new(INITIAL + 1, fast_elections);
    let begin = |pod| begin(builder(&cluster, pod).replace_lost_disk().readmit_lost_disks());
    let mut members = ready((0..INITIAL).map(begin).collect()).await;
    members[0].add_learner(NodeId(4), &cluster.addresses[3], soon()).await.unwrap();
    members.extend(ready(vec![begin(3)]).await);
    assert_eq!(members[3].members().members[&NodeId(4)].kind, MemberKind::Voter);
    stop(members).await;
}

#[tokio::test]
async fn a_cluster_from_before_this_start_resumes_and_restores_with_it() {
    let cluster = Cluster::new(INITIAL, fast_elections);
    let old: Vec<_> = cluster.start_all().iter().map(Running::handle).collect();
    old[0].propose("one".into(), soon()).await.unwrap();
    let file = cluster.directory.path().join("export");
    old[0].export(&file).await.unwrap();
    stop(old).await;
    let resumed = start(&cluster, 0..INITIAL).await;
    assert_eq!(contents(&resumed[2]).await, ["one"]);
    stop(resumed).await;

    let other = Cluster::new(INITIAL + 1, fast_elections);
    let restored =
        ready((0..=INITIAL).map(|pod| begin(builder(&other, pod).start_from(&file))).collect())
            .await;
    assert_eq!(contents(&restored[INITIAL]).await, ["one"]);
    stop(restored).await;
}

#[tokio::test]
async fn a_member_is_ready_exactly_while_it_has_a_quorum() {
    let cluster = Cluster::new(INITIAL + 1, fast_elections);
    let mut members = start(&cluster, 0..INITIAL).await;
    members[0].add_learner(NodeId(4), &cluster.addresses[3], soon()).await.unwrap();
    let learner = cluster.builder(4).join().start().unwrap().handle();
    eventually_async("the learner is ready", async || learner.ready().await.ok()).await;

    let leader = members.iter().position(|it| it.status().role == Role::Leader).unwrap_or(0);
    members.remove(leader).stop().await;
    for member in &members {
        member.with_timeout(TIMEOUT).ready().await.unwrap();
    }
    members.remove(0).stop().await;
    members[0].with_timeout(Duration::from_millis(500)).ready().await.unwrap_err();
    stop([members, vec![learner]].concat()).await;
}

#[tokio::test]
async fn a_leader_that_stops_gracefully_has_a_successor() {
    let cluster = Cluster::new(INITIAL, NodeOptions::new);
    let mut members = start(&cluster, 0..INITIAL).await;
    let position = |members: &[Handle<Recorder>]| {
        members.iter().position(|it| it.status().role == Role::Leader)
    };
    wait_until("one leads", || position(&members).is_some()).await;
    let leader = members.remove(position(&members).unwrap());
    leader.propose("one".into(), soon()).await.unwrap();

    leader.clone().stop_gracefully(TIMEOUT).await;
    assert!(leader.status().leader.is_some_and(|id| id != leader.status().node_id));

    // No voter can take over from the last one.
    wait_until("one leads", || position(&members).is_some()).await;
    let last = members.remove(position(&members).unwrap());
    stop(members).await;
    last.stop_gracefully(Duration::from_millis(200)).await;
}

#[test]
fn a_mistake_is_refused_before_the_start_waits_or_writes() {
    let cluster = Cluster::new(INITIAL, fast_elections);
    let directory = cluster.directory_of(1);
    let at = |address: &str| Builder::at_address(address, "test", &directory, Recorder::default());
    let refusal = |builder: Builder<Recorder>| builder.start().unwrap_err();
    assert!(refusal(at(&cluster.addresses[0])).to_string().contains("initial members"));
    assert!(refusal(builder(&cluster, 0).join()).to_string().contains("Builder::new"));
    for address in ["", "app-0"] {
        let error = refusal(at(address).members(&cluster.addresses));
        assert!(matches!(error, StartError::MemberAddress { .. }), "{error}");
    }
    assert!(!directory.exists());
}
