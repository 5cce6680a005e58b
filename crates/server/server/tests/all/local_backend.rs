//! A backend without replication.

use crate::support::MEMBER;
use bytes::Bytes;
use driftless::machine::{AppliedPosition, Batch, StateMachine};
use driftless::raft::{
    Change, ChangeRefusal, Index, Membership, NodeId, NodeSet, Position, Role, Term,
};
use driftless::{
    Applied, MemberChange, Members, Metrics as NodeMetrics, RequestError, Status as NodeStatus,
    VersionStatus,
};
use driftless_kv::{Command, MemberIntent, Reader, Store};
use driftless_server::{Backend, LeaderRequestHandler};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// A backend with one copy of the store: proposals are applied at once.
#[derive(Clone)]
pub struct LocalBackend {
    store: Arc<Mutex<Store>>,
    reader: Reader,
    status: watch::Sender<NodeStatus>,
    /// How long a quorum takes to respond.
    quorum_time: Arc<Mutex<Duration>>,
    /// The number of commands that wait for a quorum, and its maximum.
    waiting: Arc<(AtomicUsize, AtomicUsize)>,
    /// Errors for the next requests.
    refusals: Arc<Mutex<Vec<RequestError>>>,
    /// Commands that only other members have applied.
    missing: Arc<Mutex<Vec<Command>>>,
    /// Errors for the next changes of membership or leadership.
    refused_changes: Arc<Mutex<Vec<RequestError>>>,
    group: Arc<Mutex<Group>>,
    members: watch::Sender<Members>,
    /// The version of the store that all members have agreed on.
    store_version: Arc<Mutex<u32>>,
    /// Answers the questions of other members.
    handler: Arc<Mutex<Option<LeaderRequestHandler>>>,
    /// The handler of the leader, if this is another member.
    leader: Arc<Mutex<Option<LeaderRequestHandler>>>,
    /// The number of linearizable reads.
    read_barriers: Arc<AtomicU64>,
    /// The threads that have checked the timers of consensus.
    timer_checks: Arc<Mutex<HashSet<ThreadId>>>,
}

/// The membership, which changes at once, without replication.
struct Group {
    membership: Membership,
    addresses: BTreeMap<NodeId, String>,
    removed: BTreeSet<NodeId>,
    /// Learners that have not caught up.
    behind: BTreeSet<NodeId>,
    /// How long each other member has been reachable.
    reached: BTreeMap<NodeId, Duration>,
}

impl Group {
    fn members(&self) -> Members {
        let address = |id| self.addresses.get(&id).cloned();
        Members { removed: self.removed.clone(), ..Members::of(&self.membership, address) }
    }

    fn change(&mut self, change: MemberChange) -> Result<(), RequestError> {
        for change in &change.changes {
            match *change {
                Change::Promote(id) if self.behind.contains(&id) => {
                    return Err(RequestError::Change(ChangeRefusal::NotCaughtUp(id)));
                }
                Change::AddLearner(id) => drop(self.behind.insert(id)),
                Change::Remove(id) => drop(self.removed.insert(id)),
                _ => {}
            }
        }
        if !change.changes.is_empty() {
            let changed = self.membership.changed(&change.changes).map_err(RequestError::Change)?;
            self.membership = Membership { outgoing: NodeSet::default(), ..changed };
        }
        self.addresses.extend(change.contacts);
        Ok(())
    }
}

impl LocalBackend {
    pub fn new() -> Self {
        Self::with_store(Store::new())
    }

    /// From now on, this member has a new disk, and has not applied its re-admission.
    pub fn lose_vote(&self) {
        self.status.send_modify(|status| status.has_lost_vote = true);
    }

