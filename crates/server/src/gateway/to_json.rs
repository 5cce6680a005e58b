//! Protobuf to JSON, in the form of etcd's gateway: names of the `.proto` files, 64-bit numbers as
//! strings, and no fields with default values.
//!
//! An encoded message already lacks such fields, so it is converted field by field.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless_api::descriptor::{Field, Kind, Label, Message, Scalar};
use prost::encoding::{WireType, decode_key, decode_varint};
use std::fmt::Write as _;

/// The bytes are not an encoded message of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

impl From<prost::DecodeError> for Malformed {
    fn from(_: prost::DecodeError) -> Self {
        Self
    }
}

/// Appends an encoded message as a JSON object. The elements of each list must follow each other, as
/// all encoders write them.
pub(crate) fn to_json(
    message: &Message,
    mut bytes: &[u8],
    out: &mut String,
) -> Result<(), Malformed> {
    out.push('{');
    let mut previous: Option<&Field> = None;
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes)?;
        let value = Value::read(wire_type, &mut bytes)?;
        // Fields that etcd does not have are left out.
        let Some(field) = message.by_number(number) else { continue };
        if previous.is_some_and(|previous| previous.number == number) {
            out.push(',');
        } else {
            if let Some(previous) = previous {
                end_field(previous, out);
                out.push(',');
            }
            let _ = write!(out, "\"{}\":", field.name);
            if field.label == Label::Repeated {
                out.push('[');
            }
        }
        value.write(field, out)?;
        previous = Some(field);
    }
    if let Some(previous) = previous {
        end_field(previous, out);
    }
    out.push('}');
    Ok(())
}

fn end_field(field: &Field, out: &mut String) {
    if field.label == Label::Repeated {
        out.push(']');
    }
}

/// An encoded value.
enum Value<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    fn read(wire_type: WireType, bytes: &mut &'a [u8]) -> Result<Self, Malformed> {
        match wire_type {
            WireType::Varint => Ok(Self::Varint(decode_varint(bytes)?)),
            WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(bytes)?).map_err(|_| Malformed)?;
                let (value, rest) = bytes.split_at_checked(length).ok_or(Malformed)?;
                *bytes = rest;
                Ok(Self::Bytes(value))
            }
            // etcd's messages have no such fields.
            _ => Err(Malformed),
        }
    }

    fn write(self, field: &Field, out: &mut String) -> Result<(), Malformed> {
        match (&field.kind, self) {
            (Kind::Scalar(scalar), Self::Varint(value)) => write_scalar(*scalar, value, out),
            // Lists of scalars are packed into one value.
            (Kind::Scalar(scalar), Self::Bytes(mut packed)) => {
                let mut separator = "";
                while !packed.is_empty() {
                    out.push_str(separator);
                    separator = ",";
                    write_scalar(*scalar, decode_varint(&mut packed)?, out);
                }
            }
            (Kind::String, Self::Bytes(text)) => {
                let text = std::str::from_utf8(text).map_err(|_| Malformed)?;
                out.push_str(&serde_json::Value::from(text).to_string());
            }
            (Kind::Bytes, Self::Bytes(bytes)) => {
                out.push('"');
                STANDARD.encode_string(bytes, out);
                out.push('"');
            }
            (Kind::Message(message), Self::Bytes(bytes)) => to_json(message, bytes, out)?,
            (Kind::String | Kind::Bytes | Kind::Message(_), Self::Varint(_)) => {
                return Err(Malformed);
            }
        }
        Ok(())
    }
}

fn write_scalar(scalar: Scalar, value: u64, out: &mut String) {
    let _ = match scalar {
        Scalar::Bool => write!(out, "{}", value != 0),
        Scalar::Int64 => write!(out, "\"{}\"", value as i64),
        Scalar::Uint64 => write!(out, "\"{value}\""),
        Scalar::Uint32 => write!(out, "{}", value as u32),
        Scalar::Enum(names) => match usize::try_from(value).ok().and_then(|n| names.get(n)) {
            Some(name) => write!(out, "\"{name}\""),
            None => write!(out, "{}", value as i32),
        },
    };
}
