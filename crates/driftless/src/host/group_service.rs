//! The task that serves the clients of one group, with the [`Service`] that a single group uses too.
//!
//! A service has a timer and buffers, so it exists only while its group has streams.

use super::metadata::{client_addresses, hosts_of};
use super::pool::{Work, WorkQueue};
use super::streams::Substream;
use crate::handle::Handle;
use crate::typed::service::{GREETING_TIMEOUT, HostResources, Service};
use driftless_host::{Metadata, host_of};
use driftless_node::raft::{GroupId, NodeId};
use driftless_typed::{App, Limits, Typed, redirection};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The services of all groups of a host.
///
/// Invariant: a group is in `running` from the start of its task until that task removes it. So at most
/// one service accepts the streams of a group.
pub(super) struct GroupServices {
    this_host: NodeId,
    metadata: Metadata,
    queries: Arc<WorkQueue>,
    /// The limits of each group.
    limits: Limits,
    /// The queues need no limit, because each stream has a permit.
    running: Mutex<HashMap<GroupId, mpsc::UnboundedSender<ClientStream>>>,
}

/// The stream of a client, which counts in the limit of the host until it is dropped.
pub(super) struct ClientStream {
    stream: Substream,
    permit: OwnedSemaphorePermit,
}

/// The state of the task of one group.
pub(super) struct ServiceTask {
    group: GroupId,
    services: Arc<GroupServices>,
    new_streams: mpsc::UnboundedReceiver<ClientStream>,
}

/// The handle of a typed member, without the type of its application.
pub(super) trait TypedMember: Send + Sync {
    /// Runs `task` with this member, on the current runtime.
    fn spawn_service(&self, task: ServiceTask);
}

impl<A: App> TypedMember for Handle<Typed<A>> {
    fn spawn_service(&self, task: ServiceTask) {
        tokio::spawn(task.run(self.clone()));
    }
}

impl GroupServices {
    pub(super) fn new(
        this_host: NodeId,
        metadata: Metadata,
        queries: Arc<WorkQueue>,
        limits: Limits,
    ) -> Self {
        Self { this_host, metadata, queries, limits, running: Mutex::default() }
    }

    /// Passes a stream to the service of `group`, which is started if necessary.
    pub(super) fn serve(
        self: &Arc<Self>,
        group: GroupId,
        member: &dyn TypedMember,
        stream: ClientStream,
    ) {
        let mut running = self.running.lock();
        if let Some(sender) = running.get(&group) {
            // Fails only if the task has panicked. That closes the stream, and its client fails over.
            let _ = sender.send(stream);
            return;
        }
        let (sender, new_streams) = mpsc::unbounded_channel();
        sender.send(stream).expect("the receiver exists");
        running.insert(group, sender);
        member.spawn_service(ServiceTask { group, services: self.clone(), new_streams });
    }

    /// The client addresses of the hosts of `group`.
    pub(super) fn addresses_of(&self, group: GroupId) -> BTreeMap<NodeId, String> {
        self.metadata.read(|metadata| client_addresses(metadata, hosts_of(metadata, group)))
    }
}

impl HostResources for GroupServices {
    fn client_address(&self, member: NodeId) -> Option<String> {
        let host = host_of(member);
        self.metadata.read(|metadata| metadata.client_address(host).map(str::to_owned))
    }

    fn spawn_query(&self, query: Work) {
        self.queries.submit([query]);
    }
}

impl ServiceTask {
    /// Serves the streams of the group, until there are none or its member has ended.
    async fn run<A: App>(mut self, handle: Handle<Typed<A>>) {
        let member = handle.status().node_id;
        // A new member serves once it has applied its own addition.
        if handle.members().members.contains_key(&member) {
            let service = self.new_service(handle.clone(), member);
            tokio::select! {
                biased;
                _ = handle.ended() => {}
                () = self.serve_streams(&service) => {}
                () = service.run() => {}
            }
        }
        self.redirect_waiting_streams().await;
    }

    fn new_service<A: App>(&self, handle: Handle<Typed<A>>, member: NodeId) -> Arc<Service<A>> {
        let services = self.services.clone();
        let own_address =
            move |_peer_address: &str| services.client_address(member).unwrap_or_default();
        Service::new(handle, self.services.limits, own_address, Some(self.services.clone()))
    }

    /// Returns when no stream is open or waiting. Dropping the future closes the open streams.
    async fn serve_streams<A: App>(&mut self, service: &Arc<Service<A>>) {
        let mut open_streams = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(stream) = self.new_streams.recv() => {
                    open_streams.spawn(stream.serve(service.clone()));
                }
                ended = open_streams.join_next() => {
                    if ended.is_none() {
                        return;
                    }
                }
            }
        }
    }

    /// Lets the next stream start a new task, and sends the clients that wait to the other hosts.
    async fn redirect_waiting_streams(mut self) {
        // This drops the only sender, so the loop below ends.
        let was_running = self.services.running.lock().remove(&self.group).is_some();
        assert!(was_running, "another task has removed the service of this group");
        while let Some(stream) = self.new_streams.recv().await {
            let hosts = self.services.addresses_of(self.group);
            stream.answer_and_close(&redirection(self.services.this_host, hosts)).await;
        }
    }
}

impl ClientStream {
    pub(super) fn new(stream: Substream, permit: OwnedSemaphorePermit) -> Self {
        Self { stream, permit }
    }

    /// Answers the client's hello in the place of a member.
    pub(super) async fn answer_and_close(mut self, answer: &[u8]) {
        // A client that does not read its socket must not keep the permit.
        let _ = timeout(GREETING_TIMEOUT, self.stream.write_all(answer)).await;
    }

    async fn serve<A: App>(self, service: Arc<Service<A>>) {
        // An error ends only this stream, and its client opens another.
        let _ = service.converse(self.stream).await;
        drop(self.permit);
    }
}