    pub fn with_store(store: Store) -> Self {
        driftless_harness::limit_test_time();
        let reader = store.reader();
        let status = watch::Sender::new(NodeStatus {
            node_id: NodeId(MEMBER),
            role: Role::Leader,
            term: Term(2),
            leader: Some(NodeId(MEMBER)),
            first_index: Index(1),
            last: Position::new(2, 1),
            commit_index: Index(1),
            durable_index: Index(1),
            applied_index: Index(1),
            snapshot: None,
            low_space: false,
            is_witness: false,
            has_lost_vote: false,
        });
        let group = Group {
            membership: Membership::of([NodeId(MEMBER)]),
            addresses: BTreeMap::from([(NodeId(MEMBER), "localhost:2380".to_owned())]),
            removed: BTreeSet::new(),
            behind: BTreeSet::new(),
            reached: BTreeMap::new(),
        };
        let members = watch::Sender::new(group.members());
        let group = Arc::new(Mutex::new(group));
        let store = Arc::new(Mutex::new(store));
        Self {
            store,
            reader,
            status,
            quorum_time: Arc::default(),
            waiting: Arc::default(),
            refusals: Arc::default(),
            missing: Arc::default(),
            refused_changes: Arc::default(),
            group,
            members,
            store_version: Arc::new(Mutex::new(4)),
            handler: Arc::default(),
            leader: Arc::default(),
            read_barriers: Arc::default(),
            timer_checks: Arc::default(),
        }
    }

    /// The maximum number of commands that waited for a quorum at the same time.
    pub fn most_waiting(&self) -> usize {
        self.waiting.1.load(Relaxed)
    }

    /// The number of linearizable reads.
    pub fn read_barriers(&self) -> u64 {
        self.read_barriers.load(Relaxed)
    }

    /// The number of threads that have checked the timers of consensus since the last call.
    pub fn take_timer_checks(&self) -> usize {
        std::mem::take(&mut *self.timer_checks.lock().unwrap()).len()
    }

    /// Another member with the same store, which follows this one.
    pub fn follower(&self) -> Self {
        let follower = Self::new();
        let status = NodeStatus {
            node_id: NodeId(MEMBER + 1),
            role: Role::Follower,
            ..self.status.borrow().clone()
        };
        follower.status.send_replace(status);
        let leader = Arc::clone(&self.handler);
        Self { store: Arc::clone(&self.store), reader: self.reader.clone(), leader, ..follower }
    }

    /// Sets the version of the store that all members have agreed on.
    pub fn agree_on_store(&self, version: u32) {
        *self.store_version.lock().unwrap() = version;
    }

    /// Marks a learner as caught up.
    pub fn catch_up(&self, id: u64) {
        self.group.lock().unwrap().behind.remove(&NodeId(id));
    }

    /// Marks another member as reachable since `time`.
    pub fn reach(&self, id: u64, time: Duration) {
        self.group.lock().unwrap().reached.insert(NodeId(id), time);
    }

    /// Makes this member a learner.
    pub fn make_learner(&self) {
        let declared = Command::Declare { id: MEMBER, intent: MemberIntent::Learner };
        self.apply_now(&[declared]);
        let mut group = self.group.lock().unwrap();
        group.membership = Membership::of([NodeId(1)]);
        group.membership.learners.insert(NodeId(MEMBER));
        self.members.send_replace(group.members());
    }

    /// Makes this member a witness; another data member leads.
    pub fn make_witness(&self) {
        self.status.send_modify(|status| {
            status.is_witness = true;
            status.role = Role::Follower;
            status.leader = Some(NodeId(1));
        });
        let mut group = self.group.lock().unwrap();
        group.membership = Membership::of([NodeId(1), NodeId(MEMBER)]);
        group.membership.witnesses.insert(NodeId(MEMBER));
        self.members.send_replace(group.members());
    }

    pub fn set_leader(&self, leader: Option<u64>) {
        self.status.send_modify(|status| status.leader = leader.map(NodeId));
    }

    pub fn refuse_next_change(&self, error: RequestError) {
        self.refused_changes.lock().unwrap().push(error);
    }

    fn refused_change(&self) -> Result<(), RequestError> {
        self.refused_changes.lock().unwrap().pop().map_or(Ok(()), Err)
    }

    /// Sets how long a quorum takes to respond. A command is applied even if its deadline passes
    /// before.
    pub fn set_quorum_time(&self, time: Duration) {
        *self.quorum_time.lock().unwrap() = time;
    }

    pub fn refuse_next(&self, error: RequestError) {
        self.refusals.lock().unwrap().push(error);
    }

    /// Applies commands in one batch, without others in between.
    pub fn apply_now(&self, commands: &[Command]) {
        let commands: Vec<Bytes> = commands.iter().map(Command::encode).collect();
        let through = AppliedPosition { term: 1, index: 1 };
        let batch = Batch { through, ..Batch::new(&commands) };
        self.store.lock().unwrap().apply(&batch);
    }

