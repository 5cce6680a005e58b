//! Runs a member of a cluster: starts its node and its listeners, and stops them.

mod announce;
mod auto_compaction;
mod background;
mod client_threads;
mod etcd;
mod first_duties;
mod handover;
mod ignored;
mod listen;
mod moved;
mod node;
mod peer_pages;
mod ports;
pub(crate) mod preflight;
mod publish;
mod renewal;
mod start;
mod storage;
mod supervisor;
mod tls;

use crate::config::MemberConfig;
use crate::discovery::discover;
use crate::error::ServeError;
use crate::logger::etcd_messages;
use crate::metrics::{AccessLog, Metrics};
use crate::origin::origin;
use crate::service::{Limits, Services};
use announce::{log_leader_changes, log_peer_addresses, log_start};
use client_threads::ClientThreads;
use driftless::internal::Binder;
use driftless::{ClusterId, NodeFailure, NodeId, StopReason};
use driftless_kv::Store;
use driftless_server_data::data_dir::{DataDir, EtcdDir, PendingRenewal};
use driftless_server_data::value_file::ValueThread;
use first_duties::FirstDuties;
use handover::hand_over;
use node::start_node;
use peer_pages::PeerPages;
use ports::Ports;
use start::report_readiness;
use std::future::Future;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Supervisor;
use tls::MemberTls;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// The timeout of a request without a deadline, as in etcd. Two election timeouts are added.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a member on its own runtime until it receives SIGTERM or SIGINT, or until `stopped`
/// completes.
pub fn run(
    config: impl Into<MemberConfig>,
    stopped: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    run_member(config.into(), std::pin::pin!(stopped))
}

/// Not generic, so that the server is compiled once, with the optimisation of this package.
fn run_member(
    config: MemberConfig,
    stopped: std::pin::Pin<&mut dyn Future<Output = ()>>,
) -> Result<(), ServeError> {
    // This thread runs consensus. It also serves the connections on the fast path.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(4)
        .build()
        .map_err(ServeError::System)?;
    let result = runtime.block_on(serve(config, stopped));
    // Long reads on other threads are abandoned, because no client waits for them any more.
    runtime.shutdown_background();
    result
}

/// Runs a member on the current runtime (preferably a `current_thread` one) until it receives
/// SIGTERM or SIGINT, or until `stopped` completes.
pub async fn serve(
    config: impl Into<MemberConfig>,
    stopped: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let config = config.into();
    for warning in &config.warnings {
        log::warn!("{warning}");
    }
    let supervisor = Supervisor::of_environment();
    let mut terminate = signal(SignalKind::terminate()).map_err(ServeError::System)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(ServeError::System)?;
    let mut stopped = std::pin::pin!(async {
        tokio::select! {
            _ = terminate.recv() => log::info!(label = etcd_messages::SIGNALLED; "received SIGTERM: stopping"),
            _ = interrupt.recv() => log::info!(label = etcd_messages::SIGNALLED; "received SIGINT: stopping"),
            () = stopped => log::info!("stopping"),
        }
    });
    while serve_once(&config, &supervisor, stopped.as_mut()).await?.is_continue() {}
    Ok(())
}

