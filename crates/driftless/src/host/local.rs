//! Hosts in memory, within one process: for the tests of applications.

use super::assembly::{HostNetwork, HostParts, HostStorage, assemble};
use super::client::HostClient;
use super::client_port::Router;
use super::groups::Groups;
use super::handle::Host;
use super::pool::Pool;
use super::thread_tracker::ThreadTracker;
use crate::cluster_id::ClusterId;
use crate::error::StartError;
use crate::inbox::ApplicationMessage;
use crate::links::LocalNetwork;
use crate::local::LocalCluster;
use crate::running::on_new_thread;
use crate::typed::connection::{Opened, Opening};
use crate::typed::options::ClientPort;
use driftless_host::{Files, HOST_ID_MAX, LogPort, METADATA_GROUP, Metadata};
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Identity, Log, OpenError, Options};
use driftless_node::raft::{Membership, NodeId};
use driftless_typed::CallError;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

const CLUSTER: ClusterId = ClusterId(0);
const SEGMENT_BYTES: u64 = 4 << 20;
const PIPE_BYTES: usize = 256 << 10;

/// [`Host`]s in this process, with their data in memory and without sockets. It is for many groups what a
/// [`LocalCluster`] is for one, with the same [options](LocalCluster::options) and the same checks of an
/// [`App`](crate::App). Dropping it stops the hosts.
///
/// `docs/library/groups.md` has an example.
pub struct LocalHosts {
    /// The hosts 1 to this number have bootstrapped the cluster.
    initial_hosts: u64,
    disks: BTreeMap<NodeId, MemoryDisk>,
    running: BTreeMap<NodeId, Host>,
    /// Each host that was started accepts the connections of clients from its channel.
    ports: Arc<Mutex<BTreeMap<NodeId, mpsc::UnboundedSender<DuplexStream>>>>,
    network: LocalNetwork,
}

impl LocalHosts {
    /// Starts the hosts 1 to `hosts`. `groups` returns the state machines of each. Of a
    /// [client port](Groups::listen_for_clients), only the limits are used.
    pub fn start(hosts: u64, mut groups: impl FnMut(NodeId) -> Groups) -> Result<Self, StartError> {
        let mut local = Self {
            initial_hosts: hosts,
            disks: (1..=hosts).map(|id| (NodeId(id), MemoryDisk::new())).collect(),
            running: BTreeMap::new(),
            ports: Arc::default(),
            network: LocalNetwork::new(),
        };
        for id in (1..=hosts).map(NodeId) {
            local.start_host(id, groups(id))?;
        }
        Ok(local)
    }

    /// Starts a host that was stopped, with its data. A host with a new ID joins the cluster.
    ///
    /// # Panics
    /// If the host runs, or its ID is not below 1,000,000.
    pub fn start_host(&mut self, id: NodeId, groups: Groups) -> Result<(), StartError> {
        assert!(!self.running.contains_key(&id), "host {} runs already", id.0);
        assert!(id.0 <= HOST_ID_MAX, "the ID of a host must be below 1,000,000");
        let initial = Membership::of((1..=self.initial_hosts).map(NodeId));
        let is_joining = !initial.contains(id);
        let disk = self.disks.entry(id).or_default().clone();
        let storage = open(disk, id, if is_joining { Membership::default() } else { initial })
            .map_err(|error| StartError::System(io::Error::other(error)))?;
        let mut options = LocalCluster::<Metadata>::options(id);
        options.addresses = self.disks.keys().map(|id| (*id, format!("local-{}", id.0))).collect();
        let limits = groups
            .port
            .clone()
            .unwrap_or_else(|| ClientPort::new(""))
            .limits(CLUSTER, options.command_bytes_max);
        let network = HostNetwork::Local(self.network.clone());
        let parts =
            HostParts { groups, options, is_joining, storage, counters: Arc::default(), network };

        let (port, connections) = mpsc::unbounded_channel();
        let host = on_new_thread(format!("host-{}", id.0), |runtime| {
            let queries = Pool::start(&format!("queries-{}", id.0), &ThreadTracker::new())
                .map_err(StartError::System)?;
            let (host, runner) = assemble(parts)?;
            // These tasks end with the thread of the host.
            runtime.spawn(serve_clients(
                Router::new(&host, queries.queue().clone(), limits),
                connections,
                queries,
            ));
            Ok((host, runner.run()))
        })?;
        self.ports.lock().insert(id, port);
        self.running.insert(id, host);
        Ok(())
    }

    /// Stops a host without notice to the others. Its data is kept for [`start_host`](Self::start_host).
    ///
    /// # Panics
    /// If the host does not run.
    pub async fn stop_host(&mut self, id: NodeId) {
        self.running.remove(&id).expect("a host that runs").stop().await;
    }

    /// A host.
    ///
    /// # Panics
    /// If the host does not run.
    pub fn host(&self, id: NodeId) -> Host {
        self.running.get(&id).expect("a host that runs").clone()
    }

    /// A client of all typed groups. It reaches every host that runs, also an isolated one.
    pub async fn client(&self) -> Result<HostClient, CallError> {
        let ports = self.ports.clone();
        let connect = move |address: &str| -> Opened {
            let (near, far) = tokio::io::duplex(PIPE_BYTES);
            let port = address.parse().ok().and_then(|id| ports.lock().get(&NodeId(id)).cloned());
            port.and_then(|port| port.send(far).ok())
                .ok_or_else(|| io::Error::other("the host does not run"))?;
            Ok(Box::new(near))
        };
        let open_socket =
            move |address: String| -> Opening { Box::pin(std::future::ready(connect(&address))) };
        HostClient::through(
            CLUSTER,
            self.disks.keys().map(|id| id.0.to_string()).collect(),
            Box::new(open_socket),
        )
        .await
    }

    /// Cuts the connection between two hosts, until it is [healed](Self::heal_all). The cut outlasts restarts.
    pub fn cut(&self, one: NodeId, other: NodeId) {
        self.network.cut(one, other);
    }

    /// [Cuts](Self::cut) the connections between a host and all others that exist now.
    pub fn isolate(&self, id: NodeId) {
        for &other in self.disks.keys() {
            self.cut(id, other);
        }
    }

    /// Heals all connections.
    pub fn heal_all(&self) {
        self.network.heal_all();
    }
}

impl Drop for LocalHosts {
    fn drop(&mut self) {
        for host in self.running.values() {
            host.metadata.shared.inbox.send(ApplicationMessage::Stop);
        }
    }
}

impl fmt::Debug for LocalHosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.running.keys()).finish()
    }
}

fn open(disk: MemoryDisk, id: NodeId, initial: Membership) -> Result<HostStorage, OpenError> {
    let files = Files::open(disk)?;
    let options = Options::small(SEGMENT_BYTES);
    let opened = if Log::exists(&files.for_log())? {
        Log::open(files.for_log(), None, options)?
    } else {
        Log::create(
            files.for_log(),
            &Identity::new(CLUSTER.0, id, id.0),
            &[(METADATA_GROUP, initial)],
            options,
        )?
    };
    let (log, stored) = LogPort::new(opened);
    Ok(HostStorage { files, log, stored })
}

async fn serve_clients(
    router: Arc<Router>,
    mut connections: mpsc::UnboundedReceiver<DuplexStream>,
    _queries: Pool,
) {
    let accepting = async {
        while let Some(connection) = connections.recv().await {
            tokio::spawn(router.clone().serve_connection(Box::new(connection)));
        }
    };
    tokio::join!(accepting, router.follow_hosts());
}
