//! Frames: the unit of the protocol between members.
//!
//! | offset | size | content |
//! |---|---|---|
//! | 0 | 4 | length of the whole frame, header included |
//! | 4 | 4 | CRC32C of everything from offset 8 |
//! | 8 | 1 | format version, `FRAME_VERSION` |
//! | 9 | 1 | kind |
//! | 10 | 2 | in a hello and its answer the newest [version](crate::Version) that the sender supports, else zero |
//! | 12 | 8 | group |
//! | 20 | | the body, by kind |
//!
//! All numbers are little-endian. Every length and count is checked before memory is allocated
//! for it.

pub use crate::append::AppendHead;
pub(crate) use crate::frame_parts::FRAME_VERSION;
pub use crate::frame_parts::{FRAME_BYTES_MAX, HEADER_BYTES};
pub use crate::hello::{BootHistory, DiskId, DiskOrigin, Hello, HelloRefusal, HelloReply, Setup};
pub use crate::leader_requests::{LeaderReply, LeaderRequestRefusal};
pub use crate::repair_reply::RepairReply;

use crate::announcements::{ApplyProbe, Fitness, SnapshotClaim};
use crate::append::runs_of;
use crate::bootstrap_id::BootstrapId;
use crate::entry::{Entry, EntryKind};
use crate::outcomes::Outcomes;
use crate::wire::DecodeError;
use bytes::Bytes;
use driftless_raft::{
    Change, ChangeRefusal, Index, Membership, Message, NodeId, Position, Round, Term,
};
use std::collections::BTreeMap;

/// Why bytes are not a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The claimed length is below the header's or above [`FRAME_BYTES_MAX`].
    #[error(
        "a frame of {0} bytes (allowed: {HEADER_BYTES} to {FRAME_BYTES_MAX}); is this a peer's \
         port?"
    )]
    Length(usize),
    /// The checksum does not match: the frame was damaged, or the data is not a frame.
    #[error("a frame's checksum does not match")]
    Checksum,
    /// The frame has another format version.
    #[error(
        "a frame has format version {0}, this program uses {FRAME_VERSION}: run matching versions"
    )]
    Version(u8),
    /// The body is invalid for its kind.
    #[error("a frame's body is invalid: {0}")]
    Body(DecodeError),
}

impl From<DecodeError> for FrameError {
    fn from(error: DecodeError) -> Self {
        Self::Body(error)
    }
}

/// The length of the frame that starts with `header` (at least [`HEADER_BYTES`] bytes).
pub fn frame_len(header: &[u8]) -> Result<usize, FrameError> {
    let Some(length) = header.first_chunk::<4>() else { return Err(FrameError::Length(0)) };
    let length = u32::from_le_bytes(*length) as usize;
    if (HEADER_BYTES..=FRAME_BYTES_MAX).contains(&length) {
        Ok(length)
    } else {
        Err(FrameError::Length(length))
    }
}

/// Why a forwarded command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ForwardRefusal {
    /// The receiver is not the leader.
    NotLeader = 1,
    /// The receiver has too many commands in progress.
    Busy = 2,
    /// The receiver's disk is full, or the disks of a quorum are.
    DiskFull = 3,
}

impl ForwardRefusal {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::NotLeader,
            2 => Self::Busy,
            3 => Self::DiskFull,
            _ => return None,
        })
    }
}

