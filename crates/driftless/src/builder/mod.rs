//! Starting a member.

mod discovery;
mod host;
mod join;
mod options;
mod start_from;

use crate::admin::marks::Mark;
use crate::admin::service::{Inquirer, MemberService};
use crate::admin::{AdminThread, marks};
use crate::assembly::{Assembled, Assembly};
use crate::cluster_id::ClusterId;
use crate::consensus::report_logger::{Hints, Labels, ReportLogger};
use crate::error::StartError;
use crate::links::{Dialler, HttpHandler, LinkContext, LinkLimits};
use crate::net::address;
use crate::net::listen::{Binder, PeerListener};
use crate::net::security::Security;
use crate::operations::inquiries::Respondent;
use crate::operations::join as joining;
use crate::running::{Running, on_new_thread, run};
use crate::storage::disk::STATE;
use crate::storage::log_thread::LogThread;
use crate::storage::release::LockRelease;
use crate::storage::snapshot_thread::SnapshotThread;
use crate::storage::{self, InitialState, Storage, owner_of, second_cluster};
use crate::typed::options::ClientPort;
use crate::typed::port::{BoundPort, PortPlan};
use driftless_node::log::{OpenError, Options as LogOptions, Owner};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Membership, NodeId};
use driftless_node::{NodeOptions, Report, Status, check_log_options};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::runtime;

/// Configures and starts a member that has a data directory and a port for its peers.
///
/// Give every member the same cluster name and the same [`members`](Self::members), and its own ID
/// and directory. With [`at_address`](Self::at_address), the members choose their IDs, and
/// further ones [can join](Self::allow_joins) by themselves. [`start`](Self::start) returns the [`Running`] member. For tests without disks
/// and sockets, use [`LocalCluster`](crate::LocalCluster).
///
/// # Examples
///
/// A cluster of one member keeps its state across a restart. A cluster of three lists three peer
/// addresses with fixed ports. `Counter` is the example of [`App`](crate::App).
///
/// ```
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Counter(u64);
/// # impl driftless::App for Counter {
/// #     type Command = u64;
/// #     type Reply = u64;
/// #     fn apply(&mut self, amount: u64, _: &mut driftless::Context<Self>) -> u64 {
/// #         self.0 += amount;
/// #         self.0
/// #     }
/// # }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use driftless::{Builder, NodeId, Typed};
///
/// let directory = tempfile::tempdir()?;
/// let start = || {
///     Builder::new(NodeId(1), "counter", directory.path(), Typed::<Counter>::new())
///         .members(["127.0.0.1:0"])
///         .start()
/// };
///
/// let member = start()?;
/// member.handle().call(5).await?;
/// member.stop().await;
///
/// let member = start()?;
/// assert_eq!(member.handle().read(|counter| counter.0).await?, 5);
/// member.stop().await;
/// # Ok(()) }
/// ```
pub struct Builder<M> {
    pub(crate) node_id: NodeId,
    /// Set if the start chooses the ID.
    own_address: Option<String>,
    pub(crate) cluster_id: ClusterId,
    pub(crate) directory: PathBuf,
    pub(crate) machine: M,
    pub(crate) members: BTreeMap<NodeId, String>,
    listen: Option<String>,
    pub(crate) options: NodeOptions,
    /// The calls of setters so far, which `options` includes.
    setters: Vec<options::Setter>,
    /// Whether the heartbeat interval was set, and does not follow the election timeout.
    pub(crate) has_heartbeat_interval: bool,
    log_options: Option<LogOptions>,
    pub(crate) origin: Origin,
    /// The checksum of the file that `driftless app restore` has verified.
    verified: Option<u64>,
    /// The members of a cluster that has added this member as a learner. It then promotes itself.
    added_to: BTreeMap<NodeId, String>,
    hints: Option<Hints>,
    labels: Option<Labels>,
    http: Option<HttpHandler>,
    reuses_port: bool,
    has_admin_socket: bool,
    pub(crate) security: Option<Arc<dyn Security>>,
    pub(crate) client_port: Option<PortPlan<M>>,
    /// An address in [`Builder::members`] that cannot work. It would be a voter for ever.
    bad_member: Option<String>,
}

