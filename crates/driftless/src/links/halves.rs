//! The two halves of a link's connection. The task of the link reads, and the consensus thread
//! writes.

use crate::net::security::{Connection, SecureStream};
use parking_lot::Mutex;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::task::unconstrained;

/// Reads from a link.
pub(super) enum ReadHalf {
    Plain(OwnedReadHalf),
    Secure(SharedStream),
}

/// Writes to a link.
pub(super) enum WriteHalf {
    Plain(OwnedWriteHalf),
    Secure(SharedStream),
}

/// An encrypted connection, whose state belongs to both directions.
type SharedStream = Arc<Mutex<SharedState>>;

pub(super) struct SharedState {
    stream: Box<dyn SecureStream>,
    /// Wakes the task of the link when the socket accepts more data. A socket remembers only the last
    /// waker, so the consensus thread must use the same one.
    writer: Waker,
}

pub(super) fn split(connection: Connection) -> (ReadHalf, WriteHalf) {
    match connection {
        Connection::Plain(stream) => {
            let (read, write) = stream.into_split();
            (ReadHalf::Plain(read), WriteHalf::Plain(write))
        }
        Connection::Secure(stream) => {
            let writer = Waker::noop().clone();
            let stream = Arc::new(Mutex::new(SharedState { stream, writer }));
            (ReadHalf::Secure(stream.clone()), WriteHalf::Secure(stream))
        }
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_read(context, into),
            Self::Secure(stream) => {
                let stream = &mut stream.lock().stream;
                let mut filled = into.filled().len();
                ready!(Pin::new(&mut *stream).poll_read(context, into))?;
                // One call returns one record of at most 16 KiB. The node handles more at once.
                while into.filled().len() > filled && into.remaining() > 0 {
                    filled = into.filled().len();
                    // An error is returned by the next call again.
                    let _ = Pin::new(&mut *stream).poll_read(context, into);
                }
                Poll::Ready(Ok(()))
            }
        }
    }
}

impl WriteHalf {
    /// Writes as much as the socket accepts now.
    pub(super) fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(half) => half.try_write_vectored(slices),
            Self::Secure(stream) => stream
                .lock()
                .poll_now(|stream, context| Pin::new(stream).poll_write_vectored(context, slices)),
        }
    }

    /// Writes encrypted data that the socket has not accepted before.
    pub(super) fn try_flush(&self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Secure(stream) => {
                stream.lock().poll_now(|stream, context| Pin::new(stream).poll_flush(context))
            }
        }
    }

    /// Waits until the socket accepts more data.
    pub(super) async fn writable(&self) -> io::Result<()> {
        match self {
            Self::Plain(half) => half.writable().await,
            Self::Secure(stream) => {
                poll_fn(|context| {
                    let mut state = stream.lock();
                    state.writer.clone_from(context.waker());
                    Pin::new(&mut state.stream).poll_flush(context)
                })
                .await
            }
        }
    }

    pub(super) fn with_socket<T>(&self, function: impl FnOnce(&TcpStream) -> T) -> T {
        match self {
            Self::Plain(half) => function(half.as_ref()),
            Self::Secure(stream) => function(stream.lock().stream.socket()),
        }
    }
}

impl SharedState {
    /// Polls once, outside of the budget of the current task. If the socket is not ready, the task of
    /// the link waits for it.
    fn poll_now<T>(
        &mut self,
        mut poll: impl FnMut(&mut Box<dyn SecureStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> io::Result<T> {
        let Self { stream, writer } = self;
        let operation = pin!(unconstrained(poll_fn(|context| poll(stream, context))));
        match operation.poll(&mut Context::from_waker(writer)) {
            Poll::Ready(result) => result,
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}