/// Starts the member, and stops it again. It continues with another start if its takeover has stalled.
async fn serve_once(
    config: &MemberConfig,
    supervisor: &Supervisor,
    mut stopped: std::pin::Pin<&mut impl Future<Output = ()>>,
) -> Result<ControlFlow<()>, ServeError> {
    let unusable = |error| ServeError::of_data_dir(&config.data_dir, error);
    let directory_of_etcd = EtcdDir::find(&config.data_dir).map_err(unusable)?;
    let config = match directory_of_etcd {
        Some(_) => config.clone(),
        None => discover(config, &DataDir::open(&config.data_dir).map_err(unusable)?).await?,
    };

    // Whatever can fail comes before a takeover locks etcd out.
    let tls = MemberTls::load(&config)?;
    let auth = config.auth.load().map_err(ServeError::Config)?;
    let mut binder = Binder::default().reuse_port(config.reuse_port);
    let client_threads = ClientThreads::start(config.client_threads).map_err(ServeError::System)?;
    let runtime = client_threads.first();
    let ports = Ports::bind(&config, &tls, &mut binder, runtime)?;
    let access_log = open_access_log(&config)?;

    let mut taken_over = None;
    if let Some(directory) = directory_of_etcd {
        let ports = (&ports.clients[..], &ports.operators[..]);
        tokio::select! {
            taken = etcd::take_over(&config, directory, &tls.peers, ports, supervisor) => taken_over = Some(taken?),
            () = &mut stopped => return Ok(ControlFlow::Break(())),
        }
    }

    let data_dir = DataDir::open(&config.data_dir).map_err(unusable)?;
    let mut origin = origin(&config, &data_dir, &tls.peers).await?;
    if let Some(taken_over) = &taken_over {
        etcd::add_members(&mut origin, taken_over);
    }
    let identity = origin.identity.clone();
    let had_data = origin.start_mode.is_none();
    log_start(&config, &origin);
    storage::prepare(&config, &data_dir, had_data)?;
    // As in etcd, the option has no effect on a member without data. A takeover has already heeded it.
    if config.force_new_cluster && had_data && taken_over.is_none() {
        storage::force_new_cluster(&config, &data_dir, &tls.peers)?;
    }
    if taken_over.as_ref().is_some_and(|it| it.is_recovery) {
        let pending = PendingRenewal::default();
        pending.write(&data_dir.files()).map_err(ServeError::System)?;
    }
    let renewal = PendingRenewal::read(&data_dir.files()).map_err(ServeError::System)?;
    storage::check_copy(&config, &data_dir, renewal.as_ref())?;

    let mut store = Store::new();
    let metrics = Metrics::with_access_log(access_log.as_ref().map(AccessLog::sender));
    let metrics = Arc::new(metrics.warning_after(config.slow_request));
    metrics.count_slow_applies(&mut store, config.slow_apply);
    let cache_bytes = config.value_cache_bytes.unwrap_or(usize::MAX);
    let value_thread = ValueThread::start(&store, &data_dir.files(), cache_bytes);
    let value_thread = value_thread.map_err(ServeError::System)?;

    // The takeover keeps its lock on the directory until the node has its own.
    let peer_pages = PeerPages::new(identity.cluster_id, &data_dir);
    let node = start_node(&config, &data_dir, origin, store, &tls.peers, &peer_pages)
        .map_err(ServeError::Start)?;
    let first_snapshot = taken_over.map(|it| (it.first_index, it.creation_time));
    storage::record_options(&config, &data_dir);
    log_peer_addresses(&node.handle());

    let first_duties = FirstDuties {
        config: config.clone(),
        data_dir: data_dir.clone(),
        peer_tls: tls.peers.clone(),
        cluster_id: ClusterId(identity.cluster_id),
        node_id: NodeId(identity.member_id),
        had_data,
        renewal,
    };
    let services = {
        // The task that distributes watch events runs on this runtime.
        let _entered = runtime.enter();
        Services::new(node.handle(), identity, Limits { auth, ..limits(&config) }, metrics)
    };
    peer_pages.read_from(&services);
    // Other members forward questions to the services of the leader.
    services.backend().answer_requests(services.leader_request_handler());

    // Clients can connect at once, but their calls wait until the member has its state.
    services.set_has_state(false);
    let listeners = ports.serve(&config, &services, &client_threads);
    let (serves, serving) = oneshot::channel();
    let first_duties = runtime.spawn(first_duties.run(services.clone(), serves));
    let starting = tokio::spawn(report_readiness(node.handle(), supervisor.clone(), serving));
    let leader_log = runtime.spawn(log_leader_changes(services.clone()));
    let background = background::spawn(&services, &config, &tls, runtime);

    let result = tokio::select! {
        () = stopped => Ok(ControlFlow::Break(())),
        () = etcd::stalls(services.backend(), &config, first_snapshot) => Ok(ControlFlow::Continue(())),
        ended = node.wait() => judge_end(&config, ended).map(ControlFlow::Break),
    };

    // The leadership moves while this member still serves.
    starting.abort();
    let is_last = !matches!(result, Ok(ControlFlow::Continue(())));
    if is_last {
        supervisor.notify_stopping();
    }
    services.member().begin_to_stop();
    hand_over(services.backend()).await;

    // The streams end, and the calls in progress finish, before the node stops.
    first_duties.abort();
    drop(background);
    services.stop();
    let _ = leader_log.await;
    listeners.stop().await;

    drop(value_thread);
    node.stop().await;
    data_dir.stopped();
    // Writes the last calls.
    drop(access_log);
    if is_last && result.is_ok() {
        log::info!(label = etcd_messages::STOPPED; "stopped");
    }
    result
}

fn open_access_log(config: &MemberConfig) -> Result<Option<AccessLog>, ServeError> {
    let Some(path) = &config.access_log else { return Ok(None) };
    let failed = |error| ServeError::AccessLog { path: path.to_owned(), error };
    AccessLog::open(path).map(Some).map_err(failed)
}

/// The node has stopped by itself. As in etcd, the removal of the member is not a failure.
fn judge_end(config: &MemberConfig, ended: Result<(), NodeFailure>) -> Result<(), ServeError> {
    if let Err(NodeFailure::Stopped(StopReason::Removed)) = ended {
        log::warn!(
            label = etcd_messages::REMOVED; "this member was removed from the cluster and stops; it cannot return with its data directory {}",
            config.data_dir.display()
        );
        return Ok(());
    }
    ended.map_err(ServeError::Node)
}

fn limits(config: &MemberConfig) -> Limits {
    Limits {
        request_bytes_max: config.max_request_bytes,
        txn_ops_max: config.max_txn_ops,
        request_timeout: REQUEST_TIMEOUT + 2 * config.election_timeout,
        progress_interval: config.progress_notify_interval,
        election_timeout: config.election_timeout,
        leader_patience: 3 * config.election_timeout,
        quota_bytes: config.quota_backend_bytes.unwrap_or(0),
        strict_reconfig_check: config.strict_reconfig_check,
        learners_max: config.max_learners,
        ..Limits::default()
    }
}
