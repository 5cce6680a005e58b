//! The consensus thread's event loop, with a member whose disk waits for the test.

use super::*;
use crate::LocalCluster;
use crate::assembly::{Assembled, Assembly};
use crate::cluster_id::GROUP;
use crate::error::NodeFailure;
use crate::handle::{Applied, Handle};
use crate::links::LocalNetwork;
use crate::storage::log_thread::{LogThread, LogWork};
use crate::storage::open_snapshots;
use crate::storage::release::LockRelease;
use bytes::Bytes;
use driftless_node::log::Identity;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::{Membership, NodeId};
use driftless_node::{MemoryLog, RequestError};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, yield_now};

/// The reply is the number of the command, and the command.
#[derive(Default)]
struct Echo(u64);

impl StateMachine for Echo {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let reply = |command: &Bytes| {
            assert_ne!(command, "panic");
            self.0 += 1;
            format!("{} {}", self.0, String::from_utf8_lossy(command)).into()
        };
        batch.commands.iter().map(reply).collect()
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(std::io::Cursor::new(Vec::new()))
    }

    fn restore(&mut self, _: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.0 = 1_000;
        Ok(())
    }
}

/// The log waits while the test has this lock, and fails once it contains an error.
type Disk = Arc<Mutex<Option<&'static str>>>;

struct SlowLog(MemoryLog, Disk);

impl LogWork for SlowLog {
    fn run(&mut self, jobs: &mut VecDeque<LogJob>, done: &mut Vec<LogDone>) -> Option<Duration> {
        let error = *self.1.blocking_lock();
        for job in jobs.drain(..) {
            done.push(error.map_or_else(|| self.0.run(job), |why| LogDone::Failed(why.into())));
        }
        None
    }

    fn idle(&mut self, _: &mut Vec<LogDone>) -> Duration {
        Duration::from_secs(60)
    }
}

/// Starts the only member of a cluster on the runtime of the test, and lets it apply a first command.
async fn start(pending_bytes_max: usize) -> (Handle<Echo>, Disk) {
    driftless_harness::limit_test_time();
    let id = NodeId(1);
    let mut options = LocalCluster::<Echo>::options(id);
    options.pending_bytes_max = pending_bytes_max;
    let log = MemoryLog::new(GROUP, Membership::of([id]));
    let stored = (Identity::new(1, id, 1), log.recovered(), BTreeMap::new());

    let mut assembly = Assembly::new(&options).unwrap();
    let node = assembly.node(options, stored, &mut Echo::default()).unwrap();
    let inbox = assembly.inbox.clone();
    let disk = Disk::default();
    let log = SlowLog(log, disk.clone());
    let log = LogThread::start("log".into(), log, inbox.clone(), assembly.counters.clone());
    let files = LockRelease::new().hold(open_snapshots(MemoryDisk::new()).unwrap());
    let snapshots = SnapshotThread::start("snapshots".into(), files, inbox.clone());
    let dialler = Dialler::local(LocalNetwork::new().dialler(id, inbox));

    let Assembled { consensus, handle, ended } =
        assembly.finish(node, Echo::default(), log.unwrap(), snapshots.unwrap(), dialler);
    tokio::spawn(async move {
        ended.send_replace(Some(consensus.run().await.map_err(NodeFailure::Stopped)));
    });
    handle.propose("first".into(), soon()).await.unwrap();
    (handle, disk)
}

fn soon() -> tokio::time::Instant {
    tokio::time::Instant::now() + Duration::from_secs(20)
}

/// Returns once the node has the command.
async fn submit(
    member: &Handle<Echo>,
    command: String,
) -> JoinHandle<Result<Applied, RequestError>> {
    let before = member.metrics().proposals;
    let handle = member.clone();
    let proposing = tokio::spawn(async move { handle.propose(command.into(), soon()).await });
    while member.metrics().proposals == before {
        yield_now().await;
    }
    proposing
}

#[tokio::test]
async fn requests_that_arrive_during_disk_work_form_one_batch() {
    let (member, disk) = start(1 << 20).await;
    let writes_before = member.metrics().records_per_turn.count();
    let busy = disk.lock().await;
    let mut waiting = Vec::new();
    for n in 2..=102 {
        waiting.push((n, submit(&member, n.to_string()).await));
    }

    drop(busy);
    for (n, proposing) in waiting {
        assert_eq!(proposing.await.unwrap().unwrap().reply, format!("{n} {n}"));
    }
    let writes = member.metrics().records_per_turn.count() - writes_before;
    assert!(writes <= 2, "one write for the first, one for the rest: {writes}");
    assert_eq!(member.metrics().applied, 102);
    member.read_barrier(soon()).await.unwrap();
    assert_eq!(member.metrics().reads, 1);
}

