//! The parts of a running host, put together.

use super::client_port::{Hosted, PortOfHost};
use super::consensus::{HostConsensus, Threads};
use super::pool::PoolOwner;
use super::{Groups, Host, View, log_thread};
use crate::clock::Clock;
use crate::consensus::FAILED_DISK_TIMEOUT;
use crate::error::{NodeFailure, StartError};
use crate::links::{LinkContext, accept};
use crate::net::listen::PeerListener;
use crate::running::catch_panic;
use crate::storage::snapshot_thread::{CancelOnDrop, ThrottledSnapshot};
use crate::typed::port::PortThread;
use driftless_host::internal::{Files, HostCore, LogPort, Settings, Stored};
use driftless_node::raft::Moment;
use driftless_node::{Members, NodeOptions};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// How many idle groups may elect a leader or connect at once.
const WAKING_MAX: usize = 256;

/// The open directory, the ports and the settings of a host.
pub(crate) struct Parts {
    pub(crate) groups: Groups,
    pub(crate) options: NodeOptions,
    pub(crate) compare_every: Duration,
    pub(crate) adds_itself: bool,
    pub(crate) files: Files,
    pub(crate) log: (LogPort, Stored),
    pub(crate) links: Arc<LinkContext>,
    pub(crate) listener: PeerListener,
    pub(crate) client_port: Option<PortThread>,
}

impl Host {
    /// Returns the host, a view of all hosts, and the future that runs the host.
    pub(crate) fn assemble(
        parts: Parts,
    ) -> Result<(Self, watch::Receiver<Members>, impl Future<Output = ()> + Send + use<>), StartError>
    {
        let Parts {
            groups,
            options,
            files,
            log: (log, stored),
            links,
            listener,
            mut client_port,
            ..
        } = parts;
        let (id, kinds, cancel) =
            (options.raft.id, Arc::new(groups.kinds), CancelOnDrop::default());
        let peer_address =
            options.addresses.get(&id).or(stored.identity.cluster.addresses.get(&id));
        let advertised =
            client_port.as_ref().and_then(|it| it.advertised(peer_address.map_or("", |it| it)));
        let (factory, is_cancelled, pending_bytes_max) =
            (kinds.clone(), cancel.0.clone(), options.pending_bytes_max);
        let settings = Settings {
            options,
            factory: Arc::new(move |group, member| {
                Some((factory.of(group)?.machine)(group, member))
            }),
            compare_every_us: parts.compare_every.as_micros().try_into().unwrap_or(u64::MAX),
            client_address: advertised.unwrap_or_default(),
            adds_itself: parts.adds_itself,
            waking_max: WAKING_MAX,
            throttle: Arc::new(move |frozen| {
                Box::new(ThrottledSnapshot::new(frozen, is_cancelled.clone()))
            }),
        };
        let (clock, random) =
            (Clock::start(), getrandom::u64().map_err(|it| StartError::System(it.into()))?);
        let core = HostCore::new(settings, files, stored, Moment { now: clock.now(), random })
            .map_err(StartError::Node)?;

        let (alive, mut all_ended) = mpsc::channel(1);
        let pool =
            |name| PoolOwner::start(&format!("{name}-{id}"), &alive).map_err(StartError::System);
        let shared = (links.inbox.clone(), links.counters.clone());
        let log = log_thread::start(format!("log-{id}"), log, shared, alive.clone())
            .map_err(StartError::System)?;
        let threads =
            Threads { log, apply: pool("apply")?, files: pool("snapshots")?, _cancel: cancel };
        let queries = client_port.as_ref().map(|_| pool("queries")).transpose()?;

        let (publisher, view) = watch::channel(View::default());
        let (consensus, directory, ended) = HostConsensus::new(
            core,
            &links,
            (kinds.clone(), pending_bytes_max),
            threads,
            clock,
            publisher,
        );
        let mut host = Self {
            directory,
            view,
            kinds: kinds.clone(),
            timeout: None,
            peer_address: listener.local_addr(),
            client_address: None,
        };
        if let Some((port, PoolOwner(queries))) = client_port.as_mut().zip(queries.as_ref()) {
            let hosted =
                Hosted { directory: host.directory.reader().clone(), queries: queries.clone() };
            host.client_address = Some(port.serve(&PortOfHost { host: host.clone(), hosted }));
        }
        let running = async move {
            let mut tasks = JoinSet::new();
            tasks.spawn(accept(links, listener));
            let outcome = catch_panic(consensus.run()).await;
            let outcome =
                outcome.map_or(Err(NodeFailure::Panicked), |it| it.map_err(NodeFailure::Stopped));
            tasks.shutdown().await;
            if let Some(port) = client_port {
                port.finish().await;
            }
            drop(queries);
            if outcome.is_ok() {
                all_ended.recv().await;
            } else if timeout(FAILED_DISK_TIMEOUT, all_ended.recv()).await.is_err() {
                log::error!("the disk or a state machine does not respond; stopping without it");
            }
            ended.send_replace(Some(outcome));
        };
        Ok((host.clone(), host.directory.watch_members(), running))
    }
}
