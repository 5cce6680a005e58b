//! A host's side of one connection: it greets the client, and accepts the client's streams.

use super::multiplexer::{ControlFrame, InvalidFrame, Multiplexer, StreamId};
use crate::error::CallError;
use crate::remote::wire::refusal_frame;
use driftless_node::internal::Lineage;
use driftless_node::raft::GroupId;

/// Accepts the streams of one connection.
pub struct Acceptor {
    cluster: u64,
    has_accepted: bool,
    /// The addresses that the client was last sent. `None` until it has named this cluster.
    sent_hosts: Option<Vec<String>>,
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
    /// The acceptor for a new connection to a host of the cluster with this ID.
    pub fn new(cluster: u64) -> Self {
        Self { cluster, has_accepted: false, sent_hosts: None }
    }

    /// Processes the frames that `connection` has [received](Multiplexer::receive), up to the next new
    /// stream. Call it until it returns `None`. `all_hosts` returns the client addresses of all hosts.
    pub fn accept(
        &mut self,
        connection: &mut Multiplexer,
        lineage: Lineage,
        all_hosts: impl FnOnce() -> Vec<String>,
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
                        connection.send_hosts(self.sent_hosts.insert(all_hosts()));
                    }
                    self.has_accepted = true;
                    return Ok(Some(AcceptedStream { id: stream, group, cluster_matches }));
                }
                ControlFrame::SingleGroup { .. } => {
                    let why = "this is a host of many groups: connect with `HostClient`";
                    connection.refuse_connection(&refusal_frame(&CallError::Refused(why.into())));
                }
                // Only hosts send these frames.
                ControlFrame::Identity(_) | ControlFrame::Hosts { .. } => {}
            }
        }
        Ok(None)
    }

    /// Sends the client the addresses of all hosts again, if they have changed.
    pub fn update_hosts(
        &mut self,
        connection: &mut Multiplexer,
        lineage: Lineage,
        all_hosts: &[String],
    ) {
        if let Some(sent) = self.sent_hosts.as_mut().filter(|sent| *sent != all_hosts) {
            all_hosts.clone_into(sent);
            connection.send_identity(lineage.into());
            connection.send_hosts(all_hosts);
        }
    }

    /// Whether the client has opened any stream. The driver ends a connection that stays silent.
    pub fn has_accepted(&self) -> bool {
        self.has_accepted
    }
}
