//! Many streams on one connection, so that a client of 10,000 groups needs one socket for each host.
//!
//! Each stream carries the usual protocol between a client and a member. A frame has the header of that
//! protocol, with the number of its stream. The receiver grants credit for the bytes that it has read, so
//! a stream that is not read blocks no other stream (`docs/contributors/typed-format.md`).

use crate::typed::connection::Stream;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use driftless_typed::internal::wire::{Frame, WELCOME};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::Notify;

const OPEN: u8 = 1;
const DATA: u8 = 2;
const CREDIT: u8 = 3;
const CLOSE: u8 = 4;
const HOSTS: u8 = 5;

/// The bytes that a stream may send before the other end has read any.
const WINDOW_BYTES: usize = 256 << 10;
/// No stream writes while this much waits for the socket.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 64 << 10;

/// One end of a connection.
#[derive(Default)]
pub(super) struct Streams {
    state: Mutex<State>,
    has_output: Notify,
    has_written: Notify,
}

#[derive(Default)]
struct State {
    open: HashMap<u32, Ends>,
    opened: u32,
    output: Vec<u8>,
    /// The writers that wait until the output is taken.
    blocked: Vec<Waker>,
    is_closed: bool,
}

#[derive(Default)]
struct Ends {
    input: BytesMut,
    /// The bytes that were read, and for which the other end has no new credit yet.
    read_bytes: usize,
    /// The bytes that were written, and for which this end has no new credit yet.
    written_bytes: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
    is_closed: bool,
}

/// A frame that concerns no open stream.
pub(super) enum Incoming {
    /// A client opens a stream to a group of the cluster with this ID.
    Open(Substream, u64, u64),
    /// The addresses of all hosts, separated by commas.
    Hosts(String),
    /// The other end does not know streams. This is its hello, or its refusal.
    Plain(Bytes),
}

/// One stream. Dropping it closes it.
pub(super) struct Substream {
    streams: Arc<Streams>,
    number: u32,
}

impl Stream for Substream {}

impl Streams {
    /// Opens a stream to `group`.
    pub(super) fn open(self: &Arc<Self>, cluster: u64, group: u64) -> Substream {
        let mut state = self.state.lock();
        // `WELCOME` is no number of a stream.
        let unused = (1..WELCOME)
            .map(|step| state.opened.wrapping_add(step) % WELCOME)
            .find(|it| !state.open.contains_key(it));
        let (number, is_closed) =
            (unused.expect("memory ends before the numbers do"), state.is_closed);
        state.opened = number;
        state.open.insert(number, Ends { is_closed, ..Ends::default() });
        self.put(&mut state, number, OPEN, &[cluster.to_le_bytes(), group.to_le_bytes()].concat());
        Substream { streams: self.clone(), number }
    }

    pub(super) fn send_hosts(&self, addresses: &str) {
        self.put(&mut self.state.lock(), 0, HOSTS, addresses.as_bytes());
    }

    /// Sends bytes that belong to no stream, to a client that does not know streams.
    pub(super) fn send_plain(&self, bytes: &[u8]) {
        self.state.lock().output.put_slice(bytes);
        self.has_output.notify_one();
    }

    /// Lets each stream read this refusal of a member that does not know streams.
    pub(super) fn refuse_all(&self, refusal: &[u8]) {
        let mut frame = Vec::new();
        Frame::put(&mut frame, WELCOME, |out| out.put_slice(refusal));
        self.state.lock().open.values_mut().for_each(|ends| ends.input.put_slice(&frame));
        self.close();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    /// Ends all streams. The output is still written.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.open.values_mut().for_each(Ends::close);
        state.blocked.drain(..).for_each(Waker::wake);
        self.has_output.notify_one();
    }

