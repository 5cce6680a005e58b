//! Links to peers: one TCP connection (or Unix socket) for each peer and direction.
//!
//! Each node dials every other node, and sends its frames on the link that it dialled. The
//! accepting node only reads from the link, except for its reply to the hello. The node performs
//! the handshake and interprets the frames. This module transports them and enforces limits.
//!
//! The consensus thread queues frames with [`Link::queue`], and writes them at the end of its turn
//! with [`Link::flush`]: many frames with one system call, and without a task switch. Each link
//! also has a task, which reads, and which writes while the send buffer of the socket is full.

mod accept;
pub(crate) mod contact;
mod dial;
mod frame_decoder;
mod halves;
mod local;
mod probe;
mod requests;
mod sender;

pub(crate) use accept::accept;
pub(crate) use dial::Dialler;
pub(crate) use local::LocalNetwork;
pub(crate) use requests::HttpHandler;

use crate::inbox::{LinkInbox, LinkMessage, PeerLink};
use crate::metrics::{Counters, add};
use crate::net::failure_log::FailureLog;
use crate::net::inquiry::InquiryHandler;
use crate::net::security::{Connection, Security};
use crate::net::unix_socket::is_unix;
use crate::system;
use bytes::{Buf, Bytes, BytesMut};
use driftless_node::{Frame, LinkId};
use frame_decoder::{DecodeError, FrameDecoder};
use halves::{ReadHalf, WriteHalf, split};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::net::{Shutdown, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

/// The state that all links of a node share.
pub(crate) struct LinkContext {
    pub(crate) inbox: Arc<dyn LinkInbox>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) limits: LinkLimits,
    /// Encrypts links. `None`: the options name no certificates.
    security: Option<Arc<dyn Security>>,
    /// Answers HTTP requests. `None`: they are invalid frames.
    pub(crate) http: Option<HttpHandler>,
    /// Set once the member has a handle. Without it, inquiries are invalid frames.
    pub(crate) inquiries: OnceLock<InquiryHandler>,
    failures: FailureLog,
    /// Notified when a connection is accepted, because an unreachable peer may be up again.
    accepted: Notify,
    next_id: AtomicU64,
}

/// Limits of the resources that a peer, or a program that pretends to be one, can use.
#[derive(Clone, Debug)]
pub(crate) struct LinkLimits {
    /// Maximum size of the queued frames of a link, in bytes.
    pub(crate) queue_bytes_max: usize,
    /// A link is closed if its socket accepts no data for this long.
    pub(crate) stall_max: Duration,
    /// The timeout for connecting, and for the first frame of a link.
    pub(crate) handshake_max: Duration,
    /// Maximum number of accepted links.
    pub(crate) accepted_max: usize,
    /// The first pause before a peer is dialled again.
    pub(crate) redial_min: Duration,
    /// The longest pause before a peer is dialled again.
    pub(crate) redial_max: Duration,
}

impl Default for LinkLimits {
    fn default() -> Self {
        Self {
            queue_bytes_max: 64 << 20,
            stall_max: Duration::from_secs(5),
            handshake_max: Duration::from_secs(5),
            accepted_max: 256,
            redial_min: Duration::from_millis(10),
            redial_max: Duration::from_millis(500),
        }
    }
}

impl LinkContext {
    pub(crate) fn new(
        inbox: Arc<dyn LinkInbox>,
        counters: Arc<Counters>,
        limits: LinkLimits,
        security: Option<Arc<dyn Security>>,
    ) -> Self {
        Self {
            inbox,
            counters,
            limits,
            security,
            http: None,
            inquiries: OnceLock::new(),
            failures: FailureLog::default(),
            accepted: Notify::new(),
            next_id: AtomicU64::new(1),
        }
    }
}

/// An open link, as the consensus thread uses it.
pub(crate) struct Link {
    id: LinkId,
    write: WriteHalf,
    outbound: Mutex<Outbound>,
    /// Notifies the task of the link that the send buffer is full, or that the link must end.
    changed: Notify,
    queue_bytes_max: usize,
    counters: Arc<Counters>,
    /// The peer that this member has dialled.
    receiver: Option<Arc<contact::ContactMeter>>,
}

