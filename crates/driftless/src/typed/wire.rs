//! The protocol between a client and a member (`docs/contributors/typed-format.md`).
//!
//! A frame has its length, the number of a request, and a body. The first request is a hello. Answers
//! come in any order, and their body is a result of the typed state machine.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use driftless_typed::internal::Origin;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;

/// The length of the body, and the number of the request.
const HEADER_BYTES: usize = 8;
/// The most bytes that a request adds to a command: its kind, its patience and its origin.
pub(super) const REQUEST_HEADER_BYTES: usize = 5 + Origin::BYTES;
/// The largest reply or answer.
pub(super) const RESULT_BYTES_MAX: usize = 64 << 20;
/// The number of a hello and of each [`Welcome`].
pub(super) const WELCOME: u32 = u32::MAX;

/// A hello begins with these bytes, which name the protocol and its version.
const MAGIC: &[u8; 8] = b"DRIFTCL1";
const OPEN: u8 = 1;
const CALL: u8 = 2;
const QUERY: u8 = 3;

/// The body of the first frame.
pub(super) fn hello(cluster: u64) -> Vec<u8> {
    [*MAGIC, cluster.to_le_bytes()].concat()
}

/// The cluster in a hello.
pub(super) fn cluster_in(hello: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(hello.strip_prefix(MAGIC)?.try_into().ok()?))
}

/// The answer to a hello. The member sends it again when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Welcome {
    pub(super) member: u64,
    pub(super) leader: Option<u64>,
    /// The members that listen for clients, with their addresses.
    pub(super) members: Vec<(u64, String)>,
    pub(super) request_bytes_max: usize,
    pub(super) session_timeout: Duration,
}

/// A request after the hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request<'a> {
    Open,
    Call(Origin, &'a [u8]),
    Query(&'a [u8]),
}

impl<'a> Request<'a> {
    /// Appends the body. `patience` is how long the member may wait for the cluster.
    pub(super) fn put(self, patience: Duration, out: &mut Vec<u8>) {
        out.put_u32_le(patience.as_millis().try_into().unwrap_or(u32::MAX));
        match self {
            Self::Open => out.put_u8(OPEN),
            Self::Call(origin, _) => {
                out.put_u8(CALL);
                origin.put(out);
            }
            Self::Query(_) => out.put_u8(QUERY),
        }
        out.put_slice(self.value());
    }

    pub(super) fn decode(mut body: &'a [u8]) -> Option<(Self, Duration)> {
        let patience = Duration::from_millis(body.try_get_u32_le().ok()?.into());
        let request = match body.try_get_u8().ok()? {
            OPEN if body.is_empty() => Self::Open,
            CALL => Self::Call(Origin::take(&mut body)?, body),
            QUERY => Self::Query(body),
            _ => return None,
        };
        Some((request, patience))
    }

    /// The encoded command or query.
    pub(super) fn value(self) -> &'a [u8] {
        match self {
            Self::Open => &[],
            Self::Call(_, value) | Self::Query(value) => value,
        }
    }
}

/// A received frame.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Whole(u32, Bytes),
    /// Only the header was read, with this length.
    TooLarge(u32, usize),
}

/// Reads frames. Its memory grows with the bytes that arrive, not with the length that is announced.
pub(super) struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(super) fn new(stream: R) -> Self {
        Self { stream, buffer: BytesMut::new() }
    }

    /// The next frame. Nothing is lost if the future is dropped.
    pub(super) async fn next(&mut self, bytes_max: usize) -> io::Result<Frame> {
        loop {
            if let Some(mut header) = self.buffer.get(..HEADER_BYTES) {
                let (bytes, number) = (header.get_u32_le() as usize, header.get_u32_le());
                if bytes > bytes_max {
                    return Ok(Frame::TooLarge(number, bytes));
                }
                if self.buffer.len() >= HEADER_BYTES + bytes {
                    self.buffer.advance(HEADER_BYTES);
                    return Ok(Frame::Whole(number, self.buffer.split_to(bytes).freeze()));
                }
            }
            if self.buffer.capacity() - self.buffer.len() < 1_024 {
                self.buffer.reserve(self.buffer.len().max(16 << 10));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    "the connection was closed",
                ));
            }
        }
    }
}

/// The frames that wait for a connection. All that wait are written at once.
#[derive(Default)]
pub(super) struct Outbox {
    waiting: Mutex<Vec<u8>>,
    filled: Notify,
}

impl Outbox {
    /// Queues a frame, whose body `put` appends.
    pub(super) fn push(&self, number: u32, put: impl FnOnce(&mut Vec<u8>)) {
        let mut waiting = self.waiting.lock();
        let start = waiting.len();
        waiting.put_u32_le(0);
        waiting.put_u32_le(number);
        put(&mut waiting);
        let bytes = (waiting.len() - start - HEADER_BYTES) as u32;
        waiting[start..start + 4].copy_from_slice(&bytes.to_le_bytes());
        if start == 0 {
            self.filled.notify_one();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Writes the frames that wait now.
    pub(super) async fn flush(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let frames = std::mem::take(&mut *self.waiting.lock());
        stream.write_all(&frames).await?;
        stream.flush().await
    }

    /// Writes frames until the connection fails.
    pub(super) async fn write_to(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Error {
        loop {
            self.filled.notified().await;
            if let Err(error) = self.flush(stream).await {
                return error;
            }
        }
    }
}
