//! A host's side of one connection: it greets the client, and accepts the client's streams.

use super::multiplexer::{ControlFrame, InvalidFrame, Multiplexer, Roster, StreamId};
use crate::error::CallError;
use crate::remote::wire::refusal_frame;
use driftless_node::Lineage;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;

/// Accepts the streams of one connection.
pub struct Acceptor {
    cluster: u64,
    host: NodeId,
    has_accepted: bool,
    /// The addresses that the client was last sent. `None` until it has named this cluster.
    sent_hosts: Option<BTreeMap<NodeId, String>>,
}

/// A stream that a client has opened. The host must route it, and close it in the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptedStream {
    /// The stream.
    pub id: StreamId,
    /// The group that the client asks for.
    pub group: GroupId,
    /// Whether the client has named the cluster of this host.
    pub cluster_matches: bool,
}

impl Acceptor {
    /// The acceptor for a new connection to `host` of the cluster with this ID.
    pub fn new(cluster: u64, host: NodeId) -> Self {
        Self { cluster, host, has_accepted: false, sent_hosts: None }
    }

    /// Processes the frames that `connection` has [received](Multiplexer::receive), up to the next new
    /// stream. Call it until it returns `None`. `all_hosts` returns the client addresses of all hosts.
    pub fn accept(
        &mut self,
        connection: &mut Multiplexer,
        lineage: Lineage,
        all_hosts: impl FnOnce() -> BTreeMap<NodeId, String>,
    ) -> Result<Option<AcceptedStream>, InvalidFrame> {
        while let Some(frame) = connection.next_control_frame()? {
            match frame {
                ControlFrame::Open { stream, cluster, group } => {
                    let cluster_matches = cluster == self.cluster;
                    if cluster_matches {
                        // For each stream, because the client may have followed a restore meanwhile.
                        connection.send_identity(lineage.into());
                    }
                    // A client of another cluster must keep the addresses of its own hosts.
                    if !self.has_accepted && cluster_matches {
                        self.send_hosts(connection, all_hosts());
                    }
                    self.has_accepted = true;
                    return Ok(Some(AcceptedStream { id: stream, group, cluster_matches }));
                }
                ControlFrame::SingleGroup { .. } => {
                    let why = "this is a host of many groups: connect with `HostClient`";
                    connection.refuse_connection(&refusal_frame(&CallError::Refused(why.into())));
                }
                // Only hosts send these frames.
                ControlFrame::Identity(_) | ControlFrame::Roster(_) => {}
            }
        }
        Ok(None)
    }

    /// Sends the client the addresses of all hosts again, if they have changed.
    pub fn update_hosts(
        &mut self,
        connection: &mut Multiplexer,
        lineage: Lineage,
        all_hosts: &BTreeMap<NodeId, String>,
    ) {
        if self.sent_hosts.as_ref().is_some_and(|sent| sent != all_hosts) {
            connection.send_identity(lineage.into());
            self.send_hosts(connection, all_hosts.clone());
        }
    }

    fn send_hosts(&mut self, connection: &mut Multiplexer, all_hosts: BTreeMap<NodeId, String>) {
        let hosts = all_hosts.iter().map(|(host, address)| (host.0, address.clone())).collect();
        connection.send_hosts(&Roster { host: self.host.0, hosts });
        self.sent_hosts = Some(all_hosts);
    }

    /// Whether the client has opened any stream. The driver ends a connection that stays silent.
    pub fn has_accepted(&self) -> bool {
        self.has_accepted
    }
}
