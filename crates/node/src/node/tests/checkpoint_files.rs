//! The checkpoints and transfers of a member whose state machine has checkpoint files.

use super::snapshots::frequent_snapshots;
use crate::port::{NodeOptions, SnapshotChunk};
use crate::snapshots::{ChunkSender, Snapshots};
use bytes::Bytes;
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Membership, NodeId, Position, Term, Time};

#[test]
fn a_cheap_checkpoint_shortens_the_log_early() {
    let options = NodeOptions::new(NodeId(1));
    let mib_until_due = |has_checkpoint_files, file_mib: u64, entry_bytes| {
        let mut snapshots = Snapshots::new(None);
        if has_checkpoint_files {
            snapshots.use_checkpoint_files();
        }
        snapshots.set_state_bytes(file_mib << 20);
        let mut bytes = 0;
        while !snapshots.due(&options, false) {
            snapshots.count(1, entry_bytes);
            bytes += entry_bytes;
        }
        bytes >> 20
    };
    assert_eq!(mib_until_due(true, 1, 4096), 64);
    assert_eq!(mib_until_due(true, 25, 4096), 100);
    assert_eq!(mib_until_due(true, 100, 4096), 256);
    assert_eq!(mib_until_due(true, 1, 16 << 10), 156, "followers keep their 10,000 entries");
    assert_eq!(mib_until_due(true, 1, 1 << 20), 256);
    assert_eq!(mib_until_due(false, 1, 4096), 256, "a whole snapshot keeps its distance");
}

#[test]
fn only_a_regular_distance_ends_the_retention_of_entries() {
    let options = NodeOptions { snapshot_every_entries: 100, ..NodeOptions::new(NodeId(1)) };
    let limits = |entries, mib: u64| {
        let mut snapshots = Snapshots::new(None);
        snapshots.use_checkpoint_files();
        [1, 2, 3, 4, 5, 6].map(|number| {
            snapshots.count(entries, mib << 20);
            snapshots.begin_saving();
            snapshots.saved();
            snapshots.checkpoint_file_saved(Index(number * entries), &options).0
        })
    };
    assert_eq!(limits(10, 1), [0; 6]);
    assert_eq!(limits(10, 128), [0, 0, 0, 20, 20, 40]);
    assert_eq!(limits(50, 1), [0, 0, 0, 100, 100, 200]);
    assert_eq!(limits(10, 256), [0, 10, 20, 30, 40, 50]);
    assert_eq!(limits(100, 1), [0, 100, 200, 300, 400, 500]);
}

#[test]
fn no_checkpoint_ends_a_conversion_that_advances() {
    let options = frequent_snapshots(NodeId(1));
    let receiver = |has_checkpoint_files| {
        let mut snapshots = Snapshots::new(None);
        if has_checkpoint_files {
            snapshots.use_checkpoint_files();
        }
        snapshots.count(1, 1);
        snapshots.chunk_written(Time(10), false);
        snapshots
    };
    let is_due_after = |event: fn(&mut Snapshots)| {
        let mut snapshots = receiver(true);
        event(&mut snapshots);
        snapshots.due(&options, true)
    };
    assert!(!is_due_after(|snapshots| _ = snapshots.end_pause(Time(9))));
    assert!(is_due_after(|snapshots| assert!(snapshots.end_pause(Time(10)))));
    assert!(is_due_after(|snapshots| snapshots.chunk_written(Time(20), true)));
    assert!(is_due_after(|snapshots| snapshots.chunk_failed(Time(20))));
    assert!(receiver(false).due(&options, true), "other members do not wait");
}

#[test]
fn a_failed_conversion_is_repeated_only_after_a_pause() {
    let sender = ChunkSender { from: NodeId(2), term: Term(1), leader: NodeId(2) };
    let meta = snapshot_at(5);
    let chunk = SnapshotChunk { meta, maker: 2, offset: 0, bytes: Bytes::new(), done: false };
    let mut receiver = Snapshots::new(None);
    receiver.use_checkpoint_files();
    receiver.chunk_failed(Time(20));
    assert!(!receiver.begin_writing(sender, &chunk));

    // This chunk was queued before the failure.
    receiver.chunk_written(Time(15), false);
    receiver.end_pause(Time(19));
    assert!(!receiver.begin_writing(sender, &chunk));
    assert_eq!(receiver.take_refused_chunk(), None, "a request would restart the transfer at once");

    receiver.end_pause(Time(20));
    assert!(receiver.begin_writing(sender, &chunk));

    let mut without_conversions = Snapshots::new(None);
    without_conversions.chunk_failed(Time(20));
    assert!(without_conversions.begin_writing(sender, &chunk));
}

fn snapshot_at(index: u64) -> SnapshotMeta {
    SnapshotMeta { last: Position::new(1, index), membership: Membership::default() }
}
