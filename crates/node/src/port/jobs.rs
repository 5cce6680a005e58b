//! Jobs that the environment executes for a node, and their results.

use bytes::Bytes;
use driftless_codec::Entry;
use driftless_log::{KnownCluster, KnownPeer, Record, Room, SnapshotMeta};
use driftless_raft::{Index, NodeId, Position, Ticket};

/// A job for the log.
#[derive(Debug)]
pub enum LogJob {
    /// Append a record durably.
    Append {
        /// Identifies the job in [`LogDone::Appended`].
        ticket: Ticket,
        /// The record. The node shares its entries, to send and apply them.
        record: Record,
    },
    /// Read entries.
    Read {
        /// Identifies the job in [`LogDone::Read`].
        id: u64,
        /// The first entry.
        first: Index,
        /// The last entry.
        last: Index,
        /// The approximate limit in bytes. At least one entry is read.
        bytes_max: u64,
    },
    /// A snapshot is durable: compact the log.
    Compact {
        /// The newest snapshot.
        snapshot: SnapshotMeta,
        /// The last entry that may be removed. The snapshot must cover it.
        through: Position,
    },
    /// Reserve space for records of this total size, if the disk has enough. Answered with
    /// [`LogDone::Room`], whose `low_space` is true if it has not.
    Claim {
        /// The size in bytes.
        bytes: u64,
    },
    /// Return unused space to the disk. Answered with [`LogDone::ClaimShrunk`].
    ShrinkClaim {
        /// The size of the records whose space stays reserved.
        bytes: u64,
    },
    /// Repair entries whose payloads are damaged, durably.
    Mend {
        /// Copies of the entries from another member.
        entries: Vec<Entry>,
    },
    /// Replace the information about the cluster in the data directory. There is no answer.
    KnowCluster(KnownCluster),
    /// Store what is known of a peer's data directory, durably. The default value removes the
    /// peer.
    RememberPeer {
        /// The peer.
        peer: NodeId,
        /// The facts about the peer's data directory.
        known: KnownPeer,
    },
}

/// A result of the log.
#[derive(Debug)]
pub enum LogDone {
    /// The record with this ticket is durable, and all records before it.
    Appended {
        /// The ticket.
        ticket: Ticket,
        /// The space for more records.
        room: Room,
    },
    /// [`LogJob::Read`] is done.
    Read {
        /// The ID of the job.
        id: u64,
        /// The entries from `first` on, without gaps, or the error.
        entries: Result<Vec<Entry>, ReadFailure>,
    },
    /// [`LogJob::Compact`] is done: the log durably refers to this snapshot.
    Compacted {
        /// The last entry that the snapshot covers.
        snapshot: Position,
    },
    /// [`LogJob::Mend`] is done.
    Mended {
        /// The repaired entries. Copies that did not match the checksums in the log were ignored.
        positions: Vec<Position>,
    },
    /// [`LogJob::RememberPeer`] is done.
    PeerRemembered {
        /// The peer.
        peer: NodeId,
        /// The facts that are now stored durably.
        known: KnownPeer,
    },
    /// The space for more records. Sent on request, and when it changes by itself.
    Room(Room),
    /// [`LogJob::ShrinkClaim`] is done. A [`LogDone::Room`] follows if the log is on a disk.
    ClaimShrunk,
    /// The disk is filling up. With a snapshot now, the log can be compacted in time.
    SnapshotWanted,
    /// The log has failed, and accepts no more records.
    Failed(String),
}

/// Why entries could not be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// The entries were compacted or truncated in the meantime.
    Gone,
    /// This entry is in the log, but its payload is damaged.
    Damaged(Position),
    /// The disk returned an error, or the data is not a valid record.
    Io(String),
}

/// A batch of commands for the state machine, in log order.
#[derive(Debug)]
pub struct ApplyJob {
    /// The last log entry that the batch covers.
    pub through: Position,
    /// The commands to apply, without duplicates.
    pub commands: Vec<Bytes>,
}

