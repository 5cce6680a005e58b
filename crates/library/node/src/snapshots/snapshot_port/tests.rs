//! The snapshot file of the receiver (Figure 13), on a disk in memory.

use super::SnapshotPort;
use crate::port::{SnapshotChunk, SnapshotDone, Unused};
use driftless_log::memory::MemoryDisk;
use driftless_log::{Disk, SnapshotMeta, SnapshotStore};
use driftless_machine::Snapshot;
use driftless_machine::internal::Checkpoint;
use driftless_raft::{GroupId, Membership, NodeId, Position};
use std::io;

const GROUP: GroupId = GroupId(1);
const MAKER: u64 = 7;

struct Receiver {
    disk: MemoryDisk,
    port: SnapshotPort<MemoryDisk>,
}

impl Receiver {
    fn new() -> Self {
        let disk = MemoryDisk::new();
        let store = SnapshotStore::open(disk.clone()).unwrap();
        Self { disk, port: SnapshotPort::new(store, GROUP) }
    }

    /// Writes a chunk of the snapshot at `index`. Returns the number of bytes received, and whether
    /// the snapshot is complete.
    fn write(&mut self, index: u64, offset: u64, bytes: &[u8], done: bool) -> (u64, bool) {
        let membership = Membership::of([NodeId(1)]);
        let meta = SnapshotMeta { last: Position::new(1, index), membership };
        let bytes = bytes.to_vec().into();
        match self.port.receive(SnapshotChunk { meta, maker: MAKER, offset, bytes, done }) {
            Ok(SnapshotDone::Written { received, done, .. }) => (received, done),
            other => panic!("{other:?}"),
        }
    }

    fn saved(&self, index: u64) -> Vec<u8> {
        let store = SnapshotStore::open(self.disk.clone()).unwrap();
        let mut reader = store.read(GROUP, Position::new(1, index)).unwrap();
        reader.verify().unwrap();
        reader.read_chunk_at(0, 1024).unwrap()
    }

    fn files(&self) -> usize {
        self.disk.list("snapshots").unwrap().len()
    }
}

#[test]
fn is_2_the_first_chunk_begins_a_snapshot() {
    let mut receiver = Receiver::new();
    assert_eq!(receiver.write(5, 0, b"half of one", false), (11, false));
    assert_eq!(receiver.write(6, 0, b"all of another", true), (14, true));
    assert_eq!(receiver.saved(6), b"all of another");
}

#[test]
fn is_3_a_chunk_is_written_at_its_offset() {
    let mut receiver = Receiver::new();
    assert_eq!(receiver.write(5, 0, b"abc", false), (3, false));
    assert_eq!(receiver.write(5, 0, b"abc", false), (3, false), "a repeated chunk adds nothing");
    assert_eq!(receiver.write(5, 9, b"xyz", true), (3, false), "a chunk after a gap is ignored");
    assert_eq!(receiver.write(5, 3, b"def", true), (6, true));
    assert_eq!(receiver.saved(5), b"abcdef");
}

#[test]
fn is_5_the_newest_snapshot_replaces_older_ones() {
    let mut receiver = Receiver::new();
    receiver.write(5, 0, b"five", true);
    receiver.write(6, 0, b"half of si", false);
    receiver.write(7, 0, b"seven", true);
    assert_eq!(receiver.files(), 2, "the incomplete snapshot is removed");
    assert_eq!(receiver.saved(7), b"seven");
    receiver.port.discard(Unused::Before(Position::new(1, 7))).unwrap();
    assert_eq!(receiver.files(), 1);
    assert_eq!(receiver.saved(7), b"seven");
}

struct Frozen(usize);

impl Snapshot for Frozen {
    fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
        let bytes = self.0.min(bytes_max);
        self.0 -= bytes;
        out.resize(out.len() + bytes, 7);
        Ok(())
    }
}

#[test]
fn a_snapshot_that_does_not_fit_leaves_no_file() {
    let mut receiver = Receiver::new();
    let meta = SnapshotMeta { last: Position::new(1, 9), membership: Membership::of([NodeId(1)]) };
    receiver.disk.limit_bytes(Some(200 << 10));
    let done = receiver.port.save_snapshot(&meta, b"sidecar", MAKER, &mut Frozen(1 << 20));
    assert!(done.is_err(), "{done:?}");
    assert_eq!(receiver.files(), 0);
    receiver.disk.limit_bytes(None);
    let done = receiver.port.save_snapshot(&meta, b"sidecar", MAKER, &mut Frozen(1 << 20));
    assert!(done.is_ok(), "{done:?}");
}

/// The file is already removed from the directory, but occupies the disk until it is closed.
#[test]
fn an_abandoned_transfer_closes_its_snapshot_file() {
    let mut sender = Receiver::new();
    let mut save = |index| {
        let membership = Membership::of([NodeId(1)]);
        let meta = SnapshotMeta { last: Position::new(1, index), membership };
        let done = sender.port.save_snapshot(&meta, b"sidecar", MAKER, &mut Frozen(1 << 20));
        assert!(done.is_ok(), "{done:?}");
        // One transfer continues. The other one stops before the second snapshot.
        let (active, stopped) = (NodeId(2), NodeId(3));
        for to in [active, stopped].into_iter().filter(|to| *to == active || index == 1) {
            let from = if index == 1 { 0 } else { 1_000 };
            let chunk = sender.port.read_chunk(to, Position::new(1, 1), from, 1_000).unwrap();
            assert_eq!(chunk.meta.last.index.0, 1, "it continues with its file");
        }
        sender.port.sending.keys().copied().collect::<Vec<_>>()
    };
    assert_eq!(save(1), [NodeId(2), NodeId(3)]);
    assert_eq!(save(2), [NodeId(2), NodeId(3)], "saving may have delayed it");
    assert_eq!(save(3), [NodeId(2)]);
}

#[test]
fn the_data_of_a_checkpoint_stays_until_no_restart_can_load_it() {
    let mut port = SnapshotPort::new(SnapshotStore::open(MemoryDisk::new()).unwrap(), GROUP);
    let (release, released) = std::sync::mpsc::channel();
    let save = |port: &mut SnapshotPort<MemoryDisk>, index, name: &'static str| {
        let (last, release) = (Position::new(1, index), release.clone());
        let checkpoint = Checkpoint {
            content: Box::new(io::Cursor::new(vec![1])),
            copy_bytes: 0,
            release: Box::new(move || release.send(name).unwrap()),
        };
        let meta = SnapshotMeta { last, membership: Membership::of([NodeId(1)]) };
        port.write_checkpoint(&meta, b"", checkpoint, |_| {}).unwrap();
    };

    save(&mut port, 5, "first");
    save(&mut port, 9, "second");
    assert_eq!(released.try_iter().count(), 0, "the log still names the first one");
    save(&mut port, 9, "renewed");
    assert!(released.try_iter().eq(["second"]));
    port.discard(Unused::Before(Position::new(1, 9))).unwrap();
    assert!(released.try_iter().eq(["first"]));
}
