//! Splits a stream into frames, without copying: they are slices of the read buffer.

use bytes::{Bytes, BytesMut};
use driftless_node::codec::frame::{FrameError, HEADER_BYTES, frame_len};
use std::fmt;

/// Data that was read from a link, and is not yet passed on as frames.
#[derive(Default)]
pub(crate) struct FrameDecoder {
    buffer: BytesMut,
    /// Whether the first frame was received. It arrives before the handshake, from an unknown peer,
    /// so it has a lower size limit.
    hello_received: bool,
}

/// The free space to provide for a read.
const READ_BYTES: usize = 256 << 10;

/// The minimum free space for a read. Less is not worth a system call.
const READ_BYTES_MIN: usize = 32 << 10;

/// Maximum size of the first frame.
const HELLO_BYTES_MAX: usize = 64 << 10;

/// Why a stream cannot be split into frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DecodeError {
    /// A header is invalid.
    Header(FrameError),
    /// The first frame exceeds its size limit.
    HelloTooLong(usize),
    /// The stream is encrypted.
    Tls,
    /// The stream is a response of HTTP.
    Http,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Header(error) => error.fmt(f),
            Self::HelloTooLong(bytes) => {
                write!(
                    f,
                    "the first frame has {bytes} bytes, but the limit before the handshake is \
                     {HELLO_BYTES_MAX}"
                )
            }
            Self::Tls => f.write_str(
                "the other side uses TLS, and this one does not: the peer URLs of a member must \
                 begin with https:// if its port is encrypted, and otherwise with http://",
            ),
            Self::Http => f.write_str(
                "an HTTP server answers there, such as a member that runs etcd, or a client port",
            ),
        }
    }
}

impl FrameDecoder {
    /// The buffer for the next read, with free space. It grows only with the data that arrives, not
    /// by the length that a header announces.
    pub(crate) fn free_space(&mut self) -> &mut BytesMut {
        if self.buffer.capacity() - self.buffer.len() < READ_BYTES_MIN {
            self.buffer.reserve(READ_BYTES.max(self.buffer.len()));
        }
        &mut self.buffer
    }

    /// The next frame, if it is complete.
    pub(crate) fn next(&mut self) -> Result<Option<Bytes>, DecodeError> {
        // An alert, or the beginning of a handshake. As the length of a first frame, this is too
        // large.
        if !self.hello_received && matches!(&self.buffer[..], [0x15 | 0x16, 3, 1..=4, ..]) {
            return Err(DecodeError::Tls);
        }
        if !self.hello_received && self.buffer.starts_with(b"HTTP/") {
            return Err(DecodeError::Http);
        }
        let Some(header) = self.buffer.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
        let bytes = frame_len(header).map_err(DecodeError::Header)?;
        if !self.hello_received && bytes > HELLO_BYTES_MAX {
            return Err(DecodeError::HelloTooLong(bytes));
        }
        if self.buffer.len() < bytes {
            return Ok(None);
        }
        self.hello_received = true;
        Ok(Some(self.buffer.split_to(bytes).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BufMut;
    use driftless_node::codec::frame::FRAME_BYTES_MAX;

    fn header(bytes: usize) -> Vec<u8> {
        let mut header = Vec::new();
        header.put_u32_le(u32::try_from(bytes).unwrap());
        header.resize(HEADER_BYTES, 0);
        header
    }

    fn frame(body: &[u8]) -> Vec<u8> {
        let mut frame = header(HEADER_BYTES + body.len());
        frame.extend_from_slice(body);
        frame
    }

    fn feed(decoder: &mut FrameDecoder, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let buffer = decoder.free_space();
            let n = bytes.len().min(buffer.capacity() - buffer.len());
            assert!(n > 0);
            buffer.extend_from_slice(&bytes[..n]);
            bytes = &bytes[n..];
        }
    }

    #[test]
    fn frames_are_complete_for_every_split_of_the_stream() {
        let bodies: Vec<Vec<u8>> =
            [0, 1, 3, 500, 70_000, 2, 300_000, 0].iter().map(|&n| vec![n as u8; n]).collect();
        let stream: Vec<u8> = bodies.iter().flat_map(|body| frame(body)).collect();
        for step in [1, 2, 5, 1_000, 65_536, stream.len()] {
            let mut decoder = FrameDecoder::default();
            let mut seen = Vec::new();
            for piece in stream.chunks(step) {
                feed(&mut decoder, piece);
                while let Some(frame) = decoder.next().unwrap() {
                    seen.push(frame[HEADER_BYTES..].to_vec());
                }
            }
            assert_eq!(seen, bodies, "in steps of {step}");
        }
    }

    #[test]
    fn frames_of_one_read_share_its_buffer() {
        let mut decoder = FrameDecoder::default();
        feed(&mut decoder, &[frame(b"one"), frame(b"two")].concat());
        let one = decoder.next().unwrap().unwrap();
        let two = decoder.next().unwrap().unwrap();
        assert_eq!(two.as_ptr() as usize - one.as_ptr() as usize, one.len());
    }

    #[test]
    fn an_announced_length_allocates_no_memory() {
        let mut decoder = FrameDecoder::default();
        feed(&mut decoder, &frame(b"hello"));
        decoder.next().unwrap().unwrap();
        feed(&mut decoder, &header(FRAME_BYTES_MAX));
        assert_eq!(decoder.next(), Ok(None));
        assert!(decoder.free_space().capacity() < FRAME_BYTES_MAX);
    }

    #[test]
    fn an_oversized_or_invalid_first_frame_is_refused() {
        let mut decoder = FrameDecoder::default();
        feed(&mut decoder, &header(100_000));
        assert_eq!(decoder.next(), Err(DecodeError::HelloTooLong(100_000)));

        // An alert of TLS is shorter than the header of a frame.
        let mut decoder = FrameDecoder::default();
        feed(&mut decoder, &[0x15, 3, 3, 0, 2, 2, 50]);
        assert_eq!(decoder.next(), Err(DecodeError::Tls));

        let mut decoder = FrameDecoder::default();
        feed(&mut decoder, b"HTTP/1.1 400 Bad Request\r\n");
        assert_eq!(decoder.next(), Err(DecodeError::Http));

        let mut decoder = FrameDecoder::default();
        feed(&mut decoder, b"GET / HTTP/1.1\r\nHost: example\r\n\r\n");
        assert!(matches!(decoder.next(), Err(DecodeError::Header(FrameError::Length(_)))));
    }
}