#[tokio::test]
async fn handles_work_from_other_threads_and_runtimes() {
    let (member, _) = start(1 << 20).await;
    let other = tokio::task::spawn_blocking(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for n in 2..=100 {
            let applied = runtime.block_on(async { member.propose("x".into(), soon()).await });
            assert_eq!(applied.unwrap().reply, format!("{n} x"));
        }
    });
    other.await.unwrap();
}

#[tokio::test]
async fn a_command_waits_while_the_machine_loads_a_snapshot() {
    let mut cluster = LocalCluster::start(1, |_| Echo::default()).unwrap();
    let member = cluster.leader().await;
    member.propose("first".into(), soon()).await.unwrap();
    member.snapshot().await.unwrap();
    cluster.stop_member(NodeId(1)).await;

    cluster.start_member(NodeId(1), Echo::default()).unwrap();
    let member = cluster.handle(NodeId(1));
    assert_eq!(member.propose("x".into(), soon()).await.unwrap().reply, "1001 x");
    assert_eq!(member.metrics().snapshots_loaded, 1);
}

/// A timer of the node may take the read at any moment, so one read that has waited is enough.
#[tokio::test]
async fn a_read_waits_for_the_next_turn_while_the_node_confirms_others() {
    let cluster =
        LocalCluster::start_on_current(3, LocalCluster::<Echo>::options, |_| Echo::default())
            .unwrap();
    let leader = cluster.leader().await;
    leader.read_barrier(soon()).await.unwrap();
    cluster.isolate(leader.status().node_id);

    for _ in 0..100 {
        let reads = leader.metrics().reads;
        let handle = leader.clone();
        tokio::spawn(async move { handle.read_barrier(soon()).await });
        // The consensus thread runs on this thread too.
        for _ in 0..100 {
            yield_now().await;
        }
        if leader.metrics().reads == reads {
            submit(&leader, "other".into()).await;
            return assert_eq!(leader.metrics().reads, reads + 1);
        }
    }
    panic!("each read has woken the consensus thread");
}

#[tokio::test]
async fn the_node_is_woken_at_its_deadline() {
    let (member, disk) = start(1 << 20).await;
    let _busy = disk.lock().await;
    let woken = member.metrics().timer_delay_us.count();
    let at = tokio::time::Instant::now() + Duration::from_millis(30);
    assert_eq!(member.propose("x".into(), at).await, Err(RequestError::TimedOut));
    assert!(tokio::time::Instant::now() >= at);
    assert!(member.metrics().timer_delay_us.count() > woken);
}

#[tokio::test]
async fn excess_requests_are_refused_at_once() {
    let (member, _) = start(10_000).await;
    let big = || member.propose(vec![0; 6_000].into(), soon());
    // The first request is queued, and the consensus thread has not run since.
    let mut one = Box::pin(big());
    assert!(poll_fn(|context| Poll::Ready(one.as_mut().poll(context))).await.is_pending());
    assert_eq!(big().await, Err(RequestError::Busy));
    assert!(one.await.is_ok());
    assert!(big().await.is_ok(), "the queue has space again");
}

#[tokio::test]
async fn stopping_answers_all_requests() {
    let (member, disk) = start(1 << 20).await;
    let busy = disk.lock().await;
    let waiting = submit(&member, "slow".into()).await;
    member.shared.inbox.send(ApplicationMessage::Stop);
    assert_eq!(waiting.await.unwrap(), Err(RequestError::Stopped));
    assert_eq!(member.propose("late".into(), soon()).await, Err(RequestError::Stopped));
    drop(busy);
    assert_eq!(member.ended().await, Ok(()));
}

#[tokio::test]
async fn a_node_that_stops_reports_the_reason() {
    let (member, disk) = start(1 << 20).await;
    *disk.lock().await = Some("broken");
    assert_eq!(member.propose("x".into(), soon()).await, Err(RequestError::Stopped));
    let why = NodeFailure::Stopped(StopReason::LogFailed("broken".into()));
    assert_eq!(member.ended().await, Err(why));
}

#[tokio::test]
async fn a_panic_in_a_node_ends_all_requests() {
    let (member, disk) = start(1 << 20).await;
    let busy = disk.lock().await;
    let waiting = [submit(&member, "panic".into()).await, submit(&member, "next".into()).await];
    drop(busy);
    for proposing in waiting {
        assert_eq!(proposing.await.unwrap(), Err(RequestError::Stopped));
    }
    assert_eq!(member.ended().await, Err(NodeFailure::Panicked));
}
