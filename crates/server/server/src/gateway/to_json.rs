//! Protobuf to JSON, in the form of etcd's gateway: names of the `.proto` files, 64-bit numbers as
//! strings, and no fields with default values.
//!
//! An encoded message already lacks such fields, so it is converted field by field. It may arrive in pieces of any
//! size, and only a number or a text is ever kept from one piece to the next.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless_etcd_api::descriptor::{Field, Kind, Label, Message, Scalar};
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

/// Appends an encoded message as a JSON object.
pub(crate) fn to_json(
    message: &'static Message,
    bytes: &[u8],
    out: &mut String,
) -> Result<(), Malformed> {
    JsonWriter::begin(message, bytes.len(), out).write(bytes, out)
}

/// Converts one message. The elements of each list must follow each other, as all encoders write them.
pub(crate) struct JsonWriter {
    /// The objects that are not closed, the outermost first.
    objects: Vec<Object>,
    /// The bytes of the whole message that are not converted.
    bytes_left: usize,
    /// The part of them that belongs to a field of bytes which has begun.
    base64_left: usize,
    /// The end of the last piece, which could not be converted without the next one.
    kept: Vec<u8>,
}

struct Object {
    message: &'static Message,
    /// [`JsonWriter::bytes_left`] at its end.
    ends_at: usize,
    previous: Option<&'static Field>,
}

impl JsonWriter {
    /// Begins a message of this length.
    pub(crate) fn begin(message: &'static Message, bytes: usize, out: &mut String) -> Self {
        out.push('{');
        let objects = vec![Object { message, ends_at: 0, previous: None }];
        Self { objects, bytes_left: bytes, base64_left: 0, kept: Vec::new() }
    }

    /// Converts the next piece of the message.
    pub(crate) fn write(&mut self, piece: &[u8], out: &mut String) -> Result<(), Malformed> {
        let mut joined = std::mem::take(&mut self.kept);
        let mut input = piece;
        if !joined.is_empty() {
            joined.extend_from_slice(piece);
            input = &joined;
        }
        let is_last = input.len() >= self.bytes_left;
        loop {
            self.close_objects(out);
            let Some(object) = self.objects.last() else { break };
            let own_bytes = self.bytes_left - object.ends_at;
            let own = &input[..own_bytes.min(input.len())];
            let used = if self.base64_left > 0 {
                self.write_base64(own, out)
            } else {
                self.write_field(own, own_bytes, out)?
            };
            if used == 0 {
                break;
            }
            input = &input[used..];
            self.bytes_left -= used;
        }
        self.kept = input.to_vec();
        if is_last && !self.objects.is_empty() { Err(Malformed) } else { Ok(()) }
    }

    fn close_objects(&mut self, out: &mut String) {
        while let Some(object) = self.objects.pop_if(|object| object.ends_at == self.bytes_left) {
            object.end_field(out);
            out.push('}');
        }
    }

    /// Returns how much of `input` it has converted.
    fn write_base64(&mut self, input: &[u8], out: &mut String) -> usize {
        let is_complete = input.len() >= self.base64_left;
        let used = if is_complete { self.base64_left } else { input.len() / 3 * 3 };
        STANDARD.encode_string(&input[..used], out);
        self.base64_left -= used;
        if is_complete {
            out.push('"');
        }
        used
    }

    /// Converts the next field, or only begins it if it is a message or bytes. Its object has `own_bytes` left.
    /// Returns how much of `input` it has used: nothing if more is needed.
    fn write_field(
        &mut self,
        input: &[u8],
        own_bytes: usize,
        out: &mut String,
    ) -> Result<usize, Malformed> {
        let mut rest = input;
        let Ok((number, wire_type)) = decode_key(&mut rest) else { return Ok(0) };
        let Ok(value) = decode_varint(&mut rest) else { return Ok(0) };
        let head_bytes = input.len() - rest.len();
        let length = match wire_type {
            WireType::Varint => 0,
            WireType::LengthDelimited if value <= (own_bytes - head_bytes) as u64 => value as usize,
            // etcd's messages have no other types.
            _ => return Err(Malformed),
        };
        let object = self.objects.last_mut().expect("a field is in an object");
        let field = object.message.by_number(number);
        let is_long = field.is_some_and(|it| matches!(it.kind, Kind::Bytes | Kind::Message(_)));
        let Some(content) = rest.get(..if is_long { 0 } else { length }) else { return Ok(0) };
        // Fields that etcd does not have are left out.
        let Some(field) = field else { return Ok(head_bytes + length) };
        object.begin_field(field, out);
        match (&field.kind, wire_type) {
            (Kind::Scalar(scalar), WireType::Varint) => write_scalar(*scalar, value, out),
            (_, WireType::Varint) => return Err(Malformed),
            (Kind::Scalar(scalar), _) => write_packed(*scalar, content, out)?,
            (Kind::String, _) => {
                let text = std::str::from_utf8(content).map_err(|_| Malformed)?;
                out.push_str(&serde_json::Value::from(text).to_string());
            }
            (Kind::Bytes, _) => {
                out.push_str(if length == 0 { "\"\"" } else { "\"" });
                self.base64_left = length;
            }
            (Kind::Message(message), _) => {
                out.push('{');
                let ends_at = self.bytes_left - head_bytes - length;
                self.objects.push(Object { message, ends_at, previous: None });
            }
        }
        Ok(head_bytes + content.len())
    }
}

impl Object {
    /// Writes what precedes a value of this field.
    fn begin_field(&mut self, field: &'static Field, out: &mut String) {
        if self.previous.is_some_and(|previous| previous.number == field.number) {
            return out.push(',');
        }
        if self.previous.is_some() {
            self.end_field(out);
            out.push(',');
        }
        let _ = write!(out, "\"{}\":", field.name);
        if field.label == Label::Repeated {
            out.push('[');
        }
        self.previous = Some(field);
    }

    fn end_field(&self, out: &mut String) {
        if self.previous.is_some_and(|field| field.label == Label::Repeated) {
            out.push(']');
        }
    }
}

/// Lists of scalars are packed into one value.
fn write_packed(scalar: Scalar, mut packed: &[u8], out: &mut String) -> Result<(), Malformed> {
    let mut separator = "";
    while !packed.is_empty() {
        out.push_str(separator);
        separator = ",";
        write_scalar(scalar, decode_varint(&mut packed)?, out);
    }
    Ok(())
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
