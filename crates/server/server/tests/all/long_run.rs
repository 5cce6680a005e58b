//! A long run on a small disk: three members with real files and sockets write many times the
//! amount that triggers a snapshot. Their directories stay below a limit, a restart replays
//! only the entries after the snapshot, and a member that was down receives the snapshot in
//! chunks.

use driftless::{Builder, Handle, LogOptions, NodeId, NodeOptions, RequestError, Running};
use driftless_harness::{TIMEOUT, reserve_port};
use driftless_kv::{Command, CompactionRequest, PutRequest, Store};
use std::path::Path;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Enough keys that a snapshot has several chunks, even if it is taken just after a
/// compaction.
const KEYS: u64 = 128;
const VALUE_BYTES: usize = 1_000;
/// Entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 1_000;
const RETAINED: u64 = 100;
const CHUNK_BYTES: usize = 16 << 10;
const SEGMENT_BYTES: u64 = 256 << 10;
const PUTS: u64 = 41_600;
/// Writes between two compactions.
const COMPACT_EVERY: u64 = 400;
const CLIENTS: u64 = 32;

/// The maximum size of a directory, independent of the number of writes: two snapshot intervals of
/// the log, because the entries of one are kept until the next snapshot is complete; as many
/// segments that are ready for reuse; two snapshots with the keys and the versions of two
/// compactions. All of that twice, because disks are slow at times.
const BOUND_BYTES: u64 = 2
    * (2 * SNAPSHOT_EVERY * (VALUE_BYTES as u64 + 300)
        + 4 * SEGMENT_BYTES
        + 2 * (KEYS + 2 * COMPACT_EVERY) * (VALUE_BYTES as u64 + 100));

struct Cluster {
    root: tempfile::TempDir,
    addresses: Vec<String>,
}

impl Cluster {
    fn new() -> Self {
        driftless_harness::limit_test_time();
        let addresses = (0..3).map(|_| format!("127.0.0.1:{}", reserve_port())).collect();
        Self { root: tempfile::tempdir().unwrap(), addresses }
    }

    fn directory(&self, member: u64) -> std::path::PathBuf {
        self.root.path().join(member.to_string())
    }

    fn start(&self, member: u64) -> Running<Store> {
        let mut options = NodeOptions::new(NodeId(member));
        options.raft.election_timeout_us = 300_000;
        options.raft.election_jitter_us = 100_000;
        options.raft.heartbeat_interval_us = 50_000;
        options.snapshot_every_entries = SNAPSHOT_EVERY;
        options.retained_entries = RETAINED;
        options.snapshot_chunk_bytes = CHUNK_BYTES;
        let directory = self.directory(member);
        let mut builder = Builder::new(NodeId(member), "long-run", directory, Store::new());
        for (id, address) in (1..).zip(&self.addresses) {
            builder = builder.member(NodeId(id), address);
        }
        let log = LogOptions::small(SEGMENT_BYTES);
        builder.options(options).log_options(log).start().unwrap()
    }

    fn bytes(&self, member: u64) -> u64 {
        bytes_under(&self.directory(member))
    }
}

/// The total size of all files; files that disappear meanwhile are ignored.
fn bytes_under(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_under(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    bytes.sum()
}

fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

fn put(number: u64) -> Command {
    let mut value = format!("written {number}th ").into_bytes();
    value.resize(VALUE_BYTES, b'.');
    Command::Put(PutRequest {
        key: format!("key {}", number % KEYS).into(),
        value: value.into(),
        ..PutRequest::default()
    })
}

/// Puts `from..until` in parallel, with regular compactions. After each of them the
/// directories of `watched` must shrink to the limit; they may exceed it while a snapshot is
/// written.
async fn write(
    cluster: &Cluster,
    handle: &Handle<Store>,
    (from, until): (u64, u64),
    watched: &[u64],
) {
    for begin in (from..until).step_by(COMPACT_EVERY as usize) {
        let mut clients = JoinSet::new();
        for client in 0..CLIENTS {
            let handle = handle.clone();
            clients.spawn(async move {
                for number in (begin + client..begin + COMPACT_EVERY).step_by(CLIENTS as usize) {
                    propose(&handle, &put(number)).await;
                }
            });
        }
        while let Some(end) = clients.join_next().await {
            end.unwrap();
        }
        let revision = handle.reader().revision();
        let compact = CompactionRequest { revision, physical: false };
        propose(handle, &Command::Compact(compact)).await;
        let deadline = deadline();
        for member in watched {
            while cluster.bytes(*member) > BOUND_BYTES {
                let bytes = cluster.bytes(*member);
                assert!(Instant::now() < deadline, "{bytes} bytes on disk, not {BOUND_BYTES}");
                sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

async fn propose(handle: &Handle<Store>, command: &Command) {
    loop {
        match handle.propose(command.encode(), deadline()).await {
            Ok(_) => return,
            Err(RequestError::Busy) => sleep(Duration::from_millis(1)).await,
            Err(error) => panic!("{error}"),
        }
    }
}

/// Waits until the member has applied as much as the others.
async fn caught_up(node: &Running<Store>, others: &Running<Store>) {
    let (node, other) = (node.handle(), others.handle());
    node.read_barrier(deadline()).await.unwrap();
    other.read_barrier(deadline()).await.unwrap();
    assert_eq!(node.reader().hash(0).unwrap(), other.reader().hash(0).unwrap());
}

#[tokio::test]
#[ignore = "long: .ci/run runs it"]
async fn the_directory_size_is_bounded_and_late_members_get_a_snapshot() {
    let cluster = Cluster::new();
    let mut running: Vec<Running<Store>> = (1..=3).map(|member| cluster.start(member)).collect();
    let handle = running[0].handle();

    // With all members.
    write(&cluster, &handle, (0, PUTS / 2), &[1, 2, 3]).await;
    let written = handle.metrics().disk_bytes_written;
    println!("{written} bytes written, limit on disk: {BOUND_BYTES}");
    assert!(written > 2 * BOUND_BYTES, "only {written} bytes were written, too few for this test");
    assert!(handle.metrics().snapshots_saved >= PUTS / 2 / SNAPSHOT_EVERY / 4);

    // With one member down: the log keeps no entries for it.
    running.pop().unwrap().stop().await;
    write(&cluster, &handle, (PUTS / 2, PUTS), &[1, 2]).await;
    let back = cluster.start(3);
    caught_up(&back, &running[0]).await;
    let metrics = back.handle().metrics();
    assert!(metrics.snapshots_received >= 1, "{metrics:?}");
    assert!(metrics.snapshot_chunks_received > 3, "it was sent in chunks: {metrics:?}");
    assert!(metrics.applied < PUTS / 2 / 2, "it did not apply what it lacked: {metrics:?}");
    running.push(back);

    // A restart begins with the snapshot.
    let end = handle.status().last.index.0;
    for node in running.drain(..) {
        node.stop().await;
    }
    running.extend((1..=3).map(|member| cluster.start(member)));
    for node in &running {
        caught_up(node, &running[0]).await;
        let metrics = node.handle().metrics();
        println!("of {end} entries {} applied again", metrics.applied);
        assert_eq!(metrics.snapshots_loaded, 1, "{metrics:?}");
        // None if the snapshot is at the end of the log, as after a transfer. A member may wait for its
        // turn during a second interval, and be stopped while it saves.
        assert!(metrics.applied <= 3 * SNAPSHOT_EVERY, "of {end} entries: {metrics:?}");
    }
    for node in running {
        node.stop().await;
    }
}
