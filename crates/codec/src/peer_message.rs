//! The messages between members.
//!
//! [`PeerFrame`] is released and exhaustive, so later messages are variants of [`PeerMessage`]. A new message gets
//! its own kind of frame. `PeerFrame` has the kinds 1 to 17, and the kinds of hosts begin at 128.
//!
//! Ten messages travel inside other frames. Only this module knows that encoding:
//!
//! | message | frame |
//! |---|---|
//! | the two [`ApplyProbe`]s, the three [`SnapshotClaim`]s, [`Fitness`] and the [`BootstrapId`] | a `ChangeAnswer` with a reserved request number |
//! | [`PeerMessage::DiskFull`] | a `ForwardRefused` without commands |
//! | [`PeerMessage::Ping`] and [`PeerMessage::Pong`] | an `AskEntries` and a `GiveEntries` for index 0 |
//!
//! These ten need no [`Version`](crate::Version), because every release ignores an answer that it does not wait for.
//! The data members of every release answer a request for index 0 at once.

use crate::bootstrap_id::BootstrapId;
use crate::frame::{ForwardRefusal, FrameError, PeerFrame, RepairReply};
use crate::frame_encoding::decode_frame;
use bytes::Bytes;
use driftless_raft::{GroupId, Index, Position};

const APPLY_QUESTION: u64 = u64::from_le_bytes(*b"applied?");
const APPLY_CONFIRMATION: u64 = u64::from_le_bytes(*b"applied!");
const CLAIM_SAVING: u64 = u64::from_le_bytes(*b"snapsave");
const CLAIM_WAITING: u64 = u64::from_le_bytes(*b"snapwait");
const CLAIM_NONE: u64 = u64::from_le_bytes(*b"snapnone");
const FIT: u64 = u64::from_le_bytes(*b"lead yes");
const UNFIT: u64 = u64::from_le_bytes(*b"lead not");
const BOOTSTRAP: u64 = u64::from_le_bytes(*b"founding");

/// A message from one member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a box would cost an allocation for most messages")]
pub enum PeerMessage {
    /// A message that has its own variant in the released type.
    Frame(PeerFrame),
    /// A leader with a slow batch looks for a successor.
    ApplyProbe(ApplyProbe),
    /// The sender announces its place in the queue for saving snapshots.
    SnapshotClaim(SnapshotClaim),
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

/// How well a member would lead. A member that announces nothing has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fitness {
    /// Whether its disk or its state machine has a problem.
    pub is_unfit: bool,
    /// Its election rank.
    pub rank: u32,
}

/// A message about the last entry of the leader's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyProbe {
    /// The leader asks whether the receiver has applied this entry.
    Question(Index),
    /// The sender has applied this entry, and can lead. Other members do not reply.
    Confirmation(Index),
}

/// The place of a member in the queue for saving snapshots. Lower claims are ahead, and then lower member IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotClaim {
    /// The member saves a snapshot.
    Saving,
    /// The member waits, and its newest snapshot ends with this entry.
    Waiting(Index),
    /// The member neither saves nor waits.
    None,
}

impl PeerMessage {
    /// Encodes the message as a list of buffers, to be written in order.
    pub fn encode(&self, group: GroupId) -> Vec<Bytes> {
        let reserved =
            |request, index| PeerFrame::ChangeAnswer { request, answer: Ok(index) }.encode(group);
        match self {
            Self::Frame(frame) => frame.encode(group),
            Self::ApplyProbe(ApplyProbe::Question(last)) => reserved(APPLY_QUESTION, *last),
            Self::ApplyProbe(ApplyProbe::Confirmation(last)) => reserved(APPLY_CONFIRMATION, *last),
            Self::SnapshotClaim(SnapshotClaim::Saving) => reserved(CLAIM_SAVING, Index(0)),
            Self::SnapshotClaim(SnapshotClaim::Waiting(newest)) => reserved(CLAIM_WAITING, *newest),
            Self::SnapshotClaim(SnapshotClaim::None) => reserved(CLAIM_NONE, Index(0)),
            Self::Fitness(Fitness { is_unfit, rank }) => {
                reserved(if *is_unfit { UNFIT } else { FIT }, Index(u64::from(*rank)))
            }
            Self::Bootstrap(id) => reserved(BOOTSTRAP, Index(id.0)),
            Self::Ping(number) => {
                let first = Position::new(*number, 0);
                PeerFrame::AskEntries { first, last: Index(0) }.encode(group)
            }
            Self::Pong(number) => {
                let first = Position::new(*number, 0);
                PeerFrame::GiveEntries { first, given: RepairReply::InSnapshot }.encode(group)
            }
            Self::DiskFull => {
                let refusal = ForwardRefusal::DiskFull;
                PeerFrame::ForwardRefused { refusal, sequences: Vec::new() }.encode(group)
            }
        }
    }

    /// Decodes a complete frame, including its header.
    pub fn decode(frame: Bytes) -> Result<(GroupId, Self), FrameError> {
        decode_frame(frame, |kind, announced, body| {
            PeerFrame::decode_body(kind, announced, body).map(Self::carried_by)
        })
    }

    /// Returns the message that a released frame stands for.
    fn carried_by(frame: PeerFrame) -> Self {
        match frame {
            PeerFrame::ChangeAnswer { request, answer } => match (request, answer) {
                (APPLY_QUESTION, Ok(last)) => Self::ApplyProbe(ApplyProbe::Question(last)),
                (APPLY_CONFIRMATION, Ok(last)) => Self::ApplyProbe(ApplyProbe::Confirmation(last)),
                (CLAIM_SAVING, _) => Self::SnapshotClaim(SnapshotClaim::Saving),
                (CLAIM_WAITING, Ok(newest)) => Self::SnapshotClaim(SnapshotClaim::Waiting(newest)),
                (CLAIM_NONE, _) => Self::SnapshotClaim(SnapshotClaim::None),
                (FIT | UNFIT, Ok(Index(rank))) => {
                    let rank = u32::try_from(rank).unwrap_or(u32::MAX);
                    Self::Fitness(Fitness { is_unfit: request == UNFIT, rank })
                }
                (BOOTSTRAP, Ok(Index(id))) => Self::Bootstrap(BootstrapId(id)),
                _ => Self::Frame(frame),
            },
            PeerFrame::ForwardRefused { refusal: ForwardRefusal::DiskFull, sequences }
                if sequences.is_empty() =>
            {
                Self::DiskFull
            }
            PeerFrame::AskEntries { first, .. } if first.index == Index(0) => {
                Self::Ping(first.term.0)
            }
            PeerFrame::GiveEntries { first, .. } if first.index == Index(0) => {
                Self::Pong(first.term.0)
            }
            _ => Self::Frame(frame),
        }
    }
}

#[cfg(test)]
mod tests;
