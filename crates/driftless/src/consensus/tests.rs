//! The consensus thread's event loop, with a scripted node.

use super::*;
use crate::consensus::views::views;
use crate::error::NodeFailure;
use crate::handle::{Handle, Shared};
use crate::links::LocalNetwork;
use crate::storage::log_thread::{LogThread, LogWork};
use crate::storage::open_snapshots;
use crate::storage::release::LockRelease;
use bytes::Bytes;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Record, Room, SnapshotMeta};
use driftless_node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::{
    GroupId, HardState, Index, Membership, NodeId, Position, Role, Term, Ticket,
};
use driftless_node::{Answer, ClientRequest, RequestError, RequestToken};
use driftless_node::{ApplyJob, LogDone, Members, Status, VersionStatus};
use std::sync::atomic::{AtomicU64, Ordering};

/// A single-member cluster without Raft: a proposal is logged, then applied, then answered.
/// Some commands control the node itself. It claims to confirm reads while it has a deadline.
#[derive(Default)]
struct ScriptedNode {
    queued: Vec<(RequestToken, Bytes)>,
    logging: VecDeque<(RequestToken, Bytes)>,
    applying: Vec<RequestToken>,
    ready: VecDeque<(RequestToken, Bytes)>,
    wake_at: Option<Time>,
    woken: Arc<AtomicU64>,
    next: u64,
}

impl DrivenNode for ScriptedNode {
    fn handle(&mut self, moment: Moment, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::Client(ClientRequest::Propose { token, command, deadline }) => {
                match &command[..] {
                    b"stop" => actions.push(Action::Stop(StopReason::LogFailed("scripted".into()))),
                    b"panic" => panic!("scripted"),
                    b"load" => {
                        actions.push(Action::Snapshot(SnapshotJob::Load { meta: snapshot() }));
                        self.ready.push_back((token, command));
                    }
                    b"wake" => {
                        self.wake_at = Some(deadline);
                        assert!(moment.now < deadline);
                        self.ready.push_back((token, command));
                    }
                    _ => self.queued.push((token, command)),
                }
            }
            Event::Client(ClientRequest::Read { token, .. }) => {
                actions.push(Action::Answer { token, answer: Answer::ReadReady });
            }
            Event::Log(LogDone::Appended { ticket, .. }) => {
                assert_eq!(ticket.0, self.next);
                self.ready.append(&mut self.logging);
            }
            Event::Applied(outcome) => {
                for (token, reply) in self.applying.drain(..).zip(outcome.replies.bytes) {
                    let position = Position::new(1, 1);
                    let answer = Answer::Applied { position, reply };
                    actions.push(Action::Answer { token, answer });
                }
            }
            Event::Snapshot(SnapshotDone::Loaded { result, .. }) => {
                assert!(result.is_ok());
            }
            Event::Wake => {
                assert!(self.wake_at.take().is_some_and(|at| at <= moment.now));
                self.woken.fetch_add(1, Ordering::Relaxed);
            }
            _ => panic!("unexpected"),
        }
        let loading = actions.iter().any(|action| matches!(action, Action::Snapshot(_)));
        if self.wake_at.is_none() && !loading && self.applying.is_empty() && !self.ready.is_empty()
        {
            let commands = self.ready.iter().map(|(_, command)| command.clone()).collect();
            self.applying.extend(self.ready.drain(..).map(|(token, _)| token));
            actions.push(Action::Apply(Box::new(ApplyJob::new(commands))));
        }
    }

    fn flush(&mut self, _: Moment, actions: &mut Vec<Action>) {
        if self.queued.is_empty() || !self.logging.is_empty() {
            return;
        }
        self.logging.extend(self.queued.drain(..));
        self.next += 1;
        let record = Record {
            group: GroupId(1),
            hard_state: HardState::default(),
            truncate_from: None,
            snapshot: None,
            entries: Vec::new().into(),
        };
        actions.push(Action::Log(LogJob::Append { ticket: Ticket(self.next), record }));
    }

    fn deadline(&self) -> Option<Time> {
        self.wake_at
    }

    fn status(&self) -> Status {
        status()
    }

    fn is_confirming_reads(&self) -> bool {
        self.wake_at.is_some()
    }

    fn versions(&self) -> VersionStatus {
        VersionStatus::default()
    }

    fn members(&self) -> Members {
        Members::default()
    }

    fn reached(&self) -> BTreeMap<NodeId, Time> {
        BTreeMap::new()
    }

    fn reads_by_lease(&self) -> u64 {
        0
    }
}

