//! The socket and the wakers of a connection between a client and a host. A [`Multiplexer`] makes its
//! decisions.

use crate::typed::connection::Stream;
use driftless_node::raft::GroupId;
use driftless_typed::{InvalidFrame, Multiplexer, StreamId, StreamRead};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::Notify;

const READ_BYTES: usize = 64 << 10;

/// One end of a connection, which the task of the socket shares with the tasks of the streams.
///
/// Invariant: the multiplexer changes only in [`Connection::change`], so no wake-up is lost.
#[derive(Default)]
pub(super) struct Connection {
    state: Mutex<State>,
    /// Wakes the writer of the socket.
    has_output: Notify,
    /// Wakes the reader of the socket, which pauses while too much output waits.
    output_taken: Notify,
}

#[derive(Default)]
struct State {
    multiplexer: Multiplexer,
    blocked_readers: HashMap<StreamId, Waker>,
    blocked_writers: HashMap<StreamId, Waker>,
    /// The number of [`Substream`]s.
    stream_count: usize,
}

/// The only owner of one stream, which it offers like a socket. Dropping it closes the stream.
pub(super) struct Substream {
    connection: Arc<Connection>,
    id: StreamId,
}

impl Connection {
    /// Opens a stream to `group`.
    pub(super) fn open(self: &Arc<Self>, cluster: u64, group: GroupId) -> Substream {
        let id = self.with_multiplexer(|multiplexer| multiplexer.open(cluster, group));
        self.own_stream(id)
    }

    /// Creates the owner of a new stream.
    pub(super) fn own_stream(self: &Arc<Self>, id: StreamId) -> Substream {
        self.state.lock().stream_count += 1;
        Substream { connection: self.clone(), id }
    }

    pub(super) fn stream_count(&self) -> usize {
        self.state.lock().stream_count
    }

    /// Calls the multiplexer. `call` holds its lock, so it must not use or drop a [`Substream`].
    pub(super) fn with_multiplexer<T>(&self, call: impl FnOnce(&mut Multiplexer) -> T) -> T {
        self.change(|state| call(&mut state.multiplexer))
    }

    pub(super) fn is_shut_down(&self) -> bool {
        self.state.lock().multiplexer.is_shut_down()
    }

    /// Ends all streams. The output is still written.
    pub(super) fn shut_down(&self) {
        self.with_multiplexer(Multiplexer::shut_down);
    }

    /// Runs the connection until it ends. Calls `handle_frames` whenever the multiplexer has new input.
    pub(super) async fn run(
        &self,
        socket: Box<dyn Stream>,
        handle_frames: impl FnMut() -> Result<(), InvalidFrame>,
    ) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(socket);
        let outcome = tokio::select! {
            outcome = self.read_socket(reader, handle_frames) => outcome,
            outcome = self.write_socket(writer) => outcome,
        };
        self.shut_down();
        outcome
    }

    async fn read_socket(
        &self,
        mut socket: impl AsyncRead + Unpin,
        mut handle_frames: impl FnMut() -> Result<(), InvalidFrame>,
    ) -> io::Result<()> {
        let mut buffer = Vec::with_capacity(READ_BYTES);
        loop {
            while !self.state.lock().multiplexer.wants_input() {
                self.output_taken.notified().await;
            }
            buffer.clear();
            if socket.read_buf(&mut buffer).await? == 0 {
                return Ok(());
            }
            self.with_multiplexer(|multiplexer| multiplexer.receive(&buffer));
            handle_frames().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        }
    }

    async fn write_socket(&self, mut socket: impl AsyncWrite + Unpin) -> io::Result<()> {
        loop {
            // In this order, because the output is complete only after the shutdown.
            let is_last_output = self.is_shut_down();
            let output = self.with_multiplexer(Multiplexer::take_output);
            self.output_taken.notify_one();
            socket.write_all(&output).await?;
            socket.flush().await?;
            if is_last_output {
                return Ok(());
            }
            self.has_output.notified().await;
        }
    }

    /// Changes the state, and then wakes every task that can continue.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let had_output = state.multiplexer.has_output();
        let result = change(&mut state);
        while let Some(stream) = state.multiplexer.next_readable() {
            if let Some(reader) = state.blocked_readers.remove(&stream) {
                reader.wake();
            }
        }
        while let Some(stream) = state.multiplexer.next_writable() {
            if let Some(writer) = state.blocked_writers.remove(&stream) {
                writer.wake();
            }
        }
        let has_first_output = !had_output && state.multiplexer.has_output();
        if has_first_output || state.multiplexer.is_shut_down() {
            self.has_output.notify_one();
        }
        result
    }
}

impl Stream for Substream {}

impl AsyncRead for Substream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.connection.change(|state| match state.multiplexer.read(self.id, buffer.remaining()) {
            StreamRead::Data(data) => {
                buffer.put_slice(&data);
                Poll::Ready(Ok(()))
            }
            StreamRead::Ended => Poll::Ready(Ok(())),
            StreamRead::Blocked => {
                state.blocked_readers.insert(self.id, context.waker().clone());
                Poll::Pending
            }
        })
    }
}

impl AsyncWrite for Substream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.connection.change(|state| {
            if let Some(count) = state.multiplexer.write(self.id, bytes) {
                return Poll::Ready(Ok(count));
            }
            state.blocked_writers.insert(self.id, context.waker().clone());
            Poll::Pending
        })
    }

    /// The task of the socket flushes all output without being asked.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// A stream cannot be closed in only one direction.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Substream {
    fn drop(&mut self) {
        self.connection.change(|state| {
            state.multiplexer.close(self.id);
            state.stream_count -= 1;
            state.blocked_readers.remove(&self.id);
            state.blocked_writers.remove(&self.id);
        });
    }
}
