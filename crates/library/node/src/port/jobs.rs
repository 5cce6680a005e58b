//! The jobs that the environment executes on the log, and their results.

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
