//! Decides when a member that has started begins to answer calls.

use super::REQUEST_TIMEOUT;
use super::supervisor::Supervisor;
use crate::backend::Backend;
use driftless::{MemberKind, RequestError, Version};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// How often a condition is checked that has no notification.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// How long a member waits for the digests of members that are connected, but send none.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(60);

/// Tells the supervisor that the member is ready: when it is `serving`, or when it only waits for other members.
pub(super) async fn report_readiness<B: Backend>(
    backend: B,
    supervisor: Supervisor,
    serving: oneshot::Receiver<()>,
) {
    tokio::select! {
        _ = serving => {}
        () = wait_until_alone(&backend, &supervisor) => {}
    }
    supervisor.ready();
}

/// How long a member waits for a comparison to become possible: members that start together must
/// connect, and those of a restored cluster must agree on versions.
const PREPARATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits until this member has applied all entries that were committed before its start. With
/// `compares`, also until a majority has confirmed its state.
pub(super) async fn wait_for_state<B: Backend>(backend: &B, compares: bool) {
    loop {
        match backend.barrier_for_operator(Instant::now() + REQUEST_TIMEOUT).await {
            Ok(()) => break,
            Err(RequestError::Witness) if backend.status().is_witness => return,
            // The node has stopped and will never have the state.
            Err(RequestError::Stopped) => std::future::pending().await,
            Err(_) => sleep(CHECK_INTERVAL).await,
        }
    }
    let (comparison, began) = (backend.watch_comparison(), Instant::now());
    let is_settled = || {
        let timeout =
            if can_be_compared(backend) { COMPARISON_TIMEOUT } else { PREPARATION_TIMEOUT };
        let (own, comparison) = (backend.status().node_id, comparison.borrow());
        let is_in_doubt = comparison.is_undecided || comparison.differing.contains(&own);
        comparison.is_confirmed || !is_in_doubt && began.elapsed() >= timeout
    };
    while compares && !is_settled() {
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether a comparison can reach a verdict now. If it cannot, the member serves, as in etcd.
fn can_be_compared<B: Backend>(backend: &B) -> bool {
    let (status, versions) = (backend.status(), backend.versions());
    let members = backend.members().members;
    let voters =
        || members.iter().filter(|(_, it)| it.kind == MemberKind::Voter).map(|(id, _)| *id);
    let is_up = |id: &_| *id == status.node_id || backend.reached_for(*id).is_some();
    versions.agreed.protocol >= Version::COMPARISON
        && versions.agreed == versions.supported
        && !status.low_space
        && 2 * voters().filter(is_up).count() > voters().count()
}

/// Returns when a member that finds no majority has done all that it can alone. The service manager
/// must not wait longer, because the operator may start the members one at a time.
///
/// If other members run but cannot be linked with, waiting does not help, and a rolling restart must
/// not continue. The start then times out.
async fn wait_until_alone<B: Backend>(backend: &B, supervisor: &Supervisor) {
    let known = backend.status().commit_index;
    // Like etcd's `--wait-cluster-ready-timeout`.
    sleep(REQUEST_TIMEOUT).await;
    while backend.status().applied_index < known {
        sleep(CHECK_INTERVAL).await;
    }
    let is_rejected = || {
        let peers = backend.metrics().peers;
        peers
            .iter()
            .any(|(id, peer)| peer.contact.is_rejected && backend.reached_for(*id).is_none())
    };
    while is_rejected() {
        supervisor.stop_extending();
        sleep(Duration::from_secs(1)).await;
    }
}
