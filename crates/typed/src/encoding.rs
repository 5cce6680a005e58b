//! Values as bytes: MessagePack with the names of fields and variants, so that a log outlives changes
//! of their order. Types such as addresses have the form that they have in JSON, because serde expects
//! that form inside of `flatten` and `tag`.

use crate::error::CallError;
use crate::fingerprint::fingerprint;
use crate::strict::Strict;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::Cell;

/// The deepest nesting in a request, and in a state, which may contain requests. Decoding is recursive.
const REQUEST_LEVELS_MAX: u32 = 100;
const STORED_LEVELS_MAX: u32 = 250;

/// Appends `value` to `out`.
pub fn encode(value: &impl Serialize, out: &mut Vec<u8>) -> Result<(), String> {
    let encoder = &mut rmp_serde::Serializer::new(out).with_struct_map().with_human_readable();
    value.serialize(encoder).map_err(|error| error.to_string())
}

/// Appends a command or a query, unless it would be decoded as another one.
pub fn encode_request(request: &impl Serialize, out: &mut Vec<u8>) -> Result<(), CallError> {
    fingerprint(request).and_then(|_| encode(request, out)).map_err(CallError::Invalid)
}

/// Decodes a value, and skips the fields that its type does not have.
pub fn decode_tolerantly<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    let decoder = &mut rmp_serde::Deserializer::from_read_ref(bytes).with_human_readable();
    T::deserialize(decoder).map_err(|error| printable(&error.to_string()))
}

/// Decodes a value. A field that its type does not have is an error, because a program that has it
/// would act on it.
pub(crate) fn decode_strictly<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    decode_within(bytes, STORED_LEVELS_MAX)
}

/// Decodes a command or a query from outside.
pub fn decode_request<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    decode_within(bytes, REQUEST_LEVELS_MAX).map_err(CallError::Invalid)
}

fn decode_within<T: DeserializeOwned>(bytes: &[u8], levels: u32) -> Result<T, String> {
    let decoder = &mut rmp_serde::Deserializer::from_read_ref(bytes).with_human_readable();
    let decoded = T::deserialize(Strict::new(decoder, levels, &Cell::new("")));
    decoded.map_err(|error| printable(&error.to_string()))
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
