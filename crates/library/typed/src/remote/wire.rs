//! The protocol between a client and a member (`docs/contributors/typed-format.md`).
//!
//! A frame has its length, the number of a request, and a body. The first request is a hello. Answers
//! come in any order, and their body is a result of the typed state machine.

use crate::entry::{Origin, failed, succeeded};
use crate::error::CallError;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use driftless_node::Lineage;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The length of the body, and the number of the request.
const HEADER_BYTES: usize = 8;
/// The most bytes that a request adds to a command: its kind, its time limit and its origin.
pub(super) const REQUEST_HEADER_BYTES: usize = 5 + Origin::BYTES;
/// The largest reply or answer.
pub(super) const RESULT_BYTES_MAX: usize = 64 << 20;
/// The number of a hello and of each `Welcome`.
pub const WELCOME: u32 = u32::MAX;

/// A hello begins with these bytes, which name the protocol and its version.
const MAGIC: &[u8; 8] = b"DRIFTCL1";
const OPEN: u8 = 1;
const CALL: u8 = 2;
const QUERY: u8 = 3;
const OPEN_PLAIN: u8 = 4;
const POSITION: u8 = 5;
const WAIT: u8 = 6;
const WAIT_WITH_MARK: u8 = 7;
const TIMED_QUERY: u8 = 8;
const CANCEL: u8 = 9;

/// The body of the first frame.
pub fn hello(cluster: u64) -> Vec<u8> {
    [*MAGIC, cluster.to_le_bytes()].concat()
}

/// The cluster in a hello.
pub fn cluster_in(hello: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(hello.strip_prefix(MAGIC)?.try_into().ok()?))
}

/// The answer to a hello. The member sends it again when it changes, and while a query runs long.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Welcome {
    pub(super) member: u64,
    pub(super) leader: Option<u64>,
    /// The members that listen for clients, with their addresses.
    pub(super) members: Vec<(u64, String)>,
    pub(super) request_bytes_max: usize,
    pub(super) session_timeout: Duration,
    /// Always true. Without it, a subscriber of 0.1.7 would send no marks, and miss the gap after a restore.
    #[serde(default)]
    pub(super) checks_marks: bool,
    /// Whether this is a host that does not serve the group, and only names the hosts that do.
    #[serde(default)]
    pub(super) is_elsewhere: bool,
    /// `None` on a stream, whose connection has the identity of the host.
    #[serde(default)]
    pub(super) identity: Option<ClusterIdentity>,
    /// Whether the member knows [`Request::TimedQuery`] and [`Request::Cancel`], which 0.2.0 does not.
    #[serde(default)]
    pub(super) interrupts_queries: bool,
}

/// A [`Lineage`], as members and hosts send it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ClusterIdentity {
    pub(super) bootstrap: u64,
    pub(super) is_successor: Option<bool>,
}

impl From<Lineage> for ClusterIdentity {
    fn from(Lineage { bootstrap, is_successor }: Lineage) -> Self {
        Self { bootstrap: bootstrap.0, is_successor }
    }
}

/// The frame with which a host answers a hello that it passes to no member.
pub(super) fn welcome_frame(welcome: &Welcome) -> Vec<u8> {
    answer_to_hello(&succeeded(welcome).expect("it has numbers and texts"))
}

/// The frame with which a host refuses a hello.
pub(super) fn refusal_frame(error: &CallError) -> Vec<u8> {
    answer_to_hello(&failed(error))
}

fn answer_to_hello(result: &[u8]) -> Vec<u8> {
    [&Frame::header(WELCOME, result.len())[..], result].concat()
}

