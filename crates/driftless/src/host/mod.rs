//! A host of many groups: its threads and sockets. Its decisions are made in `driftless-host`.

mod assembly;
mod client;
mod client_port;
mod consensus;
mod groups;
mod log_thread;
mod pool;
mod streams;

pub(crate) use assembly::Parts;
pub use client::HostClient;
pub(crate) use client_port::Hosted;
pub use groups::Groups;

use crate::error::NodeFailure;
use crate::handle::{Handle, TIMEOUT_MAX};
use crate::metrics::Metrics;
use crate::typed::background;
use driftless_host::internal::{Command, DIRECTORY, Directory, Reply, State, host_of};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{GroupId, Index, NodeId};
use driftless_node::{Members, RequestError};
use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a change of the groups waits until all connected hosts know of it.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(1);

/// A process with members of many Raft groups, which share its port, its log and its threads. It is cheap
/// to clone, and can be used from any thread and runtime. Dropping it does not [stop](Self::stop) the host.
///
/// [`Builder::start_host`](crate::Builder::start_host) returns it. Any host can create, move and delete
/// any group. That needs a majority of all hosts, and so does the start of a host.
///
/// # Examples
///
/// Each group is a counter of its own. `Counter` is the example of [`App`](crate::App).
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
/// use driftless::{Builder, GroupId, Groups, NodeId, Typed};
///
/// let directory = tempfile::tempdir()?;
/// let groups = Groups::new().typed(.., |_| Typed::<Counter>::new());
/// let host = Builder::new(NodeId(1), "counters", directory.path(), groups)
///     .members(["127.0.0.1:0"])
///     .start_host()?;
/// for id in 0..10 {
///     host.create_group(GroupId(id), [NodeId(1)]).await?;
///     let counter = host.group::<Typed<Counter>>(GroupId(id)).await?;
///     assert_eq!(counter.call(id).await?, id);
/// }
/// host.stop().await;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Host {
    directory: Handle<Directory>,
    view: watch::Receiver<View>,
    kinds: Arc<groups::Kinds>,
    /// The timeout that the application has set.
    timeout: Option<Duration>,
    peer_address: SocketAddr,
    client_address: Option<SocketAddr>,
}

/// The state of the host's thread, as of its last turn.
#[derive(Default)]
struct View {
    /// The last entry of the directory that this host has carried out, and that all connected hosts
    /// have. `None` until the host serves.
    serving: Option<(Index, Index)>,
    /// The handle of each member, or why it has not started.
    members: BTreeMap<GroupId, Result<Arc<dyn Any + Send + Sync>, String>>,
}

/// Why an operation of a [`Host`] has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The hosts have not answered. A change may still be made, if [`RequestError::may_be_done`] says so.
    /// Every operation can be repeated.
    #[error("{0}")]
    Request(#[from] RequestError),
    /// The group was never created.
    #[error("group {} does not exist: create it first", .0.0)]
    Unknown(GroupId),
    /// The group was deleted.
    #[error("group {} was deleted, and its ID cannot be used again", .0.0)]
    Deleted(GroupId),
    /// The group was created before, on other hosts.
    #[error("group {} was created on other hosts: move it, or choose another ID", .0.0)]
    Exists(GroupId),
    /// This host has no member of the group. These hosts have one.
    #[error("this host has no member of group {}: use a `HostClient`, or one of the hosts {}", .0.0, list(.1))]
    Elsewhere(GroupId, Vec<NodeId>),
    /// This host's member of the group could not start, for this reason. The other members continue.
    #[error("the member of group {} on this host has not started: {}", .0.0, .1)]
    NotStarted(GroupId, String),
    /// The arguments are wrong, for this reason. Nothing was done.
    #[error("{0}")]
    Invalid(String),
}

fn list(hosts: &[NodeId]) -> String {
    hosts.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ")
}

