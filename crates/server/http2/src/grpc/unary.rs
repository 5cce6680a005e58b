//! The body of a unary request, which holds one message.

use super::message::{MessageBuffer, MessageFormat};
use super::status::{Code, Status};
use bytes::Bytes;

const NO_MESSAGE: Status = Status::new(Code::Internal, "the request contains no message");
const SEVERAL_MESSAGES: Status =
    Status::new(Code::Internal, "a unary request must contain exactly one message");

/// Collects the message of a unary request while its body arrives.
#[derive(Debug)]
pub struct UnaryBody {
    format: MessageFormat,
    buffer: MessageBuffer,
    message: Option<Bytes>,
    /// Whether part of the body has arrived.
    has_begun: bool,
    /// Whether [`Self::missing_bytes`] has returned a number.
    is_length_reported: bool,
}

impl UnaryBody {
    /// The body of a request whose message has this format.
    pub fn new(format: MessageFormat) -> Self {
        let buffer = MessageBuffer::new(format);
        Self { format, buffer, message: None, has_begun: false, is_length_reported: false }
    }

    /// Adds a piece of the body. Returns the message once the body has ended.
    pub fn push(&mut self, bytes: &[u8], is_ended: bool) -> Result<Option<Bytes>, Status> {
        if !std::mem::replace(&mut self.has_begun, true) && is_ended {
            if bytes.is_empty() {
                return Err(NO_MESSAGE);
            }
            // The usual case: the whole body in one piece. Its message is copied once.
            return self.format.unframe_unary(bytes).map(Some);
        }
        if !bytes.is_empty() {
            self.buffer.push(Bytes::copy_from_slice(bytes));
        }
        while let Some(message) = self.buffer.next_message()? {
            if self.message.replace(message).is_some() {
                return Err(SEVERAL_MESSAGES);
            }
        }
        if !is_ended {
            return Ok(None);
        }
        if self.buffer.is_mid_message() {
            return Err(Status::new(Code::Internal, "the request ended within a message"));
        }
        self.message.take().map(Some).ok_or(NO_MESSAGE)
    }

    /// How many bytes of the message are missing. Returns it once, as soon as it is known.
    pub fn missing_bytes(&mut self) -> Option<usize> {
        let missing = self.buffer.missing_bytes().filter(|_| !self.is_length_reported)?;
        self.is_length_reported = true;
        Some(missing)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Encoding;
    use super::*;

    fn body() -> UnaryBody {
        UnaryBody::new(MessageFormat::new(Encoding::Identity, 1000))
    }

    #[test]
    fn the_message_is_returned_when_the_body_ends() {
        assert_eq!(body().push(b"\0\0\0\0\x03abc", true), Ok(Some("abc".into())));
        let mut body = body();
        assert_eq!(body.push(b"\0\0\0\0", false), Ok(None));
        assert_eq!(body.missing_bytes(), None);
        assert_eq!(body.push(b"\x03a", false), Ok(None));
        assert_eq!((body.missing_bytes(), body.missing_bytes()), (Some(2), None));
        assert_eq!(body.push(b"bc", false), Ok(None));
        assert_eq!(body.push(b"", true), Ok(Some("abc".into())));
    }

    #[test]
    fn a_body_without_exactly_one_message_is_refused() {
        for pieces in [&[&b""[..]][..], &[b"", b""], &[b"\0\0\0\0\x01", b""]] {
            let mut body = body();
            let last = pieces.len() - 1;
            for piece in &pieces[..last] {
                assert_eq!(body.push(piece, false), Ok(None));
            }
            assert_eq!(body.push(pieces[last], true).unwrap_err().code, Code::Internal);
        }
        assert_eq!(body().push(b"\0\0\0\0\0\0\0\0\0\0", false), Err(SEVERAL_MESSAGES));
    }
}
