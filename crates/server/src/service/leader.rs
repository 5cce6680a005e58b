//! Calls with the metadata `hasleader`, which require a leader.
//!
//! When a leader fails, its clients reconnect within milliseconds, before there is a new one.
//! etcd's clients end a watch that is refused with "no leader" instead of resuming it. So a
//! new call waits for a leader as long as an open stream does.

use super::{Call, Services};
use crate::backend::Backend;
use crate::status::Status;
use driftless::{RequestError, Status as NodeStatus};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

impl<B: Backend> Services<B> {
    /// Waits until this member knows a leader, if the call requires one.
    pub(super) async fn wait_for_leader(&self, call: Call) -> Result<(), Status> {
        if !call.require_leader || self.backend().status().leader.is_some() {
            return Ok(());
        }
        if call.refuse_without_leader {
            return Err(call.refusal(RequestError::NoLeader));
        }
        let mut status = self.backend().watch_status();
        let until = call.deadline.min(Instant::now() + self.limits().leader_patience);
        match Box::pin(timeout_at(until, status.wait_for(|status| status.leader.is_some()))).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(Status::STOPPED),
            Err(_) => Err(call.refusal(RequestError::NoLeader)),
        }
    }
}

/// Returns after there was no leader for `patience`.
pub(super) async fn leader_lost(mut status: watch::Receiver<NodeStatus>, patience: Duration) {
    loop {
        if status.wait_for(|status| status.leader.is_none()).await.is_err() {
            return;
        }
        let found = status.wait_for(|status| status.leader.is_some());
        if timeout(patience, found).await.is_err() {
            return;
        }
    }
}
