//! The versions that a program supports, and those that the members of a cluster have agreed on.
//! There are two numbers, because a member consists of two programs: Driftless itself, and the
//! state machine of the application. Peers announce the newest that they support when a link begins
//! (see [`Hello`](crate::frame::Hello)); the cluster agrees on the newest that all members support
//! with an entry of kind [`Versions`](crate::EntryKind).

use crate::wire::{DecodeError, Reader};
use bytes::{BufMut, Bytes, BytesMut};
use std::fmt;

#[cfg(test)]
mod tests;

/// The version of the messages between members and of the replicated state. Two members use only
/// messages that the older member supports. Behaviour that all members must share begins when the
/// cluster has agreed on its version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u16);

impl Version {
    /// The first release, whose members do not announce a version.
    pub const FIRST: Self = Self(0);
    /// The second release: members announce their versions and agree on one.
    pub const AGREEMENT: Self = Self(1);
    /// Members compare their states, with entries of kind `Noop` that have a payload.
    pub const COMPARISON: Self = Self(3);
    /// Typed state machines store `Some(None)`, end idle sessions, and compare their whole encoding.
    pub const EXACT_VALUES: Self = Self(4);
    /// All replicated behaviour that release 0.3.0 has added: a copied state counts once in a comparison, a transaction
    /// that is too large writes nothing, a request ID belongs to one command, and members confirm the outcomes of commands.
    pub const RELEASE_0_3: Self = Self(5);
    /// The newest that this program supports.
    pub const NEWEST: Self = Self::RELEASE_0_3;
    /// This program keeps no link to a member that supports less. It still applies the logs of all versions.
    pub const OLDEST_PEER: Self = Self::EXACT_VALUES;
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The newest versions that one member supports, or that a cluster has agreed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// The version of Driftless.
    pub protocol: Version,
    /// The version of the state machine, which the application defines.
    pub machine: u32,
}

impl Versions {
    /// The newer of each.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        let protocol = self.protocol.max(other.protocol);
        Self { protocol, machine: self.machine.max(other.machine) }
    }

    /// The older of each: what two members can use together.
    #[must_use]
    pub fn min(self, other: Self) -> Self {
        let protocol = self.protocol.min(other.protocol);
        Self { protocol, machine: self.machine.min(other.machine) }
    }

    /// Whether a member that supports these can take part in a cluster that has agreed on
    /// `agreed`.
    pub fn covers(self, agreed: Self) -> bool {
        self.max(agreed) == self
    }

    /// The payload of an entry of kind [`Versions`](crate::EntryKind).
    pub fn encode(self) -> Bytes {
        let mut out = BytesMut::with_capacity(6);
        self.put(&mut out);
        out.freeze()
    }

    /// Decodes the result of [`Versions::encode`].
    pub fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload.clone());
        let versions = Self::take(&mut reader)?;
        reader.end()?;
        Ok(versions)
    }

    /// Appends the versions to `out`.
    pub fn put(self, out: &mut BytesMut) {
        out.put_u16_le(self.protocol.0);
        out.put_u32_le(self.machine);
    }

    /// Decodes the result of [`Versions::put`].
    pub fn take(reader: &mut Reader) -> Result<Self, DecodeError> {
        let protocol = Version(reader.u16("the protocol version")?);
        Ok(Self { protocol, machine: reader.u32("the state machine's version")? })
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (state machine: {})", self.protocol, self.machine)
    }
}
