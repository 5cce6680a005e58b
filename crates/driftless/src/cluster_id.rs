//! The identity of a cluster.

use driftless_node::raft::GroupId;

/// The only group of a node.
pub(crate) const GROUP: GroupId = GroupId(1);

/// Identifies a cluster. Members with different IDs refuse each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterId(pub u64);

impl From<u64> for ClusterId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl From<&str> for ClusterId {
    /// The cluster with this token (its 64-bit FNV-1a hash).
    fn from(token: &str) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self(token.bytes().fold(0xcbf2_9ce4_8422_2325, step))
    }
}
