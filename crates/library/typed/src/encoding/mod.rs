//! Values as bytes: MessagePack with the names of fields and variants, so that a log outlives changes
//! of their order. Types such as addresses have the form that they have in JSON, because serde expects
//! that form inside of `flatten` and `tag`. The format is in `docs/contributors/typed-format.md`.
//!
//! One encoder writes a value and computes its fingerprint, so both describe the same tokens. `stored.rs` decodes the
//! values of other programs, and `kept.rs` checks the result.

mod decoder;
mod encoder;
mod error;
mod kept;
mod layout;
mod pairing;
mod prefetch;
mod reader;
mod stored;
mod writer;

use crate::error::CallError;
use crate::failures::EncodingError;
use decoder::{Decoder, Mode};
use encoder::Encoder;
use error::short_name;
pub(crate) use error::{Field, Loss};
use layout::Layout;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::mem::discriminant;
pub(crate) use stored::{
    Source, Undecodable, decode_command, decode_own_command, decode_stored, encode_state,
};
use writer::Writer;

/// The deepest nesting in a request, and in a state, which may contain requests. Encoding and decoding
/// are recursive.
const REQUEST_LEVELS_MAX: u32 = 100;
const STORED_LEVELS_MAX: u32 = 250;

const NIL: u8 = 0xc0;
/// The prefix of a `Some` whose content begins with nil or with this prefix. MessagePack does not use
/// this byte.
const SOME: u8 = 0xc1;
/// The markers of a negative `i128`, and of a `u128` above all values of `i128`. Both would otherwise have the same bytes. For other
/// decoders, these are binaries with a needlessly long header.
const NEGATIVE_WIDE: u8 = 0xc5;
const LARGE_WIDE: u8 = 0xc6;
/// The name of the newtype struct that stands for an extension type of MessagePack, by convention.
const EXTENSION: &str = "_ExtStruct";

/// Two hashes of a value, and its size. A value that survives encoding and decoding keeps them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The [`fingerprint`] of the value.
    pub fingerprint: u64,
    /// A hash of the types that serde showed, in any order. It tells `5_u8` from `5_u64`.
    types: u64,
    /// The length of the encoding.
    pub(crate) bytes: usize,
}

/// Appends `value` to `out`. After an error, `out` is unchanged.
pub fn encode(value: &impl Serialize, out: &mut Vec<u8>) -> Result<(), EncodingError> {
    run(value, Writer::new(Some(out)).without_fingerprint(), STORED_LEVELS_MAX).map(drop)
}

/// Like [`encode`]. Returns a hash of the reply that does not depend on the order of any list, because a reply often
/// lists the keys of a `HashMap`.
pub(crate) fn encode_reply(
    reply: &impl Serialize,
    out: &mut Vec<u8>,
) -> Result<u64, EncodingError> {
    run(reply, Writer::new(Some(out)).for_reply(), STORED_LEVELS_MAX).map(|it| it.fingerprint)
}

/// The result of [`encode_reply`], without the encoding.
pub(crate) fn hash_of_reply(reply: &impl Serialize) -> Result<u64, EncodingError> {
    run(reply, Writer::new(None).for_reply(), STORED_LEVELS_MAX).map(|it| it.fingerprint)
}

/// Appends `value` to `out`, unless it would be decoded as another value or not at all. The order of
/// its parts may change.
pub fn encode_checked<T: Serialize + DeserializeOwned>(
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), EncodingError> {
    encode_checked_within(value, out, STORED_LEVELS_MAX).map(drop)
}

/// Appends a command or a query, unless it would be decoded as another value or not at all.
pub fn encode_request<T: Serialize + DeserializeOwned>(
    request: &T,
    out: &mut Vec<u8>,
) -> Result<(), CallError> {
    encode_and_decode_request(request, out).map(drop)
}

/// Like [`encode_request`]. Also returns the request as a member decodes it.
pub(crate) fn encode_and_decode_request<T: Serialize + DeserializeOwned>(
    request: &T,
    out: &mut Vec<u8>,
) -> Result<T, CallError> {
    encode_checked_within(request, out, REQUEST_LEVELS_MAX)
        .map_err(|EncodingError(why)| CallError::Invalid(why))
}

