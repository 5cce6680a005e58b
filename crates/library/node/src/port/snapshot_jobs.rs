//! The operations on a state, and their results: checkpoint it, open a transfer, receive one, and load.

use crate::port::machine::Condition;
use bytes::Bytes;
use driftless_codec::wire::DecodeError;
use driftless_log::{SnapshotError, SnapshotMeta};
use driftless_machine::RestoreError;
use driftless_raft::{NodeId, Position};

/// How a member keeps its state on disk. `snapshots/task.rs` has the operations of each way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// A checkpoint is a file with the whole state, so it can also be sent.
    WholeFiles,
    /// The state machine has its own disk, and a checkpoint only syncs that (ADR 18).
    SyncedDisk,
    /// A checkpoint is a file that refers to the value file of the server (ADR Server 12).
    ValueFile,
}

/// A job on the state or its files.
#[derive(Debug)]
pub enum SnapshotJob {
    /// Make the state durable, so that the log can be shortened. Answered with [`SnapshotDone::Saved`].
    Checkpoint(SavedState),
    /// Make a copy of the state for followers and exports, because the checkpoints cannot be sent. It replaces the
    /// previous copy. Answered with [`SnapshotDone::Saved`].
    OpenTransfer(SavedState),
    /// Read a chunk of a transfer. Answered with [`SnapshotDone::Chunk`].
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
    /// Store a received chunk. The last one makes the state durable. Answered with [`SnapshotDone::Written`] or
    /// [`SnapshotDone::WriteFailed`].
    Receive(SnapshotChunk),
    /// Replace the state with a checkpoint or a received state. Answered with [`SnapshotDone::Loaded`].
    Load {
        /// Its last entry and its membership.
        meta: SnapshotMeta,
    },
    /// Free disk space. There is no answer.
    Discard(Unused),
}

/// The node's part of a state that is saved.
#[derive(Debug)]
pub struct SavedState {
    /// The last applied entry, and the membership.
    pub meta: SnapshotMeta,
    /// The node's own state, which a file stores before that of the state machine.
    pub sidecar: Bytes,
    /// Identifies this member as the author of a file, by the incarnation of its data directory.
    pub maker: u64,
    /// How this member keeps its state.
    pub keeping: Keeping,
}

/// Files that the node no longer needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unused {
    /// The checkpoints before the one that the log refers to.
    Before(Position),
    /// The copy for transfers.
    Copy,
    /// The open files of transfers that have ended. They occupy the disk even after their removal.
    OpenFiles,
}

/// The result of a [`SnapshotJob`].
#[derive(Debug)]
pub enum SnapshotDone {
    /// A checkpoint is durable, or a transfer is open.
    Saved {
        /// The last entry of the state and its membership.
        result: Result<SnapshotMeta, SnapshotFailure>,
        /// Whether the job has saved the whole state, which followers and exports can read.
        is_whole: bool,
    },
    /// [`SnapshotJob::ReadChunk`] is done.
    Chunk {
        /// The receiver.
        to: NodeId,
        /// The chunk.
        result: Result<SnapshotChunk, SnapshotFailure>,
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
    WriteFailed(SnapshotFailure),
    /// [`SnapshotJob::Load`] is done.
    Loaded {
        /// The sidecar that was stored with the state.
        result: Result<Bytes, SnapshotFailure>,
        /// The state machine afterwards.
        condition: Condition,
    },
}

/// Why a [`SnapshotJob`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotFailure {
    /// There is no file to load.
    #[error("the snapshot is missing")]
    Missing,
    /// The file to load is a checkpoint file, but the state machine has no value file.
    #[error("it refers to the files of a server")]
    OfServer,
    /// The node's part of the file is invalid.
    #[error("bad sidecar: {0}")]
    BadSidecar(DecodeError),
    /// The file lacks the node's part.
    #[error("its sidecar is empty")]
    NoSidecar,
    /// The file cannot be read or written, or is damaged.
    #[error(transparent)]
    File(#[from] SnapshotError),
    /// The state machine cannot load the content.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The kernel may have dropped the pages of this sync. A second one would then succeed without them.
    #[error("its `sync_job` has failed ({0}): check the disk, and restart the member")]
    Sync(std::io::Error),
    /// The state machine cannot encode or sync its state, or a read has failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// A chunk of a snapshot file.
#[derive(Clone, Debug)]
pub struct SnapshotChunk {
    /// The snapshot. Each snapshot has its own file.
    pub meta: SnapshotMeta,
    /// The author of the snapshot. Chunks of two authors never go into the same file.
    pub maker: u64,
    /// The offset of the chunk.
    pub offset: u64,
    /// The content of the chunk.
    pub bytes: Bytes,
    /// Whether this is the last chunk.
    pub done: bool,
}