#[derive(Default)]
struct Outbound {
    queue: VecDeque<Bytes>,
    /// Copies of the small parts that follow `queue`.
    tail: BytesMut,
    bytes: usize,
    /// Whether the link ends when the queue is empty.
    closing: bool,
    ended: Option<LinkEnd>,
}

/// Why a link ended.
#[derive(Clone, Debug)]
enum LinkEnd {
    /// The peer closed the link.
    ByPeer,
    /// The node closed the link.
    ByNode,
    /// The socket failed.
    Socket(io::ErrorKind),
    /// The peer refused the encrypted connection.
    Refused(String),
    /// The received data is not a valid sequence of frames.
    Malformed(DecodeError),
    /// The first frame did not arrive in time.
    HandshakeTimeout,
    /// The socket accepted no data for too long.
    Stalled,
    /// The queued frames exceed the limit.
    QueueFull(usize),
}

impl LinkEnd {
    /// Whether links end like this when members start and stop. The node logs these events.
    fn is_expected(&self) -> bool {
        matches!(self, Self::ByPeer | Self::ByNode | Self::Socket(_))
    }
}

impl std::fmt::Display for LinkEnd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::ByPeer => f.write_str("the peer closed it"),
            Self::ByNode => f.write_str("closed by this node"),
            Self::Socket(kind) => write!(f, "the connection failed: {kind}"),
            Self::Refused(why) => f.write_str(why),
            Self::Malformed(why) => write!(f, "invalid peer frame: {why}"),
            Self::HandshakeTimeout => f.write_str("the handshake timed out"),
            Self::Stalled => f.write_str("the peer stopped reading"),
            Self::QueueFull(bytes) => write!(f, "the send queue is full ({bytes} bytes)"),
        }
    }
}

/// The result of a link, for the task that opened it.
struct LinkReport {
    end: LinkEnd,
    /// Whether a frame was received.
    hello_received: bool,
    duration: Duration,
}

/// Maximum number of slices in a vectored write.
const SLICES_MAX: usize = 64;
/// Parts up to this size are copied into buffers of `TAIL_BYTES`, so that the frames of a thousand groups need one write.
const COPIED_BYTES_MAX: usize = 1024;
const TAIL_BYTES: usize = 16 << 10;

impl PeerLink for Link {
    fn id(&self) -> LinkId {
        self.id
    }

    /// The address of the other end, for log messages.
    fn remote_address(&self) -> String {
        self.write.with_socket(peer_address)
    }

    /// Queues a frame. If the queue exceeds its limit, the link ends: a peer that is so far behind
    /// is better served by a new link.
    fn queue(&self, frame: Frame) {
        let mut outbound = self.outbound.lock();
        if outbound.ended.is_some() || outbound.closing {
            return;
        }
        outbound.bytes += frame.len();
        // A single frame with a large command may exceed the limit.
        if outbound.bytes > self.queue_bytes_max.max(frame.len()) {
            let bytes = outbound.bytes;
            self.end(&mut outbound, LinkEnd::QueueFull(bytes));
            return;
        }
        add(&self.counters.frames_out, 1);
        for part in frame.parts {
            outbound.push(part);
        }
    }

    /// Closes the link after the queued frames are written.
    fn close(&self) {
        self.outbound.lock().closing = true;
        self.flush();
    }

    /// Writes as much as the socket accepts now. The task of the link writes the rest later.
    fn flush(&self) {
        if self.write_available() {
            self.changed.notify_one();
        }
    }
}

