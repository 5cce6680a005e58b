//! Background tasks of a running member.

use super::auto_compaction::compact_automatically;
use super::tls::MemberTls;
use crate::backend::Backend;
use crate::config::{AutoCompaction, CLIENT_OPTIONS, MemberConfig, PEER_OPTIONS};
use crate::diagnosis::Setup;
use crate::service::Services;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Starts the background tasks on `runtime`. They stop when the returned set is dropped.
pub(super) fn spawn<B: Backend>(
    services: &Services<B>,
    config: &MemberConfig,
    tls: &MemberTls,
    runtime: &Handle,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    let members = services.clone();
    tasks.spawn_on(async move { members.attend_members().await }, runtime);
    let comparisons = services.clone();
    tasks.spawn_on(async move { comparisons.member().follow_comparisons().await }, runtime);
    let leases = services.clone();
    tasks.spawn_on(async move { leases.manage_leases().await }, runtime);
    let clients = tls.clients.clone().map(|tls| (&CLIENT_OPTIONS, tls));
    services.diagnosis().set_up(Setup {
        heartbeat: config.heartbeat_interval,
        slow_request: config.slow_request,
        compacts: config.auto_compaction != AutoCompaction::Off,
        quiesces: config.quiesce_after.is_some(),
        zone: config.zone,
        commit_zones: config.commit_zones,
        tls: clients.into_iter().chain([(&PEER_OPTIONS, tls.peers.clone())]).collect(),
    });
    let observed = services.clone();
    tasks.spawn_on(async move { observed.diagnosis().observe().await }, runtime);
    let (probing, peers) = (services.clone(), tls.peers.clone());
    tasks.spawn_on(async move { probing.diagnosis().probe_peers(peers).await }, runtime);
    let compaction = compact_automatically(services.backend().clone(), config.auto_compaction);
    tasks.spawn_on(compaction, runtime);
    tasks
}
