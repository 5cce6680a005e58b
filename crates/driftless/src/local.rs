//! A cluster in memory, within one process: for the tests of applications.

use crate::assembly::{Assembled, Assembly};
use crate::cluster_id::GROUP;
use crate::error::{NodeFailure, StartError};
use crate::handle::Handle;
use crate::links::{Dialler, LocalNetwork};
use crate::storage::log_worker::LogWorker;
use crate::storage::open_snapshots;
use crate::storage::release::LockRelease;
use crate::storage::snapshot_thread::SnapshotThread;
use driftless_node::log::Identity;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Membership, NodeId};
use driftless_node::{MemberKind, MemoryLog, NodeOptions};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime;
use tokio::sync::oneshot;

/// A cluster whose members run on one thread of this process, with logs and snapshots in
/// memory and without sockets.
///
/// The members run the same code as real members, including elections, sessions, snapshots and
/// encoded frames. Only threads, sockets and disks are missing. The data is lost when the process
/// ends. A member that was stopped or [killed](Self::kill_member) keeps its data and can be started
/// again. Links can be [cut](Self::cut) and healed.
///
/// The member of an [`App`](crate::App) applies each command to a second copy too, which is decoded from
/// a snapshot. If the results differ, the member stops, and its calls fail with the cause.
///
/// # Examples
///
/// The cluster survives the crash of its leader, and the old leader catches up after its restart.
/// `Counter` is the example of [`App`](crate::App).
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
/// use driftless::{LocalCluster, Typed};
///
/// let mut cluster = LocalCluster::start(3, |_| Typed::<Counter>::new())?;
/// let leader = cluster.leader().await;
/// assert_eq!(leader.call(1).await?, 1);
///
/// let id = leader.status().node_id;
/// cluster.kill_member(id).await;
/// assert_eq!(cluster.leader().await.call(1).await?, 2);
///
/// cluster.start_member(id, Typed::new())?;
/// assert_eq!(cluster.handle(id).read(|counter| counter.0).await?, 2);
/// # Ok(()) }
/// ```
pub struct LocalCluster<M: StateMachine> {
    members: BTreeMap<NodeId, LocalMember<M>>,
    /// In a mutex, so that the threads of a test can share the cluster.
    options: Mutex<Box<dyn Fn(NodeId) -> NodeOptions + Send>>,
    pub(crate) runtime: runtime::Handle,
    pub(crate) ports: LocalPorts<M>,
    network: LocalNetwork,
    /// Dropping it ends the thread.
    _thread: Option<oneshot::Sender<()>>,
}

/// The ports of the members that were started. The address of a port is the ID of its member.
pub(crate) type LocalPorts<M> = Arc<Mutex<BTreeMap<NodeId, LocalPort<M>>>>;

pub(crate) struct LocalPort<M: StateMachine> {
    pub(crate) handle: Handle<M>,
    pub(crate) command_bytes_max: usize,
    /// The `Service` of a typed state machine, which starts when a client dials this member.
    pub(crate) service: Option<Arc<dyn Any + Send + Sync>>,
}

/// A member and its data.
struct LocalMember<M: StateMachine> {
    identity: Identity,
    log: Arc<Mutex<MemoryLog>>,
    snapshots: MemoryDisk,
    /// `None` after it was stopped. It may also have ended by itself.
    handle: Option<Handle<M>>,
    /// Kills the member.
    kill: Option<oneshot::Sender<()>>,
}

impl<M: StateMachine> LocalMember<M> {
    fn new(id: NodeId, membership: Membership) -> Self {
        Self {
            identity: Identity::new(0, id, id.0),
            log: Arc::new(Mutex::new(MemoryLog::new(GROUP, membership))),
            snapshots: MemoryDisk::new(),
            handle: None,
            kill: None,
        }
    }

    /// The member's handle, if the member runs.
    fn running(&self) -> Option<&Handle<M>> {
        // The consensus thread has the other end of the channel.
        self.handle.as_ref().filter(|handle| handle.watch_status().has_changed().is_ok())
    }
}

/// The address of all members of a [`LocalCluster`], which is not used.
const ADDRESS: &str = "local";

/// The time between two searches for the leader.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(1);

impl<M: StateMachine> LocalCluster<M> {
    /// Starts members 1 to `members` on a new thread. `machine` creates the state machine of
    /// each.
    pub fn start(members: u64, machine: impl FnMut(NodeId) -> M) -> Result<Self, StartError> {
        Self::start_with(members, Self::options, machine)
    }