/// A job for snapshot files.
#[derive(Debug)]
pub enum SnapshotJob {
    /// Freeze the state machine now, while nothing is being applied, and write the snapshot in
    /// the background. Answered with [`SnapshotDone::Saved`].
    Save {
        /// The last entry that the snapshot covers, and the membership.
        meta: SnapshotMeta,
        /// The node's own state, which is stored in the snapshot.
        sidecar: Bytes,
        /// Identifies this member as the author of the file, by the incarnation of its data
        /// directory.
        maker: u64,
    },
    /// Like [`SnapshotJob::Save`], but the file is only for followers and exports, and replaces the previous copy.
    /// A state machine with checkpoint files is only frozen, and encoded while it is sent.
    Copy {
        /// The last entry that the copy covers, and the membership.
        meta: SnapshotMeta,
        /// The node's own state.
        sidecar: Bytes,
        /// The author of the file.
        maker: u64,
    },
    /// Like [`SnapshotJob::Save`], for a checkpoint file. Answered with [`SnapshotDone::Synced`].
    Checkpoint {
        /// The last applied entry, and the membership.
        meta: SnapshotMeta,
        /// The node's own state.
        sidecar: Bytes,
    },
    /// Get the [job that syncs](driftless_machine::StateMachine::sync_job) the state machine now, while nothing is
    /// being applied, and run it in the background. Answered with [`SnapshotDone::Synced`].
    Sync {
        /// The last applied entry, and the membership.
        meta: SnapshotMeta,
    },
    /// Load the newest snapshot into the state machine. Answered with [`SnapshotDone::Loaded`].
    Load {
        /// The snapshot.
        meta: SnapshotMeta,
    },
    /// Read a chunk of a snapshot. Answered with [`SnapshotDone::Chunk`].
    ReadChunk {
        /// The receiver.
        to: NodeId,
        /// The snapshot. If it no longer exists, the newest snapshot is read from its start.
        snapshot: Position,
        /// The offset of the chunk.
        offset: u64,
        /// The maximum length of the chunk.
        bytes_max: usize,
    },
    /// Write a received chunk. Answered with [`SnapshotDone::Written`].
    WriteChunk {
        /// The snapshot. Each snapshot has its own file.
        meta: SnapshotMeta,
        /// The author of the snapshot. Chunks of two authors never go into the same file.
        maker: u64,
        /// The offset of the chunk.
        offset: u64,
        /// The chunk.
        bytes: Bytes,
        /// Whether it is the last chunk. If so, the file is made durable.
        done: bool,
    },
    /// Remove the snapshots before this snapshot. There is no answer.
    RemoveOlder {
        /// The snapshot that the log refers to.
        keep: Position,
    },
    /// Remove the copy. There is no answer.
    RemoveCopy,
    /// Close the files of all transfers, which have ended. There is no answer.
    EndTransfers,
}

/// The result of a snapshot job.
#[derive(Debug)]
pub enum SnapshotDone {
    /// [`SnapshotJob::Save`] or [`SnapshotJob::Copy`] is done.
    Saved {
        /// The snapshot, which is durable, or the error.
        result: Result<SnapshotMeta, String>,
    },
    /// [`SnapshotJob::Sync`] or [`SnapshotJob::Checkpoint`] is done.
    Synced {
        /// The checkpoint, which is durable, or the error.
        result: Result<SnapshotMeta, String>,
    },
    /// [`SnapshotJob::Load`] is done.
    Loaded {
        /// The sidecar that was stored in the snapshot, or the error. `None`: the snapshot does
        /// not exist.
        result: Result<Option<Bytes>, String>,
    },
    /// [`SnapshotJob::ReadChunk`] is done.
    Chunk {
        /// The receiver.
        to: NodeId,
        /// The chunk, or the error.
        result: Result<SnapshotChunk, String>,
    },
    /// A received chunk was written.
    Written {
        /// The snapshot.
        meta: SnapshotMeta,
        /// The number of bytes received. The next chunk starts there.
        received: u64,
        /// Whether the snapshot is complete and durable.
        done: bool,
    },
    /// A received chunk could not be written.
    WriteFailed {
        /// The snapshot.
        meta: SnapshotMeta,
        /// The cause.
        error: String,
    },
}

/// A chunk of a snapshot file.
#[derive(Clone, Debug)]
pub struct SnapshotChunk {
    /// The snapshot.
    pub meta: SnapshotMeta,
    /// The author of the snapshot.
    pub maker: u64,
    /// The offset of the chunk.
    pub offset: u64,
    /// The content of the chunk.
    pub bytes: Bytes,
    /// Whether this is the last chunk.
    pub done: bool,
}
