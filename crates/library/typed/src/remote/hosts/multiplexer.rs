//! Many streams on one connection, so that a client of 10,000 groups needs one socket for each host.
//!
//! Each stream carries the usual protocol between a client and a member. A frame has the header of that
//! protocol, with the number of its stream. The receiver grants credit for the bytes that it has read, so
//! a stream that is not read blocks no other stream (`docs/contributors/typed-format.md`).

use crate::encoding::{decode_tolerantly, encode};
use crate::entry::{succeeded, value_in};
use crate::remote::wire::{ClusterIdentity, Frame, WELCOME};
use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use driftless_node::raft::GroupId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

// The kinds of frames.
const OPEN: u8 = 1;
const DATA: u8 = 2;
const CREDIT: u8 = 3;
const CLOSE: u8 = 4;
const IDENTITY: u8 = 6;
const ROSTER: u8 = 7;

/// One end of a connection, without its socket.
///
/// The driver of the socket passes the bytes that arrive to [`receive`](Self::receive). Then it lets
/// `KnownHosts::handle_frames` in a client, or `Acceptor::accept` in a host, process the frames. Any call
/// may produce [output](Self::take_output), and make streams [readable](Self::next_readable) or
/// [writable](Self::next_writable).
///
/// A stream exists until this end [closes](Self::close) it, even if the other end has closed it first.
/// Using its ID afterwards panics.
///
/// # Invariants
///
/// - A stream has sent at most [`WINDOW_BYTES`](Self::WINDOW_BYTES) beyond its credit.
/// - `readable`, `writable` and `waiting_for_socket` contain only streams that exist.
/// - After the shutdown, every stream has ended, and no frame is added to the output.
#[derive(Default)]
pub struct Multiplexer {
    streams: BTreeMap<StreamId, Stream>,
    /// The number of the last stream that this end has opened.
    last_opened: u32,
    /// The bytes from the socket that are not processed yet.
    input: BytesMut,
    /// The frames that wait for the socket.
    output: Vec<u8>,
    readable: BTreeSet<StreamId>,
    writable: BTreeSet<StreamId>,
    /// The streams that could not write, because the output was full.
    waiting_for_socket: BTreeSet<StreamId>,
    is_shut_down: bool,
}

/// The number of a stream, which is the same at both ends of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u32);

/// The result of [`Multiplexer::read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamRead {
    /// The next bytes of the stream.
    Data(Bytes),
    /// No bytes have arrived. Read again when the stream is [readable](Multiplexer::next_readable).
    Blocked,
    /// The stream or its connection has ended, and all of its bytes were read.
    Ended,
}

/// The other end has violated the protocol. The driver must end the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it does not use the protocol of hosts, or runs a release before 0.2.0")]
pub struct InvalidFrame;

/// A frame that concerns no existing stream. A client and a host handle it differently.
pub(super) enum ControlFrame {
    /// The other end has opened a stream to a group of the cluster with this ID.
    Open { stream: StreamId, cluster: u64, group: GroupId },
    /// The identity of the host's cluster.
    Identity(ClusterIdentity),
    /// The hosts with their IDs.
    Roster(Roster),
    /// The other end uses the protocol of a single group. This is its hello, or its refusal.
    SingleGroup { body: Bytes },
}

/// The ID of a host, and the IDs and client addresses of all hosts.
#[derive(Serialize, Deserialize)]
pub(super) struct Roster {
    pub(super) host: u64,
    pub(super) hosts: Vec<(u64, String)>,
}

/// The buffer and the flow control of one stream.
#[derive(Default)]
struct Stream {
    unread: BytesMut,
    /// The bytes that were read, and for which the other end has no new credit yet.
    owed_credit_bytes: usize,
    /// The bytes that were written, and for which this end has no new credit yet.
    in_flight_bytes: usize,
    /// Whether any bytes have arrived.
    has_received: bool,
    /// Whether the other end has closed the stream, or the connection is shut down.
    has_ended: bool,
}

// The methods for the users of streams.
impl Multiplexer {
    /// The bytes that a stream may send before the other end has read any.
    pub const WINDOW_BYTES: usize = 256 << 10;
    /// No stream writes while this much waits for the socket.
    pub const OUTPUT_BYTES_MAX: usize = 1 << 20;
    /// Credit is granted in steps of at least this size, so that small messages need no frame in return.
    const CREDIT_BYTES_MIN: usize = Self::WINDOW_BYTES / 4;

    /// Opens a stream to `group` of the cluster with this ID. The stream can write at once.
    pub fn open(&mut self, cluster: u64, group: GroupId) -> StreamId {
        let id = self.next_unused_id();
        self.add_stream(id);
        self.send(id, OPEN, &[cluster.to_le_bytes(), group.0.to_le_bytes()].concat());
        id
    }