/// How a member with a new directory starts.
#[derive(PartialEq, Eq)]
pub(crate) enum Origin {
    /// As a founder of a cluster with an empty state.
    Bootstrap,
    /// As a founder of a cluster with the state in this file.
    Export(PathBuf),
    /// The member waits until it is added to a running cluster.
    Join,
    /// The member adds itself to the cluster that has a member at this address.
    Through(String),
    /// The member has lost its disk, and waits until it is re-admitted.
    ReplaceDisk,
}

impl<M> Builder<M> {
    /// Configures member `node_id` of a cluster, which is identified by a number or a token.
    /// Log and snapshots are stored in `directory`. It is created if necessary, and only this
    /// member can use it afterwards.
    pub fn new(
        node_id: NodeId,
        cluster: impl Into<ClusterId>,
        directory: impl Into<PathBuf>,
        machine: M,
    ) -> Self {
        Self {
            node_id,
            own_address: None,
            cluster_id: cluster.into(),
            directory: directory.into(),
            machine,
            members: BTreeMap::new(),
            listen: None,
            options: NodeOptions::new(node_id),
            setters: Vec::new(),
            has_heartbeat_interval: false,
            log_options: None,
            origin: Origin::Bootstrap,
            verified: None,
            added_to: BTreeMap::new(),
            hints: None,
            labels: None,
            http: None,
            reuses_port: false,
            has_admin_socket: true,
            security: None,
            client_port: None,
            bad_member: None,
        }
    }

    /// Adds a member with its peer address: `host:port` or a URL, or several separated by
    /// commas. Add this member too.
    ///
    /// The members are read once, when the directory is new. Afterwards the directory contains
    /// the members and their addresses, and the addresses given here are tried in addition. So
    /// a member with data can be started without any, if it has a [listen](Self::listen)
    /// address.
    #[must_use]
    pub fn member(mut self, node_id: NodeId, address: impl Into<String>) -> Self {
        self.members.insert(node_id, address.into());
        self
    }

    /// Adds a [member](Self::member) for each peer address, with the IDs 1, 2, 3 and so on. Give
    /// every member the same addresses in the same order.
    #[must_use]
    pub fn members(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let addresses = addresses.into_iter().map(Into::into);
        // A list may end with a comma.
        for (id, address) in (1..).zip(addresses.filter(|it: &String| !it.trim().is_empty())) {
            // The list replaces an address that was given for this ID before.
            self.members.remove(&NodeId(id));
            let is_repeated = driftless_url::share_address(self.members.values(), [&address]);
            if is_repeated || !address::parse(&address).all(|it| it.is_complete()) {
                self.bad_member = Some(address.clone());
            }
            self.members.insert(NodeId(id), address);
        }
        self
    }

    /// Listens for peers at this address (`host:port`, or several separated by commas) instead of
    /// the member's own address.
    #[must_use]
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// With a new directory, the member joins a running cluster. Add it there with
    /// [`Handle::add_learner`](crate::Handle::add_learner), before or after its start. The members
    /// given here are only addresses to connect to. An existing directory is used as it is.
    #[must_use]
    pub fn join(mut self) -> Self {
        self.origin = Origin::Join;
        self
    }

    /// With a new directory, the member returns after it lost its disk. It does not vote before
    /// the cluster has re-admitted it, first as a learner. The leader does this by itself with
    /// [`readmit_lost_disks`](Self::readmit_lost_disks). Otherwise run `driftless app readmit` on
    /// another member, or request [`Change::Readmit`](crate::raft::Change::Readmit) with the data in
    /// [`Report::PeerLostItsDisk`]. The old disk must not be used again. An existing directory is
    /// used as it is.
    ///
    /// The command `driftless app replace-disk` has the same effect as this method.
    #[must_use]
    pub fn replace_lost_disk(mut self) -> Self {
        self.origin = Origin::ReplaceDisk;
        self
    }

    /// Sets sizes and limits of the log files.
    #[must_use]
    pub fn log_options(mut self, options: LogOptions) -> Self {
        self.log_options = Some(options);
        self
    }

