//! The streams of connections.

use crate::certificate::Certificate;
use crate::failure::TlsFailure;
use crate::revocation::Revocable;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// An encrypted stream over the stream `S`.
pub type TlsStream<S> = tokio_rustls::TlsStream<Revocable<S>>;

/// The common name in the verified certificate of the other side.
pub fn common_name<S>(stream: &TlsStream<S>) -> Option<String> {
    let (_, session) = stream.get_ref();
    Certificate::parse(session.peer_certificates()?.first()?)?.common_name()
}

/// A connection with or without TLS.
pub enum Stream<S> {
    /// Data is sent as it is.
    Plain(S),
    /// Data is encrypted.
    Tls(Box<TlsStream<S>>),
}

impl<S> Stream<S> {
    /// The stream below.
    pub fn get_ref(&self) -> &S {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => &stream.get_ref().0.socket,
        }
    }

    /// The stream below.
    pub fn get_mut(&mut self) -> &mut S {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => &mut stream.get_mut().0.socket,
        }
    }

    /// The common name in the verified certificate of the other side, if it has presented one.
    pub fn common_name(&self) -> Option<String> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => common_name(stream),
        }
    }
}

/// Calls a method of the inner stream that writes.
macro_rules! on_stream {
    ($this:expr, $context:expr, $stream:ident => $call:expr) => {
        match $this.get_mut() {
            Stream::Plain($stream) => $call,
            Stream::Tls($stream) => match $call {
                Poll::Ready(Err(error)) => refusal_or(error, $stream, $context).map(Err),
                other => other,
            },
        }
    };
}

/// A server that refuses a certificate sends its reason and closes the connection. With TLS 1.3, a
/// write of the client may fail before the client has read that reason.
fn refusal_or<S: AsyncRead + AsyncWrite + Unpin>(
    error: io::Error,
    stream: &mut TlsStream<S>,
    context: &mut Context<'_>,
) -> Poll<io::Error> {
    let is_closed = matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
    let (TlsStream::Client(stream), true) = (stream, is_closed) else { return Poll::Ready(error) };
    // A closed connection becomes readable. An empty buffer takes no data from it.
    let read = Pin::new(stream).poll_read(context, &mut ReadBuf::new(&mut []));
    read.map(|read| match read.map_err(TlsFailure::from) {
        Err(refusal @ TlsFailure::Refused(_)) => refusal.after_handshake(),
        _ => error,
    })
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(context, into),
            // With TLS 1.3, the other side refuses a certificate after the handshake of this side.
            Self::Tls(stream) => Pin::new(stream)
                .poll_read(context, into)
                .map_err(|error| TlsFailure::from(error).after_handshake()),
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        on_stream!(self, context, stream => Pin::new(&mut *stream).poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_stream!(self, context, stream => Pin::new(&mut *stream).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Plain(stream) => stream.is_write_vectored(),
            Self::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(self, context, stream => Pin::new(&mut *stream).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_stream!(self, context, stream => Pin::new(&mut *stream).poll_shutdown(context))
    }
}