/// The summary of `value`. Fails if the value cannot be encoded.
pub fn summarize(value: &impl Serialize) -> Result<Summary, EncodingError> {
    run(value, Writer::new(None), STORED_LEVELS_MAX)
}

/// A hash of the encoding of `value`, apart from the order in maps and hash sets and the bits of a NaN.
/// Fails if the value cannot be encoded.
pub fn fingerprint<T: Serialize + ?Sized>(value: &T) -> Result<u64, EncodingError> {
    run(value, Writer::new(None), STORED_LEVELS_MAX).map(|summary| summary.fingerprint)
}

/// Decodes a value, and skips the fields that its type does not have. Ignores trailing bytes.
pub fn decode_tolerantly<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    Decoder::new(bytes, Mode::Tolerant, STORED_LEVELS_MAX).decode()
}

/// Decodes a value. A field that its type does not have is an error, because a program that has it
/// would act on it. Ignores trailing bytes.
pub fn decode_strictly<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    Decoder::new(bytes, Mode::Strict, STORED_LEVELS_MAX).decode()
}

/// Decodes a command or a query from outside. Refuses trailing bytes.
pub fn decode_request<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    let mut decoder = Decoder::new(bytes, Mode::Request, REQUEST_LEVELS_MAX);
    let request = decoder.decode().map_err(|EncodingError(why)| CallError::Invalid(why))?;
    match decoder.reader.rest.len() {
        0 => Ok(request),
        bytes => Err(CallError::Invalid(format!("the value has trailing bytes ({bytes})"))),
    }
}

/// Shortens a message that quotes input, and escapes its control characters.
pub(crate) fn printable(message: &str) -> String {
    let mut text = String::new();
    for character in message.chars().take(400) {
        if character.is_control() {
            text.extend(character.escape_default());
        } else {
            text.push(character);
        }
    }
    text
}

fn run<T: Serialize + ?Sized>(
    value: &T,
    writer: Writer<'_>,
    levels: u32,
) -> Result<Summary, EncodingError> {
    run_with(value, writer, levels, &mut Layout::default())
}

fn run_with<'a, T: Serialize + ?Sized>(
    value: &T,
    writer: Writer<'a>,
    levels: u32,
    layout: &'a mut Layout,
) -> Result<Summary, EncodingError> {
    let mut encoder = Encoder::new(writer, levels, layout);
    match value.serialize(&mut encoder) {
        Ok(()) => Ok(encoder.summary()),
        Err(error) => {
            encoder.writer.discard();
            Err(EncodingError(error.of_encoding(type_name::<T>(), levels)))
        }
    }
}

fn encode_checked_within<T: Serialize + DeserializeOwned>(
    value: &T,
    out: &mut Vec<u8>,
    levels: u32,
) -> Result<T, EncodingError> {
    let from = out.len();
    let written = run(value, Writer::new(Some(out)), levels)?;
    let decoded = Decoder::new(&out[from..], Mode::Request, levels).decode::<T>();
    // A collection in hash order may be written as a list, which then has another order.
    let is_reordered = |decoded: &T| {
        let [mut first, mut second] = [out[from..].to_vec(), Vec::new()];
        let _ = encode(decoded, &mut second);
        first.sort_unstable();
        second.sort_unstable();
        first == second
    };
    // Serde does not show the variant of an untagged enum, so the outermost one is compared directly.
    let problem = match decoded.and_then(|decoded| Ok((summarize(&decoded)?, decoded))) {
        Ok((read, decoded))
            if discriminant(&decoded) == discriminant(value)
                && (read == written || read.types == written.types && is_reordered(&decoded)) =>
        {
            return Ok(decoded);
        }
        Ok(_) => "would be decoded as another value".to_owned(),
        Err(why) => format!("cannot be decoded from its own encoding ({why})"),
    };
    out.truncate(from);
    Err(EncodingError(format!(
        "`{}` {problem}: make its `Deserialize` read what its `Serialize` writes (check `untagged`, \
         `tag`, `flatten` and `skip_serializing_if`)",
        short_name(type_name::<T>())
    )))
}