impl Host {
    /// Creates a group with a voter on each of `hosts`. A host that is down starts its member later.
    ///
    /// Nothing changes if the group was created with the same hosts before, even if it has moved since.
    /// So every host may create all groups at each of its starts.
    pub async fn create_group(
        &self,
        group: GroupId,
        hosts: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), GroupError> {
        let hosts: BTreeSet<NodeId> = hosts.into_iter().collect();
        self.wait_until(Some(self.directory.deadline()), |_, _| true).await?;
        if self
            .read(|state| state.group(group).is_ok_and(|it| it.initial_members.iter().eq(&hosts)))
        {
            return Ok(());
        }
        if group == DIRECTORY {
            return Err(GroupError::Invalid(
                "the highest group ID is reserved: choose another ID".into(),
            ));
        }
        if self.kinds.of(group).is_none() {
            let text = format!("no range of `Groups` contains the ID {}", group.0);
            return Err(GroupError::Invalid(text));
        }
        self.check_hosts(&hosts).await?;
        self.change(group, &hosts, &Command::Create(group, hosts.clone())).await
    }

    /// Makes `hosts` the voters of a group, and removes all of its other members. The group serves
    /// meanwhile. New members are learners until they have caught up.
    ///
    /// The call waits until the move is complete, which has no time limit unless
    /// [`with_timeout`](Self::with_timeout) has set one. The hosts complete the move in any case, also
    /// across restarts. A later move of the group replaces it, and this call then fails.
    pub async fn move_group(
        &self,
        group: GroupId,
        hosts: impl IntoIterator<Item = NodeId>,
    ) -> Result<(), GroupError> {
        let hosts: BTreeSet<NodeId> = hosts.into_iter().collect();
        let deadline = self.timeout.map(|timeout| Instant::now() + timeout);
        self.check_hosts(&hosts).await?;
        self.change(group, &hosts, &Command::Move(group, hosts.clone())).await?;
        let target =
            move |state: &State| Some(state.group(group).ok()?.moving.as_ref()?.hosts.clone());
        let wanted = hosts.clone();
        self.wait_until(deadline, move |_, state| target(state).is_none_or(|to| to != wanted))
            .await?;
        let is_done = self.read(|state| {
            state
                .group(group)
                .map(|it| it.moving.is_none() && hosts.iter().eq(&hosts_of(state, group)))
        });
        if !is_done.map_err(|reply| refusal(group, reply))? {
            let text = format!("a later change of group {} has replaced this move", group.0);
            return Err(GroupError::Invalid(text));
        }
        self.spread(self.directory.status().applied_index).await
    }

    /// Deletes a group with its data, on a host that is down at its next start. Its handles end as
    /// [removed](NodeFailure::is_removal), and its ID cannot be used again.
    pub async fn delete_group(&self, group: GroupId) -> Result<(), GroupError> {
        self.change(group, &BTreeSet::new(), &Command::Delete(group)).await
    }

    /// The handle of this host's member of a group. `M` is its state machine, such as `Typed<Counter>`.
    ///
    /// The call waits while the host or the member starts. Afterwards it is only a lookup.
    pub async fn group<M: StateMachine>(&self, group: GroupId) -> Result<Handle<M>, GroupError> {
        let handle =
            self.member(group).await?.downcast_ref::<Handle<M>>().cloned().ok_or_else(|| {
                let name = std::any::type_name::<M>();
                GroupError::Invalid(format!(
                    "the state machine of group {} does not have the type {name}",
                    group.0
                ))
            })?;
        Ok(self.timeout.map_or_else(|| handle.clone(), |timeout| handle.with_timeout(timeout)))
    }

    /// All groups, each with the hosts that have a member of it. During a move, these are the old and the
    /// new hosts.
    pub async fn groups(&self) -> Result<BTreeMap<GroupId, Vec<NodeId>>, GroupError> {
        self.directory.read_barrier(self.directory.deadline()).await?;
        Ok(self.read(|state| state.groups().map(|(id, _)| (id, hosts_of(state, id))).collect()))
    }

    /// The hosts. A new host is a learner until it has caught up with the others.
    pub fn hosts(&self) -> Members {
        self.directory.members()
    }

