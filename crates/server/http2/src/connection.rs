//! The server side of an HTTP/2 connection (RFC 9113), without a socket.
//!
//! This file holds its state; `receive.rs` processes frames, `send.rs` writes responses.
//!
//! Every length is checked before it is used, and no input causes a panic. The memory for a peer is
//! limited: one frame, one header block, the streams and windows that we allow, and an output buffer
//! beyond which no more input is accepted ([`Connection::wants_input`]).

use crate::abuse_limit::{AbuseLimit, LimitExceeded};
use crate::flow_control::{INITIAL_WINDOW, ReceiveWindow, SendWindow};
use crate::frame::{self, ErrorCode, FrameHeader, setting};
use crate::hpack::{Decoder, Encoder};
use crate::output::Output;
use crate::request::{RequestFields, RequestHead};
use crate::streams::{Stream, StreamKey, Streams};
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::time::{Duration, Instant};

/// Bytes that the peer may send before they are processed: on a stream, unless the window is
/// enlarged ([`Connection::grow_receive_window`]), ...
pub(crate) const STREAM_WINDOW: u32 = 128 << 10;
/// ... and on all streams together.
const CONNECTION_WINDOW: u32 = 4 << 20;

/// No more input is accepted while this much output waits.
const OUTPUT_MAX: usize = 256 << 10;

/// Frames in a second without a request, data or a response between them.
const IDLE_FRAMES_MAX: u32 = 10_000;

/// Streams in ten seconds that end without a response, in addition to twice the most that were open at
/// once.
const RESETS_MAX: u32 = 1_000;

/// The payloads of our pings: one checks that the peer is alive, the other that it has received the
/// announcement of a shutdown.
const PING_KEEPALIVE: [u8; 8] = *b"alive?\0\0";
pub(crate) const PING_SHUTDOWN: [u8; 8] = *b"drained?";

/// Limits of a connection. They are sent to the peer.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Concurrent streams; `u32::MAX` is no limit.
    pub streams_max: u32,
    /// The size of the headers of a request, as RFC 9113 section 6.5.2 counts it.
    pub header_bytes_max: usize,
}

/// An event that the server must handle.
#[derive(Debug)]
pub enum Event<'a, F> {
    /// A request begins. If it has ended, it has no body.
    Request {
        /// Identifies the stream of the request.
        key: StreamKey,
        /// Its headers.
        head: RequestHead<F>,
        /// Whether the request is complete.
        is_ended: bool,
    },
    /// Part of the body of a request. It may be empty.
    Data {
        /// The stream of the request.
        key: StreamKey,
        /// The data. Pass their length to [`Connection::release`] after they were processed.
        bytes: &'a [u8],
        /// Whether the request is complete.
        is_ended: bool,
    },
    /// A stream was closed: its request is cancelled or invalid.
    Reset {
        /// The stream. Its key is invalid from now on.
        key: StreamKey,
    },
}

/// The connection has failed. The reason for the peer is in the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionError {
    /// The code.
    pub code: ErrorCode,
    /// The violation by the peer.
    pub reason: &'static str,
}

/// The next element that the peer must send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Preface,
    Settings,
    Frames,
}

/// The progress of a graceful shutdown, section 6.8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    No,
    /// The peer was notified. Requests that it sent before it was notified are still served.
    Announced,
    /// New requests are ignored.
    Final,
}

/// A header block that is not complete.
#[derive(Debug)]
pub(crate) struct HeaderBlock {
    pub(crate) stream: u32,
    pub(crate) ends_stream: bool,
    pub(crate) bytes: Vec<u8>,
    pub(crate) continuations: u32,
}

/// The state of a connection. `F` stores the headers of a request that the server needs.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Connection<F> {
    pub(crate) limits: Limits,
    pub(crate) phase: Phase,
    pub(crate) shutdown: Shutdown,
    /// Whether the peer has sent GOAWAY.
    pub(crate) peer_shuts_down: bool,
    pub(crate) header_block: Option<HeaderBlock>,
    pub(crate) decoder: Decoder,
    /// The highest stream identifier that the peer has used.
    pub(crate) last_stream: u32,
    pub(crate) receive_window: ReceiveWindow,
    pub(crate) idle_frames: AbuseLimit,
    pub(crate) resets: AbuseLimit,
    /// The most streams that were open at once.
    pub(crate) streams_peak: u32,
    /// Whether the streams that the peer cancels count as `resets`.
    pub(crate) counts_cancellations: bool,
    /// The streams that the peer has opened and not reset. It may reset each once, also after our response.
    pub(crate) resets_allowed: u32,

    pub(crate) streams: Streams,
    pub(crate) output: Output,
    pub(crate) encoder: Encoder,
    pub(crate) send_window: SendWindow,
    /// The window of a new stream.
    pub(crate) initial_send_window: u32,
    /// The largest payload that we send.
    pub(crate) payload_max: usize,
    /// Streams with pending data and an open window. They wait for the window of the connection or
    /// for the output buffer.
    pub(crate) queue: VecDeque<StreamKey>,
    /// Streams whose pending data were sent since the last [`Connection::take_writable`].
    pub(crate) writable: Vec<StreamKey>,
    /// Whether headers or data were sent since the last frame was received.
    pub(crate) has_responded: bool,
    /// Whether data was sent since the last [`Connection::check_unread`].
    pub(crate) has_sent_data: bool,
    pub(crate) fields: PhantomData<F>,
}

