//! Opens the data directories and the export of a typed cluster that an earlier release wrote.
//!
//! The start of each log is compacted, so the state must come from a snapshot and the entries after
//! it. Both contain pending timers, and requests with an ID.

mod jobs;

use crate::support::{fast_elections, reserve_port};
use driftless::{Builder, Client, Handle, LogOptions, NodeId, RequestId, Running, Typed};
use driftless_harness::{eventually_async, hold_port};
use jobs::{Answer, Command, Counts, Jobs, Phase, Query, Reply, Task};
use serde::Deserialize;
use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

type Member = Running<Typed<Jobs>>;

const RELEASES: [&str; 6] =
    ["c6999dd3", "fe0b28bd", "854875d8", "9e371ddb", "44e09251", "7efe1abc"];
/// The name of the cluster and its peer ports, which the logs contain.
const CLUSTER: &str = "released-jobs";
const PEER_PORTS: [u16; 3] = [29901, 29902, 29903];
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The values that clients saw before the cluster was stopped.
#[derive(Deserialize)]
struct Expected {
    /// At the time of the snapshots and the export.
    exported: Stage,
    /// After the later entries.
    stopped: Stage,
    /// An ID that was issued and never used.
    unused: RequestId,
}

#[derive(Deserialize)]
struct Stage {
    state: Jobs,
    /// The jobs whose timers fire within six seconds after the start, in this order.
    due_soon: Vec<u64>,
    /// The requests that were applied, with their replies.
    requests: Vec<(RequestId, Reply)>,
}

/// The releases run one at a time, because their members have the same ports.
#[tokio::test]
async fn the_directories_of_each_release_can_be_opened() {
    // Another run of this test may have the ports.
    let hold = || PEER_PORTS.into_iter().map(hold_port).collect::<Result<Vec<_>, _>>().ok();
    let _held = eventually_async("the peer ports are free", async || hold()).await;
    for release in RELEASES {
        let (home, expected) = unpacked(release);
        let start = |id| builder(home.path(), CLUSTER, PEER_PORTS, id).start().unwrap();
        let counts = Counts { delayed: 2, ready: 65, claimed: 2, finished: 10, cancelled: 1 };
        check(CLUSTER, start, expected.stopped, counts, expected.unused).await;
    }
}

#[tokio::test]
async fn a_cluster_starts_from_the_export_of_each_release() {
    for release in RELEASES {
        let (home, expected) = unpacked(release);
        let (export, ports) = (home.path().join("export"), [(); 3].map(|()| reserve_port()));
        let start =
            |id| builder(home.path(), "new", ports, id).start_from(&export).start().unwrap();
        let counts = Counts { delayed: 1, ready: 49, claimed: 1, finished: 10, cancelled: 1 };
        check("new", start, expected.exported, counts, expected.unused).await;
    }
}

/// `counts` are those after the timers that are due soon.
async fn check(
    cluster: &str,
    start: impl Fn(u64) -> Member,
    Stage { mut state, due_soon, requests }: Stage,
    counts: Counts,
    unused: RequestId,
) {
    let members = [1, 2, 3].map(&start);
    let first = handle(&members[0]);
    let found = eventually_async("the timers fire", async || {
        Some(first.read(Jobs::clone).await.unwrap()).filter(|it| it.counts() == counts)
    })
    .await;
    for id in due_soon {
        let phase = &mut state.jobs.get_mut(&id).unwrap().phase;
        match (&*phase, &found.jobs[&id].phase) {
            (Phase::Delayed { due, .. }, now @ Phase::Ready { since }) if since >= due => {
                *phase = now.clone();
            }
            (_, now) => panic!("job {id} was {phase:?}, and is {now:?}"),
        }
        state.ready.push_back(id);
    }
    assert_state(&members, &state).await;

    let add = || Command::Add(Task { title: "new".into(), ..Task::default() });
    let client = connect(cluster, &members[0]).await;
    for (id, reply) in &requests {
        assert_eq!(client.call_once(*id, add()).await.unwrap(), *reply);
    }
    assert_eq!(client.query(Query::Counts).await.unwrap(), Answer::Counts(counts));
    let added = Reply::Added(state.last_id + 1);
    assert_eq!(client.call_once(unused, add()).await.unwrap(), added);
    // The IDs of the other timers are still valid.
    for (&id, job) in &state.jobs {
        if !matches!(job.phase, Phase::Ready { .. }) {
            let cancelled = client.call(Command::Cancel(id)).await.unwrap();
            assert_eq!(cancelled, Reply::Cancelled { had_timer: true }, "job {id}");
        }
    }

    // Two members restart from a snapshot of this version, and one from that of the release.
    let state = first.read(Jobs::clone).await.unwrap();
    assert!(state.is_sound(), "{state:?}");
    assert_state(&members, &state).await;
    for member in &members[..2] {
        handle(member).snapshot().await.unwrap();
    }
    stop(members).await;
    let members = [1, 2, 3].map(&start);
    let client = connect(cluster, &members[1]).await;
    for (id, reply) in requests.into_iter().chain([(unused, added)]) {
        assert_eq!(client.call_once(id, add()).await.unwrap(), reply);
    }
    assert_state(&members, &state).await;
    stop(members).await;
}

/// Every member has this state, and a comparison confirms that they are equal.
async fn assert_state(members: &[Member], state: &Jobs) {
    for member in members.iter().map(handle) {
        assert_eq!(member.read(Jobs::clone).await.unwrap(), *state);
        eventually_async("the state is confirmed", async || {
            let comparison = member.watch_comparison().borrow().clone();
            assert!(comparison.differing.is_empty() && !comparison.is_undecided, "{comparison:?}");
            comparison.is_confirmed.then_some(())
        })
        .await;
    }
}

fn unpacked(release: &str) -> (TempDir, Expected) {
    let archive =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../checks/released/typed").join(release);
    let archive = File::open(archive.with_extension("tar.gz")).unwrap();
    let home = driftless_harness::directory_for_members();
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&home).unwrap();
    let expected = fs::read(home.path().join("expected.json")).unwrap();
    (home, serde_json::from_slice(&expected).unwrap())
}

fn builder(home: &Path, cluster: &str, ports: [u16; 3], id: u64) -> Builder<Typed<Jobs>> {
    Builder::new(NodeId(id), cluster, home.join(format!("{cluster}-{id}")), Typed::with_queries())
        .options(fast_elections(NodeId(id)))
        .log_options(LogOptions::small(1 << 20))
        .members(ports.map(|port| format!("127.0.0.1:{port}")))
        .listen_for_clients("127.0.0.1:0")
}

async fn connect(cluster: &str, member: &Member) -> Client<Jobs> {
    let address = member.client_address().unwrap().to_string();
    Client::connect(cluster, address).await.unwrap().with_timeout(CALL_TIMEOUT)
}

fn handle(member: &Member) -> Handle<Typed<Jobs>> {
    member.handle().with_timeout(CALL_TIMEOUT)
}

async fn stop(members: [Member; 3]) {
    for member in members {
        member.stop().await;
    }
}
