//! Length-prefixed messages: one byte for whether the message is compressed, four bytes for its
//! length, and the message.

use super::status::{Code, Status};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;
use std::io::{Read, Write};

/// The size of the prefix of a message.
pub const PREFIX_BYTES: usize = 5;

/// How much memory is reserved for a message that has not arrived.
const RESERVED_MAX: usize = 64 << 10;

/// Shorter messages are not compressed, because that would hardly make them smaller.
const COMPRESSED_MIN: usize = 256;

/// Writes the prefix of a message that is not compressed.
pub fn put_prefix(out: &mut impl BufMut, message_bytes: usize) {
    out.put_u8(0);
    out.put_u32(u32::try_from(message_bytes).unwrap_or(u32::MAX));
}

/// Compresses a framed message with gzip. A message that does not become smaller stays as it is, which
/// is allowed in every response.
pub fn compress_frame(frame: Bytes) -> Bytes {
    let Some((_, message)) = frame.split_at_checked(PREFIX_BYTES) else { return frame };
    if message.len() < COMPRESSED_MIN {
        return frame;
    }
    let mut encoder = GzEncoder::new(vec![1, 0, 0, 0, 0], Compression::fast());
    let written = encoder.write_all(message).and_then(|()| encoder.finish());
    let Ok(mut compressed) = written else { return frame };
    if compressed.len() >= frame.len() {
        return frame;
    }
    let length = (compressed.len() - PREFIX_BYTES) as u32;
    compressed[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    compressed.into()
}

/// The compression and the maximum size of the messages of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageFormat {
    encoding: Encoding,
    bytes_max: usize,
}

/// `grpc-encoding`: how compressed messages are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// No message is compressed.
    #[default]
    Identity,
    /// gzip.
    Gzip,
    /// An encoding that is not supported.
    Unknown,
}

impl Encoding {
    /// Parses the value of the header field.
    pub(crate) fn parse(value: &[u8]) -> Self {
        match value {
            b"" | b"identity" => Self::Identity,
            b"gzip" => Self::Gzip,
            _ => Self::Unknown,
        }
    }
}

impl MessageFormat {
    /// Messages of up to `bytes_max`, before and after decompression.
    pub fn new(encoding: Encoding, bytes_max: usize) -> Self {
        Self { encoding, bytes_max }
    }

    /// How compressed messages are compressed.
    pub fn encoding(self) -> Encoding {
        self.encoding
    }

    /// The message of a unary request whose whole body is `body`.
    pub fn unframe_unary(self, body: &[u8]) -> Result<Bytes, Status> {
        let prefix = self.parse_prefix(body)?;
        let (is_compressed, length) = prefix
            .ok_or(Status::new(Code::Internal, "the request contains no complete message"))?;
        if body.len() != PREFIX_BYTES + length {
            return Err(Status::new(
                Code::Internal,
                "a unary request must contain exactly one message",
            ));
        }
        let message = &body[PREFIX_BYTES..];
        if is_compressed { self.decompress(message) } else { Ok(Bytes::copy_from_slice(message)) }
    }

    /// The size of the first message of a body, with its prefix; `None` if the prefix is not complete.
    pub(crate) fn framed_bytes(self, body: &[u8]) -> Result<Option<usize>, Status> {
        Ok(self.parse_prefix(body)?.map(|(_, length)| PREFIX_BYTES + length))
    }

    /// Whether a message is compressed, and its length, which is within the limit. `None` if the
    /// prefix is not complete.
    fn parse_prefix(self, bytes: &[u8]) -> Result<Option<(bool, usize)>, Status> {
        let Some((prefix, _)) = bytes.split_first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
        let [compressed, length @ ..] = *prefix;
        // The codes and texts are those of grpc-go.
        let is_compressed = match (compressed, self.encoding) {
            (0, _) => false,
            (1, Encoding::Gzip) => true,
            (1, Encoding::Identity) => {
                return Err(Status::new(
                    Code::Internal,
                    "grpc: compressed flag set with identity or empty encoding",
                ));
            }
            (1, Encoding::Unknown) => {
                return Err(Status::new(
                    Code::Unimplemented,
                    "grpc: messages with this grpc-encoding are not supported; send gzip or identity",
                ));
            }
            _ => {
                return Err(Status::new(
                    Code::Internal,
                    "grpc: received unexpected payload format",
                ));
            }
        };
        let length = u32::from_be_bytes(length) as usize;
        if length > self.bytes_max {
            return Err(Status::with(
                Code::ResourceExhausted,
                format!("grpc: received message larger than max ({length} vs. {})", self.bytes_max),
            ));
        }
        Ok(Some((is_compressed, length)))
    }