/// The result of processing a frame.
pub(crate) type Received<'a, F> = Result<Option<Event<'a, F>>, ConnectionError>;

pub(crate) fn fail<T>(code: ErrorCode, reason: &'static str) -> Result<T, ConnectionError> {
    Err(ConnectionError { code, reason })
}

impl From<LimitExceeded> for ConnectionError {
    fn from(_: LimitExceeded) -> Self {
        Self {
            code: ErrorCode::EnhanceYourCalm,
            reason: "too many frames or resets without effect",
        }
    }
}

impl<F: RequestFields> Connection<F> {
    /// A new connection, whose output holds our settings.
    pub fn new(limits: Limits) -> Self {
        let mut output = Output::default();
        let settings = [
            (setting::INITIAL_WINDOW_SIZE, STREAM_WINDOW),
            (setting::MAX_HEADER_LIST_SIZE, limits.header_bytes_max as u32),
            (setting::MAX_CONCURRENT_STREAMS, limits.streams_max),
        ];
        // Section 6.5.2: without this setting there is no limit.
        let count = if limits.streams_max == u32::MAX { 2 } else { 3 };
        frame::put_settings(output.buffer(), &settings[..count]);
        frame::put_window_update(output.buffer(), 0, CONNECTION_WINDOW - INITIAL_WINDOW);
        Self {
            limits,
            phase: Phase::Preface,
            shutdown: Shutdown::No,
            peer_shuts_down: false,
            header_block: None,
            decoder: Decoder::default(),
            last_stream: 0,
            receive_window: ReceiveWindow::new(CONNECTION_WINDOW),
            idle_frames: AbuseLimit::new(IDLE_FRAMES_MAX, Duration::from_secs(1)),
            resets: AbuseLimit::new(RESETS_MAX, Duration::from_secs(10)),
            streams_peak: 0,
            counts_cancellations: true,
            resets_allowed: 0,
            streams: Streams::default(),
            output,
            encoder: Encoder::default(),
            send_window: SendWindow::new(INITIAL_WINDOW),
            initial_send_window: INITIAL_WINDOW,
            payload_max: frame::PAYLOAD_BYTES_MAX,
            queue: VecDeque::new(),
            writable: Vec::new(),
            has_responded: false,
            has_sent_data: false,
            fields: PhantomData,
        }
    }

    /// Lets the peer cancel any number of streams. The caller knows what each [`Event::Reset`] has cost, and
    /// must limit that itself.
    #[must_use]
    pub fn allowing_cancellations(self) -> Self {
        Self { counts_cancellations: false, ..self }
    }

