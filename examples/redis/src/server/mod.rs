//! The port for clients of Redis.

mod blocking;
mod connection;
mod failure;
mod hub;
mod identity;
mod introspection;
mod pubsub;
mod queues;
mod session;
mod transaction;

use crate::request::Limits;
use crate::store::Store;
use driftless::{Handle, NodeId, Tls, Typed};
use hub::Hub;
use rustix::process::{Resource, getrlimit};
use socket2::{SockRef, TcpKeepalive};
use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

/// The size of the commands that members must accept. The encoding adds a little to the largest request.
pub const COMMAND_BYTES_MAX: usize = Limits::AUTHENTICATED.bytes + (1 << 20);

const CONNECTIONS_MAX: u64 = 10_000;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The member and the settings of its port.
pub struct Server {
    /// The member.
    pub member: Handle<Typed<Store>>,
    /// Where clients reach the members 1, 2, 3 and so on.
    pub addresses: Vec<Address>,
    /// The name by which clients of Sentinel ask for the cluster.
    pub name: String,
    /// The password of the user `default`.
    pub password: Option<String>,
    /// With it, clients must use TLS.
    pub tls: Option<Tls>,
}

impl Server {
    /// Serves clients on the current runtime.
    pub async fn run(self, listener: TcpListener) -> Infallible {
        // The member needs files too.
        let files_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let connections_max = CONNECTIONS_MAX.min(files_max / 2) as usize;
        let (hub, server, mut id) = (Arc::<Hub>::default(), Arc::new(self), 0);
        loop {
            match listener.accept().await {
                Ok((socket, _)) if Arc::strong_count(&server) > connections_max => {
                    let refusal = b"-ERR max number of clients reached\r\n";
                    let _ = SockRef::from(&socket).send(refusal);
                }
                Ok((socket, _)) => {
                    id += 1;
                    tokio::spawn(server.clone().serve(hub.clone(), socket, id));
                }
                Err(error) => {
                    log::warn!("cannot accept a client: {error}");
                    sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    async fn serve(self: Arc<Self>, hub: Arc<Hub>, socket: TcpStream, id: i64) {
        let _ = socket.set_nodelay(true);
        let keepalive = TcpKeepalive::new().with_time(Duration::from_secs(300));
        let _ = SockRef::from(&socket).set_tcp_keepalive(&keepalive);
        let session = session::Session::new(&self, &hub, id);
        let Some(tls) = &self.tls else { return converse(socket, session).await };
        let client = socket.peer_addr().ok().map(|address| address.ip());
        match timeout(HANDSHAKE_TIMEOUT, tls.accept(socket, client)).await {
            Ok(Ok(stream)) => Box::pin(converse(stream, session)).await,
            Ok(Err(failure)) => log::debug!("the handshake of a client has failed: {failure}"),
            Err(_) => log::debug!("the handshake of a client has timed out"),
        }
    }
}

async fn converse(mut stream: impl AsyncRead + AsyncWrite + Unpin, session: session::Session<'_>) {
    if let Err(error) = connection::run(&mut stream, session).await {
        log::debug!("the connection of a client has failed: {error}");
    }
    let _ = timeout(HANDSHAKE_TIMEOUT, stream.shutdown()).await;
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Address {
    /// The address of a member in the list of all.
    fn of(all: &[Self], NodeId(id): NodeId) -> Option<&Self> {
        all.get((id as usize).checked_sub(1)?)
    }
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = "expected HOST:PORT without a scheme, such as 10.0.0.1:6379 or [::1]:6379";
        let (host, port) = text.trim().rsplit_once(':').ok_or(expected)?;
        let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        if host.is_empty() || (bracketed.is_none() && host.contains([':', '/', ' '])) {
            return Err(expected);
        }
        let port = port.parse().ok().filter(|port| *port != 0).ok_or(expected)?;
        Ok(Self { host: bracketed.unwrap_or(host).to_owned(), port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}
