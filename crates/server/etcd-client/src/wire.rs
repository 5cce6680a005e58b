//! A socket that collects the output of an HTTP/2 library.
//!
//! Such a library flushes after every larger frame, with a system call for each request. [`Wire::drive`]
//! sends everything that the library has written during a poll at once.

use parking_lot::Mutex;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// More output than this is sent before the poll has ended.
const BUFFERED_MAX: usize = 64 << 10;

/// An empty buffer with more capacity than this is freed.
const CAPACITY_MAX: usize = 32 << 10;

/// The socket, shared by the library and the task that drives it.
pub struct Wire<S = TcpStream>(Arc<Mutex<WriteBuffer<S>>>);

impl<S> Clone for Wire<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

struct WriteBuffer<S> {
    stream: S,
    buffered: Vec<u8>,
    /// How much of it was sent.
    sent: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    /// Wraps a socket.
    pub fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(WriteBuffer { stream, buffered: Vec::new(), sent: 0 })))
    }

    /// Polls `connection`, which writes to this socket, and sends its output after each poll, until it
    /// ends. Returns an error if the socket fails.
    pub async fn drive<F: Future>(&self, connection: F) -> io::Result<F::Output> {
        let mut connection = pin!(connection);
        let output = std::future::poll_fn(|context| {
            let polled = connection.as_mut().poll(context);
            match (polled, self.0.lock().poll_send(context)) {
                (_, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
                (Poll::Ready(output), _) => Poll::Ready(Ok(output)),
                (Poll::Pending, _) => Poll::Pending,
            }
        })
        .await?;
        std::future::poll_fn(|context| self.0.lock().poll_send(context)).await?;
        Ok(output)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> WriteBuffer<S> {
    /// Sends all output.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.buffered.len() {
            let rest = &self.buffered[self.sent..];
            let sent = ready!(Pin::new(&mut self.stream).poll_write(context, rest))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += sent;
        }
        // With TLS, the socket may not have accepted all encrypted data.
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.sent = 0;
        if self.buffered.capacity() > CAPACITY_MAX {
            self.buffered = Vec::new();
        } else {
            self.buffered.clear();
        }
        Poll::Ready(Ok(()))
    }

    /// Waits until there is space for more output.
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.buffered.len() < BUFFERED_MAX {
            return Poll::Ready(Ok(()));
        }
        self.poll_send(context)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Wire<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, into)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Wire<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut wire = self.0.lock();
        ready!(wire.poll_room(context))?;
        let taken = bytes.len().min(BUFFERED_MAX);
        wire.buffered.extend_from_slice(&bytes[..taken]);
        Poll::Ready(Ok(taken))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut wire = self.0.lock();
        ready!(wire.poll_room(context))?;
        let before = wire.buffered.len();
        for slice in slices {
            let room = BUFFERED_MAX - (wire.buffered.len() - before);
            wire.buffered.extend_from_slice(&slice[..slice.len().min(room)]);
        }
        Poll::Ready(Ok(wire.buffered.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does nothing: [`Wire::drive`] flushes.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut wire = self.0.lock();
        ready!(wire.poll_send(context))?;
        Pin::new(&mut wire.stream).poll_shutdown(context)
    }
}