    /// Makes this member lag behind: it applies these commands when it next asks the leader.
    pub fn lag_behind(&self, commands: impl IntoIterator<Item = Command>) {
        self.missing.lock().unwrap().extend(commands);
    }

    fn replicate(&self, command: Bytes) -> Applied {
        let mut position = Position::ZERO;
        self.status.send_if_modified(|status| {
            status.last = Position::new(status.term.0, status.last.index.0 + 1);
            status.commit_index = status.last.index;
            status.durable_index = status.last.index;
            status.applied_index = status.last.index;
            position = status.last;
            false
        });
        let through = AppliedPosition { term: position.term.0, index: position.index.0 };
        let commands = [command];
        let batch = Batch { through, ..Batch::new(&commands) };
        let reply = self.store.lock().unwrap().apply(&batch).remove(0);
        Applied { position, reply }
    }

    fn refusal(&self) -> Result<(), RequestError> {
        self.refusals.lock().unwrap().pop().map_or(Ok(()), Err)
    }
}

impl Backend for LocalBackend {
    async fn propose(&self, command: Bytes, deadline: Instant) -> Result<Applied, RequestError> {
        self.refusal()?;
        let quorum_time = *self.quorum_time.lock().unwrap();
        if quorum_time.is_zero() {
            return Ok(self.replicate(command));
        }
        let backend = self.clone();
        let waiting = self.waiting.0.fetch_add(1, Relaxed) + 1;
        self.waiting.1.fetch_max(waiting, Relaxed);
        let replicating = tokio::spawn(async move {
            sleep(quorum_time).await;
            backend.waiting.0.fetch_sub(1, Relaxed);
            backend.replicate(command)
        });
        let applied = timeout_at(deadline, replicating).await;
        applied.map(Result::unwrap).map_err(|_| RequestError::TimedOut)
    }

    async fn read_barrier(&self, _: Instant) -> Result<(), RequestError> {
        self.read_barriers.fetch_add(1, Relaxed);
        self.refusal()?;
        let quorum_time = *self.quorum_time.lock().unwrap();
        if !quorum_time.is_zero() {
            sleep(quorum_time).await;
        }
        let missing = std::mem::take(&mut *self.missing.lock().unwrap());
        if !missing.is_empty() {
            self.apply_now(&missing);
        }
        Ok(())
    }

    async fn ask_leader(&self, request: Bytes, _: Instant) -> Result<Bytes, RequestError> {
        let handler = self.leader.lock().unwrap().clone().ok_or(RequestError::NoLeader)?;
        Ok(handler(request).await)
    }

    fn answer_requests(&self, handler: LeaderRequestHandler) {
        *self.handler.lock().unwrap() = Some(handler);
    }

    fn versions(&self) -> VersionStatus {
        let mut versions = VersionStatus::default();
        versions.agreed.machine = *self.store_version.lock().unwrap();
        versions.supported.machine = 4;
        versions
    }

    fn wake_if_due(&self) -> bool {
        self.timer_checks.lock().unwrap().insert(thread::current().id());
        false
    }

    fn reader(&self) -> &Reader {
        &self.reader
    }

    fn status(&self) -> NodeStatus {
        self.status.borrow().clone()
    }

    fn watch_status(&self) -> watch::Receiver<NodeStatus> {
        self.status.subscribe()
    }

    fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    fn watch_members(&self) -> watch::Receiver<Members> {
        self.members.subscribe()
    }

    fn reached_for(&self, peer: NodeId) -> Option<Duration> {
        self.group.lock().unwrap().reached.get(&peer).copied()
    }

    async fn change_members(
        &self,
        change: MemberChange,
        _: Instant,
    ) -> Result<Members, RequestError> {
        self.refused_change()?;
        let mut group = self.group.lock().unwrap();
        group.change(change)?;
        self.members.send_replace(group.members());
        Ok(group.members())
    }

    async fn promote_when_ready(&self, learners: Vec<NodeId>) -> Result<(), RequestError> {
        for id in learners {
            self.change_members(Change::Promote(id).into(), Instant::now()).await?;
        }
        Ok(())
    }

    async fn transfer_leadership(&self, to: NodeId, _: Instant) -> Result<(), RequestError> {
        self.refused_change()?;
        self.set_leader(Some(to.0));
        Ok(())
    }

    fn metrics(&self) -> NodeMetrics {
        NodeMetrics::default()
    }
}