    /// Removes a host, once all groups have left it. It stops, and its ID cannot be used again.
    ///
    /// After an error that [may be done](RequestError::may_be_done), the host may refuse new groups for good,
    /// so repeat the call.
    pub async fn remove_host(&self, host: NodeId) -> Result<(), GroupError> {
        let (deadline, id) = (self.directory.deadline(), host.0);
        self.wait_until(Some(deadline), |_, _| true).await?;
        self.directory.read_barrier(deadline).await?;
        let hosts = self.hosts();
        if hosts.removed.contains(&host) {
            return Ok(());
        } else if !hosts.members.contains_key(&host) {
            return Err(GroupError::Invalid(format!("there is no host {id}")));
        }
        let applied = self.directory.propose(Command::Retire(host).encode(), deadline).await?;
        match Reply::decode(&applied.reply) {
            Reply::Done => {}
            Reply::Retired => {
                return Err(GroupError::Invalid(format!(
                    "host {id} is the last host: stop it instead"
                )));
            }
            _ => {
                let group =
                    self.read(|state| Some(state.groups().find(|it| it.1.on(host).is_some())?.0));
                let group = group.map_or_else(|| "a group".into(), |it| format!("group {}", it.0));
                let text = format!("host {id} has a member of {group}: move its groups first");
                return Err(GroupError::Invalid(text));
            }
        }
        let removed = self.directory.remove(host, deadline).await;
        if removed.as_ref().is_err_and(|error| !error.may_be_done()) {
            let keep =
                self.directory.propose(Command::Keep(host).encode(), self.directory.deadline());
            keep.await.map_err(|_| RequestError::TimedOut)?;
        }
        Ok(removed.map(drop)?)
    }

