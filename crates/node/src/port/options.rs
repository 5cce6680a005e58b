//! The options that members, hosts and the simulator work with.
//!
//! [`NodeOptions`] is released and exhaustive, so it cannot grow. It converts into [`MemberOptions`] where an
//! application passes it in.

use super::NodeOptions;
use driftless_raft::NodeId;
use std::collections::BTreeMap;

/// All options of a member.
#[derive(Clone, Debug)]
pub struct MemberOptions {
    /// See [`NodeOptions::raft`].
    pub raft: driftless_raft::Config,
    /// See [`NodeOptions::addresses`].
    pub addresses: BTreeMap<NodeId, String>,
    /// See [`NodeOptions::readmit_lost_disks`].
    pub readmit_lost_disks: bool,
    /// See [`NodeOptions::witness`].
    pub witness: bool,
    /// See [`NodeOptions::command_bytes_max`].
    pub command_bytes_max: usize,
    /// See [`NodeOptions::pending_bytes_max`].
    pub pending_bytes_max: usize,
    /// See [`NodeOptions::cache_bytes_max`].
    pub cache_bytes_max: usize,
    /// See [`NodeOptions::apply_bytes_max`].
    pub apply_bytes_max: u64,
    /// See [`NodeOptions::snapshot_every_bytes`].
    pub snapshot_every_bytes: u64,
    /// See [`NodeOptions::snapshot_every_entries`].
    pub snapshot_every_entries: u64,
    /// See [`NodeOptions::retained_entries`].
    pub retained_entries: u64,
    /// See [`NodeOptions::snapshot_chunk_bytes`].
    pub snapshot_chunk_bytes: usize,
    /// The time between two comparisons of the members' states. On a host, it is the least time from a command to
    /// the next comparison of its group.
    pub compare_every_us: u64,
    /// See [`Node::set_unassigned_addresses`](crate::Node::set_unassigned_addresses).
    pub unassigned_addresses: Vec<String>,
    /// Whether only members can add members: see [`Node::close_cluster`](crate::Node::close_cluster).
    pub is_cluster_closed: bool,
}

impl MemberOptions {
    /// Returns the default options for member `id`.
    pub fn new(id: NodeId) -> Self {
        NodeOptions::new(id).into()
    }
}

/// The options that the released type lacks get their defaults.
impl From<NodeOptions> for MemberOptions {
    fn from(released: NodeOptions) -> Self {
        Self {
            raft: released.raft,
            addresses: released.addresses,
            readmit_lost_disks: released.readmit_lost_disks,
            witness: released.witness,
            command_bytes_max: released.command_bytes_max,
            pending_bytes_max: released.pending_bytes_max,
            cache_bytes_max: released.cache_bytes_max,
            apply_bytes_max: released.apply_bytes_max,
            snapshot_every_bytes: released.snapshot_every_bytes,
            snapshot_every_entries: released.snapshot_every_entries,
            retained_entries: released.retained_entries,
            snapshot_chunk_bytes: released.snapshot_chunk_bytes,
            compare_every_us: 300_000_000,
            unassigned_addresses: Vec::new(),
            is_cluster_closed: false,
        }
    }
}
