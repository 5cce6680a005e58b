//! The application's interface to a host: its lookups, and its end. The files beside this one have the other methods.

use super::certificates::Certificates;
use super::error::{GroupError, refusal};
use super::groups::GroupKinds;
use super::inbox::{Call, HostInbox, HostMessage};
use super::member_handle::MemberHandle;
use super::metadata::{hosts_of, is_placed_on};
use super::progress::Operations;
use super::view::{MemberStart, View};
use crate::error::NodeFailure;
use crate::handle::{Handle, TIMEOUT_MAX};
use crate::metrics::Metrics;
use crate::typed::background;
use driftless_host::{HostRequest, HostResponse, Metadata, NewGroups, Reply, State};
use driftless_node::machine::StateMachine;
use driftless_node::raft::{GroupId, NodeId};
use driftless_node::{Members, RequestError};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

/// A process with members of many Raft groups, which share its port, its log and its threads. It is cheap
/// to clone, and can be used from any thread and runtime. Dropping it does not [stop](Self::stop) the host.
///
/// [`Builder::start_host`](crate::Builder::start_host) returns it. Any host can create, move and delete
/// any group. That needs a majority of all hosts. Without it, a restarted host resumes the members that it had.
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
    /// This host's member of the metadata group. It has the ID of the host, and ends with the host.
    pub(super) metadata: Handle<Metadata>,
    pub(super) view: watch::Receiver<View>,
    pub(super) kinds: Arc<GroupKinds>,
    pub(super) inbox: Arc<HostInbox>,
    pub(super) certificates: Certificates,
    pub(super) operations: Arc<Operations>,
    pub(super) placer: Arc<tokio::sync::Mutex<Option<Placer>>>,
    /// Whether all of its members have caught up once, for [`Host::ready`].
    pub(super) has_caught_up: Arc<AtomicBool>,
    /// The timeout that the application has set.
    pub(super) timeout: Option<Duration>,
    pub(super) peer_address: SocketAddr,
    pub(super) client_address: Option<SocketAddr>,
}

/// A recent survey, which thousands of creations may share.
pub(super) struct Placer {
    pub(super) new_groups: NewGroups,
    pub(super) valid_until: Instant,
    /// The hosts that were connected.
    pub(super) connected: Vec<NodeId>,
}

impl Host {
    /// The handle of this host's member of a group. `M` is its state machine, such as `Typed<Counter>`.
    ///
    /// The call waits while the host or the member starts. Afterwards it is only a lookup.
    pub async fn group<M: StateMachine>(&self, group: GroupId) -> Result<Handle<M>, GroupError> {
        let member = self.member(group).await?;
        let Some(handle) = member.downcast::<M>() else {
            let name = std::any::type_name::<M>();
            let why =
                format!("the state machine of group {} does not have the type {name}", group.0);
            return Err(GroupError::Invalid(why));
        };
        match self.timeout {
            Some(timeout) => Ok(handle.with_timeout(timeout)),
            None => Ok(handle.clone()),
        }
    }

    /// All groups, each with the hosts that have a member of it. During a move, these are the old and the
    /// new hosts.
    pub async fn groups(&self) -> Result<BTreeMap<GroupId, Vec<NodeId>>, GroupError> {
        self.refresh_metadata().await?;
        Ok(self.read_metadata(|metadata| {
            metadata.groups().map(|(group, _)| (group, hosts_of(metadata, group))).collect()
        }))
    }

    /// The hosts. A new host is a learner until it has caught up with the others.
    pub fn hosts(&self) -> Members {
        self.metadata.members()
    }

    /// The ID of the member of `group` on `host`, or else the ID that a new member there must get. The methods of a
    /// [`Handle`] take these IDs.
    pub async fn member_id(&self, group: GroupId, host: NodeId) -> Result<NodeId, GroupError> {
        self.refresh_metadata().await?;
        if !self.hosts().members.contains_key(&host) {
            return Err(GroupError::Invalid(format!("there is no host {}", host.0)));
        }
        let record = self.read_metadata(|metadata| metadata.group(group).cloned());
        let mut record = record.map_err(|reply| refusal(group, reply))?;
        // A removal reaches the metadata group a moment after its call has returned.
        if let Some(MemberStart::Started(member)) = self.view.borrow().members.get(&group) {
            record.removed.extend(member.any().members().removed);
        }
        record.placed.retain(|placement| !record.removed.contains(&placement.member));
        Ok(record.member_id(host))
    }

