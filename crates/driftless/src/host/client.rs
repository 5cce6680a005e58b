//! The client of a cluster of hosts, for other processes: its tasks and sockets. [`KnownHosts`] and the
//! [`Caller`] of each group make its decisions.

use super::streams::Connection;
use crate::cluster_id::ClusterId;
use crate::handle::TIMEOUT;
use crate::net::address;
use crate::net::security::Security;
use crate::typed::background;
use crate::typed::client::{Client, checked};
use crate::typed::connection::{CallerTask, Opened, Opening, Stream, open};
use driftless_host::internal::DIRECTORY;
use driftless_node::raft::{GroupId, Time};
use driftless_typed::internal::{Caller, CallerCache, KnownHosts, Wish};
use driftless_typed::{App, CallError};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// How often a client without a connection tries another host.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);

/// A client of [`Host`](crate::Host)s that [listen for clients](crate::Groups::listen_for_clients). It
/// returns a [`Client`] for any group, and follows the group when it moves.
///
/// Clones and the clients of all groups share one connection to each host.
#[derive(Clone)]
pub struct HostClient {
    connections: Arc<ConnectionPool>,
    /// A `Client` keeps its caller alive after the cache has dropped it.
    callers: Arc<Mutex<CallerCache<Arc<CallerTask>>>>,
}

/// The connections that the callers of all groups share. They end when the last caller has ended.
///
/// Invariant: each address has at most one connection that is not shut down.
struct ConnectionPool {
    cluster: ClusterId,
    /// The instant at which the time of the client is 0.
    began: Instant,
    open_socket: OpenSocket,
    known_hosts: Arc<Mutex<KnownHosts>>,
    /// By the address without its scheme.
    slots: Mutex<HashMap<String, Arc<ConnectionSlot>>>,
}

/// Connects to the host with an address.
pub(super) type OpenSocket = Box<dyn Fn(String) -> Opening + Send + Sync>;

/// A caller holds this lock while it connects, so that the callers of other groups wait for its socket.
type ConnectionSlot = tokio::sync::Mutex<Option<PooledConnection>>;

/// Dropping it closes the socket.
struct PooledConnection {
    connection: Arc<Connection>,
}

impl HostClient {
    /// Connects to the cluster with this name. `addresses` has the client address of a host, or several
    /// separated by commas. Waits up to ten seconds for a host to answer.
    pub async fn connect(
        cluster: impl Into<ClusterId>,
        addresses: impl AsRef<str>,
    ) -> Result<Self, CallError> {
        Self::start(cluster.into(), addresses.as_ref(), None).await
    }

    /// Connects like [`connect`](Self::connect), to encrypted ports. Without a certificate in `tls`, write
    /// the addresses with `https://`.
    #[cfg(feature = "tls")]
    pub async fn connect_with_tls(
        cluster: impl Into<ClusterId>,
        addresses: impl AsRef<str>,
        tls: driftless_tls::Tls,
    ) -> Result<Self, CallError> {
        Self::start(cluster.into(), addresses.as_ref(), Some(Arc::new(tls))).await
    }

    async fn start(
        cluster: ClusterId,
        addresses: &str,
        security: Option<Arc<dyn Security>>,
    ) -> Result<Self, CallError> {
        let given = checked(addresses, security.as_deref())?;
        Self::through(
            cluster,
            given,
            Box::new(move |address| Box::pin(open(address, security.clone()))),
        )
        .await
    }

    pub(super) async fn through(
        cluster: ClusterId,
        given: Vec<String>,
        open_socket: OpenSocket,
    ) -> Result<Self, CallError> {
        let known_hosts = KnownHosts::new(cluster.0, given);
        let first_caller = known_hosts.first_caller();
        let connections = Arc::new(ConnectionPool {
            cluster,
            began: Instant::now(),
            open_socket,
            known_hosts: Arc::new(Mutex::new(known_hosts)),
            slots: Mutex::default(),
        });
        // Every host answers for the directory, so this checks the addresses and the cluster's name.
        let task = connections.start_caller(DIRECTORY, first_caller)?;
        task.fulfil(Wish::Connection, TIMEOUT).await?;
        let runtime = background::runtime().expect("the caller has started the thread");
        runtime.spawn(stay_connected(Arc::downgrade(&connections)));
        Ok(Self { connections, callers: Arc::default() })
    }