    /// Sends as many of `bytes` as the stream has credit for, and returns their number. After `None`,
    /// write again when the stream is [writable](Self::next_writable).
    #[must_use]
    pub fn write(&mut self, id: StreamId, bytes: &[u8]) -> Option<usize> {
        let stream = self.streams.get_mut(&id).expect("a closed stream is not written");
        if stream.has_ended {
            // The bytes are dropped. An error would keep the user from reading the last bytes of the
            // other end, which may say why the stream has ended.
            return Some(bytes.len());
        }
        assert!(stream.in_flight_bytes <= Self::WINDOW_BYTES, "a stream has exceeded its credit");
        let credit_bytes = Self::WINDOW_BYTES - stream.in_flight_bytes;
        if credit_bytes == 0 && !bytes.is_empty() {
            return None;
        }
        if self.output.len() >= Self::OUTPUT_BYTES_MAX {
            self.waiting_for_socket.insert(id);
            return None;
        }
        let count = bytes.len().min(credit_bytes);
        stream.in_flight_bytes += count;
        self.send(id, DATA, &bytes[..count]);
        Some(count)
    }

    /// Takes up to `bytes_max` of the bytes that have arrived, and grants credit for them.
    #[must_use]
    pub fn read(&mut self, id: StreamId, bytes_max: usize) -> StreamRead {
        let stream = self.streams.get_mut(&id).expect("a closed stream is not read");
        if stream.unread.is_empty() {
            assert!(stream.has_ended || !self.is_shut_down, "a stream has outlived its connection");
            return if stream.has_ended { StreamRead::Ended } else { StreamRead::Blocked };
        }
        let count = stream.unread.len().min(bytes_max);
        let data = stream.unread.split_to(count).freeze();
        stream.owed_credit_bytes += count;
        if stream.owed_credit_bytes >= Self::CREDIT_BYTES_MIN {
            let credit_bytes = std::mem::take(&mut stream.owed_credit_bytes) as u32;
            self.send(id, CREDIT, &credit_bytes.to_le_bytes());
        }
        StreamRead::Data(data)
    }

    /// Closes a stream in both directions, and frees it. The other end still reads what was written.
    pub fn close(&mut self, id: StreamId) {
        let stream = self.streams.remove(&id).expect("a stream is closed once");
        self.readable.remove(&id);
        self.writable.remove(&id);
        self.waiting_for_socket.remove(&id);
        if !stream.has_ended {
            self.send(id, CLOSE, &[]);
        }
    }

    /// A stream that has received bytes, or has ended, since this method last returned it.
    pub fn next_readable(&mut self) -> Option<StreamId> {
        let id = self.readable.pop_first()?;
        assert!(self.streams.contains_key(&id), "a closed stream is readable");
        Some(id)
    }

    /// A stream that should repeat its write, if one was blocked.
    pub fn next_writable(&mut self) -> Option<StreamId> {
        let id = self.writable.pop_first()?;
        assert!(self.streams.contains_key(&id), "a closed stream is writable");
        Some(id)
    }
}

// The methods for the driver of the socket.
impl Multiplexer {
    /// Whether to read from the socket. Frames without data never wait for space in the output, so a
    /// client that opens streams and reads nothing could otherwise let the output grow without limit.
    pub fn wants_input(&self) -> bool {
        self.output.len() <= 4 * Self::OUTPUT_BYTES_MAX
    }

    /// Buffers bytes from the socket, which may end within a frame.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.put_slice(bytes);
    }

    /// Whether bytes wait for the socket.
    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// The bytes to write to the socket.
    #[must_use]
    pub fn take_output(&mut self) -> Vec<u8> {
        self.writable.append(&mut self.waiting_for_socket);
        std::mem::take(&mut self.output)
    }

    /// Ends all streams, because the socket has ended or is no longer needed.
    pub fn shut_down(&mut self) {
        self.is_shut_down = true;
        for (id, stream) in &mut self.streams {
            stream.has_ended = true;
            self.readable.insert(*id);
            self.writable.insert(*id);
        }
    }

    /// Whether the driver should write the remaining output, and then close the socket.
    pub fn is_shut_down(&self) -> bool {
        self.is_shut_down
    }
}

