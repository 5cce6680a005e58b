//! Runs a member of a cluster: starts its node and its listeners, and stops them.

mod announce;
mod auto_compaction;
mod background;
mod client_threads;
mod etcd;
mod handover;
mod ignored;
mod listen;
mod moved;
mod node;
mod peer_pages;
pub(crate) mod preflight;
mod publish;
mod start;
mod storage;
mod supervisor;
mod tls;

use crate::config::MemberConfig;
use crate::discovery::discover;
use crate::edge::{ConnectionLimits, HttpAccess, serve_connections_on};
use crate::error::ServeError;
use crate::metrics::{AccessLog, Metrics};
use crate::origin::{Origin, origin};
use crate::service::{ETCD_VERSION, Limits, Services};
use announce::{log_leader_changes, log_peer_addresses};
use client_threads::ClientThreads;
use driftless::{
    Binder, Builder, ClusterId, NodeFailure, NodeId, NodeOptions, StopReason, Version,
};
use driftless_kv::Store;
use driftless_member::data_dir::{DataDir, EtcdDir};
use driftless_member::value_file::Evictor;
use handover::hand_over;
use ignored::ignored_options;
use listen::{connections_possible, listen};
use moved::publish_new_address;
use node::{node_options, start_node};
use peer_pages::{PeerPages, Sources};
use publish::{attributes, publish};
use start::{wait_for_state, wait_until_alone};
use std::future::Future;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Supervisor;
use tls::MemberTls;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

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
            _ = terminate.recv() => log::info!("received SIGTERM: stopping"),
            _ = interrupt.recv() => log::info!("received SIGINT: stopping"),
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
    let tls = MemberTls::load(&config)?;
    let auth = config.auth.load().map_err(ServeError::Config)?;
    let mut binder = Binder::default().reuse_port(config.reuse_port);
    let client_threads = ClientThreads::start(config.client_threads).map_err(ServeError::System)?;
    let first_runtime = client_threads.first();
    let (clients, operators) = {
        let _entered = first_runtime.enter();
        let clients_tls = tls.clients.as_ref();
        (
            listen("listen-client-urls", &config.listen_client_urls, clients_tls, &mut binder)?,
            listen("listen-metrics-urls", &config.listen_metrics_urls, clients_tls, &mut binder)?,
        )
    };
    // Whatever can fail comes before a takeover locks etcd out.
    let access_log = config.access_log.as_deref().map(|path| {
        let failed = |error| ServeError::AccessLog { path: path.to_owned(), error };
        AccessLog::open(path).map_err(failed)
    });
    let access_log = access_log.transpose()?;
    let mut taken_over = None;
    if let Some(directory) = directory_of_etcd {
        let ports = (&clients[..], &operators[..]);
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
    let Origin { identity, start_mode, is_witness, addresses, unassigned } = origin;
    // A member with data keeps its name if it has no `--name`.
    let name = if start_mode.is_none() { "" } else { &config.name };
    log::info!(
        "driftless {} (etcd API {ETCD_VERSION}): this is {name}{}member {:x} of cluster {:x}, with \
         its data in {}",
        env!("CARGO_PKG_VERSION"),
        if name.is_empty() { "" } else { ", " },
        identity.member_id,
        identity.cluster_id,
        config.data_dir.display()
    );
    if let Some(ppm) = config.read_lease_drift_ppm {
        log::info!(
            "reads by lease are enabled: they may return old values if the clock of a member \
             drifts by more than {ppm} millionths"
        );
    }
    let (cluster_id, node_id) = (ClusterId(identity.cluster_id), NodeId(identity.member_id));
    let options = NodeOptions { witness: is_witness, ..node_options(&config, node_id) };
    data_dir.claim().map_err(unusable)?;
    if start_mode.is_some() {
        data_dir.forget_origin().map_err(ServeError::System)?;
    }
    storage::prepare_log(&config, &data_dir)?;
    let (mut store, files) = (Store::new(), data_dir.files());
    let metrics = Metrics::with_access_log(access_log.as_ref().map(AccessLog::sender));
    let metrics = Arc::new(metrics.warning_after(config.slow_request));
    metrics.count_slow_applies(&mut store, config.slow_apply);
    let evictor = config.value_cache_bytes.map(|bytes| Evictor::start(&store, &files, bytes));
    let _evictor = evictor.transpose().map_err(ServeError::System)?;
    let builder =
        Builder::new(node_id, cluster_id, files, store).tls(tls.peers.clone()).options(options);
    // A member whose takeover has ended can serve without its record.
    let record = data_dir.record().inspect_err(|error| log::warn!("{error}")).unwrap_or_default();
    let peer_pages = PeerPages::new(identity.cluster_id, record);
    let builder = peer_pages.serve_on(builder);
    let builder = builder.unassigned_addresses(unassigned);
    let node = start_node(&config, builder, start_mode, addresses).map_err(ServeError::Start)?;
    let first_snapshot = taken_over.map(|it| (it.first_index, it.creation_time));
    // A member also starts on a full disk.
    let _ = data_dir.set_quota(config.quota_backend_bytes.map_or(-1, u64::cast_signed));
    if let Err(error) = data_dir.record_log(config.wal_dir.as_deref()) {
        log::warn!("cannot record the place of the log: {error}");
    }
    let runtimes = client_threads.runtimes();
    log_peer_addresses(&node.handle());
    let attributes = attributes(&config, identity.member_id);
    let services = {
        // The task that distributes watch events runs on this runtime.
        let _entered = first_runtime.enter();
        let limits = Limits { auth, ..limits(&config) };
        Services::new(node.handle(), identity, limits, metrics)
    };
    let (listed, handle, members) = (services.clone(), node.handle(), node.handle());
    peer_pages.set_sources(Sources {
        members: Box::new(move || listed.member().members()),
        last_term: Box::new(move || handle.status().last.term.0),
        removed: Box::new(move || members.members().removed.iter().map(|id| id.0).collect()),
    });
    // Other members forward questions to the services of the leader.
    services.backend().answer_requests(services.leader_request_handler());
    services.set_has_state(false);
    let (stop, stopping) = watch::channel(false);
    let mut listeners = JoinSet::new();
    let limits = connection_limits(&config);
    let slots = Arc::new(Semaphore::new(limits.connections_max));
    // Health checks and metrics must work even if clients use all connections.
    let operator_slots = Arc::new(Semaphore::new(64));
    for (ports, slots, operator_only) in
        [(clients, slots, false), (operators, operator_slots, true)]
    {
        for port in ports {
            let limits = ConnectionLimits { operator_only, ..limits.clone() };
            let (services, slots) = (services.clone(), Arc::clone(&slots));
            let (stopping, runtimes) = (stopping.clone(), runtimes.clone());
            let connections =
                serve_connections_on(runtimes, port, services, limits, slots, stopping);
            listeners.spawn_on(connections, first_runtime);
        }
    }
    for url in &config.listen_client_urls {
        log::info!("serving clients on {url}");
    }
    let (serves, serving) = tokio::sync::oneshot::channel();
    let restored = first_runtime.spawn({
        let (services, config, data_dir) = (services.clone(), config.clone(), data_dir.clone());
        let peer_tls = tls.peers.clone();
        async move {
            wait_for_state(services.backend(), config.corruption_check.before_serving).await;
            services.set_has_state(true);
            let _ = serves.send(());
            etcd::keep_files(&config, &data_dir);
            let options = async {
                if start_mode.is_none()
                    && !publish_new_address(
                        services.backend(),
                        &config,
                        cluster_id,
                        node_id,
                        &peer_tls,
                    )
                    .await
                    && let Some(ignored) =
                        ignored_options(&config, node_id.0, &services.member().members())
                {
                    log::info!("{ignored}");
                }
            };
            let used = storage::mark_as_used(services.backend(), &data_dir);
            tokio::join!(
                used,
                options,
                services.tidy(),
                publish(services.backend().clone(), attributes)
            );
        }
    });
    let handle = node.handle();
    let starting = tokio::spawn({
        let supervisor = supervisor.clone();
        async move {
            tokio::select! {
                _ = serving => {}
                () = wait_until_alone(&handle, &supervisor) => {}
            }
            supervisor.ready();
        }
    });
    let leader_log = first_runtime.spawn(log_leader_changes(services.clone()));
    let background = background::spawn(&services, &config, &tls, first_runtime);

    let result = tokio::select! {
        () = stopped => Ok(ControlFlow::Break(())),
        () = etcd::stalls(services.backend(), &config, first_snapshot) => Ok(ControlFlow::Continue(())),
        ended = node.wait() => match ended {
            // As in etcd, removal is not a failure.
            Err(NodeFailure::Stopped(StopReason::Removed)) => {
                log::warn!(
                    "this member was removed from the cluster and stops; its data directory {} is \
                     no longer needed",
                    config.data_dir.display()
                );
                Ok(ControlFlow::Break(()))
            }
            ended => ended.map(ControlFlow::Break).map_err(ServeError::Node),
        },
    };
    starting.abort();
    let is_last = !matches!(result, Ok(ControlFlow::Continue(())));
    if is_last {
        supervisor.notify_stopping();
    }
    services.member().begin_to_stop();
    hand_over(services.backend()).await;
    restored.abort();
    drop(background);
    // End the streams, finish the calls in progress, then stop the node.
    services.stop();
    let _ = leader_log.await;
    stop.send_replace(true);
    while listeners.join_next().await.is_some() {}
    let agreed = node.handle().versions().agreed;
    node.stop().await;
    data_dir.stopped(agreed.protocol < Version::COMPARISON);
    // Writes the last calls.
    drop(access_log);
    if is_last && result.is_ok() {
        log::info!("stopped");
    }
    result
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

fn connection_limits(config: &MemberConfig) -> ConnectionLimits {
    // As in etcd, pings are disabled if the interval or the timeout is zero.
    let pings = !config.keepalive_timeout.is_zero();
    ConnectionLimits {
        connections_max: connections_possible(),
        streams_max: config.max_concurrent_streams,
        // A client that reads slowly looks blocked for minutes, because TCP opens a full window in large steps.
        // And a proxy may report a closed connection as cancelled calls, which etcd's Go client repeats.
        write_timeout: Duration::MAX,
        ping_interval: if pings { config.keepalive_interval } else { Duration::ZERO },
        ping_timeout: config.keepalive_timeout,
        http: Arc::new(HttpAccess::new(
            config.enable_grpc_gateway,
            config.cors.clone(),
            config.host_whitelist.clone(),
        )),
        ..ConnectionLimits::default()
    }
}