impl Link {
    /// Writes until the queue is empty (returns false) or the send buffer is full (returns true).
    fn write_available(&self) -> bool {
        let mut outbound = self.outbound.lock();
        outbound.queue_tail();
        while outbound.ended.is_none() {
            let written = if outbound.queue.is_empty() {
                match self.write.try_flush() {
                    Ok(()) => break,
                    Err(error) => Err(error),
                }
            } else {
                let mut slices = [IoSlice::new(&[]); SLICES_MAX];
                let mut count = 0;
                for (slice, part) in slices.iter_mut().zip(&outbound.queue) {
                    *slice = IoSlice::new(part);
                    count += 1;
                }
                self.write.try_write_vectored(&slices[..count])
            };
            match written {
                Ok(written) => {
                    add(&self.counters.writes_out, 1);
                    add(&self.counters.bytes_out, written as u64);
                    if let Some(receiver) = &self.receiver {
                        add(&receiver.bytes_out, written as u64);
                    }
                    outbound.advance(written);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return true,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => self.end(&mut outbound, LinkEnd::Socket(error.kind())),
            }
        }
        if outbound.closing {
            self.end(&mut outbound, LinkEnd::ByNode);
        }
        false
    }

    fn end(&self, outbound: &mut Outbound, end: LinkEnd) {
        if outbound.ended.is_none() {
            outbound.ended = Some(end);
            outbound.queue.clear();
            outbound.tail.clear();
            // The kernel still sends the data in its send buffer. Reading ends at once.
            let _ = self
                .write
                .with_socket(|socket| socket2::SockRef::from(socket).shutdown(Shutdown::Both));
            self.changed.notify_one();
        }
    }

    /// Writes the frames that the consensus thread could not write, until the link ends.
    async fn write_when_full(&self, stall_max: Duration) -> LinkEnd {
        loop {
            self.changed.notified().await;
            while self.write_available() {
                match timeout(stall_max, self.write.writable()).await {
                    Err(_) => return LinkEnd::Stalled,
                    Ok(Err(error)) => return LinkEnd::Socket(error.kind()),
                    Ok(Ok(())) => {}
                }
            }
            if self.outbound.lock().ended.is_some() {
                return LinkEnd::ByNode; // `ended` has the cause.
            }
        }
    }
}

impl Outbound {
    fn push(&mut self, part: Bytes) {
        if part.len() <= COPIED_BYTES_MAX {
            if self.tail.capacity() - self.tail.len() < part.len() {
                self.queue_tail();
                self.tail.reserve(TAIL_BYTES);
            }
            self.tail.extend_from_slice(&part);
        } else {
            self.queue_tail();
            self.queue.push_back(part);
        }
    }

    fn queue_tail(&mut self) {
        if !self.tail.is_empty() {
            self.queue.push_back(self.tail.split().freeze());
        }
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        while written > 0 {
            let front = self.queue.front_mut().expect("no more is written than was queued");
            if written < front.len() {
                front.advance(written);
                return;
            }
            written -= front.len();
            self.queue.pop_front();
        }
    }
}

/// The direction in which a link was opened.
#[derive(Clone, Copy)]
enum Direction<'a> {
    /// With the bytes that were already read.
    Accepted(&'a [u8]),
    Dialled(driftless_node::raft::NodeId),
}

/// Runs a link until it ends. Notifies the consensus thread when it opens and when it closes.
async fn run_link(
    context: &LinkContext,
    connection: Connection,
    direction: Direction<'_>,
) -> LinkReport {
    let opened = Instant::now();
    let (mut read, write) = split(connection);
    let id = LinkId(context.next_id.fetch_add(1, Ordering::Relaxed));
    let link = Arc::new(Link {
        id,
        write,
        outbound: Mutex::default(),
        changed: Notify::new(),
        queue_bytes_max: context.limits.queue_bytes_max,
        counters: context.counters.clone(),
        receiver: match direction {
            Direction::Accepted(_) => None,
            Direction::Dialled(peer) => context.counters.known_contact(peer),
        },
    });
    let (message, first) = match direction {
        Direction::Accepted(first) => (LinkMessage::Accepted(link.clone()), first),
        Direction::Dialled(peer) => (LinkMessage::Connected { link: link.clone(), peer }, &[][..]),
    };
    // Notifies the consensus thread of the end, even if this future is dropped.
    let closing = Closing { context, link: link.clone() };
    context.inbox.push_link_message(message);
    let mut hello_received = false;
    let sender = sender::Sender::of(direction);
    let end = tokio::select! {
        biased;
        end = read_frames(context, first, &mut read, id, &mut hello_received, opened, sender) => end,
        end = link.write_when_full(context.limits.stall_max) => end,
    };
    // Report the first cause, because ending a link also ends its reader.
    let end = {
        let mut outbound = link.outbound.lock();
        link.end(&mut outbound, end);
        outbound.ended.clone().expect("it has just ended")
    };
    drop(closing);
    LinkReport { end, hello_received, duration: opened.elapsed() }
}

struct Closing<'a> {
    context: &'a LinkContext,
    link: Arc<Link>,
}

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.link.end(&mut self.link.outbound.lock(), LinkEnd::ByNode);
        self.context.inbox.push_link_message(LinkMessage::Closed(self.link.id));
    }
}

