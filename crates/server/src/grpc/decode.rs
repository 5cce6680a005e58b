//! Messages out of their frames, for programs that use this package as a library.

use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_http2::grpc::{self, Encoding, MessageFormat, PREFIX_BYTES};

/// The largest message that a client may send by default: etcd's 1.5 MiB for a request, and 512 KiB
/// for what surrounds it.
pub const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// How much larger than its request a message may be: as in etcd.
pub(crate) const OVERHEAD_BYTES_MAX: usize = 512 << 10;

/// Messages without compression, of up to [`MESSAGE_BYTES_MAX`].
fn plain() -> MessageFormat {
    MessageFormat::new(Encoding::Identity, MESSAGE_BYTES_MAX)
}

/// Splits the body of a request into its messages, however it is cut into pieces.
#[derive(Debug)]
pub struct MessageBuffer(grpc::MessageBuffer);

impl Default for MessageBuffer {
    fn default() -> Self {
        Self(grpc::MessageBuffer::new(plain()))
    }
}

impl MessageBuffer {
    /// Adds the next piece. Call [`Self::next_message`] until it returns `None` before the next
    /// piece.
    pub fn push(&mut self, piece: Bytes) {
        self.0.push(piece);
    }

    /// The next complete message, if there is one.
    pub fn next_message(&mut self) -> Result<Option<Bytes>, Status> {
        Ok(self.0.next_message()?)
    }

    /// Whether a message has begun and is not complete.
    pub fn is_mid_message(&self) -> bool {
        self.0.is_mid_message()
    }
}

/// The only message of a body.
pub fn unframe_unary(body: &[u8]) -> Result<&[u8], Status> {
    match plain().framed_bytes(body)? {
        Some(bytes) if bytes == body.len() => Ok(&body[PREFIX_BYTES..]),
        Some(_) => {
            Err(Status::new(Code::Internal, "a unary request must contain exactly one message"))
        }
        None => Err(Status::new(Code::Internal, "the request contains no complete message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::encode;
    use driftless_api::HashKvRequest;

    #[test]
    fn the_message_is_extracted_from_its_frame() {
        let frame = encode(&HashKvRequest { revision: 7 });
        assert_eq!(unframe_unary(&frame), Ok(&frame[PREFIX_BYTES..]));
        let mut buffer = MessageBuffer::default();
        buffer.push(frame.slice(..6));
        assert_eq!(buffer.next_message(), Ok(None));
        assert!(buffer.is_mid_message());
        buffer.push(frame.slice(6..));
        assert_eq!(buffer.next_message(), Ok(Some(frame.slice(PREFIX_BYTES..))));

        for wrong in [&frame[..4], &frame[..6], &[1, 0, 0, 0, 0], &[0, 0xff, 0xff, 0xff, 0xff]] {
            unframe_unary(wrong).unwrap_err();
        }
    }
}
