//! Writes the tokens of MessagePack, and adds each token to the fingerprint.
//!
//! The hash takes the header of an array or a map after its elements, when their number is known. It
//! adds up the hashes of the entries of a map, so that their order does not matter: two members with the
//! same `HashMap` write different bytes.
//!
//! Members of one version compare these hashes, so a change here needs a new version of the protocol.

use super::error::Error;
use super::{NIL, SOME};
use crate::agenda::mix;

pub(super) struct Writer<'a> {
    out: Option<&'a mut Vec<u8>>,
    /// The length of the encoding so far, also without an output.
    pub(super) bytes: usize,
    /// The hash of the tokens so far. Inside of a map, it covers only the current entry.
    pub(super) hash: u64,
    purpose: Purpose,
    /// The number of `Some`s that have begun since the last token.
    pub(super) open_somes: u32,
}

/// The use of the hash.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    /// The hash leaves out texts and binaries.
    None,
    Fingerprint,
    /// The hash ignores the order of lists, and is quick for long texts.
    Reply,
}

/// The kinds of tokens, as the hash tells them apart.
#[derive(Clone, Copy)]
enum Kind {
    Nil = 1,
    Bool,
    Unsigned,
    Negative,
    Float32,
    Float64,
    /// Eight bytes of the text, the binary or the extension that follows.
    Chunk,
    Text,
    Binary,
    Extension,
    Array,
    Unordered,
    Map,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Container {
    Array,
    /// An array whose order does not matter.
    Set,
    Map,
}

/// The header of a container whose elements are being written.
#[derive(Clone, Copy)]
pub(super) struct Open {
    container: Container,
    /// The position of the header in the encoding, and the length that it has announced.
    pub(super) at: usize,
    length: u32,
    outer_hash: u64,
    /// The number of finished elements or entries, and the sum of their hashes if they have no order.
    count: usize,
    sum: u64,
}

impl<'a> Writer<'a> {
    pub(super) fn new(out: Option<&'a mut Vec<u8>>) -> Self {
        Self { out, bytes: 0, hash: 0, purpose: Purpose::Fingerprint, open_somes: 0 }
    }

    pub(super) fn without_fingerprint(self) -> Self {
        Self { purpose: Purpose::None, ..self }
    }

    pub(super) fn for_reply(self) -> Self {
        Self { purpose: Purpose::Reply, ..self }
    }

    /// The container for a list whose type has an order.
    #[inline]
    pub(super) fn list(&self) -> Container {
        if self.purpose == Purpose::Reply { Container::Set } else { Container::Array }
    }

    /// Removes all tokens from the output.
    pub(super) fn discard(self) {
        if let Some(out) = self.out {
            out.truncate(out.len() - self.bytes);
        }
    }

    #[inline]
    pub(super) fn nil(&mut self) {
        let somes = self.open_somes;
        for _ in 0..somes {
            self.put(&[SOME]);
        }
        self.put(&[NIL]);
        self.add(Kind::Nil, somes.into());
    }

    #[inline]
    pub(super) fn bool(&mut self, value: bool) {
        self.put(&[0xc2 + u8::from(value)]);
        self.add(Kind::Bool, value.into());
    }

    #[inline]
    pub(super) fn unsigned(&mut self, value: u64) {
        if value < 0x80 {
            self.put(&[value as u8]);
        } else {
            self.put_large(value);
        }
        self.add(Kind::Unsigned, value);
    }

    pub(super) fn signed(&mut self, value: i64) {
        match value {
            0.. => return self.unsigned(value as u64),
            -0x20..0 => self.put(&[value as u8]),
            -0x80..-0x20 => self.put(&[0xd0, value as u8]),
            -0x8000..-0x80 => self.put_after(0xd1, &(value as i16).to_be_bytes()),
            -0x8000_0000..-0x8000 => self.put_after(0xd2, &(value as i32).to_be_bytes()),
            _ => self.put_after(0xd3, &value.to_be_bytes()),
        }
        self.add(Kind::Negative, value as u64);
    }

    /// Processors differ in the bits of a NaN that they compute, so all NaNs have one hash.
    pub(super) fn float32(&mut self, value: f32) {
        self.put_after(0xca, &value.to_be_bytes());
        self.add(Kind::Float32, if value.is_nan() { u64::MAX } else { value.to_bits().into() });
    }

    pub(super) fn float64(&mut self, value: f64) {
        self.put_after(0xcb, &value.to_be_bytes());
        self.add(Kind::Float64, if value.is_nan() { u64::MAX } else { value.to_bits() });
    }

    #[inline]
    pub(super) fn text(&mut self, text: &str) -> Result<(), Error> {
        match checked(text.len())? {
            length @ 0..32 => self.put(&[0xa0 + length as u8]),
            length => self.put_number(0xd9, length),
        }
        self.content(Kind::Text, text.as_bytes());
        Ok(())
    }

    pub(super) fn binary(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.put_number(0xc4, checked(bytes.len())?);
        self.content(Kind::Binary, bytes);
        Ok(())
    }

    /// Writes a number of 128 bits as a binary. `header` is the one for a number whose highest bit is set.
    pub(super) fn wide(&mut self, bits: u128, header: &[u8]) {
        self.put(if bits.leading_zeros() == 0 { header } else { &[0xc4, 16] });
        self.content(Kind::Binary, &bits.to_be_bytes());
    }