async fn read_frames(
    context: &LinkContext,
    first: &[u8],
    read: &mut ReadHalf,
    link: LinkId,
    hello_received: &mut bool,
    opened: Instant,
    mut sender: sender::Sender,
) -> LinkEnd {
    let mut decoder = FrameDecoder::default();
    decoder.free_space().extend_from_slice(first);
    add(&context.counters.bytes_in, first.len() as u64);
    let mut frames = Vec::new();
    let handshake_until = opened + context.limits.handshake_max;
    loop {
        let buffer = decoder.free_space();
        let outcome = if *hello_received {
            read.read_buf(buffer).await
        } else {
            match timeout_at(handshake_until, read.read_buf(buffer)).await {
                Ok(outcome) => outcome,
                Err(_) => return LinkEnd::HandshakeTimeout,
            }
        };
        let bytes = match outcome {
            Ok(0) => return LinkEnd::ByPeer,
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return LinkEnd::Refused(error.to_string());
            }
            Err(error) => return LinkEnd::Socket(error.kind()),
        };
        let malformed = loop {
            match decoder.next() {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        if !frames.is_empty() {
            let is_new = !std::mem::replace(hello_received, true);
            if is_new && !probe::is_lookup(&frames[0]) {
                add(&context.counters.links_opened, 1);
            }
            add(&context.counters.frames_in, frames.len() as u64);
            sender.received(&frames[0], &context.counters);
        }
        add(&context.counters.bytes_in, bytes as u64);
        sender.count(bytes);
        // The frames before the invalid one are still valid.
        context.inbox.push_frames(link, &mut frames, bytes);
        if let Some(error) = malformed {
            return LinkEnd::Malformed(error);
        }
        while context.inbox.is_full_of_frames() {
            tokio::task::yield_now().await;
        }
    }
}

/// Sets the options of a new connection. Small writes are sent without delay. A peer whose machine
/// failed or is unreachable is detected after about five seconds, even if no frames are sent.
/// (Missing heartbeats are detected earlier, but a quiesced cluster sends none.)
///
/// TCP keepalive sends probes only if all data is acknowledged. Otherwise, the kernel would
/// retransmit the data for a quarter of an hour, at growing intervals, and notice late that the
/// peer is reachable again. On Linux, the TCP user timeout prevents this.
pub(crate) fn configure_socket(stream: &TcpStream) -> io::Result<()> {
    if is_unix(stream) {
        return Ok(());
    }
    stream.set_nodelay(true)?;
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(Duration::from_secs(2))
        .with_interval(Duration::from_secs(1));
    let socket = socket2::SockRef::from(stream);
    system::limit_retransmission(&socket, Duration::from_secs(5))?;
    system::keep_alive(&socket, keepalive, 3)
}

/// The address of the other end, for log messages.
fn peer_address(stream: &TcpStream) -> String {
    if is_unix(stream) {
        return "a Unix socket".to_owned();
    }
    stream.peer_addr().as_ref().map_or_else(|_| "?".to_owned(), SocketAddr::to_string)
}

#[cfg(test)]
mod tests;
