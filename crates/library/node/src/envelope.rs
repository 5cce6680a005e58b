//! The header that the node adds to a command, so that the command is applied only once.

use bytes::{BufMut, Bytes, BytesMut};
use driftless_codec::wire::{DecodeError, Reader};
use driftless_codec::{Entry, EntryKind};
use driftless_raft::NodeId;

/// Identifies a client session by the index of the entry that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SessionId(pub(crate) u64);

/// A command as it is stored in the log (thesis §6.3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) session: SessionId,
    /// The sequence number of the request in its session. It increases by one with each request.
    pub(crate) sequence: u64,
    /// The lowest sequence number without an answer. Older replies can be deleted.
    pub(crate) lowest: u64,
    /// The command for the state machine.
    pub(crate) command: Bytes,
}

/// Bytes that the envelope adds to a command.
pub(crate) const ENVELOPE_BYTES: usize = 24;

impl Envelope {
    /// Appends an envelope with its command to `out`.
    pub(crate) fn put(
        session: SessionId,
        sequence: u64,
        lowest: u64,
        command: &[u8],
        out: &mut BytesMut,
    ) {
        out.put_u64_le(session.0);
        out.put_u64_le(sequence);
        out.put_u64_le(lowest);
        out.put_slice(command);
    }

    /// Decodes an envelope. Its command shares the memory of `payload`.
    pub(crate) fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        let (&session, rest) = first_u64(payload, "the session")?;
        let (&sequence, rest) = first_u64(rest, "the sequence number")?;
        let (&lowest, _) = first_u64(rest, "the lowest unanswered sequence number")?;
        Ok(Self {
            session: SessionId(u64::from_le_bytes(session)),
            sequence: u64::from_le_bytes(sequence),
            lowest: u64::from_le_bytes(lowest),
            command: payload.slice(ENVELOPE_BYTES..),
        })
    }
}

/// The command for the state machine in a log entry, if the entry contains one.
pub fn command_in(entry: &Entry) -> Option<Bytes> {
    let is_command = entry.kind == EntryKind::Command;
    is_command.then(|| Envelope::decode(&entry.payload).ok())?.map(|envelope| envelope.command)
}

/// Returns the first eight bytes and the rest.
fn first_u64<'a>(
    bytes: &'a [u8],
    what: &'static str,
) -> Result<(&'a [u8; 8], &'a [u8]), DecodeError> {
    bytes.split_first_chunk().ok_or(DecodeError::Short { what })
}

/// The payload of an entry that opens a session. The new session replaces the older one of the same
/// member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenSession {
    /// The member that the session belongs to.
    pub(crate) node: NodeId,
    /// A number that differs for each session. A member recognises its current session by it, and
    /// not one of an earlier boot.
    pub(crate) boot: u64,
}

/// The length of the payload in bytes.
pub(crate) const OPEN_SESSION_BYTES: usize = 16;

impl OpenSession {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(OPEN_SESSION_BYTES);
        out.put_u64_le(self.node.0);
        out.put_u64_le(self.boot);
        out.freeze()
    }

    pub(crate) fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload.clone());
        let open = Self { node: NodeId(reader.u64("the member")?), boot: reader.u64("the boot")? };
        reader.end()?;
        Ok(open)
    }
}