/// A message from one member to another. These frames have the kinds 1 to 18, and those of hosts begin at 128.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerFrame {
    /// The first frame on every connection.
    Hello(Hello),
    /// The reply to a hello.
    HelloReply(HelloReply),
    /// A Raft message without entries.
    Raft(Message),
    /// [`Message::Append`] with its entries.
    Append {
        /// The leader's term.
        term: Term,
        /// The position before the first entry.
        prev_log: Position,
        /// The leader's commit index.
        leader_commit: Index,
        /// The round that the message belongs to.
        round: Round,
        /// The entries, contiguous from `prev_log.index + 1`.
        entries: Vec<Entry>,
    },
    /// Entries of a follower's clients, forwarded to the leader.
    Forward {
        /// Kind and payload of each entry.
        entries: Vec<(EntryKind, Bytes)>,
    },
    /// Forwarded entries were refused, all of them.
    ForwardRefused {
        /// The reason.
        refusal: ForwardRefusal,
        /// The sequence numbers of the refused commands.
        sequences: Vec<u64>,
    },
    /// A chunk of a snapshot.
    SnapshotChunk {
        /// The leader's term.
        term: Term,
        /// The leader. The sender is this member or its delegate.
        leader: NodeId,
        /// The last entry that the snapshot covers.
        last: Position,
        /// The membership as of `last`.
        membership: Membership,
        /// The member that encoded the snapshot: two members may encode the same state
        /// differently.
        maker: u64,
        /// The offset of the chunk.
        offset: u64,
        /// Whether it is the last chunk.
        done: bool,
        /// The chunk.
        bytes: Bytes,
    },
    /// How much of a snapshot has been received.
    SnapshotAck {
        /// The receiver's term.
        term: Term,
        /// The last entry that the snapshot covers.
        last: Position,
        /// Bytes received; the next chunk starts there.
        received: u64,
        /// Whether the snapshot is complete and durable.
        done: bool,
    },
    /// Asks the leader for a membership change.
    AskChange {
        /// Identifies the request in the reply.
        request: u64,
        /// The requested changes.
        changes: Vec<Change>,
        /// Whether to skip the checks that promoted learners have caught up and that a quorum
        /// of the new members is reachable.
        forced: bool,
    },
    /// The result of a membership change. A few request numbers are reserved (`carried.rs`).
    ChangeAnswer {
        /// The request.
        request: u64,
        /// The index of the membership entry, or the reason for the refusal.
        answer: Result<Index, ChangeRefusal>,
    },
    /// Sent in place of a hello: asks for the cluster, and for the member with this address.
    Lookup {
        /// The caller's own address.
        address: String,
    },
    /// The reply, after which the connection ends.
    LookupReply {
        /// The cluster.
        cluster_id: u64,
        /// The member with the caller's address.
        member: Option<NodeId>,
        /// The membership that the replying member has applied.
        membership: Membership,
        /// The addresses of the members.
        addresses: BTreeMap<NodeId, String>,
    },
    /// Requests entries whose payloads are damaged on the sender's disk.
    AskEntries {
        /// The first entry.
        first: Position,
        /// The last index that is needed.
        last: Index,
    },
    /// The reply to `AskEntries`.
    GiveEntries {
        /// The requested entry.
        first: Position,
        /// The entries, or the reason why the sender cannot send them.
        given: RepairReply,
    },
    /// Requests a snapshot, because the sender has damage at entries that the receiver's
    /// snapshot covers.
    AskSnapshot {
        /// The sender's term.
        term: Term,
        /// The lowest index that the snapshot must cover.
        least: Index,
    },
    /// Requests of the sender's application to the application on the leader.
    LeaderRequests {
        /// The number and the payload of each request.
        requests: Vec<(u64, Bytes)>,
    },
    /// Replies to such requests.
    LeaderReplies {
        /// The number of each request, and the reply.
        replies: Vec<(u64, LeaderReply)>,
    },
    /// The hashes of the outcomes. They are sent only after the agreement on protocol 5.
    Outcomes(Outcomes),
    /// A hash of the migrations of the sender's program. Since protocol 5.
    Migrations(u64),
    /// The operator asks the leader for the next step of an upgrade. Since protocol 5.
    CompleteUpgrade,
    /// A leader with a slow batch looks for a successor.
    ApplyProbe(ApplyProbe),
    /// The sender announces its place in the queue for saving snapshots.
    SnapshotClaim(SnapshotClaim),
    /// The next chunk belongs to a snapshot that replaces the receiver's state during a dispute.
    Disputed,
    /// The sender's disk is full, so it may have discarded entries of the receiver.
    DiskFull,
    /// The sender says how well it would lead. That holds until its next such message, or its next link.
    Fitness(Fitness),
    /// The sender tells its bootstrap ID to a member that has none yet. It precedes the sender's data on each link.
    Bootstrap(BootstrapId),
    /// The sender asks whether the receiver's process still runs.
    Ping(u64),
    /// The answer to the ping with this number.
    Pong(u64),
}

impl PeerFrame {
    /// The Raft message in this frame, and its entries.
    #[expect(clippy::result_large_err, reason = "it is the frame itself, which is used unchanged")]
    pub fn into_message(self) -> Result<(Message, Vec<Entry>), Self> {
        match self {
            Self::Raft(message) => Ok((message, Vec::new())),
            Self::Append { term, prev_log, leader_commit, round, entries } => {
                let runs = runs_of(prev_log, entries.iter());
                let memberships = entries.iter().filter_map(Entry::membership).collect();
                let message =
                    Message::Append { term, prev_log, runs, memberships, leader_commit, round };
                Ok((message, entries))
            }
            other => Err(other),
        }
    }
}

#[cfg(test)]
mod tests;
