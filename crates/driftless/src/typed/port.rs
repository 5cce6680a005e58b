//! The port for clients: its options, and the thread that accepts their connections.
//!
//! Clients have a port of their own, because a peer may vote. They have a thread of their own, because
//! handshakes and queries must not delay heartbeats.

use super::service::Service;
use crate::error::StartError;
use crate::handle::Handle;
use crate::net::address;
use crate::net::listen::PeerListener;
use crate::net::security::Security;
use crate::{Builder, ClusterId, NodeOptions};
use driftless_typed::{App, Typed};
use rustix::process::{Resource, getrlimit};
use std::any::Any;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};
use tokio::runtime::{self, Runtime};
use tokio::sync::oneshot;

/// The address and the limits of the port for [`Client`](crate::Client)s. An address converts to a port
/// with the default limits.
#[derive(Clone)]
#[must_use]
pub struct ClientPort {
    pub(super) address: String,
    pub(super) security: Option<Arc<dyn Security>>,
    pub(super) session_timeout: Duration,
    pub(super) sessions_max: u64,
    pub(super) pending_max: u32,
    pub(super) connections_max: usize,
}

impl ClientPort {
    /// Listens on `host:port`. Clients learn this address from the other members. For `0.0.0.0`, they
    /// learn the host of the member's peer address.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            security: None,
            session_timeout: Duration::from_secs(3_600),
            sessions_max: 100_000,
            pending_max: 16_384,
            connections_max: 10_000,
        }
    }

    /// Encrypts the port. By default, it has the certificates of the peer port, if that has any. Clients
    /// should have another authority than members, because a peer may vote.
    #[cfg(feature = "tls")]
    pub fn tls(self, tls: driftless_tls::Tls) -> Self {
        Self { security: Some(Arc::new(tls)), ..self }
    }

    /// Sets how long an unused session lasts, and with it how long a request can be repeated. The default
    /// is an hour, and the minimum a second.
    pub fn session_timeout(self, timeout: Duration) -> Self {
        Self { session_timeout: timeout.max(Duration::from_secs(1)), ..self }
    }

    /// Sets the most sessions in the cluster, 100,000 by default. A client has one for its calls, and one
    /// for its request IDs.
    pub fn sessions_max(self, sessions_max: u64) -> Self {
        Self { sessions_max, ..self }
    }

    /// Sets the most requests that wait at this member, 16,384 by default. A large one counts once for
    /// every 4 KiB.
    pub fn pending_max(self, pending_max: u32) -> Self {
        Self { pending_max: pending_max.max(1), ..self }
    }

    /// Sets the most connections to this member, 10,000 by default. They never get more than half of the
    /// files that the process may open.
    pub fn connections_max(self, connections_max: usize) -> Self {
        Self { connections_max, ..self }
    }
}

impl<T: AsRef<str>> From<T> for ClientPort {
    fn from(address: T) -> Self {
        Self::new(address.as_ref())
    }
}

impl fmt::Debug for ClientPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientPort").field("address", &self.address).finish_non_exhaustive()
    }
}

impl<A: App> Builder<Typed<A>> {
    /// Serves [`Client`](crate::Client)s in other processes, on an address or a [`ClientPort`].
    #[must_use]
    pub fn listen_for_clients(mut self, port: impl Into<ClientPort>) -> Self {
        let serve: Serve = |handle, port| {
            let handle: &Handle<Typed<A>> = handle.downcast_ref().expect("the builder's handle");
            Box::pin(Service::run(handle.clone(), port))
        };
        self.client_port = Some(PortPlan { options: port.into(), serve });
        self
    }
}

/// Serves the port with a handle, whose type the builder of any state machine does not name.
type Serve = fn(&dyn Any, OpenPort) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// A port that a builder will open.
pub(crate) struct PortPlan {
    options: ClientPort,
    serve: Serve,
}

/// A port that listens, and what its service must know of the member.
pub(super) struct OpenPort {
    pub(super) options: ClientPort,
    pub(super) listener: PeerListener,
    pub(super) cluster: ClusterId,
    pub(super) command_bytes_max: usize,
}

/// A port that listens, with a thread that waits for the member.
pub(crate) struct PortThread {
    address: SocketAddr,
    waiting: Option<(OpenPort, Serve)>,
    runtime: runtime::Handle,
    /// Dropping it ends the thread.
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl PortPlan {
    pub(crate) fn open(
        self,
        cluster: ClusterId,
        node: &NodeOptions,
        peer_security: Option<Arc<dyn Security>>,
    ) -> Result<PortThread, StartError> {
        let Self { mut options, serve } = self;
        if let Some(security) = &options.security {
            let is_encrypted = address::parse(&options.address).all(|it| it.uses_tls(true));
            if !is_encrypted || !security.has_certificate() {
                let error =
                    io::Error::other("TLS needs a certificate, and an address without http://");
                return Err(StartError::ListenForClients { address: options.address, error });
            }
            security.reload_changed_files().map_err(StartError::System)?;
        }
        options.security = options.security.or(peer_security);
        // The log must still be able to open files.
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        options.connections_max = (options.connections_max as u64).min(files / 2) as usize;
        let (runtime, stop, ended) = start_thread().map_err(StartError::System)?;
        let _within = runtime.enter();
        let listener = PeerListener::bind(&options.address, options.security.as_deref());
        let listener = listener.map_err(|error| match error {
            StartError::Listen { address, error } => {
                StartError::ListenForClients { address, error }
            }
            error => error,
        })?;
        let (address, command_bytes_max) = (listener.local_addr(), node.command_bytes_max);
        let port = OpenPort { options, listener, cluster, command_bytes_max };
        Ok(PortThread {
            address,
            waiting: Some((port, serve)),
            runtime: runtime.clone(),
            stop,
            ended,
        })
    }
}

fn start_thread() -> io::Result<(runtime::Handle, oneshot::Sender<()>, oneshot::Receiver<()>)> {
    let runtime: Runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let ((stop, stopped), (end, ended)) = (oneshot::channel(), oneshot::channel::<()>());
    std::thread::Builder::new().name("clients".into()).spawn(move || {
        let _ = runtime.block_on(stopped);
        // This closes the port and the connections.
        drop(runtime);
        drop(end);
    })?;
    Ok((handle, stop, ended))
}

impl PortThread {
    /// Begins to serve clients. Returns the address.
    pub(crate) fn serve(&mut self, handle: &dyn Any) -> SocketAddr {
        if let Some((port, serve)) = self.waiting.take() {
            self.runtime.spawn(serve(handle, port));
        }
        self.address
    }

    /// Waits until the port is free.
    pub(crate) async fn finish(self) {
        drop(self.stop);
        let _ = self.ended.await;
    }
}
