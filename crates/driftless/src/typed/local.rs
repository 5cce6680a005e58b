//! The clients of a [`LocalCluster`], which reach its members through pipes in memory.

use super::client::Client;
use super::connection::{Opened, Opening};
use super::options::ClientPort;
use super::service::Service;
use crate::cluster_id::ClusterId;
use crate::local::{LocalCluster, LocalPort};
use driftless_node::raft::NodeId;
use driftless_typed::{Backend, CallError, Typed, explain, unavailable};
use std::io;
use tokio::runtime;

const CLUSTER: ClusterId = ClusterId(0);
const PIPE_BYTES: usize = 256 << 10;

impl<A: Backend> LocalCluster<Typed<A>> {
    /// A client of this cluster, which needs no sockets. Like any [`Client`], it fails over when its
    /// member stops. It reaches every member that runs, also one whose links are [cut](Self::cut).
    pub async fn client(&self) -> Result<Client<A>, CallError> {
        let (ports, runtime, mut turn) = (self.ports.clone(), self.runtime.clone(), 0);
        let ids = ports.lock().keys().map(|id| id.0.to_string()).collect();
        let dial = move |address: &str| -> Opening {
            let mut ports = ports.lock();
            // The address `any` finds the members that join later: it stands for all of them in turn.
            turn += 1;
            let any = ports.keys().nth(turn % ports.len().max(1)).copied();
            let id = address.parse().map(NodeId).ok().or(any);
            let port = id.and_then(|id| Some(connect(id, ports.get_mut(&id)?, &runtime)));
            let opened = port.unwrap_or_else(|| Err(io::Error::other("there is no such member")));
            Box::pin(std::future::ready(opened))
        };
        Client::through(CLUSTER, [ids, vec!["any".into()]].concat(), Box::new(dial)).await
    }
}

fn connect<A: Backend>(
    id: NodeId,
    port: &mut LocalPort<Typed<A>>,
    runtime: &runtime::Handle,
) -> Opened {
    if port.handle.watch_status().has_changed().is_err() {
        let why = explain(port.handle.reader(), unavailable("the member does not run", false));
        return Err(io::Error::other(why));
    }
    let service = port.service.get_or_insert_with(|| {
        let limits = ClientPort::new("").limits(CLUSTER, port.command_bytes_max);
        let service = Service::new(port.handle.clone(), limits, move |_| id.0.to_string(), None);
        let (running, handle) = (service.clone(), port.handle.clone());
        runtime.spawn(async move {
            tokio::select! { () = running.run() => {}, _ = handle.ended() => {} }
        });
        service
    });
    let service = service.clone().downcast::<Service<A>>().expect("it was started above");
    let ((near, far), handle) = (tokio::io::duplex(PIPE_BYTES), port.handle.clone());
    runtime.spawn(async move {
        tokio::select! { _ = service.converse(far) => {}, _ = handle.ended() => {} }
    });
    Ok(Box::new(near))
}