    /// Adds hints for operators to the log messages about reports. `hints` gets the report
    /// and the member's status. Each hint is logged once, not with every report.
    #[must_use]
    pub fn hints(
        mut self,
        hints: impl Fn(&Report, &Status) -> Option<&'static str> + Send + 'static,
    ) -> Self {
        self.hints = Some(Box::new(hints));
        self
    }

    /// Gives the log records of reports the key `label`, by which a logger recognises them.
    #[doc(hidden)]
    #[must_use]
    pub fn label_reports(mut self, labels: Labels) -> Self {
        self.labels = Some(labels);
        self
    }

    /// Opens no socket for `driftless app`.
    #[doc(hidden)]
    #[must_use]
    pub fn without_admin_socket(mut self) -> Self {
        self.has_admin_socket = false;
        self
    }

    /// Answers HTTP requests on the peer port. `respond` gets the request line, and returns the
    /// complete response.
    #[doc(hidden)]
    #[must_use]
    pub fn answer_http<F: Future<Output = String> + Send + 'static>(
        mut self,
        respond: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Self {
        self.http = Some(Box::new(move |line| Box::pin(respond(line))));
        self
    }

    /// Whether the peer port has the option `SO_REUSEPORT`.
    #[doc(hidden)]
    #[must_use]
    pub fn reuse_port(mut self, reuses_port: bool) -> Self {
        self.reuses_port = reuses_port;
        self
    }

    /// Encrypts connections between members. Changed certificates are loaded while the member runs.
    ///
    /// An address with the scheme `https` is encrypted, and an address with `http` is not. An
    /// address without a scheme is encrypted if `tls` has a certificate.
    ///
    /// This also covers the client port, unless that has [its own](crate::ClientPort::tls) certificates. It needs
    /// them if `tls` requires certificates: the start fails if the certificate of a client could pass for that of a member.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(mut self, tls: driftless_tls::Tls) -> Self {
        self.security = Some(Arc::new(tls));
        self
    }

    fn check_settings(&mut self) -> Result<(), StartError> {
        self.options.addresses = self.members.clone();
        if let Some(address) = self.bad_member.take() {
            return Err(StartError::MemberAddress { address });
        }
        self.options.check().map_err(StartError::Node)
    }

    /// Checks the settings, and listens for peers. Nothing is created on the disk before.
    fn bind(&mut self, log_options: &LogOptions) -> Result<PeerListener, StartError> {
        self.check_settings()?;
        check_log_options(log_options)
            .map_err(|error| StartError::Node(driftless_node::StartError::Setting(error)))?;
        let node_id = self.node_id;
        let own = self.members.get(&node_id);
        // The other addresses of this member may belong to a proxy or a router.
        let own = own.map(|own| address::parse(own).next().map_or(&**own, |first| first.text));
        // A member with data knows its own address from the directory.
        let has_data = || matches!(owner_of(&self.directory), Ok(Some(_)));
        let listen_at = self.listen.as_deref().filter(|_| own.is_some() || has_data()).or(own);
        let listen_at = listen_at.ok_or(StartError::NotAMember { node_id })?;
        let binder = Binder::default().reuse_port(self.reuses_port);
        let listener = PeerListener::bind_with(binder, listen_at, self.security.as_deref())?;

        // No earlier cluster knows a port that the system has chosen.
        if own.unwrap_or(listen_at).ends_with(":0") {
            self.options.first_listen_us = 0;
        }
        let requires_certificates =
            self.security.as_ref().is_some_and(|it| it.requires_certificates());
        self.options.allows_joins |= requires_certificates
            && !self.options.is_cluster_closed
            && address::parse(listen_at).all(|it| it.uses_tls(true));
        Ok(listener)
    }

    /// Fixes the path, because the application may change its working directory, and follows a mark of `driftless app`.
    fn find_directory(&mut self) -> Result<(), StartError> {
        let failed = |error| StartError::Directory { directory: self.directory.clone(), error };
        let directory = std::path::absolute(&self.directory).map_err(failed)?;
        match marks::read(&directory).map_err(failed)? {
            // A start was interrupted after its restore.
            Some(Mark::StartFrom(_)) if matches!(owner_of(&directory), Ok(Some(_))) => {}
            Some(Mark::ReplaceDisk) => self.origin = Origin::ReplaceDisk,
            // Without the list of all members, it would restore a cluster of its own.
            Some(Mark::StartFrom(_))
                if matches!(self.origin, Origin::Join | Origin::Through(_)) =>
            {
                return Err(StartError::Host(
                    "a member that joins cannot be restored: start it with the list of all members, or empty its data directory",
                ));
            }
            Some(Mark::StartFrom(file)) => {
                self.verified = marks::verified_checksum(&directory).map_err(failed)?;
                if self.verified.is_none() && marks::is_replaced(&directory, &file) {
                    return Err(start_from::has_changed(&file));
                }
                self.origin = Origin::Export(file);
            }
            None => {}
        }
        self.directory = directory;
        second_cluster::check(&self.directory, &mut self.options)
    }

    /// Listens for clients, if the application has asked for that.
    fn bind_client_port(
        &self,
        options: Option<&ClientPort>,
    ) -> Result<Option<BoundPort>, StartError> {
        let Some(options) = options else { return Ok(None) };
        let security = self.security.clone();
        BoundPort::bind(options.clone(), self.cluster_id, &self.options, security).map(Some)
    }

    /// The state with which a new directory begins. `import` creates one that begins with an export.
    fn initial_state(
        &self,
        import: impl FnOnce(&Path) -> Result<(), StartError>,
    ) -> Result<InitialState, StartError> {
        let is_new =
            || matches!(owner_of(&self.directory), Ok(None) | Err(OpenError::RestoreInterrupted));
        let mut initial = InitialState { found: self.added_to.clone(), ..InitialState::default() };
        match &self.origin {
            Origin::Bootstrap => initial.membership = Membership::of(self.members.keys().copied()),
            Origin::Export(file) if is_new() => import(file)?,
            Origin::Through(address) if is_new() => initial.found = self.find_members(address)?,
            Origin::ReplaceDisk => initial.replacement = true,
            Origin::Export(_) | Origin::Through(_) | Origin::Join => {}
        }
        self.reload_changed_certificates()?;
        Ok(initial)
    }

    /// A second call changes nothing.
    fn reload_changed_certificates(&self) -> Result<(), StartError> {
        let Some(security) = &self.security else { return Ok(()) };
        security.reload_changed_files().map_err(StartError::System)
    }

    /// Adds the members that a joining member has found to the options. Returns whether it is joining.
    fn continue_join(&mut self) -> Result<bool, StartError> {
        let found = joining::recorded(&self.directory)
            .map_err(|error| StartError::Directory { directory: self.directory.clone(), error })?;
        let is_joining = found.is_some();
        self.options.addresses = found.into_iter().flatten().chain(self.members.clone()).collect();
        Ok(is_joining)
    }
}

