//! Ends an open connection when the certificate of its other side is revoked.

use crate::config::Config;
use rustls::pki_types::CertificateDer;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;

/// The socket below an encrypted stream. After a revocation, its writes and reads fail, also a read that is waiting.
pub struct Revocable<S> {
    pub(crate) socket: S,
    /// `None` unless there is a revocation list.
    watched: Option<Watched>,
}

struct Watched {
    /// The certificates of the other side.
    presented: Arc<[CertificateDer<'static>]>,
    configs: watch::Receiver<Arc<Config>>,
    is_revoked: bool,
    /// Wakes the reader at the revocation.
    revocation: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
}

impl<S> Revocable<S> {
    pub(crate) fn new(socket: S) -> Self {
        Self { socket, watched: None }
    }

    /// Ends the connection once one of `configs` revokes one of the certificates that the other side has `presented`.
    pub(crate) fn watch(
        &mut self,
        presented: &[CertificateDer<'static>],
        mut configs: watch::Receiver<Arc<Config>>,
    ) {
        let presented: Arc<[_]> = presented.into();
        let (chain, mut awaited) = (Arc::clone(&presented), configs.clone());
        let revocation = Box::pin(async move {
            if awaited.wait_for(|config| config.revokes(&chain)).await.is_err() {
                std::future::pending::<()>().await;
            }
        });

        // The list may have changed during the handshake.
        configs.mark_changed();
        self.watched = Some(Watched { presented, configs, is_revoked: false, revocation });
    }

    fn check(&mut self) -> io::Result<()> {
        let Some(watched) = &mut self.watched else { return Ok(()) };
        if watched.configs.has_changed().unwrap_or(false) {
            watched.is_revoked |= watched.configs.borrow_and_update().revokes(&watched.presented);
        }
        if watched.is_revoked {
            let why = "the certificate of the other side has been revoked";
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
        }
        Ok(())
    }
}

impl<S> std::fmt::Debug for Revocable<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Revocable").finish_non_exhaustive()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(watched) = &mut self.watched {
            watched.is_revoked =
                watched.is_revoked || watched.revocation.as_mut().poll(context).is_ready();
        }
        self.check()?;
        Pin::new(&mut self.socket).poll_read(context, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}