    /// Runs the connection until it ends.
    pub(super) async fn run(
        self: &Arc<Self>,
        socket: Box<dyn Stream>,
        mut handle: impl FnMut(Incoming),
    ) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(socket);
        let reading = async {
            let mut input = BytesMut::new();
            loop {
                // Only a client that opens streams and does not read can cause that much.
                while self.state.lock().output.len() > 4 * OUTPUT_BYTES_MAX {
                    self.has_written.notified().await;
                }
                input.reserve(READ_BYTES / 4);
                if reader.read_buf(&mut input).await? == 0 {
                    return Ok(());
                }
                while let Some(frame) = Frame::take(&mut input, 1 + WINDOW_BYTES) {
                    let invalid = || {
                        io::Error::new(
                            io::ErrorKind::InvalidData,
                            "it does not use the protocol of hosts",
                        )
                    };
                    self.receive(frame).ok_or_else(invalid)?.into_iter().for_each(&mut handle);
                }
            }
        };
        let writing = async {
            loop {
                let (output, is_closed) = self.take_output();
                writer.write_all(&output).await?;
                writer.flush().await?;
                if is_closed {
                    return Ok(());
                }
                self.has_output.notified().await;
            }
        };
        let ended = tokio::select! { ended = reading => ended, ended = writing => ended };
        self.close();
        ended
    }

    fn take_output(&self) -> (Vec<u8>, bool) {
        let mut state = self.state.lock();
        state.blocked.drain(..).for_each(Waker::wake);
        self.has_written.notify_one();
        (std::mem::take(&mut state.output), state.is_closed)
    }

    /// Returns `None` if the frame is invalid. Frames of an unknown kind are ignored.
    #[expect(clippy::option_option, reason = "most valid frames need no further handling")]
    fn receive(self: &Arc<Self>, frame: Frame) -> Option<Option<Incoming>> {
        let Frame::Whole(number, mut body) = frame else { return None };
        if number == WELCOME {
            return Some(Some(Incoming::Plain(body)));
        }
        let mut state = self.state.lock();
        match (body.try_get_u8().ok()?, state.open.get_mut(&number)) {
            (OPEN, None) => {
                let (cluster, group) = (body.try_get_u64_le().ok()?, body.try_get_u64_le().ok()?);
                state.open.insert(number, Ends::default());
                return Some(Some(Incoming::Open(
                    Substream { streams: self.clone(), number },
                    cluster,
                    group,
                )));
            }
            (OPEN, Some(_)) => return None,
            (HOSTS, _) => return Some(Some(Incoming::Hosts(String::from_utf8(body.into()).ok()?))),
            (DATA, Some(ends)) => {
                WINDOW_BYTES.checked_sub(ends.read_bytes + ends.input.len() + body.len())?;
                ends.input.put_slice(&body);
                ends.reader.take().into_iter().for_each(Waker::wake);
            }
            (CREDIT, Some(ends)) => {
                ends.written_bytes =
                    ends.written_bytes.checked_sub(body.try_get_u32_le().ok()? as usize)?;
                ends.writer.take().into_iter().for_each(Waker::wake);
            }
            (CLOSE, Some(ends)) => ends.close(),
            _ => {}
        }
        Some(None)
    }

    fn put(&self, state: &mut State, number: u32, kind: u8, body: &[u8]) {
        if !state.is_closed {
            state.output.is_empty().then(|| self.has_output.notify_one());
            Frame::put(&mut state.output, number, |out| {
                out.put_u8(kind);
                out.put_slice(body);
            });
        }
    }
}

impl Ends {
    fn close(&mut self) {
        self.is_closed = true;
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

impl AsyncRead for Substream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.streams.state.lock();
        let ends = state.open.get_mut(&self.number).expect("it is open until it is dropped");
        if ends.input.is_empty() && !ends.is_closed {
            ends.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let bytes = ends.input.len().min(into.remaining());
        into.put_slice(&ends.input[..bytes]);
        ends.input.advance(bytes);
        ends.read_bytes += bytes;
        if ends.read_bytes >= WINDOW_BYTES / 4 {
            let credit = std::mem::take(&mut ends.read_bytes) as u32;
            self.streams.put(&mut state, self.number, CREDIT, &credit.to_le_bytes());
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Substream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let state = &mut *self.streams.state.lock();
        let ends = state.open.get_mut(&self.number).expect("it is open until it is dropped");
        let count = bytes.len().min(WINDOW_BYTES - ends.written_bytes);
        if ends.is_closed {
            // The reader gets the last bytes of the other end first, and then the end of the stream.
            return Poll::Ready(Ok(bytes.len()));
        } else if count == 0 && !bytes.is_empty() {
            ends.writer = Some(context.waker().clone());
            return Poll::Pending;
        } else if state.output.len() >= OUTPUT_BYTES_MAX {
            state.blocked.push(context.waker().clone());
            return Poll::Pending;
        }
        ends.written_bytes += count;
        self.streams.put(state, self.number, DATA, &bytes[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Substream {
    fn drop(&mut self) {
        let mut state = self.streams.state.lock();
        if state.open.remove(&self.number).is_some_and(|ends| !ends.is_closed) {
            self.streams.put(&mut state, self.number, CLOSE, &[]);
        }
    }
}

#[cfg(test)]
#[path = "streams_tests.rs"]
mod tests;