impl<M: StateMachine> Builder<M> {
    /// Starts the node on a new thread.
    pub fn start(mut self) -> Result<Running<M>, StartError> {
        self.discover()?;
        on_new_thread(format!("member-{}", self.node_id), |runtime| self.prepare(runtime))
    }

    /// Starts the node on the current runtime, preferably a `current_thread` one. Other tasks
    /// there, such as the connections of a server, can then use the node without switching
    /// threads.
    ///
    /// Opening the data directory blocks the calling thread.
    ///
    /// # Panics
    /// Outside a tokio runtime with I/O and time enabled.
    pub fn start_on_current(mut self) -> Result<Running<M>, StartError> {
        self.discover()?;
        let runtime = runtime::Handle::current();
        let (running, node) = self.prepare(runtime.clone())?;
        runtime.spawn(node);
        Ok(running)
    }

    /// Does everything that can fail, and returns the future that runs the node.
    fn prepare(
        mut self,
        runtime: runtime::Handle,
    ) -> Result<(Running<M>, impl Future<Output = ()> + Send + 'static), StartError> {
        let (node_id, log_options) = (self.node_id, self.log_options.take().unwrap_or_default());
        let listener = self.bind(&log_options)?;
        self.find_directory()?;
        let initial = self.initial_state(|file| self.import(file))?;
        let peer_address = listener.local_addr();
        let port_plan = self.client_port.take();
        let client_port = self.bind_client_port(port_plan.as_ref().map(|plan| &plan.options))?;

        let mut assembly = Assembly::new(&self.options)?;
        let (inbox, counters) = (assembly.inbox.clone(), assembly.counters.clone());
        let owner = Owner { cluster_id: self.cluster_id.0, node_id };
        let promise_us = self.options.raft.prior_promise_us();
        let Storage { disk, log, identity, recovered, known_peers, mut snapshots } =
            storage::open(&self.directory, owner, &initial, log_options, promise_us, &counters)?;
        marks::remove(&self.directory);
        self.check_own_address(&identity);
        let is_replacement = identity.replacement;
        let needs_operator = self.has_admin_socket && !self.options.readmit_lost_disks;
        if self.origin == Origin::Bootstrap && recovered.membership != initial.membership {
            let members: Vec<String> =
                recovered.membership.iter().map(|id| id.to_string()).collect();
            log::info!(
                "the given members are ignored, because the log contains other ones: {}",
                members.join(", ")
            );
        }

        let is_joining = self.continue_join()?;
        let own_address = self.members.remove(&node_id).unwrap_or_default();
        let options = self.options.clone();
        let files = disk.path().to_owned();
        let stored = (identity, recovered, known_peers);
        self.machine.use_directory(&files.join(STATE));
        let mut node = assembly.node(self.options, stored, &mut self.machine)?;
        node.enable_checkpoints(&mut self.machine).map_err(StartError::Node)?;
        snapshots.convert_for(&mut self.machine);
        if is_joining {
            node.add_itself();
        }

        let name = |what| format!("{what}-{node_id}");
        let release = LockRelease::new();
        let (log, snapshots) = (release.hold(log), release.hold(snapshots));
        let log = LogThread::start(name("log"), log, inbox.clone(), counters.clone())
            .map_err(StartError::System)?;
        let snapshots = SnapshotThread::start(name("snapshots"), snapshots, inbox.clone())
            .map_err(StartError::System)?;
        let mut links =
            LinkContext::new(inbox, counters, LinkLimits::default(), self.security.clone());
        links.http = self.http;
        let links = Arc::new(links);
        let dialler = Dialler::new(links.clone());
        let Assembled { consensus, handle, ended } =
            assembly.finish(node, self.machine, log, snapshots, dialler);
        let hints: Hints = Box::new(move |report, status| {
            let own = self.hints.as_ref().and_then(|hints| hints(report, status));
            own.or_else(|| marks::hint(report).filter(|_| needs_operator))
        });
        let consensus = consensus.log_reports_with(ReportLogger::new(Some(hints), self.labels));
        let mut admin = None;
        let respondent = Respondent::new(&handle, self.cluster_id, &options);
        links.inquiries.get_or_init(|| respondent.clone().into_handler());
        if self.has_admin_socket {
            let inquirer = Some(Inquirer { respondent, security: self.security });
            let service = MemberService { handle: handle.clone(), is_replacement, inquirer };
            admin = AdminThread::start(disk, node_id, Arc::new(service));
        }
        handle.shared.is_joining.store(is_joining, Relaxed);
        let joiner = is_joining.then(|| handle.clone());
        let joined = async move {
            if let Some(handle) = joiner {
                joining::complete(self.directory, node_id, own_address, handle.watch_members())
                    .await;
                handle.shared.is_joining.store(false, Relaxed);
            }
        };
        let client_address = client_port.as_ref().map(BoundPort::address);
        let mut port_thread = None;
        if let Some((port, plan)) = client_port.zip(port_plan) {
            port_thread = Some(port.serve(|port| plan.server.serve(handle.clone(), port)));
        }
        let running = Running { handle, node_id, peer_address, client_address, runtime };
        let node = async move {
            let (outcome, ()) = tokio::join!(run(consensus, links, listener, release), joined);
            second_cluster::record(&files, &outcome);
            if let Some(thread) = port_thread {
                thread.finish().await;
            }
            if let Some(admin) = admin {
                admin.finish(&outcome).await;
            }
            ended.send_replace(Some(outcome));
        };
        Ok((running, node))
    }
}
