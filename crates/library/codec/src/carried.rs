//! The messages that travel inside the frames of other messages. Only this module knows that encoding.
//!
//! A member closes the link after a frame of an unknown kind, but ignores an answer that it does not wait for.
//! So these messages need no [`Version`](crate::Version). A data member answers a request for index 0 at once.
//!
//! | message | frame |
//! |---|---|
//! | the two [`ApplyProbe`]s, the three [`SnapshotClaim`]s, [`Fitness`], the [`BootstrapId`] and [`PeerFrame::Disputed`] | a `ChangeAnswer` with a reserved request number |
//! | [`PeerFrame::DiskFull`] | a `ForwardRefused` without commands |
//! | [`PeerFrame::Ping`] and [`PeerFrame::Pong`] | an `AskEntries` and a `GiveEntries` for index 0 |

use crate::announcements::{ApplyProbe, Fitness, SnapshotClaim};
use crate::bootstrap_id::BootstrapId;
use crate::frame::{ForwardRefusal, PeerFrame, RepairReply};
use driftless_raft::{Index, Position};

const APPLY_QUESTION: u64 = u64::from_le_bytes(*b"applied?");
const APPLY_CONFIRMATION: u64 = u64::from_le_bytes(*b"applied!");
const CLAIM_SAVING: u64 = u64::from_le_bytes(*b"snapsave");
const CLAIM_WAITING: u64 = u64::from_le_bytes(*b"snapwait");
const CLAIM_NONE: u64 = u64::from_le_bytes(*b"snapnone");
const FIT: u64 = u64::from_le_bytes(*b"lead yes");
const UNFIT: u64 = u64::from_le_bytes(*b"lead not");
const BOOTSTRAP: u64 = u64::from_le_bytes(*b"founding");
const DISPUTED: u64 = u64::from_le_bytes(*b"disputed");

impl PeerFrame {
    /// Returns the frame in which this message travels. It must be one of those above.
    pub(crate) fn carrier(&self) -> Self {
        let reserved = |request, index| Self::ChangeAnswer { request, answer: Ok(index) };
        match self {
            Self::ApplyProbe(ApplyProbe::Question(last)) => reserved(APPLY_QUESTION, *last),
            Self::ApplyProbe(ApplyProbe::Confirmation(last)) => reserved(APPLY_CONFIRMATION, *last),
            Self::SnapshotClaim(SnapshotClaim::Saving) => reserved(CLAIM_SAVING, Index(0)),
            Self::SnapshotClaim(SnapshotClaim::Waiting(newest)) => reserved(CLAIM_WAITING, *newest),
            Self::SnapshotClaim(SnapshotClaim::None) => reserved(CLAIM_NONE, Index(0)),
            Self::Fitness(Fitness { is_unfit, rank }) => {
                reserved(if *is_unfit { UNFIT } else { FIT }, Index(u64::from(*rank)))
            }
            Self::Bootstrap(id) => reserved(BOOTSTRAP, Index(id.0)),
            Self::Disputed => reserved(DISPUTED, Index(0)),
            Self::Ping(number) => {
                let first = Position::new(*number, 0);
                Self::AskEntries { first, last: Index(0) }
            }
            Self::Pong(number) => {
                let first = Position::new(*number, 0);
                Self::GiveEntries { first, given: RepairReply::InSnapshot }
            }
            Self::DiskFull => {
                let refusal = ForwardRefusal::DiskFull;
                Self::ForwardRefused { refusal, sequences: Vec::new() }
            }
            _ => unreachable!("this message has its own kind of frame"),
        }
    }

    /// Returns the message inside this frame, or else the frame itself.
    pub(crate) fn unwrap_carried(self) -> Self {
        match self {
            Self::ChangeAnswer { request, answer } => match (request, answer) {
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
                (DISPUTED, _) => Self::Disputed,
                _ => self,
            },
            Self::ForwardRefused { refusal: ForwardRefusal::DiskFull, ref sequences }
                if sequences.is_empty() =>
            {
                Self::DiskFull
            }
            Self::AskEntries { first, .. } if first.index == Index(0) => Self::Ping(first.term.0),
            Self::GiveEntries { first, .. } if first.index == Index(0) => Self::Pong(first.term.0),
            _ => self,
        }
    }
}

#[cfg(test)]
mod tests;
