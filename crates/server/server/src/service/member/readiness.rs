//! Whether this member may answer from its store.
//!
//! After a start, the store may be older than it was before: the member does not know which of its
//! last entries are committed. Even the permissions may be missing. So no call is answered before a
//! leader has confirmed a read. The same holds while the store differs from that of the majority.

use super::LocalMember;
use crate::backend::Backend;
use crate::grpc::Method;
use crate::metrics::{Phase, Waiting};
use crate::service::call::Call;
use crate::status::{Code, Status};
use driftless::{Comparison, MemberKind, NodeId, RequestError};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

const CATCHING_UP: Status = Status::new(
    Code::Unavailable,
    "driftless: this member is still loading, receiving or checking its data: use another member, \
     or try again",
);
const NO_MAJORITY: Status = Status::new(
    Code::Unavailable,
    "driftless: this member reaches no majority, so it may lack acknowledged writes: start the \
     other members, and check the peer URLs and the network. If a majority is lost for good, \
     stop this one and run `driftless recover`",
);

/// Why calls are refused. Without a reason, the member serves.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Reasons {
    is_starting: bool,
    is_corrupt: bool,
}

/// The reasons, and a copy for calls that must not compete for a lock.
#[derive(Default)]
pub(super) struct Readiness {
    reasons: watch::Sender<Reasons>,
    has_reason: AtomicBool,
}

impl Readiness {
    fn change(&self, change: impl FnOnce(&mut Reasons)) {
        self.reasons.send_if_modified(|reasons| {
            let before = *reasons;
            change(reasons);
            self.has_reason.store(*reasons != Reasons::default(), Ordering::Release);
            *reasons != before
        });
    }
}

impl<B: Backend> LocalMember<B> {
    /// Sets whether the store contains all writes that were acknowledged before the start.
    pub(crate) fn set_has_state(&self, has_state: bool) {
        // The kind of this member decides which calls it serves.
        self.update_role();
        self.readiness.change(|reasons| reasons.is_starting = !has_state);
    }

    /// Whether calls are answered now.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        !self.readiness.has_reason.load(Ordering::Acquire)
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.readiness.reasons.borrow().is_starting
    }

    /// Waits until this member may answer a call of `method`.
    pub(crate) async fn wait_until_ready(&self, method: Method, call: Call) -> Result<(), Status> {
        if matches!(method, Method::HealthCheck | Method::HealthWatch) {
            return Ok(());
        }
        let mut reasons = self.readiness.reasons.subscribe();
        // The member waits for a read barrier of its own.
        let _waiting = Waiting::begin(Phase::Read);
        let is_decided = |reasons: &Reasons| !reasons.is_starting || reasons.is_corrupt;
        let _ = timeout_at(before_deadline(call), reasons.wait_for(is_decided)).await;
        let Reasons { is_starting, is_corrupt } = *reasons.borrow();
        // Operators must be able to see the alarm.
        let shows_alarm = matches!(method, Method::Status | Method::Alarm) && !is_starting;
        match () {
            () if is_corrupt && !shows_alarm => Err(RequestError::Corrupt.into()),
            () if !is_starting => Ok(()),
            () => Err(self.not_current()),
        }
    }

    /// Why this member has not confirmed in time that its store is current.
    fn not_current(&self) -> Status {
        let (own, members) = (self.backend().status().node_id, self.backend().members().members);
        let voters = || members.iter().filter(|(_, it)| it.kind != MemberKind::Learner);
        let is_up = |id: NodeId| id == own || self.backend().reached_for(id).is_some();
        // A member that joins knows no members yet.
        let is_alone = 2 * voters().filter(|(id, _)| is_up(**id)).count() <= voters().count();
        let has_leader = self.backend().status().leader.is_some();
        if is_alone && !members.is_empty() || !has_leader { NO_MAJORITY } else { CATCHING_UP }
    }

    /// Waits until the store contains all acknowledged writes, for a copy of it.
    pub(crate) async fn wait_until_complete(&self, call: Call) -> Result<(), Status> {
        match self.backend().barrier_for_operator(before_deadline(call)).await {
            Err(RequestError::NoLeader | RequestError::TimedOut) => Err(self.not_current()),
            result => Ok(result?),
        }
    }

    /// Returns the status for open streams, once this member is found to differ.
    pub(crate) async fn found_corrupt(&self) -> Status {
        let mut reasons = self.readiness.reasons.subscribe();
        let _ = reasons.wait_for(|reasons| reasons.is_corrupt).await;
        RequestError::Corrupt.into()
    }

    /// Background work: refuses calls while this member's store differs from that of the majority.
    pub(crate) async fn follow_comparisons(&self) {
        let mut comparison = self.backend().watch_comparison();
        loop {
            let is_corrupt = self.differs(&comparison.borrow_and_update());
            self.readiness.change(|reasons| reasons.is_corrupt = is_corrupt);
            if comparison.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether the store of this member differs from that of the majority, or may, or a client
    /// has reported so.
    pub(crate) fn may_be_corrupt(&self) -> bool {
        let comparison = self.backend().watch_comparison().borrow().clone();
        !self.is_witness() && (comparison.is_undecided || self.differs(&comparison))
            || self.has_alarm_of_client(driftless_kv::AlarmKind::Corrupt)
    }

    fn differs(&self, comparison: &Comparison) -> bool {
        comparison.has_other_history
            || comparison.differing.contains(&NodeId(self.identity().member_id))
    }
}

/// Shortly before the deadline of a call, so that a refusal with its remedy still reaches the client.
fn before_deadline(call: Call) -> Instant {
    let now = Instant::now();
    now + call.deadline.saturating_duration_since(now) * 9 / 10
}