    /// Decompresses a message, up to the maximum size.
    fn decompress(self, message: &[u8]) -> Result<Bytes, Status> {
        let mut whole = Vec::new();
        let limit = self.bytes_max.saturating_add(1) as u64;
        let decoded = MultiGzDecoder::new(message).take(limit).read_to_end(&mut whole);
        if decoded.is_err() {
            return Err(Status::new(
                Code::Internal,
                "grpc: failed to decompress the received message",
            ));
        }
        if whole.len() > self.bytes_max {
            return Err(Status::with(
                Code::ResourceExhausted,
                format!(
                    "grpc: received message after decompression larger than max ({})",
                    self.bytes_max
                ),
            ));
        }
        Ok(whole.into())
    }
}

/// Splits the body of a request into messages, however the body is cut into pieces. It holds at most
/// one incomplete message.
#[derive(Debug)]
pub struct MessageBuffer {
    format: MessageFormat,
    /// The newest piece. Most messages arrive in one piece and share its memory.
    piece: Bytes,
    /// The beginning of a message that spans several pieces.
    partial: BytesMut,
}

impl MessageBuffer {
    /// A buffer for messages of this format.
    pub fn new(format: MessageFormat) -> Self {
        Self { format, piece: Bytes::new(), partial: BytesMut::new() }
    }

    /// Adds the next piece. Call [`Self::next_message`] until it returns `None` before the next
    /// piece.
    pub fn push(&mut self, piece: Bytes) {
        if self.partial.is_empty() {
            debug_assert!(
                self.piece.is_empty(),
                "the messages of a piece are taken before the next"
            );
            self.piece = piece;
        } else {
            self.partial.extend_from_slice(&piece);
        }
    }

    /// The next complete message, if there is one.
    pub fn next_message(&mut self) -> Result<Option<Bytes>, Status> {
        if !self.partial.is_empty() {
            let Some((is_compressed, length)) = self.format.parse_prefix(&self.partial)? else {
                return Ok(None);
            };
            if self.partial.len() < PREFIX_BYTES + length {
                // The peer may never send the rest: memory is reserved step by step.
                let missing = PREFIX_BYTES + length - self.partial.len();
                self.partial.reserve(missing.min(RESERVED_MAX));
                return Ok(None);
            }
            let mut all = std::mem::take(&mut self.partial).freeze();
            all.advance(PREFIX_BYTES);
            let message = all.split_to(length);
            self.piece = all;
            return self.decode(is_compressed, message).map(Some);
        }
        if self.piece.is_empty() {
            return Ok(None);
        }
        match self.format.parse_prefix(&self.piece)? {
            Some((is_compressed, length)) if self.piece.len() >= PREFIX_BYTES + length => {
                self.piece.advance(PREFIX_BYTES);
                let message = self.piece.split_to(length);
                self.decode(is_compressed, message).map(Some)
            }
            _ => {
                self.partial = BytesMut::from(&self.piece[..]);
                self.piece = Bytes::new();
                Ok(None)
            }
        }
    }

    fn decode(&self, is_compressed: bool, message: Bytes) -> Result<Bytes, Status> {
        if is_compressed { self.format.decompress(&message) } else { Ok(message) }
    }

    /// How many bytes of the incomplete message are missing; `None` until its length is known.
    pub(crate) fn missing_bytes(&self) -> Option<usize> {
        let whole = self.format.framed_bytes(&self.partial).ok()??;
        Some(whole - self.partial.len())
    }

