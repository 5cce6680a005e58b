//! A leader that is stopped first transfers its leadership, so that writes continue without an
//! election timeout.

use crate::backend::Backend;
use crate::logger::etcd_messages;
use driftless::{Handle, NodeId};
use driftless_kv::Store;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// No writes are accepted during a transfer, so it must be short.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(300);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Transfers leadership to the best successor that accepts it, if this member is the leader.
pub(super) async fn hand_over(backend: &Handle<Store>) {
    let deadline = Instant::now() + TRANSFER_TIMEOUT;
    for candidate in backend.successors() {
        let refused = tokio::select! {
            transferred = backend.transfer_leadership(candidate, deadline) => transferred.err(),
            // That member is stopping too, perhaps with all others.
            () = wait_for_disconnect(backend, candidate) => return,
        };
        match refused {
            None => {
                return log::info!(label = etcd_messages::TRANSFERRED; "transferred leadership to member {candidate}");
            }
            Some(error) => log::debug!("cannot transfer leadership to member {candidate}: {error}"),
        }
    }
}

async fn wait_for_disconnect<B: Backend>(backend: &B, peer: NodeId) {
    while backend.reached_for(peer).is_some() {
        sleep(CHECK_INTERVAL).await;
    }
}
