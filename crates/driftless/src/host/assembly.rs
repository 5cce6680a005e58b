//! Starts the threads of a host, connects them, and ends them in the right order.

use super::certificates::Certificates;
use super::client_port;
use super::consensus::HostConsensus;
use super::groups::{GroupKinds, Groups};
use super::handle::Host;
use super::inbox::HostInbox;
use super::member::EndSender;
use super::pool::Pool;
use super::thread_tracker::ThreadTracker;
use super::workers::Workers;
use crate::admin::AdminThread;
use crate::clock::Clock;
use crate::cluster_id::ClusterId;
use crate::consensus::FAILED_DISK_TIMEOUT;
use crate::error::{NodeFailure, StartError};
use crate::links::{Dialler, LinkContext, LinkLimits, LocalNetwork, accept};
use crate::metrics::Counters;
use crate::net::listen::PeerListener;
use crate::net::security::Security;
use crate::operations::inquiries::Respondent;
use crate::running::catch_panic;
use crate::storage::disk::RealDisk;
use crate::storage::second_cluster;
use crate::storage::snapshot_thread::{CancelOnDrop, ThrottledSnapshot};
use crate::typed::port::{BoundPort, PortThread};
use driftless_host::{Files, HostCore, LogPort, Settings, Stored, WAKING_MAX};
use driftless_node::NodeOptions;
use driftless_node::raft::Moment;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The settings, the data and the ports of a host, as its builder has prepared them.
pub(crate) struct HostParts {
    pub(crate) groups: Groups,
    pub(crate) options: NodeOptions,
    /// Whether the host must ask the other hosts to add it.
    pub(crate) is_joining: bool,
    pub(crate) storage: HostStorage,
    pub(crate) counters: Arc<Counters>,
    pub(crate) network: HostNetwork,
}

/// How peers, clients and operators reach a host.
pub(crate) enum HostNetwork {
    Sockets {
        security: Option<Arc<dyn Security>>,
        listener: PeerListener,
        client_port: Option<Box<BoundPort>>,
        /// The directory for the admin socket.
        disk: RealDisk,
    },
    /// The host belongs to a test. Its address for clients is its ID.
    Local(LocalNetwork),
}

/// The open data directory of a host.
pub(crate) struct HostStorage {
    pub(crate) files: Files,
    pub(crate) log: LogPort,
    /// The content of the log when it was opened.
    pub(crate) stored: Stored,
}

/// A host that is ready to run. It owns all threads and ports.
pub(crate) struct HostRunner {
    consensus: HostConsensus,
    /// Accepts the connections of peers until it is dropped.
    accepting: Accepting,
    admin: Option<AdminThread>,
    /// The data directory, unless the host belongs to a test.
    files: Option<PathBuf>,
    client_threads: Option<ClientThreads>,
    threads: ThreadTracker,
    end_sender: EndSender,
}

type Accepting = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The threads of a host that listens for clients.
struct ClientThreads {
    port: PortThread,
    query_pool: Pool,
}

/// Starts all threads of a host but the consensus thread, on which the caller must run the runner.
pub(crate) fn assemble(mut parts: HostParts) -> Result<(Host, HostRunner), StartError> {
    let id = parts.options.raft.id;
    let pending_bytes_max = parts.options.pending_bytes_max;
    let kinds = Arc::new(std::mem::take(&mut parts.groups.kinds));
    let cancel_snapshots = CancelOnDrop::default();
    let certificates = parts.certificates();
    let settings = parts.core_settings(kinds.clone(), &cancel_snapshots);

    let HostStorage { files, log, stored } = parts.storage;
    let cluster = ClusterId(stored.identity.cluster_id);
    let clock = Clock::start();
    let random = getrandom::u64().map_err(|error| StartError::System(error.into()))?;
    let moment = Moment { now: clock.now(), random };
    let core = HostCore::new(settings, files, stored, moment).map_err(StartError::Node)?;

    let inbox = Arc::new(HostInbox::new(pending_bytes_max));
    let mut peer_address = SocketAddr::from(([0; 4], 0));
    let mut client_port = None;
    let mut admin_disk = None;
    let mut peer_links = None;
    let (dialler, accepting): (_, Accepting) = match parts.network {
        HostNetwork::Sockets { security, listener, client_port: port, disk } => {
            peer_address = listener.local_addr();
            client_port = port;
            admin_disk = Some(disk);
            let limits = link_limits(pending_bytes_max);
            let links =
                Arc::new(LinkContext::new(inbox.clone(), parts.counters.clone(), limits, security));
            peer_links = Some(links.clone());
            (Dialler::new(links.clone()), Box::pin(accept(links, listener)))
        }
        HostNetwork::Local(network) => {
            let registration = network.register(id, inbox.clone());
            let stay_registered = async move {
                let _registration = registration;
                std::future::pending::<()>().await;
            };
            (Dialler::local(network.dialler(id, inbox.clone())), Box::pin(stay_registered))
        }
    };
    let threads = ThreadTracker::new();
    let workers =
        Workers::start(id, log, inbox.clone(), parts.counters, cancel_snapshots, &threads)
            .map_err(StartError::System)?;
    let (consensus, handles) = HostConsensus::new(
        core,
        inbox.clone(),
        dialler,
        workers,
        kinds.clone(),
        pending_bytes_max,
        clock,
    );

    let host = Host {
        metadata: handles.metadata,
        view: handles.view,
        kinds,
        inbox,
        certificates,
        operations: Arc::default(),
        placer: Arc::default(),
        has_caught_up: Arc::default(),
        timeout: None,
        peer_address,
        client_address: client_port.as_deref().map(BoundPort::address),
    };
    if let Some(links) = peer_links {
        let respondent = Respondent::new(&host.metadata, cluster, &parts.options);
        links.inquiries.get_or_init(|| respondent.into_handler());
    }
    let client_threads = match client_port {
        Some(port) => Some(ClientThreads::start(&host, *port, &threads)?),
        None => None,
    };
    let runner = HostRunner {
        consensus,
        accepting,
        files: admin_disk.as_ref().map(|disk| disk.path().to_owned()),
        admin: admin_disk.and_then(|disk| AdminThread::start(disk, id, Arc::new(host.clone()))),
        client_threads,
        threads,
        end_sender: handles.end_sender,
    };
    Ok((host, runner))
}

