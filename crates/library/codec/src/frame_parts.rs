//! The buffers of a frame that is being encoded, and its header. `frame.rs` shows the layout.

use crate::version::Version;
use bytes::{BufMut, Bytes, BytesMut};
use driftless_raft::GroupId;

/// The frame format of this program.
pub(crate) const FRAME_VERSION: u8 = 1;
/// Bytes before the body.
pub const HEADER_BYTES: usize = 20;
/// The longest frame that is accepted. Text such as `GET `, read as a length, is longer, so a
/// client at the wrong port is recognised.
pub const FRAME_BYTES_MAX: usize = 1 << 29;
/// Payloads of at least this size are shared with the frame and not copied.
pub(crate) const SHARE_FROM_BYTES: usize = 4 << 10;

/// A frame that is being encoded.
pub(crate) struct Parts {
    done: Vec<Bytes>,
    pub(crate) open: BytesMut,
    /// The sender's newest version, in frames that announce it.
    pub(crate) announced: Version,
    pub(crate) frame_version: u8,
}

impl Parts {
    /// Reserves `body_bytes` for data that is not shared.
    pub(crate) fn new(body_bytes: usize) -> Self {
        let mut open = BytesMut::with_capacity(HEADER_BYTES + body_bytes);
        open.put_bytes(0, HEADER_BYTES);
        let (announced, frame_version) = (Version::FIRST, FRAME_VERSION);
        Self { done: Vec::new(), open, announced, frame_version }
    }

    pub(crate) fn payload(&mut self, payload: &Bytes) {
        if payload.len() < SHARE_FROM_BYTES {
            self.open.put_slice(payload);
        } else {
            if !self.open.is_empty() {
                self.done.push(self.open.split().freeze());
            }
            self.done.push(payload.clone());
        }
    }

    pub(crate) fn finish(mut self, kind: u8, group: GroupId) -> Vec<Bytes> {
        let (frame_version, announced) = (self.frame_version, self.announced);
        if self.done.is_empty() {
            let mut frame = self.open;
            let length = frame.len();
            write_header(&mut frame[..HEADER_BYTES], length, kind, frame_version, announced, group);
            let checksum = crc32c::crc32c(&frame[8..]);
            frame[4..8].copy_from_slice(&checksum.to_le_bytes());
            return vec![frame.freeze()];
        }
        if !self.open.is_empty() {
            self.done.push(self.open.freeze());
        }
        let length = self.done.iter().map(Bytes::len).sum();
        // The first buffer contains the header and is not shared yet.
        let mut head = BytesMut::from(&self.done[0][..]);
        write_header(&mut head[..HEADER_BYTES], length, kind, frame_version, announced, group);
        let checksum = self.done[1..]
            .iter()
            .fold(crc32c::crc32c(&head[8..]), |sum, part| crc32c::crc32c_append(sum, part));
        head[4..8].copy_from_slice(&checksum.to_le_bytes());
        self.done[0] = head.freeze();
        self.done
    }
}

fn write_header(
    header: &mut [u8],
    length: usize,
    kind: u8,
    frame_version: u8,
    announced: Version,
    group: GroupId,
) {
    assert!(length <= FRAME_BYTES_MAX, "a frame of {length} bytes: the caller must split it");
    header[0..4].copy_from_slice(&(length as u32).to_le_bytes());
    header[8] = frame_version;
    header[9] = kind;
    header[10..12].copy_from_slice(&announced.0.to_le_bytes());
    header[12..20].copy_from_slice(&group.0.to_le_bytes());
}
