//! Replies to a member that repairs entries with damaged payloads.

use crate::append::{HEAD_BYTES, kind_of};
use crate::entry::Entry;
use crate::frame_parts::Parts;
use crate::wire::{DecodeError, Reader, put_position};
use bytes::BufMut;

/// Encoded size of position, kind and length.
const ENTRY_BYTES: usize = 16 + HEAD_BYTES;

/// The reply to a request for an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairReply {
    /// The entry, and some that follow it, in log order.
    Entries(Vec<Entry>),
    /// Another entry is committed at this index, so the requested entry is not needed.
    Superseded,
    /// The entry is compacted, and a snapshot covers it.
    InSnapshot,
}

impl RepairReply {
    pub(crate) fn encode(&self, parts: &mut Parts) {
        match self {
            Self::Entries(entries) => {
                parts.open.put_u8(1);
                parts.open.put_u32_le(entries.len() as u32);
                for entry in entries {
                    put_position(&mut parts.open, entry.position);
                    parts.open.put_u8(entry.kind as u8);
                    parts.open.put_u32_le(entry.payload.len() as u32);
                    parts.payload(&entry.payload);
                }
            }
            Self::Superseded => parts.open.put_u8(2),
            Self::InSnapshot => parts.open.put_u8(3),
        }
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match reader.u8("the kind of reply")? {
            1 => {
                let count = reader.count(ENTRY_BYTES, "the number of entries")?;
                let mut entries: Vec<Entry> = Vec::with_capacity(count);
                for _ in 0..count {
                    let position = reader.position("an entry's position")?;
                    if entries.last().is_some_and(|last| last.position >= position) {
                        let value = position.index.0;
                        return Err(DecodeError::Invalid { what: "an entry's position", value });
                    }
                    let kind = kind_of(reader.u8("an entry's kind")?)?;
                    entries.push(Entry { position, kind, payload: reader.bytes("a payload")? });
                }
                Self::Entries(entries)
            }
            2 => Self::Superseded,
            3 => Self::InSnapshot,
            other => {
                let value = u64::from(other);
                return Err(DecodeError::Invalid { what: "the kind of reply", value });
            }
        })
    }
}
