//! Requests of applications to the application on the leader, and the replies to them.
//!
//! Each frame contains everything that one member has for another at that moment. The numbers are
//! chosen by the member that asks.

use crate::frame_parts::Parts;
use crate::wire::{DecodeError, Reader};
use bytes::{BufMut, Bytes};

/// The reply to a request, or the reason why there is none.
pub type LeaderReply = Result<Bytes, LeaderRequestRefusal>;

/// Why there is no reply to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum LeaderRequestRefusal {
    /// The receiver is not the leader, or was replaced before its application replied.
    NotLeader = 1,
    /// The receiver has too many requests in progress.
    Busy = 2,
    /// The application on the leader has registered no handler for requests.
    NoHandler = 3,
    /// The handler panicked, or its reply is too large.
    HandlerFailed = 4,
}

impl LeaderRequestRefusal {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::NotLeader,
            2 => Self::Busy,
            3 => Self::NoHandler,
            4 => Self::HandlerFailed,
            _ => return None,
        })
    }
}

/// Marks a reply. The other values are refusals.
const REPLY: u8 = 0;

/// Encoded size of a request without its payload.
pub(crate) const REQUEST_HEAD_BYTES: usize = 12;
/// Encoded size of a reply without its payload.
pub(crate) const REPLY_HEAD_BYTES: usize = 13;
/// Encoded size of a refusal.
const REFUSAL_BYTES: usize = 9;

pub(crate) fn encode_requests(parts: &mut Parts, requests: &[(u64, Bytes)]) {
    parts.open.put_u32_le(requests.len() as u32);
    for (number, request) in requests {
        parts.open.put_u64_le(*number);
        parts.open.put_u32_le(request.len() as u32);
        parts.payload(request);
    }
}

pub(crate) fn decode_requests(reader: &mut Reader) -> Result<Vec<(u64, Bytes)>, DecodeError> {
    let count = reader.count(REQUEST_HEAD_BYTES, "the number of requests")?;
    reader.own_rest();
    let mut requests = Vec::with_capacity(count);
    for _ in 0..count {
        requests.push((reader.u64("a request's number")?, reader.bytes("a request")?));
    }
    Ok(requests)
}

pub(crate) fn encode_replies(parts: &mut Parts, replies: &[(u64, LeaderReply)]) {
    parts.open.put_u32_le(replies.len() as u32);
    for (number, reply) in replies {
        parts.open.put_u64_le(*number);
        match reply {
            Ok(reply) => {
                parts.open.put_u8(REPLY);
                parts.open.put_u32_le(reply.len() as u32);
                parts.payload(reply);
            }
            Err(refusal) => parts.open.put_u8(*refusal as u8),
        }
    }
}

pub(crate) fn decode_replies(reader: &mut Reader) -> Result<Vec<(u64, LeaderReply)>, DecodeError> {
    let count = reader.count(REFUSAL_BYTES, "the number of replies")?;
    reader.own_rest();
    let mut replies = Vec::with_capacity(count);
    for _ in 0..count {
        let number = reader.u64("a request's number")?;
        let reply = match reader.u8("the kind of reply")? {
            REPLY => Ok(reader.bytes("a reply")?),
            byte => {
                let refusal = LeaderRequestRefusal::from_byte(byte);
                let value = u64::from(byte);
                Err(refusal.ok_or(DecodeError::Invalid { what: "the kind of reply", value })?)
            }
        };
        replies.push((number, reply));
    }
    Ok(replies)
}
