//! The hashes by which members confirm the outcomes of commands (ADR 20). They exist since protocol 5.

use crate::wire::{DecodeError, Reader};
use bytes::{BufMut, BytesMut};
use driftless_raft::Index;

/// The hashes of all outcomes up to one entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutcomeHash {
    /// The last entry with an outcome; 0 before the first.
    pub at: Index,
    /// The hash of the failures and the changes.
    pub changes: u64,
    /// The hash of the replies and the events. It means nothing without `program`.
    pub replies: u64,
    /// The version of the state machine that has computed all of `replies`, if one version has.
    pub program: Option<u32>,
}

/// A member's report of its outcomes. Each report replaces the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outcomes {
    /// The newest hash of the sender, unless its state must not count.
    pub own: Option<OutcomeHash>,
    /// The newest hash of which the sender knows that a majority had it.
    pub confirmed: Option<OutcomeHash>,
    /// Whether the sender has copied its state or its hash, which is not confirmed yet.
    pub is_copy: bool,
    /// Whether the sender has contradicted the hash of a majority.
    pub contradicts: bool,
    /// Whether callers wait at the sender, so that it needs each hash at once.
    pub has_callers: bool,
}

impl OutcomeHash {
    /// Appends the hash to `out`.
    pub fn put(&self, out: &mut BytesMut) {
        out.put_u64_le(self.at.0);
        out.put_u64_le(self.changes);
        out.put_u64_le(self.replies);
        out.put_u8(self.program.is_some().into());
        if let Some(program) = self.program {
            out.put_u32_le(program);
        }
    }

    /// Decodes the result of [`OutcomeHash::put`].
    pub fn take(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            at: Index(reader.u64("the entry of the last outcome")?),
            changes: reader.u64("the hash of the changes")?,
            replies: reader.u64("the hash of the replies")?,
            program: optional(reader, |reader| reader.u32("the version of the program"))?,
        })
    }
}

impl Outcomes {
    pub(crate) fn put(&self, out: &mut BytesMut) {
        for hash in [self.own, self.confirmed] {
            out.put_u8(hash.is_some().into());
            if let Some(hash) = hash {
                hash.put(out);
            }
        }
        out.put_slice(&[self.is_copy, self.contradicts, self.has_callers].map(u8::from));
    }

    pub(crate) fn take(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            own: optional(reader, OutcomeHash::take)?,
            confirmed: optional(reader, OutcomeHash::take)?,
            is_copy: reader.bool("whether the state is a copy")?,
            contradicts: reader.bool("whether the state contradicts a majority")?,
            has_callers: reader.bool("whether callers wait")?,
        })
    }
}

fn optional<T>(
    reader: &mut Reader,
    take: impl FnOnce(&mut Reader) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    reader.bool("whether a value follows")?.then(|| take(reader)).transpose()
}
