//! The bytes that follow the head of each record, in memory and in a checkpoint.

use crate::store::record::Record;
use crate::store::value::Value;
use std::ops::Range;
use twox_hash::XxHash3_64;

pub(super) const TRAILER_BYTES: usize = size_of::<u64>();

/// The highest bit of the offset.
const OBSOLETE: u32 = 1 << 31;

#[derive(Clone, Copy)]
pub(super) struct Trailer {
    /// Where the value begins in the values of its segment.
    pub(super) value_offset: usize,
    /// The [hash](hash_value) that the value had when it was stored.
    pub(super) value_hash: u32,
    /// Whether the index does not refer to the record any more.
    pub(super) is_obsolete: bool,
}

/// Members compare this hash, so a change of it needs a new version of the state machine. A CRC would be the same for all
/// values that end with their own CRC.
pub(super) fn hash_value(value: &[u8]) -> u32 {
    XxHash3_64::oneshot(value) as u32
}

impl Trailer {
    #[inline]
    pub(super) fn new(value_offset: usize, value: &[u8]) -> Self {
        Self { value_offset, value_hash: hash_value(value), is_obsolete: false }
    }

    #[inline]
    pub(super) fn encode(self) -> [u8; TRAILER_BYTES] {
        let offset = self.value_offset as u32 | if self.is_obsolete { OBSOLETE } else { 0 };
        (u64::from(self.value_hash) << 32 | u64::from(offset)).to_le_bytes()
    }

    /// Decodes the trailer at the start of `bytes`.
    #[inline]
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let bits = u64::from_le_bytes(*bytes.first_chunk()?);
        let offset = bits as u32;
        Some(Self {
            value_offset: (offset & !OBSOLETE) as usize,
            value_hash: (bits >> 32) as u32,
            is_obsolete: offset & OBSOLETE != 0,
        })
    }
}

/// Decodes the head and the trailer at the start of `bytes`. Returns the record with an empty value, the length of its
/// head, its trailer, and the place of its value.
pub(super) fn decode_record(bytes: &[u8]) -> Option<(Record<'_>, usize, Trailer, Range<usize>)> {
    let mut length = 0;
    let (record, head_bytes) = Record::decode_head(bytes, |_, value_bytes| {
        length = value_bytes;
        Some(Value::default())
    })?;
    let trailer = Trailer::decode(&bytes[head_bytes..])?;
    let from = trailer.value_offset;
    Some((record, head_bytes, trailer, from..from.checked_add(length)?))
}
