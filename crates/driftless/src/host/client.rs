//! The client of a cluster of hosts, for other processes.

use super::streams::{Incoming, Streams};
use crate::cluster_id::ClusterId;
use crate::handle::TIMEOUT;
use crate::net::address;
use crate::net::security::Security;
use crate::typed::client::{Client, checked};
use crate::typed::connection::{CallerTask, Opened, open};
use driftless_host::internal::DIRECTORY;
use driftless_node::raft::GroupId;
use driftless_typed::internal::{Caller, Wish};
use driftless_typed::{App, CallError};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// In the addresses of a group's client, this stands for a random host.
const ANY_HOST: &str = "another host";

/// The caller of a group is dropped after one or two such periods without a lookup, unless a `Client`
/// has it. Groups come and go.
const PERIOD: Duration = Duration::from_secs(600);

/// A client of [`Host`](crate::Host)s that [listen for clients](crate::Groups::listen_for_clients). It
/// returns a [`Client`] for any group, and follows the group when it moves.
///
/// Clones and the clients of all groups share one connection to each host.
#[derive(Clone)]
pub struct HostClient {
    hosts: Arc<Hosts>,
    groups: Arc<Mutex<Callers>>,
}

/// The callers of the groups that were used in this period, and in the one before.
#[derive(Default)]
struct Callers {
    current: HashMap<GroupId, Arc<CallerTask>>,
    previous: HashMap<GroupId, Arc<CallerTask>>,
    period_began: Option<Instant>,
}

struct Hosts {
    cluster: ClusterId,
    given: Vec<String>,
    security: Option<Arc<dyn Security>>,
    /// The addresses that the host of the newest connection has named.
    learnt: Arc<Mutex<Vec<String>>>,
    connections: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Connection>>>>>,
}

/// Dropping it closes the socket.
struct Connection(Arc<Streams>);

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
        let (given, (learnt, connections)) =
            (checked(addresses, security.as_deref())?, Default::default());
        let hosts = Arc::new(Hosts { cluster, given, security, learnt, connections });
        hosts.caller(DIRECTORY, hosts.given.clone())?.fulfil(Wish::Connection, TIMEOUT).await?;
        Ok(Self { hosts, groups: Arc::default() })
    }

    /// The client of a group whose state machine is `Typed<A>`. This is only a lookup, so it can precede
    /// every call. A call fails if the group does not exist.
    pub fn group<A: App>(&self, group: GroupId) -> Client<A> {
        let new = || {
            let mut addresses = self.hosts.given.clone();
            let first = group.0 as usize % addresses.len().max(1);
            addresses.rotate_left(first);
            addresses.push(ANY_HOST.to_owned());
            Arc::new(self.hosts.caller(group, addresses).expect("`connect` has started the thread"))
        };
        let Callers { current, previous, period_began } = &mut *self.groups.lock();
        if period_began.take_if(|began| began.elapsed() > PERIOD).is_some() {
            *previous = std::mem::take(current);
        }
        period_began.get_or_insert_with(Instant::now);
        let caller =
            current.entry(group).or_insert_with(|| previous.remove(&group).unwrap_or_else(new));
        Client::of(caller.clone())
    }
}

impl Hosts {
    fn caller(
        self: &Arc<Self>,
        group: GroupId,
        addresses: Vec<String>,
    ) -> Result<CallerTask, CallError> {
        let hosts = self.clone();
        let dial =
            move |address: &str| Box::pin(hosts.clone().open(address.to_owned(), group)) as _;
        CallerTask::start(Caller::new(self.cluster.0, addresses).of_group(), Box::new(dial))
    }

    /// Opens a stream to `group` at the host with this address.
    async fn open(self: Arc<Self>, mut address: String, group: GroupId) -> Opened {
        if address == ANY_HOST {
            address = fastrand::choice(self.learnt.lock().iter()).unwrap_or(&self.given[0]).clone();
        }
        let host = address::parse(&address).next().map(|it| it.host.to_owned()).unwrap_or_default();
        let slot = self.connections.lock().entry(host).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(Connection(streams)) = slot.as_ref().filter(|it| !it.0.is_closed()) {
            return Ok(Box::new(streams.open(self.cluster.0, group.0)));
        }
        let (socket, streams) =
            (open(address, self.security.clone()).await?, Arc::new(Streams::default()));
        let (stream, learnt) = (streams.open(self.cluster.0, group.0), self.learnt.clone());
        *slot = Some(Connection(streams.clone()));
        tokio::spawn(async move {
            let handle = |incoming| match incoming {
                Incoming::Hosts(all) => {
                    *learnt.lock() = address::parse(&all).map(|it| it.text.into()).collect();
                }
                Incoming::Plain(refusal) => streams.refuse_all(&refusal),
                Incoming::Open(..) => {}
            };
            streams.run(socket, handle).await
        });
        Ok(Box::new(stream))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl fmt::Debug for HostClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostClient").field("addresses", &self.hosts.given).finish_non_exhaustive()
    }
}
