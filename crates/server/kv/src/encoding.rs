//! The encoding of commands, replies and snapshots. Lengths are checked against the available
//! data.
//!
//! Integers are LEB128, signed ones with zigzag encoding. Byte strings are preceded by their
//! length.

use bytes::Bytes;

/// Why bytes could not be decoded. `offset` is where the error was detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The data ends too early, or a length exceeds it.
    #[error("the data ends too early at byte {offset}")]
    Truncated {
        /// Where the missing data would start.
        offset: usize,
    },
    /// A number has too many bytes.
    #[error("a number before byte {offset} is too long")]
    Overlong {
        /// The offset after the number.
        offset: usize,
    },
    /// An unknown value.
    #[error("unknown {what} before byte {offset}")]
    Unknown {
        /// The offset after the value.
        offset: usize,
        /// The meaning of the value.
        what: &'static str,
    },
    /// Transactions are nested too deeply.
    #[error("transactions are nested too deeply at byte {offset}")]
    TooDeep {
        /// The offset of the transaction.
        offset: usize,
    },
    /// There is data after the end.
    #[error("unexpected data from byte {offset} on")]
    Trailing {
        /// Where it starts.
        offset: usize,
    },
    /// The data has a newer format than this program supports.
    #[error(
        "the data has format {found}, but this version reads formats up to {known}: use a newer \
         version"
    )]
    NewerVersion {
        /// The format of the data.
        found: u8,
        /// The newest supported format.
        known: u8,
    },
}

/// Appends a number.
pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads a number at `at` and advances it. `None` if the data ends too early or the number is
/// too long.
#[inline(always)]
#[expect(clippy::inline_always, reason = "every access to a record reads three numbers")]
pub(crate) fn get_varint(bytes: &[u8], at: &mut usize) -> Option<u64> {
    let first = *bytes.get(*at)?;
    if first < 0x80 {
        *at += 1;
        return Some(first.into());
    }
    let mut value = u64::from(first & 0x7f);
    for position in 1..10 {
        let byte = *bytes.get(*at + position)?;
        if position == 9 && byte > 1 {
            return None;
        }
        value |= u64::from(byte & 0x7f) << (7 * position);
        if byte < 0x80 {
            *at += position + 1;
            return Some(value);
        }
    }
    None
}

pub(crate) fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

pub(crate) fn unzigzag(value: u64) -> i64 {
    (value >> 1) as i64 ^ -((value & 1) as i64)
}

/// Encodes a message.
pub(crate) struct Encoder(Vec<u8>);

impl Encoder {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self(Vec::with_capacity(bytes))
    }

    pub(crate) fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    /// Encodes eight flags as a byte, the first one in the lowest bit.
    pub(crate) fn flags(&mut self, flags: [bool; 8]) {
        let byte = flags.iter().rev().fold(0, |byte, flag| byte << 1 | u8::from(*flag));
        self.0.push(byte);
    }

    pub(crate) fn i64(&mut self, value: i64) {
        put_varint(&mut self.0, zigzag(value));
    }

    pub(crate) fn u64(&mut self, value: u64) {
        put_varint(&mut self.0, value);
    }

    pub(crate) fn count(&mut self, value: usize) {
        put_varint(&mut self.0, value as u64);
    }

    pub(crate) fn bytes(&mut self, value: &[u8]) {
        self.count(value.len());
        self.0.extend_from_slice(value);
    }

    pub(crate) fn text(&mut self, value: &str) {
        self.bytes(value.as_bytes());
    }

    pub(crate) fn finish(self) -> Bytes {
        self.0.into()
    }
}

/// Decodes a message.
pub(crate) struct Decoder<'a> {
    input: &'a Bytes,
    at: usize,
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(input: &'a Bytes) -> Self {
        Self { input, at: 0 }
    }

    pub(crate) fn version(&mut self, known: u8) -> Result<(), DecodeError> {
        match self.u8()? {
            0 => Err(self.unknown("format")),
            found if found > known => Err(DecodeError::NewerVersion { found, known }),
            _ => Ok(()),
        }
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        let byte = *self.input.get(self.at).ok_or(DecodeError::Truncated { offset: self.at })?;
        self.at += 1;
        Ok(byte)
    }

    pub(crate) fn bool(&mut self) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(self.unknown("boolean value")),
        }
    }

    /// Decodes eight flags, of which only those in `known` may be set.
    pub(crate) fn flags(&mut self, known: u8) -> Result<[bool; 8], DecodeError> {
        let byte = self.u8()?;
        if byte & !known != 0 {
            return Err(self.unknown("flag"));
        }
        Ok(std::array::from_fn(|bit| byte >> bit & 1 == 1))
    }

    fn varint(&mut self) -> Result<u64, DecodeError> {
        get_varint(self.input, &mut self.at).ok_or_else(|| {
            if self.input.len() - self.at < 10 {
                DecodeError::Truncated { offset: self.input.len() }
            } else {
                DecodeError::Overlong { offset: self.at + 10 }
            }
        })
    }

    pub(crate) fn i64(&mut self) -> Result<i64, DecodeError> {
        self.varint().map(unzigzag)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        self.varint()
    }

    /// Decodes a byte string, which shares the buffer of the message.
    pub(crate) fn bytes(&mut self) -> Result<Bytes, DecodeError> {
        let length = self.varint()?;
        let rest = self.input.len() - self.at;
        if length > rest as u64 {
            return Err(DecodeError::Truncated { offset: self.input.len() });
        }
        let until = self.at + length as usize;
        let bytes = self.input.slice(self.at..until);
        self.at = until;
        Ok(bytes)
    }

    /// Decodes a copy of a text.
    pub(crate) fn text(&mut self) -> Result<String, DecodeError> {
        let bytes = self.bytes()?;
        String::from_utf8(bytes.to_vec()).map_err(|_| self.unknown("encoding of a text"))
    }

    /// Decodes a count and that many items. Memory is allocated while they are decoded, not by
    /// the count.
    pub(crate) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.varint()?;
        if count > (self.input.len() - self.at) as u64 {
            return Err(DecodeError::Truncated { offset: self.input.len() });
        }
        let mut items = Vec::with_capacity((count as usize).min(64));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub(crate) fn end(&self) -> Result<(), DecodeError> {
        if self.at == self.input.len() {
            Ok(())
        } else {
            Err(DecodeError::Trailing { offset: self.at })
        }
    }

    pub(crate) fn unknown(&self, what: &'static str) -> DecodeError {
        DecodeError::Unknown { offset: self.at, what }
    }

    pub(crate) fn too_deep(&self) -> DecodeError {
        DecodeError::TooDeep { offset: self.at }
    }
}
