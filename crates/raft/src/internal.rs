//! The items for the other packages of Driftless. They may change in any version.

use crate::raft::Raft;
use crate::types::NodeId;

/// Sets the peers that the driver can send to. A leader then quiesces without the others, so the driver
/// must end the quiescence when it reaches one of them.
pub fn set_connected(raft: &mut Raft, peers: impl Iterator<Item = NodeId>) {
    raft.server.connected = Some(peers.collect());
}
