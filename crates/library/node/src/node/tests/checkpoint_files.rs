//! The checkpoints and transfers of a member whose checkpoints cannot be sent.

use super::snapshots::frequent_snapshots;
use crate::port::Keeping;
use crate::port::{NodeOptions, SnapshotChunk};
use crate::snapshots::due::Reason;
use crate::snapshots::{ChunkSender, SnapshotRequest, Snapshots};
use bytes::Bytes;
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Membership, NodeId, Position, Term, Time};

#[test]
fn a_cheap_checkpoint_shortens_the_log_early() {
    let options = NodeOptions::new(NodeId(1));
    let mib_until_due = |has_checkpoint_files, file_mib: u64, entry_bytes| {
        let mut snapshots = Snapshots::new(None);
        if has_checkpoint_files {
            snapshots.keep_as(Keeping::ValueFile, Index(0));
        }
        snapshots.set_state_bytes(file_mib << 20);
        let mut bytes = 0;
        while snapshots.due(&options, false).is_none() {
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
        snapshots.keep_as(Keeping::ValueFile, Index(0));
        [1, 2, 3, 4, 5, 6].map(|number| {
            snapshots.count(entries, mib << 20);
            snapshots.begin_saving(Reason::Interval);
            snapshots.checkpoint_saved(Time(0), false);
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
            snapshots.keep_as(Keeping::ValueFile, Index(0));
        }
        snapshots.count(1, 1);
        snapshots.chunk_written(Time(10), false);
        snapshots
    };
    let is_due_after = |event: fn(&mut Snapshots)| {
        let mut snapshots = receiver(true);
        event(&mut snapshots);
        snapshots.due(&options, true).is_some()
    };
    assert!(!is_due_after(|snapshots| _ = snapshots.end_pause(Time(9))));
    assert!(is_due_after(|snapshots| assert!(snapshots.end_pause(Time(10)))));
    assert!(is_due_after(|snapshots| snapshots.chunk_written(Time(20), true)));
    assert!(is_due_after(|snapshots| snapshots.chunk_failed(Time(20))));
    assert!(receiver(false).due(&options, true).is_some(), "other members do not wait");
}

#[test]
fn a_failed_conversion_is_repeated_only_after_a_pause() {
    let sender = ChunkSender { from: NodeId(2), term: Term(1), leader: NodeId(2) };
    let meta = snapshot_at(5);
    let chunk = SnapshotChunk { meta, maker: 2, offset: 0, bytes: Bytes::new(), done: false };
    let mut receiver = Snapshots::new(None);
    receiver.keep_as(Keeping::ValueFile, Index(0));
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

/// A member that sends a copy of entry 5 to the members 2 and 3, since the time 0.
fn sending_a_copy(keeping: Keeping) -> Snapshots {
    let mut snapshots = Snapshots::new(None);
    snapshots.keep_as(keeping, Index(0));
    snapshots.begin_saving(Reason::Follower);
    snapshots.transfer_opened(Time(0), Position::new(1, 5));
    for to in [NodeId(2), NodeId(3)] {
        let request =
            SnapshotRequest { to, term: Term(1), leader: NodeId(1), least: Index(5), resume: None };
        snapshots.begin_sending(Time(0), request);
    }
    snapshots
}

const COPY_KEPT_US: u64 = 10_000_000;

#[test]
fn a_received_file_is_replaced_after_the_next_batch() {
    let options = NodeOptions::new(NodeId(1));
    let mut snapshots = sending_a_copy(Keeping::SyncedDisk);
    snapshots.depend_on_file();
    assert!(!snapshots.can_send(Index(1)), "the copy may be of a state that differed");
    assert!(snapshots.take_removal(Time(0)));
    assert_eq!(snapshots.due(&options, false), None);

    snapshots.count(1, 1);
    assert_eq!(snapshots.due(&options, false), Some(Reason::ReceivedFile));
    snapshots.begin_saving(Reason::ReceivedFile);
    snapshots.checkpoint_saved(Time(0), false);
    assert_eq!(snapshots.due(&options, false), None);
}

#[test]
fn a_stream_stays_only_while_a_transfer_advances() {
    let mut snapshots = sending_a_copy(Keeping::ValueFile);
    for (step, receiver, received) in [(1, 2, 100), (2, 2, 200), (3, 3, 100)] {
        let now = Time(step * (COPY_KEPT_US - 1));
        assert!(!snapshots.take_removal(now));
        snapshots.record_ack(now, NodeId(receiver), received);
    }

    // The disk of the receiver is full, and each attempt ends at the same place.
    snapshots.record_ack(Time(4 * COPY_KEPT_US), NodeId(2), 200);
    assert!(snapshots.take_removal(Time(4 * COPY_KEPT_US)));
}

#[test]
fn a_copy_stays_while_it_is_sent() {
    let mut snapshots = sending_a_copy(Keeping::SyncedDisk);
    assert!(!snapshots.take_removal(Time(3 * COPY_KEPT_US)));
    snapshots.end_sending(NodeId(2));
    snapshots.end_sending(NodeId(3));
    assert!(!snapshots.take_removal(Time(4 * COPY_KEPT_US - 1)));
    assert!(snapshots.can_send(Index(5)) && !snapshots.can_send(Index(6)));

    assert!(snapshots.take_removal(Time(4 * COPY_KEPT_US)));
    assert!(snapshots.is_idle());
}

fn snapshot_at(index: u64) -> SnapshotMeta {
    SnapshotMeta { last: Position::new(1, index), membership: Membership::default() }
}