    /// A clone whose calls, and those of the handles that it returns, give up after `timeout`. The
    /// default is 10 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            metadata: self.metadata.with_timeout(timeout),
            timeout: Some(timeout.min(TIMEOUT_MAX)),
            ..self.clone()
        }
    }

    /// The metrics of the disk and the connections, which the groups share. Those of commands, elections
    /// and snapshots are in the [metrics](Handle::metrics) of each group.
    pub fn metrics(&self) -> Metrics {
        self.metadata.metrics()
    }

    /// The address on which the host listens for other hosts.
    pub fn peer_address(&self) -> SocketAddr {
        self.peer_address
    }

    /// The address on which the host [listens for clients](crate::Groups::listen_for_clients), if it does.
    pub fn client_address(&self) -> Option<SocketAddr> {
        self.client_address
    }

    /// Waits until the host has stopped. Returns an error if it stopped unexpectedly.
    pub async fn wait(&self) -> Result<(), NodeFailure> {
        self.metadata.ended().await
    }

    /// Stops the host with all of its members, and waits until its files and ports are free.
    pub async fn stop(self) {
        self.metadata.stop().await;
    }

    /// The hosts, with every later change.
    pub(crate) fn watch_hosts(&self) -> watch::Receiver<Members> {
        self.metadata.watch_members()
    }

    pub(super) fn id(&self) -> NodeId {
        self.metadata.shared.views.status.borrow().node_id
    }

    /// Sends a request to this or another host, at once.
    pub(super) fn ask(
        &self,
        to: NodeId,
        request: HostRequest,
    ) -> impl Future<Output = Result<HostResponse, RequestError>> + use<> {
        let (response, received) = oneshot::channel();
        self.inbox.push(HostMessage::Request(Box::new(Call { to, request, response })));
        async { received.await.map_err(|_| RequestError::Stopped) }
    }

    /// The deadline of an operation whose time grows with the state.
    pub(super) fn long_deadline(&self) -> Instant {
        Instant::now() + self.timeout.unwrap_or(TIMEOUT_MAX)
    }

    /// The deadline of a step that begins now.
    pub(super) fn deadline(&self) -> Instant {
        self.metadata.deadline()
    }

    /// Reads this host's copy of the metadata.
    pub(super) fn read_metadata<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.metadata.reader().read(read)
    }

    /// Waits until that copy has every change that was acknowledged before this call.
    pub(super) async fn refresh_metadata(&self) -> Result<(), RequestError> {
        self.metadata.read_barrier(self.deadline()).await
    }

    /// This host's member of `group`. Waits while the host or the member starts.
    pub(super) async fn member(&self, group: GroupId) -> Result<Arc<MemberHandle>, GroupError> {
        let this_host = self.id();
        let is_not_starting = |view: &View, metadata: &State| {
            view.members.contains_key(&group) || !is_placed_on(metadata, group, this_host)
        };
        let mut has_refreshed = false;
        loop {
            self.wait_until(self.deadline(), is_not_starting).await?;
            match self.view.borrow().members.get(&group) {
                Some(MemberStart::Started(member)) => return Ok(member.clone()),
                Some(MemberStart::Failed { why }) => {
                    return Err(GroupError::NotStarted(group, why.clone()));
                }
                None => {}
            }
            let hosts = self
                .read_metadata(|metadata| metadata.group(group).map(|_| hosts_of(metadata, group)));
            match hosts {
                // The metadata group has placed a member here since the wait, so wait for its start.
                Ok(hosts) if hosts.contains(&this_host) => {}
                Ok(hosts) => return Err(GroupError::Elsewhere(group, hosts)),
                // Another host may have created the group while this host was cut off.
                Err(Reply::Unknown) if !has_refreshed => {
                    self.refresh_metadata().await?;
                    has_refreshed = true;
                }
                Err(reply) => return Err(refusal(group, reply)),
            }
        }
    }

    /// Waits until the host serves. Before that, its metadata may still be loading.
    pub(super) async fn wait_until_serving(&self, deadline: Instant) -> Result<(), RequestError> {
        self.wait_until(deadline, |_, _| true).await
    }

    /// Waits until the host serves and `condition` holds. Each change of the metadata group also changes the
    /// progress in the view, so it is enough to watch the view.
    pub(super) async fn wait_until(
        &self,
        deadline: Instant,
        condition: impl Fn(&View, &State) -> bool + Send + Sync,
    ) -> Result<(), RequestError> {
        let holds = |view: &View| {
            view.progress.is_some() && self.read_metadata(|metadata| condition(view, metadata))
        };
        let mut view = self.view.clone();
        // The last view of a stopped host is still readable, but must not be used.
        if view.has_changed().is_err() {
            return Err(RequestError::Stopped);
        }
        if holds(&view.borrow()) {
            return Ok(());
        }
        // The caller's runtime need not have timers, so the timer belongs to the background thread.
        let waiting = {
            let runtime = background::runtime().map_err(|_| RequestError::Busy)?;
            let _within = runtime.enter();
            timeout_at(deadline, view.wait_for(holds))
        };
        match waiting.await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_closed)) => Err(RequestError::Stopped),
            Err(_elapsed) => Err(self.timeout_error()),
        }
    }

    fn timeout_error(&self) -> RequestError {
        let has_leader = self.metadata.status().leader.is_some();
        let is_serving = self.view.borrow().progress.is_some();
        if has_leader || is_serving { RequestError::TimedOut } else { RequestError::NoLeader }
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