    /// Starts a cluster like [`start`](Self::start), with `options` instead of
    /// [`LocalCluster::options`].
    pub fn start_with(
        members: u64,
        options: impl Fn(NodeId) -> NodeOptions + Send + 'static,
        machine: impl FnMut(NodeId) -> M,
    ) -> Result<Self, StartError> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .map_err(StartError::System)?;
        let handle = runtime.handle().clone();
        let (ending, ended) = oneshot::channel();
        std::thread::Builder::new()
            .name("local-cluster".into())
            // Ends with an error when the cluster is dropped.
            .spawn(move || drop(runtime.block_on(ended)))
            .map_err(StartError::System)?;
        Self::on(handle, Some(ending), members, options, machine)
    }

    /// Starts a cluster on the current runtime, so that other tasks there can use the members
    /// without switching threads.
    ///
    /// # Panics
    /// Outside a tokio runtime with time enabled.
    pub fn start_on_current(
        members: u64,
        options: impl Fn(NodeId) -> NodeOptions + Send + 'static,
        machine: impl FnMut(NodeId) -> M,
    ) -> Result<Self, StartError> {
        Self::on(runtime::Handle::current(), None, members, options, machine)
    }

    /// The default options with shorter timeouts, because the members are in one process and
    /// tests should not wait for elections.
    pub fn options(id: NodeId) -> NodeOptions {
        let mut options = NodeOptions::new(id);
        options.raft.election_timeout_us = 200_000;
        options.raft.election_jitter_us = 100_000;
        options.raft.heartbeat_interval_us = 30_000;
        options.first_listen_us = 0;
        options.allows_joins = true;
        options
    }

    fn on(
        runtime: runtime::Handle,
        thread: Option<oneshot::Sender<()>>,
        members: u64,
        options: impl Fn(NodeId) -> NodeOptions + Send + 'static,
        mut machine: impl FnMut(NodeId) -> M,
    ) -> Result<Self, StartError> {
        let ids = || (1..=members).map(NodeId);
        let mut cluster = Self {
            members: ids().map(|id| (id, LocalMember::new(id, Membership::of(ids())))).collect(),
            options: Mutex::new(Box::new(options)),
            runtime,
            ports: LocalPorts::default(),
            network: LocalNetwork::new(),
            _thread: thread,
        };
        for id in ids() {
            cluster.start_member(id, machine(id))?;
        }
        Ok(cluster)
    }

    /// Starts a new member. It waits until it is [added](Handle::add_learner) to the cluster,
    /// with any address.
    ///
    /// # Panics
    /// If there is a member with this ID.
    pub fn join_member(&mut self, id: NodeId, machine: M) -> Result<(), StartError> {
        assert!(!self.members.contains_key(&id), "member {id} already exists");
        self.members.insert(id, LocalMember::new(id, Membership::default()));
        self.start_member(id, machine)
    }

    /// Starts a member that was stopped or ended by itself, with an empty state machine. It
    /// still has its log and snapshots.
    ///
    /// # Panics
    /// If there is no such member, or it runs.
    pub fn start_member(&mut self, id: NodeId, mut machine: M) -> Result<(), StartError> {
        let ids: Vec<NodeId> = self.members.keys().copied().collect();
        let member = self.members.get_mut(&id).expect("a member of this cluster");
        assert!(member.running().is_none(), "member {id} runs already");
        member.identity.boots += 1;
        let mut options = (self.options.lock())(id);
        options.raft.id = id;
        for id in ids {
            options.addresses.entry(id).or_insert_with(|| ADDRESS.to_owned());
        }
        let mut assembly = Assembly::new(&options)?;
        let stored = {
            let log = member.log.lock();
            (member.identity.clone(), log.recovered(), log.known_peers().clone())
        };
        let command_bytes_max = options.command_bytes_max;
        (M::abilities().enable_checks)(&mut machine);
        let node = assembly.node(options, stored, &mut machine)?;
        let inbox = assembly.inbox.clone();
        let snapshots = open_snapshots(member.snapshots.clone()).map_err(StartError::System)?;
        let name = format!("snapshots-{id}");
        let release = LockRelease::new();
        let snapshots = SnapshotThread::start(name, release.hold(snapshots), inbox.clone());
        let Assembled { consensus, handle, ended } = assembly.finish(
            node,
            machine,
            LogWorker::Memory(member.log.clone()),
            snapshots.map_err(StartError::System)?,
            Dialler::local(self.network.dialler(id, inbox.clone())),
        );
        let registration = self.network.register(id, inbox.clone());
        let (kill, killed) = oneshot::channel();
        self.runtime.spawn(async move {
            let outcome = tokio::select! {
                biased;
                Ok(()) = killed => Ok(()),
                outcome = consensus.run() => outcome.map_err(NodeFailure::Stopped),
            };
            drop(registration);
            inbox.close();
            // The snapshot thread of a killed member must not write after the next start.
            release.wait().await;
            ended.send_replace(Some(outcome));
        });
        let port = LocalPort { handle: handle.clone(), command_bytes_max, service: None };
        self.ports.lock().insert(id, port);
        (member.handle, member.kill) = (Some(handle), Some(kill));
        Ok(())
    }

    /// Stops a member. Its data is kept for [`start_member`](Self::start_member).
    ///
    /// # Panics
    /// If there is no such member, or it was stopped already.
    pub async fn stop_member(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this cluster");
        let handle = member.handle.take().expect("it runs");
        handle.stop().await;
    }

    /// Ends a member between two of its turns, as a crash of its process would: it handles no waiting
    /// message, and sends nothing more. Pending requests fail with
    /// [`Stopped`](crate::RequestError::Stopped). Its data is kept for
    /// [`start_member`](Self::start_member).
    ///
    /// # Panics
    /// If there is no such member, or it was stopped already.
    pub async fn kill_member(&mut self, id: NodeId) {
        let member = self.members.get_mut(&id).expect("a member of this cluster");
        let (handle, kill) = member.handle.take().zip(member.kill.take()).expect("it runs");
        let _ = kill.send(());
        let _ = handle.ended().await;
    }

    /// Cuts the link between two members in both directions, until it is healed. Both see that their
    /// connection is lost. The cut outlasts restarts.
    pub fn cut(&self, one: NodeId, other: NodeId) {
        self.network.cut(one, other);
    }

    /// [Cuts](Self::cut) the links between a member and all others that exist now.
    pub fn isolate(&self, id: NodeId) {
        self.members.keys().filter(|other| **other != id).for_each(|other| self.cut(id, *other));
    }

    /// Heals the link between two members.
    pub fn heal(&self, one: NodeId, other: NodeId) {
        self.network.heal(one, other);
    }

    /// Heals all links.
    pub fn heal_all(&self) {
        self.network.heal_all();
    }

    /// The handle of a member. If it ended by itself, [`Handle::ended`] returns the reason.
    ///
    /// # Panics
    /// If there is no such member, or it was stopped.
    pub fn handle(&self, id: NodeId) -> Handle<M> {
        let handle = self.members.get(&id).and_then(|member| member.handle.as_ref());
        handle.expect("a member that runs").clone()
    }

    /// The leader that a majority of the voters follows and is not cut off from. Waits until there
    /// is such a leader, which may be forever if too few members run.
    ///
    /// # Panics
    /// If no member runs.
    pub async fn leader(&self) -> Handle<M> {
        loop {
            let mut running = self.members.values().filter_map(LocalMember::running).peekable();
            assert!(running.peek().is_some(), "a member that runs");
            if let Some(leader) = running.find(|member| self.is_followed(member)) {
                return leader.clone();
            }
            // The caller's runtime need not have timers.
            let pause = {
                let _within = self.runtime.enter();
                tokio::time::sleep(LEADER_CHECK_INTERVAL)
            };
            pause.await;
        }
    }

    /// Whether `member` leads a majority of the voters.
    fn is_followed(&self, member: &Handle<M>) -> bool {
        let own = member.status();
        let follows = |id: &&NodeId| {
            let status = self.members.get(id).and_then(LocalMember::running).map(Handle::status);
            status.is_some_and(|status| (status.term, status.leader) == (own.term, own.leader))
                && !self.network.is_cut(own.node_id, **id)
        };
        let mut voters = member.members().members;
        voters.retain(|_, member| member.kind != MemberKind::Learner);
        own.leader == Some(own.node_id) && 2 * voters.keys().filter(follows).count() > voters.len()
    }

    /// Stops all members.
    pub async fn stop(mut self) {
        let ids: Vec<NodeId> = self.members.keys().copied().collect();
        for id in ids {
            if self.members[&id].handle.is_some() {
                self.stop_member(id).await;
            }
        }
    }
}

impl<M: StateMachine> fmt::Debug for LocalCluster<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let running = self
            .members
            .iter()
            .filter_map(|(id, member)| member.running().map(|handle| (id, handle.status().role)));
        f.debug_map().entries(running).finish()
    }
}