impl HostRunner {
    /// Runs the host until it stops, and reports its end once its ports and files are free.
    pub(crate) async fn run(self) {
        let mut accepting = JoinSet::new();
        accepting.spawn(self.accepting);
        // The end of this future drops the workers, which tells their threads to end.
        let outcome = match catch_panic(self.consensus.run()).await {
            Some(ended) => ended.map_err(NodeFailure::Stopped),
            None => Err(NodeFailure::Panicked),
        };
        if let Some(files) = &self.files {
            second_cluster::record(files, &outcome);
        }
        accepting.shutdown().await;
        if let Some(client_threads) = self.client_threads {
            client_threads.port.finish().await;
            drop(client_threads.query_pool);
        }
        let threads_end = self.threads.wait_for_all();
        if outcome.is_ok() {
            threads_end.await;
        } else if timeout(FAILED_DISK_TIMEOUT, threads_end).await.is_err() {
            // A supervisor must learn of the failure now, even if the disk never responds.
            log::error!("the disk or a state machine does not respond; stopping without it");
        }
        if let Some(admin) = self.admin {
            admin.finish(&outcome).await;
        }
        self.end_sender.send_replace(Some(outcome));
    }
}

impl HostParts {
    fn core_settings(&self, kinds: Arc<GroupKinds>, cancel_snapshots: &CancelOnDrop) -> Settings {
        let is_test = matches!(self.network, HostNetwork::Local(_));
        let is_cancelled = cancel_snapshots.0.clone();
        let certificates = self.certificates();
        Settings {
            options: self.options.clone(),
            machines: kinds.ranges(),
            problem: Arc::new(move || certificates.problem()),
            factory: Arc::new(move |group, member| {
                let mut machine = (kinds.of(group)?.new_machine)(group, member);
                if is_test {
                    machine.enable_checks();
                }
                Some(machine)
            }),
            client_address: self.advertised_client_address().unwrap_or_default(),
            adds_itself: self.is_joining,
            waking_max: WAKING_MAX,
            throttle: Arc::new(move |frozen| {
                Box::new(ThrottledSnapshot::new(frozen, is_cancelled.clone()))
            }),
        }
    }

    fn certificates(&self) -> Certificates {
        let HostNetwork::Sockets { security, .. } = &self.network else {
            return Certificates(Arc::default());
        };
        let for_clients = self.groups.port.iter().flat_map(|port| &port.security);
        Certificates(security.iter().chain(for_clients).cloned().collect())
    }

    /// The address that the host registers in the metadata group, so that other hosts can redirect clients.
    fn advertised_client_address(&self) -> Option<String> {
        let id = self.options.raft.id;
        let port = match &self.network {
            HostNetwork::Sockets { client_port, .. } => client_port.as_ref()?,
            HostNetwork::Local(_) => return Some(id.0.to_string()),
        };
        // A host with data can start without being given its own peer address.
        let stored_addresses = &self.storage.stored.identity.cluster.addresses;
        let peer_address = self.options.addresses.get(&id).or(stored_addresses.get(&id));
        Some(port.advertised(peer_address.map_or("", String::as_str)))
    }
}

impl ClientThreads {
    fn start(host: &Host, port: BoundPort, threads: &ThreadTracker) -> Result<Self, StartError> {
        let name = format!("queries-{}", host.id());
        let query_pool = Pool::start(&name, threads).map_err(StartError::System)?;
        let queries = query_pool.queue().clone();
        let port = port.serve(|port| client_port::serve(host.clone(), queries, port));
        Ok(Self { port, query_pool })
    }
}

/// The commands of all groups share the queue of a link, so it is larger than that of a single group.
fn link_limits(pending_bytes_max: usize) -> LinkLimits {
    let mut limits = LinkLimits::default();
    // The sum must not overflow if the application has set no real limit.
    limits.queue_bytes_max += 2 * pending_bytes_max.min(usize::MAX / 8);
    limits
}
