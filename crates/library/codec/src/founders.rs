//! The initial members and their addresses: the payload of an entry of kind
//! [`Founders`](crate::EntryKind).
//!
//! It contains the words of the membership, then the addresses as [`PeerAddress`]es.

use crate::peer_address::PeerAddress;
use crate::wire::{DecodeError, Reader, put_membership};
use bytes::{Bytes, BytesMut};
use driftless_raft::Membership;

#[cfg(test)]
mod tests;

/// The first members, for members that join later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founders {
    /// The initial members.
    pub membership: Membership,
    /// The addresses of the initial members, as the writer of the entry knew them when it started.
    /// Entries of kind [`PeerAddress`](crate::EntryKind) take precedence.
    pub contacts: Vec<PeerAddress>,
}

impl Founders {
    /// The payload of its entry.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        put_membership(&mut out, &self.membership);
        for peer_address in &self.contacts {
            peer_address.put(&mut out);
        }
        out.freeze()
    }

    /// Decodes the result of [`Founders::encode`].
    pub fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload.clone());
        let membership = reader.membership("the founders")?;
        let mut addresses = Vec::new();
        while reader.remaining() > 0 {
            addresses.push(PeerAddress::read(&mut reader)?);
        }
        Ok(Self { membership, contacts: addresses })
    }
}