    /// Whether a message has begun and is not complete.
    pub fn is_mid_message(&self) -> bool {
        !self.partial.is_empty() || !self.piece.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: MessageFormat = MessageFormat { encoding: Encoding::Identity, bytes_max: 2 << 20 };

    fn framed(messages: &[&[u8]]) -> Vec<u8> {
        let mut out = Vec::new();
        for message in messages {
            put_prefix(&mut out, message.len());
            out.extend_from_slice(message);
        }
        out
    }

    #[test]
    fn messages_are_assembled_from_pieces_of_any_size() {
        let messages: [&[u8]; 4] = [b"one", b"", b"three three", b"4"];
        let body = framed(&messages);
        for cut in 1..=body.len() {
            let mut buffer = MessageBuffer::new(PLAIN);
            let mut found = Vec::new();
            for piece in body.chunks(cut) {
                buffer.push(Bytes::copy_from_slice(piece));
                while let Some(message) = buffer.next_message().unwrap() {
                    found.push(message);
                }
            }
            assert_eq!(found, messages, "pieces of {cut} bytes");
            assert!(!buffer.is_mid_message());
        }
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_the_message_arrives() {
        let mut buffer = MessageBuffer::new(PLAIN);
        buffer.push(Bytes::from_static(&[0, 0xff, 0xff, 0xff, 0xff]));
        assert_eq!(buffer.next_message().unwrap_err().code, Code::ResourceExhausted);
        let refused = PLAIN.unframe_unary(&[0, 0, 0x20, 0, 1]).unwrap_err();
        assert_eq!(refused.code, Code::ResourceExhausted);
    }

    #[test]
    fn a_unary_body_must_be_one_complete_message() {
        assert_eq!(PLAIN.unframe_unary(&[1, 0, 0, 0, 0]).unwrap_err().code, Code::Internal);
        for body in [&[][..], &[0, 0, 0, 0], &[0, 0, 0, 0, 2, 7], &[0, 0, 0, 0, 0, 7]] {
            assert_eq!(PLAIN.unframe_unary(body).unwrap_err().code, Code::Internal);
        }
    }

    fn gzip(message: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(message).unwrap();
        let packed = encoder.finish().unwrap();
        let mut frame = framed(&[&packed]);
        frame[0] = 1;
        frame
    }

    #[test]
    fn a_frame_is_compressed_if_that_makes_it_smaller() {
        let format = MessageFormat::new(Encoding::Gzip, 10_000);
        let message = b"0123456789".repeat(100);
        let frame = Bytes::from(framed(&[&message]));
        let compressed = compress_frame(frame.clone());
        assert!(compressed.len() < 100, "{} bytes", compressed.len());
        assert_eq!(format.unframe_unary(&compressed).unwrap(), message);

        let mut state = 1_u32;
        let random: Vec<u8> = std::iter::repeat_with(|| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (state >> 24) as u8
        })
        .take(1000)
        .collect();
        for incompressible in [framed(&[&random]), framed(&[b"short"]), framed(&[b""]), vec![0]] {
            let frame = Bytes::from(incompressible);
            assert_eq!(compress_frame(frame.clone()), frame);
        }
    }

    #[test]
    fn compressed_messages_have_the_same_maximum_size() {
        let format = MessageFormat::new(Encoding::parse(b"gzip"), 500_000);
        let message = vec![7; 2000];
        let body = gzip(&message);
        assert_eq!(format.unframe_unary(&body).unwrap(), message);
        let mut both = gzip(b"one");
        both.extend(framed(&[b"two"]));
        let mut buffer = MessageBuffer::new(format);
        let mut found = Vec::new();
        for piece in both.chunks(3) {
            buffer.push(Bytes::copy_from_slice(piece));
            while let Some(message) = buffer.next_message().unwrap() {
                found.push(message);
            }
        }
        assert_eq!(found, ["one", "two"]);

        let bomb = gzip(&vec![0; 500_001]);
        assert!(bomb.len() < 2000);
        assert_eq!(format.unframe_unary(&bomb).unwrap_err().code, Code::ResourceExhausted);
        let mut corrupt = body;
        let end = corrupt.len() - 1;
        corrupt[end - 8] ^= 1;
        assert_eq!(format.unframe_unary(&corrupt).unwrap_err().code, Code::Internal);
        let unknown = MessageFormat::new(Encoding::parse(b"snappy"), 1000);
        assert_eq!(unknown.unframe_unary(&gzip(b"x")).unwrap_err().code, Code::Unimplemented);
        assert_eq!(unknown.unframe_unary(&framed(&[b"x"])).unwrap(), "x");
    }
}