    /// The client of a group whose state machine is `Typed<A>`. This is only a lookup, so it can precede
    /// every call. A call fails if the group does not exist.
    pub fn group<A: App>(&self, group: GroupId) -> Client<A> {
        let start_caller = || {
            let caller = self.connections.known_hosts.lock().caller(group);
            let task = if group == DIRECTORY {
                CallerTask::start(caller, Box::new(refuse_reserved_group))
            } else {
                self.connections.start_caller(group, caller)
            };
            Arc::new(task.expect("`connect` has started the thread"))
        };
        let mut callers = self.callers.lock();
        let now = time_since(self.connections.began);
        Client::of(callers.get_or_create(now, group, start_caller).clone())
    }
}

impl ConnectionPool {
    /// Starts the task of `caller`, which gets a stream to `group` whenever it asks for a socket.
    fn start_caller(
        self: &Arc<Self>,
        group: GroupId,
        caller: Caller,
    ) -> Result<CallerTask, CallError> {
        let pool = self.clone();
        let dial = move |address: &str| -> Opening {
            let address =
                pool.known_hosts.lock().resolve(time_since(pool.began), address, fastrand::u64(..));
            Box::pin(pool.clone().open_stream(address, group))
        };
        CallerTask::start(caller, Box::new(dial))
    }

    /// Opens a stream to `group` at the host with this address.
    async fn open_stream(self: Arc<Self>, address: String, group: GroupId) -> Opened {
        let slot = self.slot(&address);
        let mut slot = slot.lock().await;
        if let Some(PooledConnection { connection }) = &*slot
            && !connection.is_shut_down()
        {
            return Ok(Box::new(connection.open(self.cluster.0, group)));
        }
        let socket = (self.open_socket)(address).await?;
        let connection = Arc::new(Connection::default());
        let stream = connection.open(self.cluster.0, group);
        *slot = Some(PooledConnection { connection: connection.clone() });
        tokio::spawn(run_connection(connection, socket, self.known_hosts.clone(), self.began));
        Ok(Box::new(stream))
    }

    /// Whether a connection is open, or a caller is connecting.
    fn is_connected(&self) -> bool {
        self.slots.lock().values().any(|slot| match slot.try_lock() {
            Ok(slot) => slot.as_ref().is_some_and(|pooled| !pooled.connection.is_shut_down()),
            Err(_connecting) => true,
        })
    }

    fn slot(&self, address: &str) -> Arc<ConnectionSlot> {
        let endpoint = address::parse(address).next().map_or("", |address| address.endpoint);
        self.slots.lock().entry(endpoint.to_owned()).or_default().clone()
    }
}

fn time_since(began: Instant) -> Time {
    Time(began.elapsed().as_micros() as u64)
}

/// A host welcomes a stream to the directory, but never answers a call on it.
fn refuse_reserved_group(_address: &str) -> Opening {
    let error = io::Error::new(io::ErrorKind::InvalidInput, "the highest group ID is reserved");
    Box::pin(std::future::ready(Err(error)))
}

/// Keeps a connection to some host, so that an idle client learns of new hosts before the old ones are gone.
async fn stay_connected(pool: Weak<ConnectionPool>) {
    loop {
        sleep(RECONNECT_INTERVAL).await;
        let Some(pool) = pool.upgrade() else { return };
        if !pool.is_connected() {
            let address = pool.known_hosts.lock().any(time_since(pool.began), fastrand::u64(..));
            // The first stream makes the host send its addresses. After a failure, the next round tries again.
            let _ = timeout(TIMEOUT, pool.open_stream(address, DIRECTORY)).await;
        }
    }
}

/// The task of a socket. It has no reference to the pool, because dropping the pool must end it.
async fn run_connection(
    connection: Arc<Connection>,
    socket: Box<dyn Stream>,
    known_hosts: Arc<Mutex<KnownHosts>>,
    began: Instant,
) {
    let handle_frames = || {
        connection.with_multiplexer(|multiplexer| {
            known_hosts.lock().handle_frames(time_since(began), multiplexer)
        })
    };
    // After an error, each caller sees the end of its stream, and fails over.
    let _ = connection.run(socket, handle_frames).await;
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        self.connection.shut_down();
    }
}

impl fmt::Debug for HostClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses = self.connections.known_hosts.lock().given().to_vec();
        f.debug_struct("HostClient").field("addresses", &addresses).finish_non_exhaustive()
    }
}
