//! The log entries and the replies of a typed state machine (`docs/contributors/typed-format.md`).

use crate::encoding::{decode_tolerantly, encode, encode_reply};
use crate::error::CallError;
use crate::failures::EncodingError;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The first byte of every entry and snapshot.
pub(crate) const FORMAT: u8 = 1;

const COMMAND: u8 = 0;
const REQUEST: u8 = 1;
const OPEN: u8 = 2;
const ANNOUNCE: u8 = 3;
const REQUEST_WITH_ID: u8 = 4;

/// A flag that may follow the limits in an entry of kind `OPEN`. Members of protocol 3 ignore it.
const MAKES_ROOM: u8 = 1;
const INITIAL_STATE: u8 = 2;
const PLAIN: u8 = 3;

/// The request of a client that a command belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The session of the client.
    pub session: u64,
    /// The number of the request in it.
    pub sequence: u64,
    /// The client repeats no request below this number.
    pub done_below: u64,
}

impl Origin {
    /// The length of its encoding.
    pub(crate) const BYTES: usize = 24;

    /// Appends the origin to `out`.
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        for word in [self.session, self.sequence, self.done_below] {
            out.put_u64_le(word);
        }
    }

    /// Takes an origin from the start of `bytes`.
    pub(crate) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let mut word = || bytes.try_get_u64_le().ok();
        Some(Self { session: word()?, sequence: word()?, done_below: word()? })
    }
}

/// Where a member listens for clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientAddress {
    /// The member.
    pub member: u64,
    /// The member's peer address. A cluster that began with the state of another cluster has other
    /// peer addresses, and must not send clients to the old members.
    pub peer_address: String,
    /// The address for clients.
    pub address: String,
}

/// A command of the byte interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry<'a> {
    /// A command of the application.
    Command {
        /// The version of the program that has accepted it.
        writer: u32,
        /// `None` for a call in a member's own process, which the node applies once.
        origin: Option<Origin>,
        /// For a request with an ID: a hash of the command as `writer` decodes it. Since protocol 5.
        fingerprint: Option<u64>,
        /// The encoded command.
        command: &'a [u8],
    },
    /// Opens a session. The limits are in the entry, because members may have different options.
    Open {
        /// The session ends when it was not used for this long.
        timeout_us: u64,
        /// No session is opened if there are this many.
        sessions_max: u64,
        /// Whether an idle session ends instead. Only old logs have entries without it.
        makes_room: bool,
        /// Whether it is for plain calls, and may itself make room. Only with `makes_room`.
        is_plain: bool,
    },
    /// The state with which the cluster begins. Only the first of these entries has an effect.
    Begin {
        /// The version of the program that has encoded it.
        writer: u32,
        /// The encoded state.
        state: &'a [u8],
    },
    /// A member tells the others where it listens for clients.
    Announce(ClientAddress),
}

impl<'a> Entry<'a> {
    /// The most bytes that an entry adds to a command.
    pub(crate) const HEADER_BYTES_MAX: usize = 6 + Origin::BYTES + 8;

    /// Encodes the entry.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match self {
            Self::Command { writer, origin, fingerprint, command } => {
                let (kind, origin_bytes) = match (origin, fingerprint) {
                    (None, _) => (COMMAND, 0),
                    (Some(_), None) => (REQUEST, Origin::BYTES),
                    (Some(_), Some(_)) => (REQUEST_WITH_ID, Origin::BYTES + 8),
                };
                // Without spare capacity, `Bytes` needs no second allocation.
                out.reserve_exact(6 + origin_bytes + command.len());
                out.put_slice(&[FORMAT, kind]);
                out.put_u32_le(*writer);
                if let Some(origin) = origin {
                    origin.put(&mut out);
                    out.extend(fingerprint.iter().flat_map(|hash| hash.to_le_bytes()));
                }
                out.put_slice(command);
            }
            Self::Open { timeout_us, sessions_max, makes_room, is_plain } => {
                out.put_slice(&[FORMAT, OPEN]);
                out.put_u64_le(*timeout_us);
                out.put_u64_le(*sessions_max);
                out.extend(makes_room.then_some(if *is_plain { PLAIN } else { MAKES_ROOM }));
            }
            // For members of protocol 3, this opens a session with a limit of 0, and so has no effect.
            Self::Begin { writer, state } => {
                out.put_slice(&[FORMAT, OPEN]);
                out.put_u128(0);
                out.put_u8(INITIAL_STATE);
                out.put_u32_le(*writer);
                out.put_slice(state);
            }
            Self::Announce(address) => {
                out.put_slice(&[FORMAT, ANNOUNCE]);
                encode(address, &mut out).expect("numbers and texts can be encoded");
            }
        }
        out.into()
    }

    /// `None` if this version of Driftless has not written these bytes.
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (&[FORMAT, kind], mut rest) = bytes.split_first_chunk()? else { return None };
        match kind {
            COMMAND | REQUEST | REQUEST_WITH_ID => {
                let writer = rest.try_get_u32_le().ok()?;
                let origin = if kind == COMMAND { None } else { Some(Origin::take(&mut rest)?) };
                let fingerprint =
                    if kind == REQUEST_WITH_ID { Some(rest.try_get_u64_le().ok()?) } else { None };
                Some(Self::Command { writer, origin, fingerprint, command: rest })
            }
            OPEN => {
                let timeout_us = rest.try_get_u64_le().ok()?;
                let sessions_max = rest.try_get_u64_le().ok()?;
                Some(match rest.try_get_u8().ok() {
                    Some(INITIAL_STATE) => {
                        Self::Begin { writer: rest.try_get_u32_le().ok()?, state: rest }
                    }
                    more => {
                        let is_plain = more == Some(PLAIN);
                        let makes_room = is_plain || more == Some(MAKES_ROOM);
                        Self::Open { timeout_us, sessions_max, makes_room, is_plain }
                    }
                })
            }
            ANNOUNCE => decode_tolerantly(rest).ok().map(Self::Announce),
            _ => None,
        }
    }
}

