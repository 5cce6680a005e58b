//! Little-endian encoding, and decoding that checks all input.

use crate::membership::{membership_words, read_membership};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use driftless_raft::{Index, Membership, Position, Term};

/// Why bytes could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The data ends within `what`.
    #[error("the data ends within {what}")]
    Short {
        /// The field.
        what: &'static str,
    },
    /// `what` has an invalid value.
    #[error("{value} is not valid for {what}")]
    Invalid {
        /// The field.
        what: &'static str,
        /// Its value.
        value: u64,
    },
    /// There is data after the end.
    #[error("there are {bytes} additional bytes after the end")]
    Trailing {
        /// The number of additional bytes.
        bytes: usize,
    },
}

/// Smaller payloads are copied instead of keeping the read buffer of a link, which is four
/// times as large.
const SMALL_BYTES: usize = 64 << 10;

/// Reads fields from the start of a shared buffer. Byte strings share it.
pub struct Reader {
    rest: Bytes,
}

impl Reader {
    /// Reads from the start of `bytes`.
    pub fn new(bytes: Bytes) -> Self {
        Self { rest: bytes }
    }

    /// The number of bytes that are left.
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    fn need(&self, bytes: usize, what: &'static str) -> Result<(), DecodeError> {
        if self.rest.len() < bytes { Err(DecodeError::Short { what }) } else { Ok(()) }
    }

    /// One byte.
    pub fn u8(&mut self, what: &'static str) -> Result<u8, DecodeError> {
        self.need(1, what)?;
        Ok(self.rest.get_u8())
    }

    /// A byte that is 0 or 1.
    pub fn bool(&mut self, what: &'static str) -> Result<bool, DecodeError> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(DecodeError::Invalid { what, value: u64::from(other) }),
        }
    }

    /// Two bytes.
    pub(crate) fn u16(&mut self, what: &'static str) -> Result<u16, DecodeError> {
        self.need(2, what)?;
        Ok(self.rest.get_u16_le())
    }

    /// Four bytes.
    pub fn u32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        self.need(4, what)?;
        Ok(self.rest.get_u32_le())
    }

    /// Eight bytes.
    pub fn u64(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        self.need(8, what)?;
        Ok(self.rest.get_u64_le())
    }

    /// A term and an index.
    pub fn position(&mut self, what: &'static str) -> Result<Position, DecodeError> {
        Ok(Position { term: Term(self.u64(what)?), index: Index(self.u64(what)?) })
    }

    /// The number of items that need at least `each` bytes. A number that exceeds the
    /// remaining data is refused before memory is allocated.
    pub fn count(&mut self, each: usize, what: &'static str) -> Result<usize, DecodeError> {
        let count = self.u32(what)? as usize;
        if count.saturating_mul(each) > self.rest.len() {
            return Err(DecodeError::Invalid { what, value: count as u64 });
        }
        Ok(count)
    }

    /// Exactly `len` bytes, shared.
    pub(crate) fn take(&mut self, len: usize, what: &'static str) -> Result<Bytes, DecodeError> {
        self.need(len, what)?;
        Ok(self.rest.split_to(len))
    }

    /// A length followed by that many bytes, shared.
    pub fn bytes(&mut self, what: &'static str) -> Result<Bytes, DecodeError> {
        let len = self.u32(what)? as usize;
        self.take(len, what)
    }

    /// A membership.
    pub fn membership(&mut self, what: &'static str) -> Result<Membership, DecodeError> {
        let value = self.rest.len() as u64;
        let invalid = DecodeError::Invalid { what, value };
        read_membership(|| self.u64(what).ok()).ok_or(invalid)
    }

    /// All remaining bytes.
    pub fn rest(&mut self) -> Bytes {
        self.rest.split_to(self.rest.len())
    }

    /// Prepares for keeping the remaining bytes for long: a small rest is copied, so that it
    /// does not keep the whole buffer in memory.
    pub(crate) fn own_rest(&mut self) {
        if self.rest.len() < SMALL_BYTES {
            self.rest = Bytes::copy_from_slice(&self.rest);
        }
    }

    /// Fails if there are remaining bytes.
    pub fn end(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            bytes => Err(DecodeError::Trailing { bytes }),
        }
    }
}

/// Appends a term and an index.
pub fn put_position(out: &mut BytesMut, position: Position) {
    out.put_u64_le(position.term.0);
    out.put_u64_le(position.index.0);
}

/// Appends a membership in the format of [`Reader::membership`].
pub fn put_membership(out: &mut BytesMut, membership: &Membership) {
    for word in membership_words(membership) {
        out.put_u64_le(word);
    }
}

/// Appends the length and the bytes.
pub fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32_le(bytes.len() as u32);
    out.put_slice(bytes);
}
