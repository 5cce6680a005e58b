//! The frames between two hosts of many groups. They have the header of all [frames](crate::frame).

use crate::frame::{FRAME_VERSION, FrameError};
use crate::frame_parts::{HEADER_BYTES, Parts};
use crate::wire::Reader;
use bytes::{BufMut, Bytes};
use driftless_raft::{GroupId, Index};

const HELLO: u8 = 1;
const LOOKUP: u8 = 11;
const HEARTBEAT: u8 = 128;
const CLOSE: u8 = 129;
const REQUEST: u8 = 130;
const RESPONSE: u8 = 131;

/// A frame, as far as a host needs to know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostFrame {
    /// The sender's process runs.
    Heartbeat(HostHeartbeat),
    /// Closes the channel of a group.
    Close(GroupId),
    /// A hello for the member of a group, which opens a channel.
    Hello(GroupId),
    /// A request for the addresses of the hosts.
    Lookup,
    /// A request to the host itself, with its number. The body follows the header.
    Request(u64),
    /// The response to the request with this number.
    Response(u64),
    /// Any other frame for the member of a group. The member verifies it.
    Other(GroupId),
}

/// The state of a host, which it sends on each of its connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HostHeartbeat {
    /// Whether the sender has begun to start its members.
    pub is_serving: bool,
    /// The last entry of the metadata group that the sender has carried out.
    pub metadata_index: Index,
    /// The number of bytes that the sender has received on this connection.
    pub received_bytes: u64,
    /// True in every heartbeat. A host sends a [`HostFrame::Request`] only after it has received this.
    pub answers_requests: bool,
}

impl HostHeartbeat {
    /// Encodes the frame.
    pub fn encode(self) -> Vec<Bytes> {
        let mut parts = Parts::new(18);
        parts.open.put_u8(self.is_serving.into());
        parts.open.put_u64_le(self.metadata_index.0);
        parts.open.put_u64_le(self.received_bytes);
        parts.open.put_u8(self.answers_requests.into());
        parts.finish(HEARTBEAT, GroupId(0))
    }
}

impl HostFrame {
    /// Encodes [`HostFrame::Close`].
    pub fn close(group: GroupId) -> Vec<Bytes> {
        Parts::new(0).finish(CLOSE, group)
    }

    /// Encodes [`HostFrame::Request`].
    pub fn request(number: u64, body: &Bytes) -> Vec<Bytes> {
        numbered(REQUEST, number, body)
    }

    /// Encodes [`HostFrame::Response`].
    pub fn response(number: u64, body: &Bytes) -> Vec<Bytes> {
        numbered(RESPONSE, number, body)
    }

    /// Decodes a complete frame. Later versions may append fields.
    pub fn decode(frame: &Bytes) -> Result<Self, FrameError> {
        let header = frame.first_chunk::<HEADER_BYTES>().ok_or(FrameError::Length(frame.len()))?;
        let group = GroupId(u64::from_le_bytes(*header.last_chunk().expect("it has 20 bytes")));
        match header[9] {
            HELLO => return Ok(Self::Hello(group)),
            LOOKUP => return Ok(Self::Lookup),
            HEARTBEAT | CLOSE | REQUEST | RESPONSE => {}
            _ => return Ok(Self::Other(group)),
        }
        if header[4..8] != crc32c::crc32c(&frame[8..]).to_le_bytes() {
            return Err(FrameError::Checksum);
        }
        if header[8] != FRAME_VERSION {
            return Err(FrameError::Version(header[8]));
        }
        match header[9] {
            CLOSE => return Ok(Self::Close(group)),
            REQUEST => return Ok(Self::Request(group.0)),
            RESPONSE => return Ok(Self::Response(group.0)),
            _ => {}
        }
        let mut reader = Reader::new(frame.slice(HEADER_BYTES..));
        Ok(Self::Heartbeat(HostHeartbeat {
            is_serving: reader.bool("whether the host serves")?,
            metadata_index: Index(reader.u64("the index of the metadata group")?),
            received_bytes: reader.u64("the bytes received")?,
            answers_requests: reader.bool("whether the host answers")?,
        }))
    }
}

/// The number takes the place of the group in the header.
fn numbered(kind: u8, number: u64, body: &Bytes) -> Vec<Bytes> {
    let mut parts = Parts::new(0);
    parts.payload(body);
    parts.finish(kind, GroupId(number))
}
