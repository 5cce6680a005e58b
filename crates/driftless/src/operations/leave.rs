//! Leaving the cluster in order.

use crate::handle::Handle;
use driftless_node::RequestError;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{ChangeRefusal, NodeId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause before a removal is requested again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl<M: StateMachine> Handle<M> {
    /// Removes this member from the cluster, and returns when it has stopped. A leader first
    /// transfers its leadership. The ID cannot be used again, and the directory can be deleted.
    ///
    /// The last voter cannot leave, nor can a member without which no quorum would be reachable.
    /// After an error, the member continues to run. If [`RequestError::may_be_done`] is true, it may
    /// still be removed, and then stops.
    pub async fn leave(&self) -> Result<(), RequestError> {
        let (now, deadline) = (Instant::now(), self.deadline());
        let halfway = now + (deadline - now) / 2;
        // The removal also works without a transfer, because a removed leader steps down.
        self.hand_over(halfway).await;
        match self.remove_patiently(self.status().node_id, halfway, deadline).await {
            Ok(()) => {
                let _ = self.ended().await;
                Ok(())
            }
            Err(RequestError::Stopped) if self.ended().await.is_err_and(|it| it.is_removal()) => {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Removes a member. A new leader has not heard from all members yet, so a refusal for lack of a
    /// quorum counts only after `retry_until`.
    pub(crate) async fn remove_patiently(
        &self,
        id: NodeId,
        retry_until: Instant,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        loop {
            match self.remove(id, deadline).await {
                Err(RequestError::Change(ChangeRefusal::QuorumUnreachable))
                    if Instant::now() < retry_until =>
                {
                    sleep(RETRY_PAUSE).await;
                }
                removed => return removed.map(drop),
            }
        }
    }

    /// The voters to which this leader would hand over, the best first. There are none if it does not lead.
    #[doc(hidden)]
    pub fn successors(&self) -> Vec<NodeId> {
        let leadership = self.shared.views.leadership.borrow();
        leadership.as_ref().map_or_default(|leadership| leadership.successors.clone())
    }

    /// As leader: transfers leadership to the best successor that accepts it. Returns whether one has taken over.
    pub(crate) async fn hand_over(&self, deadline: Instant) -> bool {
        for successor in self.successors() {
            if self.transfer_leadership(successor, deadline).await.is_ok() {
                return true;
            }
        }
        false
    }
}