fn snapshot() -> SnapshotMeta {
    SnapshotMeta { last: Position::new(1, 1), membership: Membership::of([NodeId(1)]) }
}

fn status() -> Status {
    Status {
        node_id: NodeId(1),
        role: Role::Leader,
        term: Term(1),
        leader: Some(NodeId(1)),
        first_index: Index(1),
        last: Position::ZERO,
        commit_index: Index(0),
        durable_index: Index(0),
        applied_index: Index(0),
        snapshot: None,
        low_space: false,
        is_witness: false,
        has_lost_vote: false,
    }
}

/// The reply is the command and the number of earlier ones.
#[derive(Default)]
struct Echo(u64);

impl StateMachine for Echo {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let reply = |command: &Bytes| {
            self.0 += 1;
            format!("{} {}", self.0, String::from_utf8_lossy(command)).into()
        };
        batch.commands.iter().map(reply).collect()
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        unreachable!("no test takes a snapshot")
    }

    fn restore(&mut self, _: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.0 = 1_000;
        Ok(())
    }
}

/// A disk on which each batch waits until the test releases it.
struct SlowLog(std::sync::mpsc::Receiver<()>);

impl LogWork for SlowLog {
    fn run(&mut self, jobs: &mut VecDeque<LogJob>, done: &mut Vec<LogDone>) -> Option<Duration> {
        if self.0.recv().is_err() {
            jobs.clear();
            return None;
        }
        for job in jobs.drain(..) {
            let LogJob::Append { ticket, .. } = job else { panic!("unexpected") };
            done.push(LogDone::Appended { ticket, room: Room::default() });
        }
        None
    }

    fn idle(&mut self, _: &mut Vec<LogDone>) -> Duration {
        Duration::from_secs(60)
    }
}

struct TestNode {
    handle: Handle<Echo>,
    disk: std::sync::mpsc::Sender<()>,
    woken: Arc<AtomicU64>,
}

fn start(client_bytes_max: usize) -> TestNode {
    driftless_harness::limit_test_time();
    let inbox = Arc::new(Inbox::new(client_bytes_max));
    let counters = Arc::<Counters>::default();
    let clock = Clock::start();
    let (disk, slow) = std::sync::mpsc::channel();
    let log = LogThread::start("log".into(), SlowLog(slow), inbox.clone(), counters.clone());
    let mut files = open_snapshots(MemoryDisk::new()).unwrap();
    files.save_snapshot(&snapshot(), b"", 1, &mut std::io::Cursor::new(Vec::new())).unwrap();
    let snapshots =
        SnapshotThread::start("snapshots".into(), LockRelease::new().hold(files), inbox.clone());
    let (ended_out, ended_in) = tokio::sync::watch::channel(None);
    let scripted = ScriptedNode::default();
    let woken = scripted.woken.clone();
    let (publishers, views) = views(&scripted);
    let node = Consensus::new(
        scripted,
        Box::new(Echo::default()),
        inbox.clone(),
        log.unwrap(),
        snapshots.unwrap(),
        clock,
        fastrand::Rng::with_seed(1),
        counters.clone(),
        publishers,
        Dialler::local(LocalNetwork::new().dialler(NodeId(1), inbox.clone())),
    );
    tokio::spawn(async move {
        let ended = node.run().await.map_err(NodeFailure::Stopped);
        ended_out.send_replace(Some(ended));
    });
    let ended = ended_in;
    let shared =
        Shared { inbox, clock, reader: (), views, counters, is_joining: false.into(), ended };
    TestNode { handle: Handle::new(shared), disk, woken }
}

fn soon() -> tokio::time::Instant {
    tokio::time::Instant::now() + Duration::from_secs(20)
}

#[tokio::test]
async fn requests_that_arrive_during_disk_work_form_one_batch() {
    let node = start(1 << 20);
    let propose = |n: u32| {
        let handle = node.handle.clone();
        tokio::spawn(async move { handle.propose(n.to_string().into(), soon()).await })
    };
    let first = propose(0);
    while node.handle.metrics().proposals < 1 {
        tokio::task::yield_now().await;
    }
    let others: Vec<_> = (1..=100).map(propose).collect();
    while node.handle.metrics().proposals < 101 {
        tokio::task::yield_now().await;
    }
    node.disk.send(()).unwrap();
    node.disk.send(()).unwrap();
    assert_eq!(first.await.unwrap().unwrap().reply, "1 0");
    for (n, other) in (1..).zip(others) {
        assert_eq!(other.await.unwrap().unwrap().reply, format!("{} {n}", n + 1));
    }
    let metrics = node.handle.metrics();
    assert_eq!(metrics.records_per_turn.count(), 2, "one write for the first, one for the rest");
    assert_eq!(metrics.applied, 101);
    node.handle.read_barrier(soon()).await.unwrap();
    assert_eq!(node.handle.metrics().reads, 1);
}

