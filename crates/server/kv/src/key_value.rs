//! Keys with their values, changes of keys, and ranges of keys: the terms that all other modules share.

use crate::encoding::{DecodeError, Decoder, Encoder};
use bytes::Bytes;

/// One version of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The revision at which the key was created (after its last deletion).
    pub create_revision: i64,
    /// The revision that wrote this version.
    pub mod_revision: i64,
    /// Number of puts since the creation, including this one.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// The lease that the key is attached to; 0: none.
    pub lease: i64,
}

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Delete,
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    /// The kind of change.
    pub kind: EventKind,
    /// The key after the change. For a deletion, only `key` and `mod_revision`.
    pub kv: KeyValue,
}

impl Event {
    /// Whether the key did not exist before.
    pub fn is_create(&self) -> bool {
        self.kind == EventKind::Put && self.kv.create_revision == self.kv.mod_revision
    }
}

/// The end of a range of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeEnd<'a> {
    /// The range is a single key.
    Point,
    /// The range ends before this key.
    Before(&'a [u8]),
    /// The range has no end.
    Open,
}

impl<'a> RangeEnd<'a> {
    /// Interprets etcd's `range_end`.
    pub(crate) fn from_range_end(range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::Point,
            [0] => Self::Open,
            _ => Self::Before(range_end),
        }
    }

    /// Whether the range that begins at `from` contains `key`.
    #[inline]
    pub(crate) fn contains(self, from: &[u8], key: &[u8]) -> bool {
        match self {
            Self::Point => key == from,
            Self::Before(end) => from <= key && key < end,
            Self::Open => from <= key,
        }
    }
}

pub(crate) fn encode_kv(out: &mut Encoder, kv: &KeyValue) {
    out.bytes(&kv.key);
    out.i64(kv.create_revision);
    out.i64(kv.mod_revision);
    out.i64(kv.version);
    out.i64(kv.lease);
    out.bytes(&kv.value);
}

pub(crate) fn decode_kv(input: &mut Decoder<'_>) -> Result<KeyValue, DecodeError> {
    Ok(KeyValue {
        key: input.bytes()?,
        create_revision: input.i64()?,
        mod_revision: input.i64()?,
        version: input.i64()?,
        lease: input.i64()?,
        value: input.bytes()?,
    })
}
