//! Log entries.

use crate::membership::decode_membership;
use bytes::Bytes;
use driftless_raft::{MembershipEntry, Position};

/// The purpose of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum EntryKind {
    /// Has no effect on the state machine or the members. A new leader appends one, so that its term
    /// has an entry to commit (§8). With a payload, it is a tick of the agreed time, or a step of a
    /// comparison of the states.
    Noop = 0,
    /// A command for the state machine, in the envelope of the node.
    Command = 1,
    /// Opens a session for the requests of a member, in place of its previous session.
    Session = 2,
    /// Changes the membership (see [`membership`](crate::membership)).
    Membership = 3,
    /// Changes the address of a member (see [`PeerAddress`](crate::PeerAddress)).
    PeerAddress = 4,
    /// The initial members, for members that join later (see [`Founders`](crate::Founders)).
    Founders = 5,
    /// A placeholder in a witness's log for an entry with data.
    Placeholder = 6,
    /// The versions that all members support from here on (see [`Versions`](crate::Versions)). A
    /// member of the first release cannot store this entry or any later entry.
    Versions = 7,
}

impl EntryKind {
    /// The kind with this encoding.
    pub fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Noop),
            1 => Some(Self::Command),
            2 => Some(Self::Session),
            3 => Some(Self::Membership),
            4 => Some(Self::PeerAddress),
            5 => Some(Self::Founders),
            6 => Some(Self::Placeholder),
            7 => Some(Self::Versions),
            _ => None,
        }
    }
}

/// One entry. Cloning shares the payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Term and index.
    pub position: Position,
    /// The entry's purpose.
    pub kind: EntryKind,
    /// The payload.
    pub payload: Bytes,
}

impl Entry {
    /// The form in which a witness receives the entry: complete if it is about members or
    /// addresses, a placeholder if it contains data.
    #[must_use]
    pub fn for_witness(&self) -> Self {
        match self.kind {
            EntryKind::Command | EntryKind::Session | EntryKind::Placeholder => Self {
                position: self.position,
                kind: EntryKind::Placeholder,
                payload: Bytes::new(),
            },
            _ => self.clone(),
        }
    }

    /// The membership in a membership entry. `None` for other entries, and for an invalid
    /// payload, which
    /// [`PeerFrame::decode`](crate::PeerFrame::decode) refuses.
    pub fn membership(&self) -> Option<MembershipEntry> {
        if self.kind != EntryKind::Membership {
            return None;
        }
        let membership = decode_membership(&self.payload)?;
        Some(MembershipEntry { index: self.position.index, membership })
    }
}
