//! Finds out whether the cluster of a stopped member still serves, before a recovery replaces that cluster.

use crate::net::address;
use crate::net::inquiry::{Question, SILENT, Standing, inquire};
use crate::net::resolve::connect;
use crate::net::security::Security;
use driftless_node::codec::BootstrapId;
use driftless_node::log::Identity;
use driftless_node::raft::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How long members that answer may take to elect a leader.
const ELECTION_PATIENCE: Duration = Duration::from_secs(3);
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// A proxy without a member behind it closes a connection within this time.
const IDLE_TIME: Duration = Duration::from_millis(500);

/// What is found at the address of a former member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    /// No member of this history.
    Nothing,
    /// A process that cannot be asked, for example because it demands a certificate.
    Listener,
    WithoutLeader,
    WithLeader,
}

/// The members that serve the cluster of the stopped member `identity`. If its directory is a copy, they can include itself.
pub(crate) async fn serving_members(
    identity: &Identity,
    security: Option<Arc<dyn Security>>,
) -> BTreeSet<NodeId> {
    let deadline = Instant::now() + ELECTION_PATIENCE;
    loop {
        let mut questions = JoinSet::new();
        for (&id, address) in &identity.cluster.addresses {
            let (address, identity, security) =
                (address.clone(), identity.clone(), security.clone());
            questions
                .spawn(async move { (id, ask(&address, &identity, security.as_deref()).await) });
        }
        let answers = questions.join_all().await;
        let members = |wanted: Found| -> BTreeSet<NodeId> {
            answers.iter().filter(|(_, found)| *found == wanted).map(|(id, _)| *id).collect()
        };

        let (serving, listening) = (members(Found::WithLeader), members(Found::Listener));
        // The original of a copy may be cut off from the others.
        let with_original = |mut found: BTreeSet<NodeId>| {
            let has_original =
                !found.is_empty() && !members(Found::Nothing).contains(&identity.node_id);
            found.extend(has_original.then_some(identity.node_id));
            found
        };
        if serving.is_empty() && 2 * listening.len() > answers.len() {
            return with_original(listening);
        }
        if !serving.is_empty()
            || members(Found::WithoutLeader).is_empty()
            || deadline <= Instant::now()
        {
            return with_original(serving);
        }
        sleep(ASK_INTERVAL).await;
    }
}

async fn ask(address: &str, identity: &Identity, security: Option<&dyn Security>) -> Found {
    let question = Question { cluster: identity.cluster_id, learner: None };
    match inquire(address, &question, security).await {
        Ok(Standing::Member(view))
            if !BootstrapId(view.bootstrap).differs_from(identity.cluster.founding) =>
        {
            if view.is_current { Found::WithLeader } else { Found::WithoutLeader }
        }
        Err(why) if why != SILENT && keeps_connection(address).await => Found::Listener,
        Ok(_) | Err(_) => Found::Nothing,
    }
}

/// Whether a process at one of `addresses` accepts a connection, and waits for its first bytes.
async fn keeps_connection(addresses: &str) -> bool {
    for address in address::parse(addresses) {
        if let Ok(Ok(mut stream)) = timeout(IDLE_TIME, connect(address.endpoint)).await
            && timeout(IDLE_TIME, stream.read_u8()).await.is_err()
        {
            return true;
        }
    }
    false
}
