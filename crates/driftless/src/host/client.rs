//! The client of a cluster of hosts, for other processes: its tasks and sockets. [`KnownHosts`] and the
//! [`Caller`] of each group make its decisions.

use super::streams::Connection;
use crate::cluster_id::ClusterId;
use crate::handle::TIMEOUT;
use crate::net::security::Security;
use crate::typed::background;
use crate::typed::client::{Client, checked};
use crate::typed::connection::{CallerTask, Opening, Stream, open};
use driftless_host::{HOST_ID_MAX, METADATA_GROUP};
use driftless_node::raft::{GroupId, Time};
use driftless_typed::{
    App, CallError, Caller, CallerCache, ConnectionId, HOST_IDS, InvalidFrame, KnownHosts,
    SocketOrder, Wish,
};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::sleep;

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

const _: () = assert!(HOST_IDS == HOST_ID_MAX + 1);

/// The connections that the callers of all groups share. They end when the last caller has ended.
struct ConnectionPool {
    cluster: ClusterId,
    /// The instant at which the time of the client is 0.
    began: Instant,
    open_socket: OpenSocket,
    /// Locked before the multiplexer of any connection.
    state: Mutex<PoolState>,
}

/// Invariant: once the orders of `known_hosts` are executed, `sockets` has all connections that it can choose.
struct PoolState {
    known_hosts: KnownHosts,
    sockets: HashMap<ConnectionId, PooledSocket>,
}

/// Connects to the host with an address.
pub(super) type OpenSocket = Box<dyn Fn(String) -> Opening + Send + Sync>;

/// `None` until the socket is open, or has failed to open. The error is for all callers that wait.
type Opens = Option<Result<(), (io::ErrorKind, String)>>;

/// Dropping it closes the socket.
struct PooledSocket {
    connection: Arc<Connection>,
    opens: watch::Receiver<Opens>,
    task: AbortHandle,
}

impl HostClient {
    /// Connects to the cluster with this name. `addresses` has the client address of a host or of a load
    /// balancer, or several separated by commas. Waits up to ten seconds for a host to answer.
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
            state: Mutex::new(PoolState { known_hosts, sockets: HashMap::new() }),
        });
        // Every host answers for the metadata group, so this checks the addresses and the cluster's name.
        let task = connections.start_caller(METADATA_GROUP, first_caller)?;
        task.fulfil(Wish::Connection, TIMEOUT).await?;
        let runtime = background::runtime().expect("the caller has started the thread");
        runtime.spawn(stay_connected(Arc::downgrade(&connections)));
        Ok(Self { connections, callers: Arc::default() })
    }

    /// The client of a group whose state machine is `Typed<A>`. This is only a lookup, so it can precede
    /// every call. A call fails if the group does not exist.
    pub fn group<A: App>(&self, group: GroupId) -> Client<A> {
        let start_caller = || {
            let caller = self.connections.state.lock().known_hosts.caller(group);
            let task = if group == METADATA_GROUP {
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
        let dial = move |address: &str| pool.open_stream(address, group);
        CallerTask::start(caller, Box::new(dial))
    }

    /// Opens a stream to `group`, for a caller that asks for `address`.
    fn open_stream(self: &Arc<Self>, address: &str, group: GroupId) -> Opening {
        let mut state = self.state.lock();
        let chosen = state.known_hosts.choose(time_since(self.began), address, fastrand::u64(..));
        self.execute_orders(&mut state);
        let socket = match chosen {
            Ok(id) => &state.sockets[&id],
            Err(why) => return Box::pin(std::future::ready(Err(io::Error::other(why)))),
        };
        let stream = socket.connection.open(self.cluster.0, group);
        let mut opens = socket.opens.clone();
        Box::pin(async move {
            let opened = opens.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            match opened.unwrap_or(Err((io::ErrorKind::TimedOut, "it is silent".into()))) {
                Ok(()) => Ok(Box::new(stream) as Box<dyn Stream>),
                Err((kind, why)) => Err(io::Error::new(kind, why)),
            }
        })
    }

    fn execute_orders(self: &Arc<Self>, state: &mut PoolState) {
        while let Some(order) = state.known_hosts.next_order() {
            match order {
                SocketOrder::Dial(id, address) => {
                    let connection = Arc::new(Connection::default());
                    drop(connection.open(self.cluster.0, METADATA_GROUP));
                    let (opened, opens) = watch::channel(None);
                    let opening = (self.open_socket)(address);
                    let pool = Arc::downgrade(self);
                    let task =
                        tokio::spawn(run_socket(pool, id, connection.clone(), opening, opened));
                    state
                        .sockets
                        .insert(id, PooledSocket { connection, opens, task: task.abort_handle() });
                }
                SocketOrder::Close(id) => drop(state.sockets.remove(&id)),
            }
        }
    }

    fn handle_frames(
        self: &Arc<Self>,
        id: ConnectionId,
        connection: &Connection,
    ) -> Result<(), InvalidFrame> {
        let mut state = self.state.lock();
        let now = time_since(self.began);
        let handled =
            connection.with_multiplexer(|it| state.known_hosts.handle_frames(now, id, it));
        self.execute_orders(&mut state);
        handled
    }

    fn ended(self: &Arc<Self>, id: ConnectionId) {
        let mut state = self.state.lock();
        state.known_hosts.ended(time_since(self.began), id);
        state.sockets.remove(&id);
        self.execute_orders(&mut state);
    }
}

fn time_since(began: Instant) -> Time {
    Time(began.elapsed().as_micros() as u64)
}

/// A host welcomes a stream to the metadata group, but never answers a call on it.
fn refuse_reserved_group(_address: &str) -> Opening {
    let error = io::Error::new(io::ErrorKind::InvalidInput, "the highest group ID is reserved");
    Box::pin(std::future::ready(Err(error)))
}

async fn stay_connected(pool: Weak<ConnectionPool>) {
    loop {
        sleep(RECONNECT_INTERVAL).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut state = pool.state.lock();
        state.known_hosts.stay_connected(time_since(pool.began), fastrand::u64(..));
        pool.execute_orders(&mut state);
    }
}

/// The task of a socket. It does not keep the pool alive, because dropping the pool must end it.
async fn run_socket(
    pool: Weak<ConnectionPool>,
    id: ConnectionId,
    connection: Arc<Connection>,
    opening: Opening,
    opened: watch::Sender<Opens>,
) {
    match opening.await {
        Ok(socket) => {
            opened.send_replace(Some(Ok(())));
            let handle_frames =
                || pool.upgrade().map_or(Ok(()), |pool| pool.handle_frames(id, &connection));
            // After an error, each caller sees the end of its stream, and fails over.
            let _ = connection.run(socket, handle_frames).await;
        }
        Err(error) => drop(opened.send_replace(Some(Err((error.kind(), error.to_string()))))),
    }
    if let Some(pool) = pool.upgrade() {
        pool.ended(id);
    }
}

impl Drop for PooledSocket {
    fn drop(&mut self) {
        self.connection.shut_down();
        self.task.abort();
    }
}

impl fmt::Debug for HostClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let addresses = self.connections.state.lock().known_hosts.given().to_vec();
        f.debug_struct("HostClient").field("addresses", &addresses).finish_non_exhaustive()
    }
}