/// The first byte of a result, which a value or a [`CallError`] follows.
const VALUE: u8 = 0;
const ERROR: u8 = 1;

/// Small results share blocks of this size, because other threads free them, which is slow. A result that a session keeps also
/// keeps its block.
const BLOCK_BYTES: usize = 256;
/// A smaller batch would leave most of its block unused.
const SHARING_RESULTS_MIN: usize = 16;

/// The memory that the results of a batch reuse.
pub(crate) struct ResultBuffers {
    encoded: Vec<u8>,
    block: Option<BytesMut>,
}

impl ResultBuffers {
    pub(crate) fn new(results: usize) -> Self {
        Self { encoded: Vec::new(), block: (results >= SHARING_RESULTS_MIN).then(BytesMut::new) }
    }

    /// The buffer to which the value of the next result is appended.
    fn begin_value(&mut self) -> &mut Vec<u8> {
        self.encoded.clear();
        self.encoded.push(VALUE);
        &mut self.encoded
    }
}

/// Encodes a result with a value.
pub fn succeeded(value: &impl Serialize) -> Result<Bytes, EncodingError> {
    succeeded_in(value, &mut ResultBuffers::new(1))
}

pub(crate) fn succeeded_in(
    value: &impl Serialize,
    buffers: &mut ResultBuffers,
) -> Result<Bytes, EncodingError> {
    encode(value, buffers.begin_value())?;
    Ok(take_result(buffers))
}

/// Encodes a result with the reply to a command. Also returns the digest of the reply.
pub(crate) fn replied_in(
    reply: &impl Serialize,
    buffers: &mut ResultBuffers,
) -> Result<(Bytes, u64), EncodingError> {
    let digest = encode_reply(reply, buffers.begin_value())?;
    Ok((take_result(buffers), digest))
}

fn take_result(ResultBuffers { encoded, block }: &mut ResultBuffers) -> Bytes {
    if let Some(block) = block
        && encoded.len() <= BLOCK_BYTES / 4
    {
        if block.capacity() < encoded.len() {
            *block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        block.extend_from_slice(encoded);
        return block.split().freeze();
    }
    if encoded.len() < 64 << 10 {
        return Bytes::copy_from_slice(encoded);
    }
    std::mem::take(encoded).into_boxed_slice().into()
}

/// Encodes a result with an error.
pub fn failed(error: &CallError) -> Bytes {
    let mut out = vec![ERROR];
    encode(error, &mut out).expect("numbers and texts can be encoded");
    out.into()
}

/// The encoded value of a result, or its error.
pub fn value_in(result: &Bytes) -> Result<Bytes, CallError> {
    if result.first() == Some(&VALUE) {
        return Ok(result.slice(1..));
    }
    Err(decode_tolerantly(result.get(1..).unwrap_or_default()).unwrap_or_else(|why| {
        let why = format!("the member has sent an error that this program does not know ({why})");
        CallError::Unavailable { why, may_be_done: true }
    }))
}

/// Decodes the reply to a command.
pub fn reply_in<T: DeserializeOwned>(value: &[u8]) -> Result<T, CallError> {
    decode_tolerantly(value)
        .map_err(|why| CallError::ReplyLost(format!("this program cannot decode its reply: {why}")))
}
