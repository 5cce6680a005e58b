//! The application's interface to a node.

use crate::clock::Clock;

use crate::consensus::views::StatusReceivers;
use crate::consensus::wait_history::WaitHistory;
use crate::error::NodeFailure;

use crate::inbox::{ApplicationInbox, ApplicationMessage, Operation, RequestHandler};
use crate::metrics::{Counters, Metrics, PendingProposal};
use bytes::Bytes;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Change, NodeId, Position, Time};
use driftless_node::{
    Answer, ClientRequest, Comparison, FullDisks, MemberChange, Members, RequestError,
    RequestToken, Status, VersionStatus,
};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::runtime;
use tokio::sync::watch;
use tokio::time::Instant;

/// The interface to a running node. It is cheap to clone, and can be used from any thread and
/// runtime.
///
/// Every data member accepts all requests. It forwards commands to the leader and retries
/// after a change of leader, until the deadline. A command is applied at most once, even if it
/// is retried. (Only a transfer of leadership must be requested at the leader.)
///
/// [`Running::handle`](crate::Running::handle) and
/// [`LocalCluster::handle`](crate::LocalCluster::handle) return a handle.
///
/// | task | methods |
/// |---|---|
/// | use an [`App`](crate::App) | [`call`](Self::call), [`read`](Self::read), [`subscribe`](Self::subscribe) |
/// | use a [`StateMachine`] | [`propose`](Self::propose), [`read_barrier`](Self::read_barrier), [`reader`](Self::reader) |
/// | change the members | [`add_learner`](Self::add_learner), [`promote`](Self::promote), [`remove`](Self::remove), [`leave`](Self::leave), [`change_members`](Self::change_members) |
/// | work with the leader | [`while_leading`](Self::while_leading), [`ask_leader`](Self::ask_leader), [`transfer_leadership`](Self::transfer_leadership) |
/// | monitor the member | [`ready`](Self::ready), [`status`](Self::status), [`members`](Self::members), [`metrics`](Self::metrics), [`prometheus`](Self::prometheus) |
/// | save the state | [`snapshot`](Self::snapshot), [`export`](Self::export) |
/// | shut down | [`stop_gracefully`](Self::stop_gracefully), [`stop`](Self::stop), [`ended`](Self::ended) |
///
/// # Examples
///
/// A write at one member is visible to a read at any other member. `Counter` is the example of
/// [`App`](crate::App).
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
/// use driftless::{LocalCluster, NodeId, Typed};
///
/// let cluster = LocalCluster::start(3, |_| Typed::<Counter>::new())?;
/// let (first, second) = (cluster.handle(NodeId(1)), cluster.handle(NodeId(2)));
///
/// assert_eq!(first.call(5).await?, 5);
/// assert_eq!(second.read(|counter| counter.0).await?, 5);
/// assert_eq!(second.status().node_id, NodeId(2));
/// # Ok(()) }
/// ```
pub struct Handle<M: StateMachine> {
    pub(crate) shared: Arc<Shared<M::Reader>>,
    timeout: Duration,
}

/// How long a call without a deadline argument may take, by default.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
/// Longer timeouts mean "never", and could overflow an `Instant`.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_hours(30 * 365 * 24);

/// A result and its optional completion time.
type Answered<T> = (Result<T, RequestError>, Option<std::time::Instant>);

/// Shared by all handles of a node.
pub(crate) struct Shared<R> {
    pub(crate) inbox: Arc<dyn ApplicationInbox>,
    pub(crate) clock: Clock,
    pub(crate) reader: R,
    pub(crate) views: StatusReceivers,
    pub(crate) counters: Arc<Counters>,
    /// Whether the member adds itself to its cluster, and is no voter yet.
    pub(crate) is_joining: AtomicBool,
    /// Empty while the node runs. Closed without a value if it panicked.
    pub(crate) ended: watch::Receiver<Option<Result<(), NodeFailure>>>,
}

/// The result of an applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The position of the command in the log. (If this member received a snapshot instead of
    /// the entry, the last entry of the snapshot.)
    pub position: Position,
    /// The reply of the state machine.
    pub reply: Bytes,
}

impl<M: StateMachine> Handle<M> {
    pub(crate) fn new(shared: Shared<M::Reader>) -> Self {
        Self { shared: Arc::new(shared), timeout: TIMEOUT }
    }

