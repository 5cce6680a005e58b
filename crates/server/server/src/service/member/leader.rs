//! Calls with the metadata `hasleader`, which require a leader.
//!
//! When a leader fails, its clients reconnect within milliseconds, before there is a new one.
//! etcd's clients end a watch that is refused with "no leader" instead of resuming it. So a
//! new call waits for a leader as long as an open stream does.

use super::LocalMember;
use crate::backend::Backend;
use crate::metrics::{Phase, Waiting};
use crate::service::call::Call;
use crate::status::Status;
use driftless::RequestError;
use tokio::time::{Instant, timeout, timeout_at};

impl<B: Backend> LocalMember<B> {
    /// Waits until this member knows a leader, if the call requires one.
    pub(crate) async fn wait_for_leader(&self, call: Call) -> Result<(), Status> {
        if !call.require_leader || self.backend().status().leader.is_some() {
            return Ok(());
        }
        if call.refuse_without_leader {
            return Err(call.refusal(RequestError::NoLeader));
        }
        let _waiting = Waiting::begin(Phase::Election);
        let mut status = self.backend().watch_status();
        let until = call.deadline.min(Instant::now() + self.limits().leader_patience);
        match Box::pin(timeout_at(until, status.wait_for(|status| status.leader.is_some()))).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Status::STOPPED),
            Err(_) => Err(call.refusal(RequestError::NoLeader)),
        }
    }

    /// Returns after there was no leader for as long as a call waits for one.
    pub(crate) async fn leader_lost(&self) {
        let (mut status, wait_timeout) =
            (self.backend().watch_status(), self.limits().leader_patience);
        loop {
            if status.wait_for(|status| status.leader.is_none()).await.is_err() {
                return;
            }
            let found = status.wait_for(|status| status.leader.is_some());
            if timeout(wait_timeout, found).await.is_err() {
                return;
            }
        }
    }
}
