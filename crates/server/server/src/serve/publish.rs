//! Publishes a member's name and client URLs, and determines when it is ready.

use super::REQUEST_TIMEOUT;
use crate::backend::Backend;
use crate::config::MemberConfig;
use driftless::{MemberKind, NodeId, RequestError};
use driftless_kv::{Command, MemberAttributes};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The delay before publishing is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How often a member checks whether its client URLs are still published.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Publishes this member's client URLs once there is a leader, unless they are published
/// already. Then, as in etcd, the member is ready: it has applied all entries that were
/// acknowledged before its start. Without `--name`, a published name stays.
pub(super) async fn publish<B: Backend>(backend: B, mut attributes: MemberAttributes) {
    let mut is_ready = false;
    loop {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let barrier = backend.barrier_for_operator(deadline).await;
        if barrier == Err(RequestError::Witness) {
            return wait_for_witness_role(&backend).await;
        }
        // An earlier publication may be in the log but not applied yet.
        if barrier.is_ok() {
            let known = backend.reader().members();
            let own = known.iter().find(|known| known.id == attributes.id);
            // `default` means no `--name`.
            if let Some(own) =
                own.filter(|own| attributes.name == "default" && !own.name.is_empty())
            {
                attributes.name = own.name.clone();
            }
            if own == Some(&attributes) {
                if !std::mem::replace(&mut is_ready, true) {
                    log::info!("ready to serve client requests");
                }
                // The leader may have published the name of an initial member that started late.
                let is_member = || backend.members().members.contains_key(&NodeId(attributes.id));
                while backend.reader().members().contains(&attributes) || !is_member() {
                    sleep(RECHECK_INTERVAL).await;
                }
                continue;
            }
            let command = Command::Publish(attributes.clone()).encode();
            match backend.propose(command, deadline).await {
                // The next iteration checks that it is applied.
                Ok(_) => continue,
                Err(RequestError::Stopped) => return,
                Err(error) => log::debug!("cannot publish the client URLs, retrying: {error}"),
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// A witness publishes nothing, because it proposes no commands; its name was published when
/// it was added. It is ready when it knows a leader and its own role.
pub(super) async fn wait_for_witness_role<B: Backend>(backend: &B) {
    let own = backend.status().node_id;
    let mut status = backend.watch_status();
    let mut members = backend.watch_members();
    let is_witness = |members: &driftless::Members| {
        members.members.get(&own).is_some_and(|member| member.kind == MemberKind::Witness)
    };
    // An error means that the node has stopped.
    if status.wait_for(|status| status.leader.is_some()).await.is_ok()
        && members.wait_for(is_witness).await.is_ok()
    {
        log::info!("ready as a witness: this member votes and stores no data");
    }
}

/// The attributes that this member publishes.
pub(super) fn attributes(config: &MemberConfig, id: u64) -> MemberAttributes {
    let urls = config.advertise_client_urls.iter().map(|url| url.to_string().into());
    MemberAttributes { id, name: config.name.clone().into(), client_urls: urls.collect() }
}
