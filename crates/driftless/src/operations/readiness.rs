//! Whether a member is ready for requests.

use crate::handle::Handle;
use crate::typed::background::until;
use driftless_node::machine::StateMachine;
use driftless_node::{MemberKind, RequestError};
use std::sync::atomic::Ordering::Relaxed;

/// Why a member or a host is not ready. The text is for people, and may change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotReady(pub(crate) String);

impl<M: StateMachine> Handle<M> {
    /// Succeeds if this member is ready for requests: it reaches a leader with a quorum, and has applied all
    /// committed commands. A member that adds itself or has a new disk must also have become a voter.
    ///
    /// Other members that are down do not matter while a quorum works. The call waits for an election and for the
    /// commands until the [timeout](Self::with_timeout), so set that below the timeout of a readiness probe.
    pub async fn ready(&self) -> Result<(), NotReady> {
        self.check_role()?;
        self.readiness_after(self.barrier_in_time().await)
    }

    /// A read barrier that also times out while `apply` blocks the consensus thread.
    pub(crate) async fn barrier_in_time(&self) -> Result<(), RequestError> {
        let deadline = self.deadline();
        let error = || match self.status().leader {
            Some(_) => RequestError::TimedOut,
            None => RequestError::NoLeader,
        };
        until(deadline, self.read_barrier(deadline)).await.unwrap_or_else(|| Err(error()))
    }

    /// The readiness of this member, given the result of a read barrier.
    pub(crate) fn readiness_after(
        &self,
        barrier: Result<(), RequestError>,
    ) -> Result<(), NotReady> {
        self.check_role()?;
        let why = match barrier {
            Ok(()) => return Ok(()),
            // A witness serves no reads.
            Err(RequestError::Witness) if self.status().leader.is_some() => return Ok(()),
            Err(RequestError::NoLeader | RequestError::Witness) => {
                "the member knows no leader".into()
            }
            Err(RequestError::TimedOut) => "the member is catching up, or reaches no quorum".into(),
            Err(error) => error.to_string(),
        };
        Err(NotReady(why))
    }

    fn check_role(&self) -> Result<(), NotReady> {
        let status = self.status();
        let id = status.node_id;
        let kind = self.shared.views.members.borrow().members.get(&id).map(|member| member.kind);
        let why = match kind {
            None => "the member waits until the cluster adds or re-admits it",
            Some(kind)
                if self.shared.views.readmissions.borrow().contains_key(&id)
                    || kind != MemberKind::Learner && status.has_lost_vote =>
            {
                "the member has a new disk, and does not vote yet"
            }
            Some(MemberKind::Learner) if self.shared.is_joining.load(Relaxed) => {
                "the member is joining, and does not vote yet"
            }
            Some(_) => return Ok(()),
        };
        Err(NotReady(why.into()))
    }
}
