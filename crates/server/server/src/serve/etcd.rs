//! The start in a data directory of etcd.

use super::listen::{connections_possible, listen};
use super::supervisor::Supervisor;
use crate::backend::Backend;
use crate::config::{Endpoint, MemberConfig};
use crate::edge::ClientPort;
use crate::error::ServeError;
use crate::origin::Origin;
use crate::takeover::{self, Ports, Readiness, TakenOver};
use driftless::internal::Binder;
use driftless::{NodeId, Tls};
use driftless_etcd_api as pb;
use driftless_server_data::data_dir::{DataDir, EtcdDir};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A new cluster is given up after this number of election timeouts without a leader.
const ELECTIONS_MAX: u32 = 6;
const WAIT_MIN: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns when the member has created or joined a cluster.
pub(super) async fn take_over(
    config: &MemberConfig,
    directory: EtcdDir,
    tls: &Tls,
    (clients, operators): (&[ClientPort], &[ClientPort]),
    supervisor: &Supervisor,
) -> Result<TakenOver, ServeError> {
    const OPTION: &str = "listen-peer-urls";
    let urls = config.listen_peer_urls.iter().map(|url| Endpoint::parse(OPTION, &url.to_string()));
    let urls: Vec<_> = urls.collect::<Result<_, _>>().map_err(ServeError::Config)?;
    let peers =
        listen(OPTION, &urls, Some(tls), &mut Binder::default().reuse_port(config.reuse_port))?;
    let ports = Ports { peers, clients, operators, connections_max: connections_possible() };
    let announce = |readiness| match readiness {
        Readiness::Ready => supervisor.ready(),
        Readiness::Blocked => supervisor.stop_extending(),
    };
    takeover::take_over(config, directory, tls, ports, announce).await
}

/// Until the state arrives, the member lists and dials the members of etcd.
pub(super) fn add_members(origin: &mut Origin, taken_over: &TakenOver) {
    origin.identity.members.clear();
    for member in &taken_over.members {
        origin.addresses.insert(NodeId(member.id), member.peer_urls.join(","));
        origin.identity.members.push(pb::Member {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            is_learner: member.is_learner,
            ..pb::Member::default()
        });
    }
    origin.unassigned.clear();
}

/// Returns when a new cluster has no leader for long, before it has committed an entry after its first
/// snapshot. The member then returns to the takeover, which may choose another log. `first_snapshot` has
/// its index, and the time that the donor may need for it.
pub(super) async fn stalls(
    backend: &impl Backend,
    config: &MemberConfig,
    first_snapshot: Option<(u64, Duration)>,
) {
    let Some((first_index, creation_time)) = first_snapshot else {
        return std::future::pending().await;
    };
    let limit = WAIT_MIN.max(ELECTIONS_MAX * config.election_timeout) + creation_time;
    let mut led_at = Instant::now();
    while backend.status().commit_index.0 <= first_index {
        if backend.status().leader.is_some() {
            led_at = Instant::now();
        } else if led_at.elapsed() >= limit {
            return log::info!("the new cluster has no leader: returning to the data of etcd");
        }
        sleep(CHECK_INTERVAL).await;
    }
    std::future::pending::<()>().await;
}

/// To be called when the member has the state of its cluster.
pub(super) fn keep_files(config: &MemberConfig, data_dir: &DataDir) {
    match data_dir.keep_files_of_etcd(config.wal_dir.as_deref()) {
        Ok(kept) => {
            for folder in kept.iter().map(|folder| folder.display()) {
                log::info!(
                    "the files of etcd are kept in {folder}, and this member no longer reads them"
                );
            }
        }
        Err(error) => log::warn!("cannot move the files of etcd aside: {error}"),
    }
}
