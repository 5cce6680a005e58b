//! The ports for clients and operators: they are bound before the node starts, and served afterwards. A takeover
//! serves them in between.

use super::client_threads::ClientThreads;
use super::listen::{connections_possible, listen};
use super::tls::MemberTls;
use crate::backend::Backend;
use crate::config::Endpoint;
use crate::config::MemberConfig;
use crate::edge::{ClientPort, ConnectionLimits, HttpAccess, serve_connections_on};
use crate::error::ServeError;
use crate::service::Services;
use driftless::internal::Binder;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

/// Health checks and metrics have their own connections, so that they work even if clients use all others.
const OPERATOR_CONNECTIONS_MAX: usize = 64;

/// Ports that are bound, and whose connections wait.
pub(super) struct Ports {
    pub(super) clients: Vec<ClientPort>,
    pub(super) operators: Vec<ClientPort>,
}

/// The tasks that serve the ports.
pub(super) struct Listeners {
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

impl Ports {
    /// `runtime` will accept the connections.
    pub(super) fn bind(
        config: &MemberConfig,
        tls: &MemberTls,
        binder: &mut Binder,
        runtime: &Handle,
    ) -> Result<Self, ServeError> {
        let _entered = runtime.enter();
        let tls = tls.clients.as_ref();
        Ok(Self {
            clients: listen("listen-client-urls", &config.listen_client_urls, tls, binder)?,
            operators: listen("listen-metrics-urls", &config.listen_metrics_urls, tls, binder)?,
        })
    }

    pub(super) fn serve<B: Backend>(
        self,
        config: &MemberConfig,
        services: &Services<B>,
        threads: &ClientThreads,
    ) -> Listeners {
        let (stop, stopping) = watch::channel(false);
        let runtimes = threads.runtimes();
        let mut tasks = JoinSet::new();
        let mut serve_all = |ports: Vec<ClientPort>, limits: &ConnectionLimits, connections_max| {
            let slots = Arc::new(Semaphore::new(connections_max));
            for port in ports {
                let connections = serve_connections_on(
                    runtimes.clone(),
                    port,
                    services.clone(),
                    limits.clone(),
                    Arc::clone(&slots),
                    stopping.clone(),
                );
                tasks.spawn_on(connections, threads.first());
            }
        };

        let limits = connection_limits(config);
        serve_all(self.clients, &limits, limits.connections_max);
        serve_all(
            self.operators,
            &ConnectionLimits { operator_only: true, ..limits },
            OPERATOR_CONNECTIONS_MAX,
        );
        for url in &config.listen_client_urls {
            log::info!("serving clients on {url}");
        }
        Listeners { stop, tasks }
    }
}

impl Listeners {
    /// Accepts no further connections, and waits until the open ones have finished their calls.
    pub(super) async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.tasks.join_next().await.is_some() {}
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
        http: Arc::new(
            HttpAccess::new(
                config.enable_grpc_gateway,
                config.cors.clone(),
                config.host_whitelist.clone(),
            )
            .with_own_names(own_names(config)),
        ),
        ..ConnectionLimits::default()
    }
}

/// The host names in the client URLs of this member.
fn own_names(config: &MemberConfig) -> Vec<String> {
    let urls = config.listen_client_urls.iter().chain(&config.advertise_client_urls);
    urls.filter_map(|url| if let Endpoint::Tcp(url) = url { Some(url.host.clone()) } else { None })
        .collect()
}