// Frames.
impl Multiplexer {
    /// Passes the received frames to their streams, up to the next frame that the caller must handle.
    pub(super) fn next_control_frame(&mut self) -> Result<Option<ControlFrame>, InvalidFrame> {
        // The largest body has its kind, and the data of a whole window.
        while let Some(frame) = Frame::take(&mut self.input, 1 + Self::WINDOW_BYTES) {
            let Frame::Whole(number, mut body) = frame else { return Err(InvalidFrame) };
            if number == WELCOME {
                return Ok(Some(ControlFrame::SingleGroup { body }));
            }
            let id = StreamId(number);
            match body.try_get_u8()? {
                OPEN => return self.receive_open(id, body).map(Some),
                IDENTITY => {
                    let value = value_in(&body).map_err(|_| InvalidFrame)?;
                    let identity = decode_tolerantly(&value).map_err(|_| InvalidFrame)?;
                    return Ok(Some(ControlFrame::Identity(identity)));
                }
                ROSTER => {
                    let roster = decode_tolerantly(&body).map_err(|_| InvalidFrame)?;
                    return Ok(Some(ControlFrame::Roster(roster)));
                }
                kind @ (DATA | CREDIT | CLOSE) => self.receive_for_stream(id, kind, body)?,
                // A later version may send further kinds.
                kind if kind > ROSTER => {}
                _ => return Err(InvalidFrame),
            }
        }
        Ok(None)
    }

    /// Tells a client the identity of the cluster.
    pub(in crate::remote) fn send_identity(&mut self, identity: ClusterIdentity) {
        self.send(StreamId(0), IDENTITY, &succeeded(&identity).expect("it has only numbers"));
    }

    /// Tells a client the ID of this host, and the addresses of all hosts.
    pub(super) fn send_hosts(&mut self, roster: &Roster) {
        let mut encoded = Vec::new();
        encode(roster, &mut encoded).expect("it has numbers and texts");
        // The receiver ignores the number of this frame.
        self.send(StreamId(0), ROSTER, &encoded);
    }

    /// Sends a whole frame of the protocol of a single group, and shuts down.
    pub(super) fn refuse_connection(&mut self, frame: &[u8]) {
        if !self.is_shut_down {
            self.output.put_slice(frame);
            self.shut_down();
        }
    }

    /// Lets each new stream read `refusal` as the answer to its hello, and shuts down. The other streams only end,
    /// because they may be in the middle of an answer.
    pub(super) fn refuse_streams(&mut self, refusal: &[u8]) {
        if self.is_shut_down {
            return;
        }
        let mut frame = Vec::new();
        Frame::put(&mut frame, WELCOME, |out| out.put_slice(refusal));
        for stream in self.streams.values_mut().filter(|stream| !stream.has_received) {
            stream.unread.put_slice(&frame);
        }
        self.shut_down();
    }

    fn receive_open(
        &mut self,
        id: StreamId,
        mut body: Bytes,
    ) -> Result<ControlFrame, InvalidFrame> {
        if self.streams.contains_key(&id) {
            return Err(InvalidFrame);
        }
        let cluster = body.try_get_u64_le()?;
        let group = GroupId(body.try_get_u64_le()?);
        self.add_stream(id);
        Ok(ControlFrame::Open { stream: id, cluster, group })
    }

    fn receive_for_stream(
        &mut self,
        id: StreamId,
        kind: u8,
        mut body: Bytes,
    ) -> Result<(), InvalidFrame> {
        // This end may have closed the stream while the frame was in flight.
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        match kind {
            DATA => {
                let used_bytes = stream.owed_credit_bytes + stream.unread.len();
                if used_bytes + body.len() > Self::WINDOW_BYTES {
                    return Err(InvalidFrame);
                }
                stream.unread.put_slice(&body);
                stream.has_received = true;
                self.readable.insert(id);
            }
            CREDIT => {
                let credit_bytes = body.try_get_u32_le()? as usize;
                if credit_bytes > stream.in_flight_bytes {
                    return Err(InvalidFrame);
                }
                stream.in_flight_bytes -= credit_bytes;
                self.writable.insert(id);
            }
            CLOSE => {
                stream.has_ended = true;
                self.readable.insert(id);
                self.writable.insert(id);
            }
            _ => unreachable!("only these frames belong to a stream"),
        }
        Ok(())
    }

    /// Numbers are reused as late as possible, because frames of a closed stream may be in flight.
    fn next_unused_id(&mut self) -> StreamId {
        loop {
            // The highest number, `WELCOME`, identifies the protocol of a single group.
            self.last_opened = (self.last_opened + 1) % WELCOME;
            let id = StreamId(self.last_opened);
            if !self.streams.contains_key(&id) {
                return id;
            }
        }
    }

    fn add_stream(&mut self, id: StreamId) {
        let stream = Stream { has_ended: self.is_shut_down, ..Stream::default() };
        let replaced = self.streams.insert(id, stream);
        assert!(replaced.is_none(), "two streams have the same number");
    }

    fn send(&mut self, id: StreamId, kind: u8, content: &[u8]) {
        if self.is_shut_down {
            return;
        }
        Frame::put(&mut self.output, id.0, |out| {
            out.put_u8(kind);
            out.put_slice(content);
        });
    }
}

impl From<TryGetError> for InvalidFrame {
    fn from(_: TryGetError) -> Self {
        Self
    }
}
