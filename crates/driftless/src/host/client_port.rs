//! The port of a host for clients. It accepts their streams, looks up the group of each, and lets
//! [`route_stream`] decide whether the stream is served, redirected or refused.

use super::error::GroupError;
use super::group_service::{ClientStream, GroupServices};
use super::handle::Host;
use super::member_handle::MemberHandle;
use super::metadata::client_addresses;
use super::pool::WorkQueue;
use super::streams::Connection;
use crate::typed::connection::Stream;
use crate::typed::listener::{OpenPort, accept};
use crate::typed::service::GREETING_TIMEOUT;
use driftless_host::METADATA_GROUP;
use driftless_node::Lineage;
use driftless_node::raft::NodeId;
use driftless_typed::{
    AcceptedStream, Acceptor, GroupLookup, InvalidFrame, Limits, Routing, route_stream,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

/// The most streams of all clients. A client has one for each group that it has used in the last seconds.
const STREAMS_MAX: usize = 100_000;

/// The state that the tasks of all connections share.
pub(super) struct Router {
    /// Its lookups give up after [`GroupLookup::WAIT`].
    host: Host,
    cluster: u64,
    stream_permits: Arc<Semaphore>,
    services: Arc<GroupServices>,
    /// The client addresses of all hosts.
    all_hosts: watch::Sender<BTreeMap<NodeId, String>>,
}

/// Serves the port until the future is dropped.
pub(super) async fn serve(host: Host, queries: Arc<WorkQueue>, port: OpenPort) {
    let router =
        Router::new(&host, queries, port.options.limits(port.cluster, port.command_bytes_max));
    let accepting = accept(&port, |socket| router.clone().serve_connection(socket));
    tokio::join!(accepting, router.follow_hosts());
}

impl Router {
    pub(super) fn new(host: &Host, queries: Arc<WorkQueue>, mut limits: Limits) -> Arc<Self> {
        // The connections of a group's service are streams. The listener limits the sockets.
        limits.connections_max = STREAMS_MAX;
        let metadata = host.metadata.reader().clone();
        Arc::new(Self {
            host: host.with_timeout(GroupLookup::WAIT),
            cluster: limits.cluster,
            stream_permits: Arc::new(Semaphore::new(STREAMS_MAX)),
            services: Arc::new(GroupServices::new(host.id(), metadata, queries, limits)),
            all_hosts: watch::Sender::default(),
        })
    }

    /// Keeps `all_hosts` current. Most changes of the metadata group leave it as it is, and then wake no connection.
    pub(super) async fn follow_hosts(&self) {
        let mut view = self.host.view.clone();
        let mut hosts = self.host.watch_hosts();
        loop {
            let current = self.addresses_of_all_hosts();
            // A host that still replays its metadata would send outdated lists.
            if view.borrow().progress.is_some() && *self.all_hosts.borrow() != current {
                self.all_hosts.send_replace(current);
            }
            let changed = tokio::select! {
                changed = view.changed() => changed,
                changed = hosts.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    pub(super) async fn serve_connection(
        self: Arc<Self>,
        socket: Box<dyn Stream>,
    ) -> io::Result<()> {
        let connection = Arc::new(Connection::default());
        let acceptor = Mutex::new(Acceptor::new(self.cluster, self.host.id()));
        let serving =
            connection.run(socket, || self.accept_streams(&connection, &mut acceptor.lock()));
        // A client that never opens a stream must not keep one of the limited sockets.
        let stays_silent = async {
            sleep(GREETING_TIMEOUT).await;
            !acceptor.lock().has_accepted()
        };
        let mut all_hosts = self.all_hosts.subscribe();
        let updating = async {
            while all_hosts.changed().await.is_ok() {
                let mut acceptor = acceptor.lock();
                connection.with_multiplexer(|multiplexer| {
                    acceptor.update_hosts(multiplexer, self.lineage(), &all_hosts.borrow());
                });
            }
        };
        tokio::select! {
            outcome = serving => outcome,
            () = updating => Ok(()),
            true = stays_silent => Ok(()),
        }
    }

    /// Processes the received frames. Each new stream gets a task, because its lookup may have to wait.
    fn accept_streams(
        self: &Arc<Self>,
        connection: &Arc<Connection>,
        acceptor: &mut Acceptor,
    ) -> Result<(), InvalidFrame> {
        let all_hosts = || self.addresses_of_all_hosts();
        while let Some(accepted) = connection.with_multiplexer(|multiplexer| {
            acceptor.accept(multiplexer, self.lineage(), all_hosts)
        })? {
            let stream = connection.own_stream(accepted.id);
            // A connection may have as many streams as remain free, so that some are left for other clients. Beyond
            // that, the stream is dropped, and its client tries another host.
            if connection.stream_count() <= self.stream_permits.available_permits()
                && let Ok(permit) = self.stream_permits.clone().try_acquire_owned()
            {
                tokio::spawn(self.clone().route(accepted, ClientStream::new(stream, permit)));
            }
        }
        Ok(())
    }

    async fn route(self: Arc<Self>, accepted: AcceptedStream, stream: ClientStream) {
        let member = self.find_member(accepted).await;
        let typed_member = member.as_deref().ok().and_then(MemberHandle::as_typed);
        let lookup = match &member {
            // The service of the group redirects the stream if this member cannot serve after all.
            Ok(_) if typed_member.is_some() => GroupLookup::TypedMember,
            Ok(_) => GroupLookup::UntypedMember,
            Err(lookup) => lookup.clone(),
        };
        match route_stream(self.host.id(), accepted.group, lookup) {
            Routing::Serve => {
                let member = typed_member.expect("only a typed member serves");
                self.services.serve(accepted.group, member, stream);
            }
            Routing::Answer(answer) => stream.answer_and_close(&answer).await,
        }
    }

    /// The member for a stream, or the reason why this host has none.
    async fn find_member(
        &self,
        accepted: AcceptedStream,
    ) -> Result<Arc<MemberHandle>, GroupLookup> {
        if !accepted.cluster_matches {
            return Err(GroupLookup::OtherCluster);
        }
        if accepted.group == METADATA_GROUP {
            return Err(GroupLookup::Metadata);
        }
        self.host.member(accepted.group).await.map_err(|error| match error {
            GroupError::Elsewhere(..) | GroupError::NotStarted(..) => {
                GroupLookup::Elsewhere { hosts: self.services.addresses_of(accepted.group) }
            }
            GroupError::Request(_) => GroupLookup::NotCurrent,
            error => GroupLookup::NoSuchGroup { why: error.to_string() },
        })
    }

    fn lineage(&self) -> Lineage {
        *self.host.metadata.shared.views.lineage.borrow()
    }

    fn addresses_of_all_hosts(&self) -> BTreeMap<NodeId, String> {
        let hosts = self.host.hosts().members.into_keys();
        self.host.read_metadata(|metadata| client_addresses(metadata, hosts))
    }
}
