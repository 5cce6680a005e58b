//! HTTP/2 connections of clients.
//!
//! `driftless-http2` has the protocol; [`session`] connects it with a socket and the services.

mod head;
mod session;
mod slot;

use super::runtimes::FastPath;
use super::socket::Socket;
use crate::backend::Backend;
use crate::edge::limits::ConnectionLimits;
use crate::edge::work::answer;
use crate::service::Services;
use crate::service::auth::Account;
use driftless_tls::Stream;
use session::{Memory, Session};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// How long the peer may take to close the connection after the last response, and how much it may send
/// meanwhile.
const LINGER: Duration = Duration::from_millis(500);
const LINGER_BYTES: u64 = 1 << 20;

/// Serves a connection until one side closes it. When `stop` returns, the calls in progress are
/// finished and no others are started.
pub(super) async fn serve<B: Backend>(
    stream: Stream<Socket>,
    services: Services<B>,
    account: Arc<Account>,
    limits: ConnectionLimits,
    stop: impl Future<Output = ()> + Send + 'static,
    fast_path: Option<&FastPath>,
) {
    let memory = Memory::new(account, matches!(stream, Stream::Tls(_)));
    let session = Box::new(Session::new(stream, services, memory, answer::<B>, limits, stop));
    if let Some(stream) = session.serve(fast_path).await {
        close(stream).await;
    }
}

/// Closes a connection after the last response. Closing a socket with unread input would discard output
/// that the peer has not received.
pub(super) async fn close(mut io: impl AsyncRead + AsyncWrite + Unpin) {
    let _ = timeout(LINGER, async {
        io.shutdown().await?;
        tokio::io::copy(&mut io.take(LINGER_BYTES), &mut tokio::io::sink()).await
    })
    .await;
}
