//! The sockets of clients: TCP and Unix.

use super::memory::INPUT_FACTOR;
use crate::service::auth::Account;
use crate::system;
use driftless_tls::Tls;
use rustix::net::RecvFlags;
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

/// The interval of TCP keepalive probes: as in etcd, shorter than the timeouts of NATs and load
/// balancers.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// A socket that accepts clients.
#[derive(Debug)]
#[non_exhaustive]
pub enum Listener {
    /// A TCP port.
    Tcp(TcpListener),
    /// A Unix socket.
    Unix(UnixSocket),
}

/// A port or a Unix socket for clients, and whether they use TLS there.
#[derive(Debug)]
pub struct ClientPort {
    /// Accepts the connections.
    pub listener: Listener,
    /// Whether clients use TLS.
    pub encryption: Encryption,
}

/// Whether clients use TLS.
#[derive(Clone, Debug)]
pub enum Encryption {
    /// None of them.
    None,
    /// All of them.
    Required(Tls),
    /// Each client decides.
    Optional(Tls),
}

impl From<Listener> for ClientPort {
    /// A port without TLS.
    fn from(listener: Listener) -> Self {
        Self { listener, encryption: Encryption::None }
    }
}

impl From<TcpListener> for ClientPort {
    /// A port without TLS.
    fn from(listener: TcpListener) -> Self {
        Listener::from(listener).into()
    }
}

/// A Unix socket. Its file is removed when this is dropped.
#[derive(Debug)]
pub struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
}

/// The connection of a client.
pub(crate) struct Socket {
    transport: Transport,
    /// Counts the input until the connection is exempt.
    account: Option<Arc<Account>>,
    output: Option<Arc<OutputProgress>>,
}

/// Whether the client takes the output of a socket.
#[derive(Default)]
pub(super) struct OutputProgress {
    /// 0 unless a write is blocked. Otherwise 1 more than the checks since then.
    blocked: AtomicU8,
}

impl OutputProgress {
    /// At how many of these checks in a row the client had accepted nothing.
    pub(super) fn check(&self) -> u8 {
        let count = |checks: u8| (checks > 0).then(|| checks.saturating_add(1));
        self.blocked.try_update(Relaxed, Relaxed, count).unwrap_or(0).saturating_sub(1)
    }

    pub(super) fn note_write(&self, is_blocked: bool) {
        if is_blocked {
            self.blocked.fetch_max(1, Relaxed);
        } else {
            self.blocked.store(0, Relaxed);
        }
    }
}

enum Transport {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// A connection that is moved to another runtime.
pub(super) enum Detached {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self::Tcp(listener)
    }
}

impl Listener {
    /// Accepts the next connection.
    pub(crate) async fn accept(&self) -> io::Result<Socket> {
        Ok(Socket::new(match self {
            Self::Tcp(listener) => Transport::Tcp(listener.accept().await?.0),
            Self::Unix(socket) => Transport::Unix(socket.listener.accept().await?.0),
        }))
    }
}

impl UnixSocket {
    /// Listens at this path. The socket file of a killed process is replaced.
    pub fn bind(path: impl Into<PathBuf>) -> io::Result<Self> {
        let path = path.into();
        Ok(Self { listener: UnixListener::from_std(driftless::internal::bind_unix(&path)?)?, path })
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

impl Socket {
    fn new(transport: Transport) -> Self {
        Self { transport, account: None, output: None }
    }

    /// Adds all further input to this account. The owner of the socket corrects the account when it has
    /// released the memory.
    pub(super) fn count_input(&mut self, account: Arc<Account>) {
        self.account = Some(account);
    }

    /// Returns the progress of all further output.
    pub(super) fn follow_output(&mut self) -> Arc<OutputProgress> {
        Arc::clone(self.output.get_or_insert_default())
    }

    fn count_sent(&self, sent: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Some(output) = &self.output {
            output.note_write(sent.is_pending());
        }
        sent
    }

    /// Removes the connection from the current runtime.
    pub(super) fn detach(self) -> io::Result<Detached> {
        match self.transport {
            Transport::Tcp(stream) => stream.into_std().map(Detached::Tcp),
            Transport::Unix(stream) => stream.into_std().map(Detached::Unix),
        }
    }

    /// Moves an open connection from its runtime to the current one.
    pub(super) fn move_here(&mut self) -> io::Result<()> {
        let copy = match &self.transport {
            Transport::Tcp(stream) => Detached::Tcp(stream.as_fd().try_clone_to_owned()?.into()),
            Transport::Unix(stream) => Detached::Unix(stream.as_fd().try_clone_to_owned()?.into()),
        };
        self.transport = copy.attach()?.transport;
        Ok(())
    }

    /// Sets the options of a new connection. Errors are ignored: a closed connection is detected later.
    pub(crate) fn set_up(&self) {
        if let Transport::Tcp(stream) = &self.transport {
            // Responses must not wait for the acknowledgements of earlier ones.
            let _ = stream.set_nodelay(true);
            let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
            let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
            // Otherwise the kernel takes megabytes at once, and a slow reader looks stalled in between.
            system::limit_unsent(&SockRef::from(stream), 128 << 10);
        }
    }

    /// Closes the connection if the client accepts no data for this long while some wait for it.
    pub(super) fn set_write_timeout(&self, timeout: Duration) {
        if let Transport::Tcp(stream) = &self.transport
            && timeout != Duration::MAX
        {
            system::set_write_timeout(&SockRef::from(stream), timeout);
        }
    }

    /// The address of the client. A Unix socket has none.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match &self.transport {
            Transport::Tcp(stream) => stream
                .peer_addr()
                .ok()
                .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port())),
            Transport::Unix(_) => None,
        }
    }

    /// Waits for input, and copies it without removing it from the socket.
    pub(crate) async fn peek(&self, into: &mut [u8]) -> io::Result<usize> {
        match &self.transport {
            Transport::Tcp(stream) => stream.peek(into).await,
            Transport::Unix(stream) => {
                let peek = || Ok(rustix::net::recv(stream, &mut *into, RecvFlags::PEEK)?.1);
                stream.async_io(Interest::READABLE, peek).await
            }
        }
    }
}

impl Detached {
    /// Adds the connection to the current runtime.
    pub(super) fn attach(self) -> io::Result<Socket> {
        Ok(Socket::new(match self {
            Self::Tcp(stream) => Transport::Tcp(TcpStream::from_std(stream)?),
            Self::Unix(stream) => Transport::Unix(UnixStream::from_std(stream)?),
        }))
    }
}

/// Calls a method of the inner socket.
macro_rules! on_socket {
    ($socket:expr, $stream:ident => $call:expr) => {
        match &mut $socket.transport {
            Transport::Tcp($stream) => $call,
            Transport::Unix($stream) => $call,
        }
    };
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        ready!(on_socket!(self, stream => Pin::new(stream).poll_read(context, into)))?;
        let held = INPUT_FACTOR * (into.filled().len() - before);
        if self.account.as_ref().is_some_and(|account| !account.add(held)) {
            into.set_filled(before);
            return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let sent = on_socket!(self, stream => Pin::new(stream).poll_write(context, bytes));
        self.count_sent(sent)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let sent =
            on_socket!(self, stream => Pin::new(stream).poll_write_vectored(context, slices));
        self.count_sent(sent)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_socket!(self, stream => Pin::new(stream).poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_socket!(self, stream => Pin::new(stream).poll_shutdown(context))
    }
}