    /// Processes frames from the front of `input` until one of them causes an event. Returns `None` if
    /// the rest of the input is not a complete frame: pass it again, followed by more. After an error
    /// the connection must not be given any more input.
    pub fn next_event<'a>(&mut self, input: &mut &'a [u8], now: Instant) -> Received<'a, F> {
        let received = self.receive(input, now);
        if let Err(ConnectionError { code, reason }) = received {
            frame::put_go_away(self.output.buffer(), self.last_stream, code, reason);
        }
        received
    }

    fn receive<'a>(&mut self, input: &mut &'a [u8], now: Instant) -> Received<'a, F> {
        if std::mem::take(&mut self.has_responded) {
            self.idle_frames.reset();
        }
        if self.phase == Phase::Preface {
            let length = input.len().min(frame::PREFACE.len());
            if input[..length] != frame::PREFACE[..length] {
                return fail(ErrorCode::ProtocolError, "invalid connection preface");
            }
            if length < frame::PREFACE.len() {
                return Ok(None);
            }
            *input = &input[length..];
            self.phase = Phase::Settings;
        }
        loop {
            let Some((header, rest)) = input.split_first_chunk() else { return Ok(None) };
            let header = FrameHeader::parse(header);
            if header.length > frame::PAYLOAD_BYTES_MAX {
                return fail(ErrorCode::FrameSizeError, "a frame exceeds SETTINGS_MAX_FRAME_SIZE");
            }
            let Some((payload, rest)) = rest.split_at_checked(header.length) else {
                return Ok(None);
            };
            *input = rest;
            if let Some(event) = self.receive_frame(header, payload, now)? {
                return Ok(Some(event));
            }
        }
    }

    /// The bytes to send next.
    pub fn output(&self) -> &[u8] {
        self.output.unsent()
    }

    /// The first `bytes` of [`Self::output`] were sent.
    pub fn advance_output(&mut self, bytes: usize) {
        self.output.advance(bytes);
    }

    /// Whether more input may be passed. If not, the peer has to read the output first.
    pub fn wants_input(&self) -> bool {
        self.output.len() < OUTPUT_MAX
    }

    /// Whether the peer has sent its preface and its settings.
    pub fn is_established(&self) -> bool {
        self.phase == Phase::Frames
    }

    /// Whether a header block has begun and is not complete.
    pub fn is_in_header_block(&self) -> bool {
        self.header_block.is_some()
    }

    /// How many streams are open.
    pub fn open_streams(&self) -> usize {
        self.streams.len()
    }

    /// An estimate of the memory that grows with what the peer sends, or does not read. This looks at
    /// every stream.
    pub fn held_bytes(&self) -> usize {
        let header_block = self.header_block.as_ref().map_or(0, |block| block.bytes.capacity());
        header_block + self.streams.held_bytes() + self.output.capacity()
    }

    /// Sends a ping, to check that the peer is alive.
    pub fn ping(&mut self) {
        frame::put_ping(self.output.buffer(), 0, PING_KEEPALIVE);
    }

    /// Begins a graceful shutdown (section 6.8): announces it, and ignores new requests once the peer
    /// has confirmed the announcement.
    pub fn shut_down(&mut self) {
        if self.shutdown == Shutdown::No {
            self.shutdown = Shutdown::Announced;
            let out = self.output.buffer();
            frame::put_go_away(out, frame::STREAM_ID_MAX, ErrorCode::NoError, "");
            frame::put_ping(out, 0, PING_SHUTDOWN);
        }
    }

    /// Ignores new requests from now on, if a shutdown was announced. GOAWAY names the last
    /// stream that is served, so the peer can repeat later requests elsewhere.
    pub fn refuse_new_requests(&mut self) {
        if self.shutdown == Shutdown::Announced {
            self.shutdown = Shutdown::Final;
            let out = self.output.buffer();
            frame::put_go_away(out, self.last_stream, ErrorCode::NoError, "");
        }
    }

    /// Whether a shutdown was announced that the peer has not confirmed.
    pub fn awaits_shutdown_confirmation(&self) -> bool {
        self.shutdown == Shutdown::Announced
    }

    /// Whether one side has shut down and no stream is open. A peer that has not established the
    /// connection yet does not have to confirm the shutdown.
    pub fn is_finished(&self) -> bool {
        let is_shut_down = match self.shutdown {
            Shutdown::No => self.peer_shuts_down,
            Shutdown::Announced => self.peer_shuts_down || !self.is_established(),
            Shutdown::Final => true,
        };
        is_shut_down && self.streams.len() == 0
    }

    /// Data of a request were processed: the peer may send as much again.
    pub fn release(&mut self, key: StreamKey, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(key)
            && stream.is_receiving
            && let Some(increment) = stream.receive_window.release(bytes)
        {
            frame::put_window_update(self.output.buffer(), stream.id, increment);
        }
    }

    /// How much the peer may send on a stream now.
    pub fn receive_window(&self, key: StreamKey) -> usize {
        self.streams.get(key).map_or(0, |stream| stream.receive_window.available())
    }

    /// Enlarges the receive window of a stream.
    pub fn grow_receive_window(&mut self, key: StreamKey, bytes: usize) {
        if let Some(stream) = self.streams.get_mut(key)
            && stream.is_receiving
        {
            let increment = stream.receive_window.grow(bytes);
            if increment > 0 {
                frame::put_window_update(self.output.buffer(), stream.id, increment);
            }
        }
    }

    /// Closes a stream without a response.
    pub fn reset(&mut self, key: StreamKey, code: ErrorCode) {
        if let Some(stream) = self.remove(key) {
            self.put_reset(stream.id, code, stream.is_receiving);
        }
    }

    /// Adapts the limit for resets to the number of open streams: a peer with many streams may also
    /// cancel many.
    pub(crate) fn update_streams_peak(&mut self) {
        let open = u32::try_from(self.streams.len()).unwrap_or(u32::MAX);
        if open > self.streams_peak {
            self.streams_peak = open;
            self.resets.set_max(open.saturating_mul(2).saturating_add(RESETS_MAX));
        }
    }

    pub(crate) fn put_reset(&mut self, id: u32, code: ErrorCode, is_receiving: bool) {
        frame::put_reset(self.output.buffer(), id, code);
        if is_receiving {
            self.streams.remember_reset(id);
        }
    }

    /// Removes a stream and all references to it.
    pub(crate) fn remove(&mut self, key: StreamKey) -> Option<Stream> {
        let stream = self.streams.remove(key)?;
        if stream.is_queued {
            self.queue.retain(|queued| *queued != key);
        }
        self.writable.retain(|writable| *writable != key);
        Some(stream)
    }
}