    pub(super) fn extension(&mut self, tag: i8, bytes: &[u8]) -> Result<(), Error> {
        match checked(bytes.len())? {
            length @ (1 | 2 | 4 | 8 | 16) => self.put(&[0xd4 + length.ilog2() as u8]),
            length => self.put_number(0xc7, length),
        }
        self.put(&[tag as u8]);
        self.add(Kind::Chunk, tag as u64);
        self.content(Kind::Extension, bytes);
        Ok(())
    }

    /// Begins a container. [`Self::close`] corrects the header if `length` is not the true length.
    #[inline]
    pub(super) fn open(&mut self, container: Container, length: usize) -> Open {
        let (at, outer_hash, length) = (self.bytes, self.hash, length.try_into().unwrap_or(0));
        match header(container, length) {
            (header, 1) => self.put(&header[..1]),
            (header, bytes) => self.put(&header[..bytes]),
        }
        if container != Container::Array {
            self.hash = 0;
        }
        Open { container, at, length, outer_hash, count: 0, sum: 0 }
    }

    /// Ends an element of an array, or an entry of a map.
    #[inline]
    pub(super) fn end_element(&mut self, open: &mut Open) {
        open.count += 1;
        if open.container != Container::Array {
            open.sum = open.sum.wrapping_add(std::mem::take(&mut self.hash));
        }
    }

    #[inline]
    pub(super) fn close(&mut self, open: &Open) -> Result<(), Error> {
        let count = checked(open.count)?;
        if count != open.length {
            self.correct_header(open, count);
        }
        if open.container != Container::Array {
            self.hash = open.outer_hash;
            self.add(Kind::Unordered, open.sum);
        }
        let kind = if open.container == Container::Map { Kind::Map } else { Kind::Array };
        self.add(kind, count.into());
        Ok(())
    }

    fn correct_header(&mut self, open: &Open, count: u32) {
        let (_, old_bytes) = header(open.container, open.length);
        let (new, new_bytes) = header(open.container, count);
        if let Some(out) = &mut self.out {
            let at = out.len() - self.bytes + open.at;
            out.splice(at..at + old_bytes, new[..new_bytes].iter().copied());
        }
        self.bytes = self.bytes - old_bytes + new_bytes;
    }

    #[inline]
    fn content(&mut self, kind: Kind, bytes: &[u8]) {
        self.put(bytes);
        match self.purpose {
            Purpose::None => {}
            Purpose::Fingerprint => self.hash = with_bytes(self.hash, kind, bytes),
            Purpose::Reply => self.hash = with_bytes_at_once(self.hash, kind, bytes),
        }
    }

    fn put_large(&mut self, value: u64) {
        match u32::try_from(value) {
            Ok(value) => self.put_number(0xcc, value),
            Err(_) => self.put_after(0xcf, &value.to_be_bytes()),
        }
    }

    /// Writes a number in 1, 2 or 4 bytes. The markers of these three forms begin at `first_marker`.
    fn put_number(&mut self, first_marker: u8, number: u32) {
        match number {
            0..0x100 => self.put(&[first_marker, number as u8]),
            0x100..0x1_0000 => self.put_after(first_marker + 1, &(number as u16).to_be_bytes()),
            _ => self.put_after(first_marker + 2, &number.to_be_bytes()),
        }
    }

    #[inline]
    fn put_after(&mut self, marker: u8, bytes: &[u8]) {
        self.put(&[marker]);
        self.put(bytes);
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.open_somes = 0;
        self.bytes += bytes.len();
        if let Some(out) = &mut self.out {
            out.extend_from_slice(bytes);
        }
    }

    #[inline]
    fn add(&mut self, kind: Kind, word: u64) {
        self.hash = with_word(self.hash, kind, word);
    }
}

/// A hash of the name of a type.
#[inline]
pub(super) fn hash_of_name(name: &str) -> u64 {
    with_bytes(0, Kind::Text, name.as_bytes())
}

#[inline]
fn with_word(hash: u64, kind: Kind, word: u64) -> u64 {
    mix(hash.wrapping_add((kind as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)) ^ word)
}

#[inline]
fn with_bytes(mut hash: u64, kind: Kind, bytes: &[u8]) -> u64 {
    let (chunks, rest) = bytes.as_chunks();
    for chunk in chunks {
        hash = with_word(hash, Kind::Chunk, u64::from_le_bytes(*chunk));
    }
    // The leading 1 tells how many bytes the last word has.
    with_word(hash, kind, rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte)))
}

/// Like [`with_bytes`], but no chunk waits for the hash of the chunk before it.
#[inline]
fn with_bytes_at_once(hash: u64, kind: Kind, bytes: &[u8]) -> u64 {
    let (chunks, rest) = bytes.as_chunks();
    let mut sum = hash;
    let mut place = hash;
    for chunk in chunks {
        place = place.wrapping_add(0x9e37_79b9_7f4a_7c15);
        sum = sum.wrapping_add(mix(place ^ u64::from_le_bytes(*chunk)));
    }
    with_bytes(sum, kind, rest)
}

/// The header of a container, and how many of the five bytes it uses.
#[inline]
fn header(container: Container, length: u32) -> ([u8; 5], usize) {
    let (short, long) = if container == Container::Map { (0x80, 0xde) } else { (0x90, 0xdc) };
    let bytes = length.to_be_bytes();
    match length {
        0..16 => ([short + bytes[3], 0, 0, 0, 0], 1),
        16..0x1_0000 => ([long, bytes[2], bytes[3], 0, 0], 3),
        _ => ([long + 1, bytes[0], bytes[1], bytes[2], bytes[3]], 5),
    }
}

#[inline]
fn checked(length: usize) -> Result<u32, Error> {
    length.try_into().map_err(|_| Error::new(format_args!("a length of {length} exceeds 32 bits")))
}
