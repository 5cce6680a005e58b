//! The interface between the services and the replicated store.
//!
//! It is implemented by a member of a cluster ([`driftless::Handle`]), and in tests by a
//! single store in the same process.

use crate::metrics::{Phase, Waiting};
use bytes::Bytes;
use driftless::raft::Term;
use driftless::{
    Applied, Comparison, Election, FullDisks, Handle, MemberChange, Members, NodeId, RequestError,
    Status, VersionStatus,
};
use driftless_kv::{Reader, Store};
use std::cell::RefCell;
use std::future::Future;
use std::time::{Duration, SystemTime};
use tokio::runtime;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Answers the requests of [`Backend::ask_leader`].
pub type LeaderRequestHandler = driftless::RequestHandler;

/// A replicated key-value store, as seen by one member.
pub trait Backend: Clone + Send + Sync + 'static {
    /// Replicates and applies a command once.
    fn propose(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<Applied, RequestError>> + Send;

    /// Waits until [`Self::reader`] contains all writes that were acknowledged by any member
    /// before the call.
    fn read_barrier(
        &self,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// Like [`Self::read_barrier`], but also succeeds while the members' stores differ. Operators must be able to act then.
    fn barrier_for_operator(
        &self,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), RequestError>> + Send {
        async move { driftless::internal::despite_difference(self.read_barrier(deadline).await) }
    }

    /// Makes the store of this member that of the cluster, if no majority agrees on one.
    fn choose_state(
        &self,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), RequestError>> + Send {
        let _ = deadline;
        std::future::ready(Err(RequestError::NothingToChoose))
    }

    /// Sends a request to the services of the leader, and returns their reply. The request may be
    /// handled more than once.
    fn ask_leader(
        &self,
        request: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<Bytes, RequestError>> + Send {
        let _ = (request, deadline);
        std::future::ready(Err(RequestError::NoLeader))
    }

    /// Sets the handler for requests of other members ([`Self::ask_leader`]). To be called before
    /// the member serves clients.
    fn answer_requests(&self, handler: LeaderRequestHandler) {
        drop(handler);
    }

    /// Wakes consensus if one of its timers is due, and returns whether one is.
    fn wake_if_due(&self) -> bool {
        false
    }

    /// Asks for a further checkpoint, which frees the disk space of compacted values.
    fn renew_checkpoint(&self) {}

    /// This member's copy of the store.
    fn reader(&self) -> &Reader;

    /// The current state of this member.
    fn status(&self) -> Status;

    /// The term of [`Self::status`], for the header of each response.
    fn term(&self) -> Term {
        self.status().term
    }

    /// Notifies of changes of role, term or leader.
    fn watch_status(&self) -> watch::Receiver<Status>;

    /// The latest changes of leader, oldest first.
    fn elections(&self) -> Vec<(SystemTime, Election)> {
        Vec::new()
    }

    /// The versions that this member supports, and those that all members have agreed on.
    fn versions(&self) -> VersionStatus {
        VersionStatus::default()
    }

    /// The number that tells the history of this cluster from others with the same cluster ID.
    fn bootstrap_id(&self) -> Option<u64> {
        None
    }

    /// The members, as of the last entry that this member has applied.
    fn members(&self) -> Members;

    /// Notifies of changes of the members.
    fn watch_members(&self) -> watch::Receiver<Members>;

    /// How long this member has been connected to another one; `None` if it is not.
    fn reached_for(&self, peer: NodeId) -> Option<Duration>;

    /// Changes the members or their addresses. After an error for which [`RequestError::may_be_done`] is true, the
    /// change may still take effect.
    fn change_members(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> impl Future<Output = Result<Members, RequestError>> + Send;

    /// Promotes these learners as soon as they have caught up. Must be called on the leader, and
    /// again on the next one.
    fn promote_when_ready(
        &self,
        learners: Vec<NodeId>,
    ) -> impl Future<Output = Result<(), RequestError>> + Send {
        let _ = learners;
        async { Ok(()) }
    }

    /// Transfers leadership to another member. Must be called on the leader.
    fn transfer_leadership(
        &self,
        to: NodeId,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;

    /// The disks that are nearly full, and whether writes are refused because of them.
    fn full_disks(&self) -> FullDisks {
        FullDisks::default()
    }

    /// A receiver of the result of comparing the members' stores.
    fn watch_comparison(&self) -> watch::Receiver<Comparison> {
        watch::channel(Comparison::default()).1
    }

    /// The causes for which requests have waited during the last seconds.
    fn wait_history(&self) -> Option<driftless::internal::WaitHistory> {
        None
    }

    /// The counters of this member since its start.
    fn metrics(&self) -> driftless::Metrics;

    /// How far the other members have stored the log, if this one leads.
    fn followers(&self) -> Option<Vec<driftless::Follower>> {
        None
    }
}

thread_local! {
    /// The runtime of a client thread. The node passes it all answers of a turn with one wake-up.
    /// Connections on the consensus thread need none, and receive their answers directly.
    pub(crate) static CLIENT_RUNTIME: RefCell<Option<runtime::Handle>> = const { RefCell::new(None) };
}

fn client_runtime() -> Option<runtime::Handle> {
    CLIENT_RUNTIME.with_borrow(Clone::clone)
}

impl Backend for Handle<Store> {
    async fn propose(&self, command: Bytes, deadline: Instant) -> Result<Applied, RequestError> {
        let propose = || self.propose_via(command.clone(), deadline, client_runtime());
        while_busy(deadline, Phase::Write, propose).await
    }

    async fn read_barrier(&self, deadline: Instant) -> Result<(), RequestError> {
        while_busy(deadline, Phase::Read, || self.read_barrier_via(deadline, client_runtime()))
            .await
    }

    async fn choose_state(&self, deadline: Instant) -> Result<(), RequestError> {
        let timeout = deadline.saturating_duration_since(Instant::now());
        Self::choose_state(&self.with_timeout(timeout)).await
    }

    fn wait_history(&self) -> Option<driftless::internal::WaitHistory> {
        Some(Self::wait_history(self))
    }

    fn wake_if_due(&self) -> bool {
        Self::wake_if_due(self)
    }

    fn renew_checkpoint(&self) {
        Self::renew_checkpoint(self);
    }

    fn reader(&self) -> &Reader {
        Self::reader(self)
    }

    fn status(&self) -> Status {
        Self::status(self)
    }

    fn term(&self) -> Term {
        Self::term(self)
    }

    fn watch_status(&self) -> watch::Receiver<Status> {
        Self::watch_status(self)
    }

    fn versions(&self) -> VersionStatus {
        Self::versions(self)
    }

    fn bootstrap_id(&self) -> Option<u64> {
        Self::bootstrap_id(self)
    }

    fn elections(&self) -> Vec<(SystemTime, Election)> {
        Self::elections(self)
    }

    fn members(&self) -> Members {
        Self::members(self)
    }

    fn watch_members(&self) -> watch::Receiver<Members> {
        Self::watch_members(self)
    }

    fn reached_for(&self, peer: NodeId) -> Option<Duration> {
        Self::reached_for(self, peer)
    }

    async fn change_members(
        &self,
        change: MemberChange,
        deadline: Instant,
    ) -> Result<Members, RequestError> {
        let _waiting = Waiting::begin(Phase::Write);
        Self::change_members(self, change, deadline).await
    }

    async fn promote_when_ready(&self, learners: Vec<NodeId>) -> Result<(), RequestError> {
        Self::promote_when_ready(self, learners).await
    }

    async fn ask_leader(&self, request: Bytes, deadline: Instant) -> Result<Bytes, RequestError> {
        let ask = || async { (Self::ask_leader(self, request.clone(), deadline).await, None) };
        while_busy(deadline, Phase::Replication, ask).await
    }

    fn answer_requests(&self, handler: LeaderRequestHandler) {
        Self::answer_requests(self, handler);
    }

    async fn transfer_leadership(&self, to: NodeId, deadline: Instant) -> Result<(), RequestError> {
        let _waiting = Waiting::begin(Phase::Election);
        Self::transfer_leadership(self, to, deadline).await
    }

    fn full_disks(&self) -> FullDisks {
        Self::full_disks(self)
    }

    fn watch_comparison(&self) -> watch::Receiver<Comparison> {
        Self::watch_comparison(self)
    }

    fn metrics(&self) -> driftless::Metrics {
        Self::metrics(self)
    }

    fn followers(&self) -> Option<Vec<driftless::Follower>> {
        Self::followers(self)
    }
}

/// Retries a request until `deadline` while the member has too many in progress. A request
/// that is refused for this reason had no effect. So a client that sends many requests at once
/// gets its answers later. `request` also returns the time of the node's answer.
async fn while_busy<
    T,
    F: Future<Output = (Result<T, RequestError>, Option<std::time::Instant>)>,
>(
    deadline: Instant,
    phase: Phase,
    request: impl Fn() -> F,
) -> Result<T, RequestError> {
    const PAUSE_MIN: Duration = Duration::from_millis(1);
    const PAUSE_MAX: Duration = Duration::from_millis(50);
    let mut pause = PAUSE_MIN;
    loop {
        let waiting = Waiting::begin(phase);
        match waiting.answered(request().await) {
            Err(RequestError::Busy) if Instant::now() + pause < deadline => {
                let _waiting = Waiting::begin(Phase::Queue);
                // Boxed to keep the future small.
                Box::pin(sleep(pause)).await;
            }
            answer => return answer,
        }
        pause = (2 * pause).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn a_busy_member_is_retried_until_the_deadline() {
        let calls = Cell::new(0);
        let deadline = Instant::now() + Duration::from_millis(300);
        let answer = while_busy(deadline, Phase::Write, async || {
            calls.set(calls.get() + 1);
            (if calls.get() < 5 { Err(RequestError::Busy) } else { Ok(calls.get()) }, None)
        });
        assert_eq!(answer.await, Ok(5));
        let never =
            while_busy(deadline, Phase::Write, async || (Err::<(), _>(RequestError::Busy), None))
                .await;
        assert_eq!(never, Err(RequestError::Busy));
    }
}