/// A request after the hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// Opens a session.
    Open,
    /// Opens a session that is not used for request IDs.
    OpenPlain,
    /// An encoded command.
    Call(Origin, &'a [u8]),
    /// An encoded query.
    Query(&'a [u8]),
    /// An encoded query, and the time after which its caller gives up.
    TimedQuery(Duration, &'a [u8]),
    /// The caller of the query with the number of this frame has given up. Only that query gets an answer.
    Cancel,
    /// The last step, as a delivery without events.
    Position,
    /// The next delivery after a step with this mark, for a topic. The mark 0 is not checked.
    Wait(u64, u64, &'a [u8]),
}

impl<'a> Request<'a> {
    /// Appends the body. `wait` is how long the member may wait for the cluster.
    pub fn put(self, wait: Duration, out: &mut Vec<u8>) {
        out.put_u32_le(wait.as_millis().try_into().unwrap_or(u32::MAX));
        match self {
            Self::Open => out.put_u8(OPEN),
            Self::OpenPlain => out.put_u8(OPEN_PLAIN),
            Self::Call(origin, _) => {
                out.put_u8(CALL);
                origin.put(out);
            }
            Self::Query(_) => out.put_u8(QUERY),
            Self::TimedQuery(limit, _) => {
                out.put_u8(TIMED_QUERY);
                out.put_u32_le(limit.as_micros().div_ceil(1000).try_into().unwrap_or(u32::MAX));
            }
            Self::Cancel => out.put_u8(CANCEL),
            Self::Position => out.put_u8(POSITION),
            Self::Wait(after, mark, _) => {
                out.put_u8(if mark == 0 { WAIT } else { WAIT_WITH_MARK });
                out.put_u64_le(after);
                out.extend((mark != 0).then(|| mark.to_le_bytes()).into_iter().flatten());
            }
        }
        out.put_slice(self.value());
    }

    /// The request in a body, and how long the member may wait.
    pub fn decode(mut body: &'a [u8]) -> Option<(Self, Duration)> {
        let wait = Duration::from_millis(body.try_get_u32_le().ok()?.into());
        let request = match body.try_get_u8().ok()? {
            OPEN if body.is_empty() => Self::Open,
            OPEN_PLAIN if body.is_empty() => Self::OpenPlain,
            CALL => Self::Call(Origin::take(&mut body)?, body),
            QUERY => Self::Query(body),
            TIMED_QUERY => {
                Self::TimedQuery(Duration::from_millis(body.try_get_u32_le().ok()?.into()), body)
            }
            CANCEL if body.is_empty() => Self::Cancel,
            POSITION if body.is_empty() => Self::Position,
            WAIT => Self::Wait(body.try_get_u64_le().ok()?, 0, body),
            WAIT_WITH_MARK => {
                let (after, mark) = (body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?);
                Self::Wait(after, (mark != 0).then_some(mark)?, body)
            }
            _ => return None,
        };
        Some((request, wait))
    }

    /// The encoded command or query, or the topic.
    pub(crate) fn value(self) -> &'a [u8] {
        match self {
            Self::Open | Self::OpenPlain | Self::Position | Self::Cancel => &[],
            Self::Call(_, value)
            | Self::Query(value)
            | Self::TimedQuery(_, value)
            | Self::Wait(.., value) => value,
        }
    }
}

/// A received frame.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame {
    /// The number and the body.
    Whole(u32, Bytes),
    /// Only the header was read, with this length.
    TooLarge(u32, usize),
}

impl Frame {
    /// Takes the first frame from received bytes, once it is complete.
    pub fn take(input: &mut BytesMut, bytes_max: usize) -> Option<Self> {
        let mut header = input.get(..HEADER_BYTES)?;
        let (bytes, number) = (header.get_u32_le() as usize, header.get_u32_le());
        if bytes > bytes_max {
            return Some(Self::TooLarge(number, bytes));
        }
        (input.len() >= HEADER_BYTES + bytes).then(|| {
            input.advance(HEADER_BYTES);
            Self::Whole(number, input.split_to(bytes).freeze())
        })
    }

    pub(super) fn header(number: u32, bytes: usize) -> [u8; HEADER_BYTES] {
        (u64::from(number) << 32 | bytes as u64).to_le_bytes()
    }

    /// Appends a frame, whose body `put` appends.
    pub fn put(out: &mut Vec<u8>, number: u32, put: impl FnOnce(&mut Vec<u8>)) {
        let body = out.len() + HEADER_BYTES;
        out.resize(body, 0);
        put(out);
        let header = Self::header(number, out.len() - body);
        out[body - HEADER_BYTES..body].copy_from_slice(&header);
    }
}