#[tokio::test]
async fn handles_work_from_other_threads_and_runtimes() {
    let node = start(1 << 20);
    for _ in 0..100 {
        node.disk.send(()).unwrap();
    }
    let handle = node.handle.clone();
    let other = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            for n in 1..=100 {
                let reply = handle.propose("x".into(), soon()).await.unwrap().reply;
                assert_eq!(reply, format!("{n} x"));
            }
        });
    });
    while !other.is_finished() {
        tokio::task::yield_now().await;
    }
    other.join().unwrap();
}

#[tokio::test]
async fn the_machine_is_unavailable_while_it_loads_a_snapshot() {
    let node = start(1 << 20);
    let reply = node.handle.propose("load".into(), soon()).await.unwrap().reply;
    assert_eq!(reply, "1001 load");
    assert_eq!(node.handle.metrics().snapshots_loaded, 1);
}

#[tokio::test]
async fn a_read_waits_for_the_next_turn_while_the_node_confirms_others() {
    let node = start(1 << 20);
    let propose = |command: &'static str| {
        let handle = node.handle.clone();
        tokio::spawn(async move { handle.propose(command.into(), soon()).await })
    };
    propose("wake");
    while node.handle.metrics().proposals < 1 {
        tokio::task::yield_now().await;
    }
    let handle = node.handle.clone();
    let read = tokio::spawn(async move { handle.read_barrier(soon()).await });
    // The consensus thread runs on this thread too.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(!read.is_finished());
    propose("other");
    read.await.unwrap().unwrap();
    assert_eq!(node.woken.load(Ordering::Relaxed), 0, "the read did not wait for the deadline");
}

#[tokio::test]
async fn the_node_is_woken_at_its_deadline() {
    let node = start(1 << 20);
    let at = tokio::time::Instant::now() + Duration::from_millis(30);
    node.handle.propose("wake".into(), at).await.unwrap();
    assert!(tokio::time::Instant::now() >= at);
    assert_eq!(node.woken.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn excess_requests_are_refused_at_once() {
    let node = start(10_000);
    let big = || node.handle.propose(vec![0; 6_000].into(), soon());
    // The first request is queued, and the consensus thread has not run since.
    let mut one = Box::pin(big());
    assert!(poll_fn(|context| Poll::Ready(one.as_mut().poll(context))).await.is_pending());
    let two = big().await;
    node.disk.send(()).unwrap();
    let one = one.await;
    assert!(one.is_ok());
    assert_eq!(two, Err(RequestError::Busy));
    node.disk.send(()).unwrap();
    assert!(big().await.is_ok(), "the queue has space again");
}

#[tokio::test]
async fn stopping_answers_all_requests() {
    let node = start(1 << 20);
    let handle = node.handle.clone();
    let waiting = tokio::spawn(async move { handle.propose("slow".into(), soon()).await });
    while node.handle.metrics().proposals < 1 {
        tokio::task::yield_now().await;
    }
    drop(node.disk);
    let handle = node.handle.clone();
    node.handle.stop().await;
    assert_eq!(waiting.await.unwrap(), Err(RequestError::Stopped));
    assert_eq!(handle.propose("late".into(), soon()).await, Err(RequestError::Stopped));
    assert_eq!(handle.ended().await, Ok(()));
}

#[tokio::test]
async fn a_node_that_stops_reports_the_reason() {
    let node = start(1 << 20);
    let handle = node.handle.clone();
    assert_eq!(handle.propose("stop".into(), soon()).await, Err(RequestError::Stopped));
    let why = NodeFailure::Stopped(StopReason::LogFailed("scripted".into()));
    assert_eq!(handle.ended().await, Err(why));
}

#[tokio::test]
async fn a_panic_in_a_node_ends_all_requests() {
    let node = start(1 << 20);
    let handle = node.handle.clone();
    let waiting = tokio::spawn(async move { handle.propose("slow".into(), soon()).await });
    while node.handle.metrics().proposals < 1 {
        tokio::task::yield_now().await;
    }
    assert_eq!(node.handle.propose("panic".into(), soon()).await, Err(RequestError::Stopped));
    assert_eq!(waiting.await.unwrap(), Err(RequestError::Stopped));
    assert_eq!(node.handle.ended().await, Err(NodeFailure::Panicked));
}