    /// A handle of the same node whose calls without a deadline argument wait for the cluster for
    /// at most `timeout`. The default is 10 seconds. Clones keep the timeout.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { shared: self.shared.clone(), timeout: timeout.min(TIMEOUT_MAX) }
    }

    /// The deadline of a call that begins now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    /// Replicates and applies `command` once, and returns the reply of the state machine.
    ///
    /// After an error, check [`RequestError::may_be_done`] before you propose the command
    /// again. Dropping the future does not cancel the command.
    pub async fn propose(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> Result<Applied, RequestError> {
        if !M::abilities().takes_any_bytes {
            return Err(RequestError::NotTyped);
        }
        self.propose_via(command, deadline, None).await.0
    }

    /// Proposes a command from a task on `runtime`, which serves many clients outside the node's
    /// thread. The node wakes that runtime once for all answers of a turn, and not once for each.
    #[doc(hidden)]
    pub async fn propose_via(
        &self,
        command: Bytes,
        deadline: Instant,
        runtime: Option<runtime::Handle>,
    ) -> Answered<Applied> {
        let mut pending = PendingProposal::begin(&self.shared.counters);
        let deadline = deadline.into_std();
        let (answer, at) = self.submit(Operation::Propose { command, deadline }, runtime).await;
        pending.is_done = answer.is_ok();
        let applied = answer.map(|answer| match answer {
            Answer::Applied { position, reply } => Applied { position, reply },
            answer => unreachable!("a proposal is answered as one, not {answer:?}"),
        });
        (applied, at)
    }

    /// Waits until this node's state machine contains all writes that were acknowledged by any
    /// member before this call. Reads with
    /// [`reader`](Self::reader) after `Ok` are therefore linearizable.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), RequestError> {
        self.read_barrier_via(deadline, None).await.0
    }

    /// Waits for a read barrier from a task on `runtime`. See [`propose_via`](Self::propose_via).
    #[doc(hidden)]
    pub async fn read_barrier_via(
        &self,
        deadline: Instant,
        runtime: Option<runtime::Handle>,
    ) -> Answered<()> {
        let deadline = deadline.into_std();
        let (answer, at) = self.submit(Operation::Read { deadline }, runtime).await;
        let ready = answer.map(|answer| match answer {
            Answer::ReadReady => (),
            answer => unreachable!("a read is answered as one, not {answer:?}"),
        });
        (ready, at)
    }

    /// The steps that requests have waited for during the last seconds.
    #[doc(hidden)]
    pub fn wait_history(&self) -> WaitHistory {
        self.shared.views.waits.clone()
    }

    /// Reads the state machine while commands are applied. Without a
    /// [`read_barrier`](Self::read_barrier), the state may be outdated.
    pub fn reader(&self) -> &M::Reader {
        &self.shared.reader
    }

    /// Wakes the node if one of its timers is due, and returns whether it did. A task on the node's
    /// [own thread](crate::Builder::start_on_current) should then yield. Otherwise, a heartbeat
    /// waits for all tasks that are ready.
    #[doc(hidden)]
    pub fn wake_if_due(&self) -> bool {
        self.shared.inbox.wake_if_due(self.shared.clock.now())
    }

    /// The status of the node at the end of its last turn. Still available after the node has
    /// [`ended`](Self::ended).
    pub fn status(&self) -> Status {
        self.shared.views.status.borrow().clone()
    }

    /// The term of [`status`](Self::status). It takes no lock, so many threads can read it for each
    /// request.
    pub fn term(&self) -> crate::raft::Term {
        self.shared.views.term()
    }

    /// Notifies of changes of role, term or leader. Changes of the log positions do not cause
    /// a notification.
    pub fn watch_status(&self) -> watch::Receiver<Status> {
        self.shared.views.status.clone()
    }

    /// The versions that this node supports, and those that the members have agreed on. A
    /// command that is new in a version of the state machine may be proposed once that version
    /// is agreed on.
    pub fn versions(&self) -> VersionStatus {
        *self.shared.views.versions.borrow()
    }

    /// Notifies when the members agree on newer [`versions`](Self::versions).
    pub fn watch_versions(&self) -> watch::Receiver<VersionStatus> {
        self.shared.views.versions.clone()
    }

    /// The disks that are nearly full, and whether commands are refused because of them.
    pub fn full_disks(&self) -> FullDisks {
        self.shared.views.full_disks.borrow().clone()
    }

    /// The results of comparing the members' states, with a notification of each change. See
    /// [`StateMachine::state_to_compare`].
    pub fn watch_comparison(&self) -> watch::Receiver<Comparison> {
        self.shared.views.comparison.clone()
    }

    /// The members, as of the last entry that this node has applied. After a
    /// [`read_barrier`](Self::read_barrier), all earlier changes are included.
    pub fn members(&self) -> Members {
        self.shared.views.members.borrow().clone()
    }

    /// Notifies of changes of the [`members`](Self::members).
    pub fn watch_members(&self) -> watch::Receiver<Members> {
        self.shared.views.members.clone()
    }

    /// How long this node has been connected to another member; `None` if it is not.
    pub fn reached_for(&self, peer: NodeId) -> Option<Duration> {
        let since = *self.shared.views.reached.borrow().get(&peer)?;
        Some(Duration::from_micros(self.shared.clock.now().since(since)))
    }

    /// Changes the members and their addresses in one step. Any set of voters can become any
    /// other, with a joint membership if necessary. Returns the members once this node has
    /// applied the change.
    ///
    /// After an error for which [`RequestError::may_be_done`] is true, the change may still be
    /// made. After any other error, the membership is unchanged, but new addresses may have
    /// been applied.
    pub async fn change_members(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        let deadline = self.time(deadline);
        let bytes = change.contacts.values().map(String::len).sum();
        let request = move |token| ClientRequest::Change { token, change, deadline };
        match self.request(bytes, request).await? {
            Answer::Changed => Ok(self.members()),
            answer => unreachable!("a change of members is answered as one, not {answer:?}"),
        }
    }

    /// Adds a learner. It receives all entries but does not vote. Once it has caught up, it
    /// can be [promoted](Self::promote).
    pub async fn add_learner(
        &self,
        id: NodeId,
        address: impl Into<String>,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        self.add(Change::AddLearner(id), id, address.into(), deadline).await
    }

    /// Adds a voter, which counts at once although its log is empty. Refused if the reachable
    /// voters would not be a quorum afterwards.
    pub async fn add_voter(
        &self,
        id: NodeId,
        address: impl Into<String>,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        self.add(Change::AddVoter(id), id, address.into(), deadline).await
    }

    /// Adds a witness, which votes but stores no data.
    pub async fn add_witness(
        &self,
        id: NodeId,
        address: impl Into<String>,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        self.add(Change::AddWitness(id), id, address.into(), deadline).await
    }

    async fn add(
        &self,
        change: Change,
        id: NodeId,
        address: String,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        let addresses = BTreeMap::from([(id, address)]);
        let change = MemberChange { contacts: addresses, ..MemberChange::from(change) };
        self.change_members(change, deadline).await
    }

    /// Makes a learner that has caught up a voter.
    pub async fn promote(&self, id: NodeId, deadline: Instant) -> Result<Members, RequestError> {
        self.change_members(Change::Promote(id).into(), deadline).await
    }

    /// Promotes these learners as soon as they have caught up. Must be called on the leader, and
    /// again on each new leader. The list replaces the previous list.
    pub async fn promote_when_ready(&self, learners: Vec<NodeId>) -> Result<(), RequestError> {
        let request = move |token| ClientRequest::PromoteWhenReady { token, learners };
        self.request(0, request).await.map(drop)
    }

    /// Makes a voter a learner.
    pub async fn demote(&self, id: NodeId, deadline: Instant) -> Result<Members, RequestError> {
        self.change_members(Change::Demote(id).into(), deadline).await
    }

    /// Removes a member. It stops by itself when it learns of its removal.
    pub async fn remove(&self, id: NodeId, deadline: Instant) -> Result<Members, RequestError> {
        self.change_members(Change::Remove(id).into(), deadline).await
    }

    /// Changes the peer address of a member.
    pub async fn update_address(
        &self,
        id: NodeId,
        address: impl Into<String>,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        let addresses = BTreeMap::from([(id, address.into())]);
        let change = MemberChange { contacts: addresses, ..MemberChange::default() };
        self.change_members(change, deadline).await
    }

    /// Transfers leadership to `to`. Must be called on the leader. Returns once this node
    /// knows `to` as the leader. Commands wait meanwhile.
    pub async fn transfer_leadership(
        &self,
        to: NodeId,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let deadline = self.time(deadline);
        let request = move |token| ClientRequest::Transfer { token, to, deadline };
        match self.request(0, request).await? {
            Answer::Transferred => Ok(()),
            answer => unreachable!("a transfer is answered as one, not {answer:?}"),
        }
    }

    /// Sends a request to the application on the leader, and returns its reply. The request gets
    /// no entry in the log. Every member accepts it; the leader passes it to its own application.
    ///
    /// The call waits for a leader until the deadline. If the leader changes or a connection
    /// breaks, the request is sent again. The application may therefore answer it more than once,
    /// also before an error: the request must be idempotent. It may be as large as a command, and
    /// so may the reply.
    ///
    /// Fails with [`RequestError::NoHandler`] if the application on the leader has not called
    /// [`answer_requests`](Self::answer_requests), or runs an older version of this library.
    pub async fn ask_leader(
        &self,
        request: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, RequestError> {
        let (bytes, deadline) = (request.len(), self.time(deadline));
        let request = move |token| ClientRequest::AskLeader { token, request, deadline };
        match self.request(bytes, request).await? {
            Answer::Replied(reply) => Ok(reply),
            answer => unreachable!("a request to the leader is answered as one, not {answer:?}"),
        }
    }

    /// Registers the handler for requests of all members to the leader
    /// ([`ask_leader`](Self::ask_leader)), in place of the previous handler. Register a handler on
    /// every member, because each of them may lead.
    ///
    /// The handler runs as a task on the current runtime. Its reply is dropped if this node no
    /// longer leads, and the next leader gets the request. But a deposed leader does not know at
    /// once that another leader was elected. If that matters, wait for a
    /// [`read_barrier`](Self::read_barrier) in the handler.
    ///
    /// Let the handler reply within a limited time. Requests in progress use memory, and the
    /// leader refuses more than [`NodeOptions::pending_bytes_max`](crate::NodeOptions) of them as
    /// [`RequestError::Busy`].
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn answer_requests(&self, handler: RequestHandler) {
        self.shared.inbox.send(ApplicationMessage::Handler(handler, runtime::Handle::current()));
    }

    /// Sends one of the less frequent requests to the node.
    pub(crate) async fn request(
        &self,
        bytes: usize,
        request: impl FnOnce(RequestToken) -> ClientRequest + Send + Sync + 'static,
    ) -> Result<Answer, RequestError> {
        self.submit(Operation::Other { bytes, request: Box::new(request) }, None).await.0
    }

    async fn submit(
        &self,
        operation: Operation,
        runtime: Option<runtime::Handle>,
    ) -> Answered<Answer> {
        let answered = match self.shared.inbox.submit(operation, runtime) {
            Ok(answered) => answered,
            Err(error) => return (Err(error), None),
        };
        match answered.await {
            Ok((Answer::Refused(error), at)) => (Err(error), Some(at)),
            Ok((answer, at)) => (Ok(answer), Some(at)),
            Err(_) => (Err(RequestError::Stopped), None),
        }
    }

    /// The metrics of the node since its start.
    pub fn metrics(&self) -> Metrics {
        self.shared.counters.read()
    }

    /// Stops the node, and waits until its files and ports are free. Pending requests fail
    /// with [`RequestError::Stopped`].
    pub async fn stop(self) {
        self.shared.inbox.send(ApplicationMessage::Stop);
        let _ = self.ended().await;
    }

    /// Waits until the node has stopped. Returns an error if it stopped unexpectedly.
    pub async fn ended(&self) -> Result<(), NodeFailure> {
        let mut ended = self.shared.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(ended) => ended.clone().expect("waited for"),
            Err(_) => Err(NodeFailure::Panicked),
        }
    }

    pub(crate) fn time(&self, instant: Instant) -> Time {
        self.shared.clock.at(instant.into_std())
    }
}

impl<M: StateMachine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), timeout: self.timeout }
    }
}

impl<M: StateMachine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("status", &*self.shared.views.status.borrow())
            .finish_non_exhaustive()
    }
}
