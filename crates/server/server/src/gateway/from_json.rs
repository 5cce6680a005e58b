//! JSON to protobuf.
//!
//! It accepts what etcd's gateway accepts (protobuf's JSON mapping): 64-bit numbers also as strings,
//! both alphabets of base64 with and without padding, values of enums by name or number, both names of
//! a field, and `null` for a field that is not set. Unknown fields and unknown names of values are ignored.

use super::numbers::{integer, with_plain_integers};
use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use driftless_etcd_api::descriptor::{Field, Kind, Label, Message, Scalar};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{
    DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};
use std::fmt;

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, LENIENT);
const BASE64_URL: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, LENIENT);

/// Converts a JSON object to an encoded message.
pub(crate) fn to_protobuf(message: &'static Message, json: &[u8]) -> serde_json::Result<Vec<u8>> {
    // Other notations of integers are rare.
    convert(message, json).or_else(|error| match with_plain_integers(json) {
        plain if plain == json => Err(error),
        plain => convert(message, &plain),
    })
}

fn convert(message: &'static Message, json: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    Object { message, out: &mut out }.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(out)
}

/// Reads a JSON object, and writes its fields.
struct Object<'a> {
    message: &'static Message,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for Object<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        // One bit for each field of the message.
        let mut seen = 0_u64;
        let mut has_oneof = false;
        while let Some(position) = map.next_key_seed(FieldName(self.message))? {
            let Some(position) = position else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let field = &self.message.fields[position];
            if seen & 1 << position != 0 {
                return Err(A::Error::custom(format_args!("duplicate field {}", field.name)));
            }
            seen |= 1 << position;
            let is_set = map.next_value_seed(FieldValue { field, out: self.out })?;
            if is_set && field.label == Label::Oneof && std::mem::replace(&mut has_oneof, true) {
                return Err(A::Error::custom(format_args!(
                    "{} cannot be combined with an earlier field",
                    field.name
                )));
            }
        }
        Ok(())
    }
}

/// Reads the name of a field. Returns its position in the message, or `None` if it is unknown.
struct FieldName(&'static Message);

impl<'de> DeserializeSeed<'de> for FieldName {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.position(name))
    }
}

/// Reads the value of a field, which may be a list. Returns false for `null`.
struct FieldValue<'a> {
    field: &'static Field,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for FieldValue<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for FieldValue<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list for {}", self.field.name)
    }

    fn visit_none<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        if self.field.label == Label::Repeated {
            return deserializer.deserialize_seq(self);
        }
        Element { field: self.field, out: self.out }.deserialize(deserializer)?;
        Ok(true)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<bool, A::Error> {
        while list.next_element_seed(Element { field: self.field, out: self.out })?.is_some() {}
        Ok(true)
    }
}

/// Reads a single value, and writes it with the number of its field.
struct Element<'a> {
    field: &'static Field,
    out: &'a mut Vec<u8>,
}

impl<'de> DeserializeSeed<'de> for Element<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let Kind::Message(message) = self.field.kind else {
            return deserializer.deserialize_any(self);
        };
        // Its length precedes it, so it needs a buffer of its own.
        let mut nested = Vec::new();
        Object { message, out: &mut nested }.deserialize(deserializer)?;
        self.put_bytes(&nested);
        Ok(())
    }
}

impl Visitor<'_> for Element<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.field.kind {
            Kind::Scalar(Scalar::Bool) => "true or false",
            Kind::Scalar(Scalar::Int64 | Scalar::Uint64 | Scalar::Uint32) => "an integer",
            Kind::Scalar(Scalar::Enum(_)) => "the name or number of a value",
            Kind::String => "a string",
            Kind::Bytes => "a string in base64",
            Kind::Message(_) => "an object",
        };
        write!(f, "{kind} for {}", self.field.name)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        let Kind::Scalar(Scalar::Bool) = self.field.kind else {
            return Err(E::invalid_type(Unexpected::Bool(value), &self));
        };
        self.put_varint(value.into());
        Ok(())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.put_integer(Some(value.into()), Unexpected::Signed(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.put_integer(Some(value.into()), Unexpected::Unsigned(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.put_integer(None, Unexpected::Float(value))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        match self.field.kind {
            Kind::String => self.put_bytes(text.as_bytes()),
            Kind::Bytes => match decode_base64(text) {
                Some(bytes) => self.put_bytes(&bytes),
                None => return Err(E::invalid_value(Unexpected::Str(text), &self)),
            },
            Kind::Scalar(Scalar::Enum(names)) => {
                if let Some(number) = names.iter().position(|name| *name == text) {
                    self.put_varint(number as u64);
                }
            }
            Kind::Scalar(_) => {
                return self.put_integer(integer(text), Unexpected::Str(text));
            }
            Kind::Message(_) => return Err(E::invalid_type(Unexpected::Str(text), &self)),
        }
        Ok(())
    }
}

impl Element<'_> {
    /// Writes an integer if there is one and the field can hold it. `found` is what the client sent.
    fn put_integer<E: Error>(self, integer: Option<i128>, found: Unexpected<'_>) -> Result<(), E> {
        match integer.and_then(|integer| encoded(&self.field.kind, integer)) {
            Some(varint) => {
                self.put_varint(varint);
                Ok(())
            }
            None => Err(E::invalid_value(found, &self)),
        }
    }

    fn put_varint(self, value: u64) {
        encode_key(self.field.number, WireType::Varint, self.out);
        encode_varint(value, self.out);
    }

    fn put_bytes(self, bytes: &[u8]) {
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        encode_varint(bytes.len() as u64, self.out);
        self.out.extend_from_slice(bytes);
    }
}

/// The encoded form of an integer; `None` if it is outside of the range of the field.
fn encoded(kind: &Kind, integer: i128) -> Option<u64> {
    let Kind::Scalar(scalar) = kind else { return None };
    match scalar {
        Scalar::Bool => None,
        Scalar::Int64 => i64::try_from(integer).ok().map(|integer| integer as u64),
        Scalar::Uint64 => u64::try_from(integer).ok(),
        Scalar::Uint32 => u32::try_from(integer).ok().map(u64::from),
        // Negative values are encoded with 64 bits.
        Scalar::Enum(_) => i32::try_from(integer).ok().map(|value| i64::from(value) as u64),
    }
}

/// Decodes base64, which may contain line breaks.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let engine = if text.contains(['-', '_']) { BASE64_URL } else { BASE64 };
    if text.contains(['\r', '\n']) {
        return engine.decode(text.replace(['\r', '\n'], "")).ok();
    }
    engine.decode(text).ok()
}
