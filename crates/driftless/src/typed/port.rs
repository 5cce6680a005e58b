//! The port for clients: its options, and the thread that accepts their connections.
//!
//! Clients have a port of their own, because a peer may vote. They have a thread of their own, because
//! handshakes and the checks of commands must not delay heartbeats.

use super::listener::{self, OpenPort};
use super::options::ClientPort;
use crate::cluster_id::ClusterId;
use crate::error::StartError;
use crate::handle::Handle;
use crate::net::address;
use crate::net::listen::PeerListener;
use crate::net::security::Security;
use crate::system::open_files_max;
use driftless_node::NodeOptions;
use driftless_node::machine::StateMachine;
use driftless_typed::{Backend, Typed};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use tokio::runtime::{self, Runtime};
use tokio::sync::oneshot;

/// The port that the builder of a single group's member will open. `M` is the state machine.
pub(crate) struct PortPlan<M> {
    pub(crate) options: ClientPort,
    pub(crate) server: Box<dyn PortServer<M>>,
}

/// Serves the clients of the state machine `M`. The builder starts any state machine, so it needs this
/// trait to reach the code that exists only for typed ones.
pub(crate) trait PortServer<M>: Send {
    fn serve(&self, handle: Handle<M>, port: OpenPort) -> Pin<Box<dyn Future<Output = ()> + Send>>
    where
        M: StateMachine;
}

struct TypedServer;

/// A port that listens, with a thread that waits until the member or the host has started.
pub(crate) struct BoundPort {
    port: OpenPort,
    thread: PortThread,
}

/// The thread of a port.
pub(crate) struct PortThread {
    runtime: runtime::Handle,
    /// Dropping it ends the thread.
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl<A: Backend> PortPlan<Typed<A>> {
    pub(crate) fn new(options: ClientPort) -> Self {
        Self { options, server: Box::new(TypedServer) }
    }
}

impl<A: Backend> PortServer<Typed<A>> for TypedServer {
    fn serve(
        &self,
        handle: Handle<Typed<A>>,
        port: OpenPort,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(listener::serve(handle, port))
    }
}

/// Whether the peer port would accept the certificates with which clients use `port`.
fn admits_clients_as_members(port: &ClientPort, peers: &dyn Security) -> bool {
    let Some(clients) = &port.security else {
        let is_encrypted = address::parse(&port.address).any(|it| it.uses_tls(true));
        return is_encrypted && peers.requires_certificates();
    };
    !peers.limits_names() && peers.accepts_clients_of(&**clients)
}

impl BoundPort {
    /// Checks the options, and listens.
    pub(crate) fn bind(
        mut options: ClientPort,
        cluster: ClusterId,
        node: &NodeOptions,
        peer_security: Option<Arc<dyn Security>>,
    ) -> Result<Self, StartError> {
        if let Some(security) = &options.security {
            let is_encrypted = address::parse(&options.address).all(|it| it.uses_tls(true));
            if !is_encrypted || !security.has_certificate() {
                let error =
                    io::Error::other("TLS needs a certificate, and an address without http://");
                return Err(StartError::ListenForClients { address: options.address, error });
            }
            security.reload_changed_files().map_err(StartError::System)?;
        }
        if let Some(address) = options.advertised.clone()
            && !matches!(address::parse(&address).collect::<Vec<_>>()[..], [it] if it.is_complete())
        {
            let error = io::Error::other("advertise one address, as host:port or as a URL");
            return Err(StartError::ListenForClients { address, error });
        }
        if peer_security.as_deref().is_some_and(|peers| admits_clients_as_members(&options, peers))
        {
            let error = io::Error::other(
                "the certificate of a client would also admit it as a member: give `ClientPort::tls` certificates of \
                 another CA, or limit the `allowed_names` of `Builder::tls` to those of the members",
            );
            return Err(StartError::ListenForClients { address: options.address, error });
        }
        options.security = options.security.or(peer_security);
        // The log must still be able to open files.
        let files = open_files_max();
        options.connections_max = (options.connections_max as u64).min(files / 2) as usize;
        let thread = PortThread::start().map_err(StartError::System)?;
        let runtime = thread.runtime.clone();
        let _within = runtime.enter();
        let listener = PeerListener::bind(&options.address, options.security.as_deref());
        let listener = listener.map_err(|error| match error {
            StartError::Listen { address, error } => {
                StartError::ListenForClients { address, error }
            }
            error => error,
        })?;
        let port =
            OpenPort { options, listener, cluster, command_bytes_max: node.command_bytes_max };
        Ok(Self { port, thread })
    }

    /// The address on which the port listens.
    pub(crate) fn address(&self) -> SocketAddr {
        self.port.listener.local_addr()
    }

    /// The address at which clients reach the port.
    pub(crate) fn advertised(&self, peer_address: &str) -> String {
        listener::advertised(&self.port.options, self.address(), peer_address)
    }

    /// Runs the future of `serve` on the thread of the port.
    pub(crate) fn serve<F: Future<Output = ()> + Send + 'static>(
        self,
        serve: impl FnOnce(OpenPort) -> F,
    ) -> PortThread {
        self.thread.runtime.spawn(serve(self.port));
        self.thread
    }
}

impl PortThread {
    fn start() -> io::Result<Self> {
        let runtime: Runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = oneshot::channel::<()>();
        std::thread::Builder::new().name("clients".into()).spawn(move || {
            let _ = runtime.block_on(stopped);
            // This closes the port and the connections.
            drop(runtime);
            drop(end);
        })?;
        Ok(Self { runtime: handle, stop, ended })
    }

    /// Waits until the port is free.
    pub(crate) async fn finish(self) {
        drop(self.stop);
        let _ = self.ended.await;
    }
}
