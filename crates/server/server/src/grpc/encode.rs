//! Protobuf messages in gRPC frames.

use bytes::{Bytes, BytesMut};
use driftless_http2::grpc::{PREFIX_BYTES, put_prefix};
use prost::Message;

/// A message in its frame, in one buffer of the right size.
pub fn encode(message: &impl Message) -> Bytes {
    frame_parts(message, &[])
}

/// A message in its frame, followed by fields of the message that are already encoded.
pub(crate) fn frame_parts(message: &impl Message, fields: &[Bytes]) -> Bytes {
    let mut frame = BytesMut::new();
    put_frame(&mut frame, message, fields);
    frame.freeze()
}

/// Appends a message in its frame, followed by fields of it that are already encoded.
pub(crate) fn put_frame(out: &mut BytesMut, message: &impl Message, fields: &[Bytes]) {
    let length = message.encoded_len() + fields.iter().map(Bytes::len).sum::<usize>();
    out.reserve(PREFIX_BYTES + length);
    put_prefix(out, length);
    message
        .encode(out)
        .expect("the buffer has room: the length was just computed from the same message");
    for field in fields {
        out.extend_from_slice(field);
    }
}