    /// A clone whose calls, and those of the handles that it returns, give up after `timeout`. The
    /// default is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let (directory, timeout) =
            (self.directory.with_timeout(timeout), Some(timeout.min(TIMEOUT_MAX)));
        Self { directory, timeout, ..self.clone() }
    }

    /// The metrics of the disk and the connections, which the groups share. Those of commands, elections
    /// and snapshots are in the [metrics](Handle::metrics) of each group.
    pub fn metrics(&self) -> Metrics {
        self.directory.metrics()
    }

    /// The address on which the host listens for other hosts.
    pub fn peer_address(&self) -> SocketAddr {
        self.peer_address
    }

    /// The address on which the host [listens for clients](Groups::listen_for_clients), if it does.
    pub fn client_address(&self) -> Option<SocketAddr> {
        self.client_address
    }

    /// Waits until the host has stopped. Returns an error if it stopped unexpectedly.
    pub async fn wait(&self) -> Result<(), NodeFailure> {
        self.directory.ended().await
    }

    /// Stops the host with all of its members, and waits until its files and ports are free.
    pub async fn stop(self) {
        self.directory.stop().await;
    }

    fn id(&self) -> NodeId {
        self.directory.shared.views.status.borrow().node_id
    }

    fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.directory.reader().read(read)
    }

    async fn member(&self, group: GroupId) -> Result<Arc<dyn Any + Send + Sync>, GroupError> {
        let (id, mut is_current) = (self.id(), false);
        loop {
            let is_known = move |view: &View, state: &State| {
                view.members.contains_key(&group)
                    || !state.group(group).is_ok_and(|it| it.on(id).is_some())
            };
            self.wait_until(Some(self.directory.deadline()), is_known).await?;
            if let Some(member) = self.view.borrow().members.get(&group) {
                return member.clone().map_err(|why| GroupError::NotStarted(group, why));
            }
            match self.read(|state| state.group(group).map(|_| hosts_of(state, group))) {
                Ok(hosts) if hosts.contains(&id) => {}
                Ok(hosts) => return Err(GroupError::Elsewhere(group, hosts)),
                // Another host may have created the group while this host was cut off.
                Err(Reply::Unknown) if !std::mem::replace(&mut is_current, true) => {
                    self.directory.read_barrier(self.directory.deadline()).await?;
                }
                Err(reply) => return Err(refusal(group, reply)),
            }
        }
    }

    async fn check_hosts(&self, hosts: &BTreeSet<NodeId>) -> Result<(), GroupError> {
        let missing = || {
            let known = self.directory.shared.views.members.borrow();
            hosts.iter().copied().find(|id| !known.members.contains_key(id))
        };
        if missing().is_some() {
            self.directory.read_barrier(self.directory.deadline()).await?;
        }
        match missing() {
            Some(id) if self.hosts().removed.contains(&id) => {
                Err(GroupError::Invalid(format!("host {} was removed", id.0)))
            }
            Some(id) => Err(GroupError::Invalid(format!(
                "there is no host {}: start it with `join_through`, and wait until `hosts` lists it",
                id.0
            ))),
            None if hosts.is_empty() => {
                Err(GroupError::Invalid("a group needs at least one host".into()))
            }
            None => Ok(()),
        }
    }

    /// Proposes `command`, which places `group` on `hosts`.
    async fn change(
        &self,
        group: GroupId,
        hosts: &BTreeSet<NodeId>,
        command: &Command,
    ) -> Result<(), GroupError> {
        let applied = self.directory.propose(command.encode(), self.directory.deadline()).await?;
        match Reply::decode(&applied.reply) {
            Reply::Done => self.spread(applied.position.index).await,
            Reply::Retired => {
                let host = self.read(|state| state.retired_among(hosts));
                let host = host.map_or_else(|| "a host".into(), |it| format!("host {}", it.0));
                let text =
                    format!("{host} is being removed: choose another, and complete `remove_host`");
                Err(GroupError::Invalid(text))
            }
            reply => Err(refusal(group, reply)),
        }
    }

    /// Waits until this host has carried out the directory up to `index`, and the others if they are quick.
    async fn spread(&self, index: Index) -> Result<(), GroupError> {
        let own = move |view: &View, _: &State| view.serving.is_some_and(|(own, _)| own >= index);
        self.wait_until(Some(self.directory.deadline()), own).await?;
        let all = move |view: &View, _: &State| view.serving.is_some_and(|(_, all)| all >= index);
        let _ = self.wait_until(Some(Instant::now() + SPREAD_TIMEOUT), all).await;
        Ok(())
    }

    /// Waits until the host serves and `condition` holds.
    async fn wait_until(
        &self,
        deadline: Option<Instant>,
        condition: impl Fn(&View, &State) -> bool + Send + Sync + 'static,
    ) -> Result<(), RequestError> {
        let (mut view, directory) = (self.view.clone(), self.directory.reader().clone());
        let holds =
            move |view: &View| view.serving.is_some() && directory.read(|it| condition(view, it));
        view.has_changed().map_err(|_| RequestError::Stopped)?;
        if holds(&view.borrow()) {
            return Ok(());
        }
        // The caller's runtime need not have timers.
        let timer = {
            let runtime = background::runtime().map_err(|_| RequestError::Busy)?;
            let _within = runtime.enter();
            timeout_at(
                deadline.unwrap_or_else(|| Instant::now() + TIMEOUT_MAX),
                view.wait_for(holds),
            )
        };
        match timer.await.map(|waited| waited.map(drop)) {
            Ok(waited) => waited.map_err(|_| RequestError::Stopped),
            Err(_)
                if self.directory.status().leader.is_none()
                    && self.view.borrow().serving.is_none() =>
            {
                Err(RequestError::NoLeader)
            }
            Err(_) => Err(RequestError::TimedOut),
        }
    }
}

fn hosts_of(state: &State, group: GroupId) -> Vec<NodeId> {
    let placed = state.group(group).into_iter().flat_map(|record| &record.placed);
    placed.map(|it| host_of(it.member)).collect::<BTreeSet<_>>().into_iter().collect()
}

fn refusal(group: GroupId, reply: Reply) -> GroupError {
    match reply {
        Reply::Exists => GroupError::Exists(group),
        Reply::Deleted => GroupError::Deleted(group),
        Reply::Unknown | Reply::Done | Reply::Retired => GroupError::Unknown(group),
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host")
            .field("id", &self.id())
            .field("peer_address", &self.peer_address)
            .finish_non_exhaustive()
    }
}
