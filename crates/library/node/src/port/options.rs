//! The options of a member, and their defaults.

use bytes::Bytes;
use driftless_raft::NodeId;
use std::collections::BTreeMap;

/// The options of a member. Begin with [`NodeOptions::new`], and assign the fields that you want to change.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct NodeOptions {
    /// The settings of the Raft algorithm.
    pub raft: driftless_raft::Config,
    /// The known addresses of the members, including this member. Addresses in the log take
    /// precedence.
    pub addresses: BTreeMap<NodeId, String>,
    /// Re-admit a member that returns with a new disk, without an operator's request: first as a
    /// learner, and as the voter that it was once it has caught up. With this option, the
    /// operator confirms that the old disk will not be used again.
    pub readmit_lost_disks: bool,
    /// This member is a witness, or will become one. Not needed once the log says so.
    pub witness: bool,
    /// The largest command, in bytes.
    pub command_bytes_max: usize,
    /// The total size of clients' commands that may wait at this node, in bytes.
    pub pending_bytes_max: usize,
    /// The size of the cache of entries for followers and the state machine, in bytes.
    pub cache_bytes_max: usize,
    /// The size of the batches for the state machine, in bytes. The member sends heartbeats only
    /// between two batches, so choose a smaller size for a slow state machine.
    pub apply_bytes_max: u64,
    /// Take a snapshot after entries of this total size, in bytes, were applied since the last
    /// snapshot.
    pub snapshot_every_bytes: u64,
    /// Take a snapshot after this number of entries was applied since the last snapshot.
    pub snapshot_every_entries: u64,
    /// The number of entries that stay in the log after a snapshot, for followers that are
    /// slightly behind. For followers that answer, up to ten times as many are kept, and at least
    /// 10,000 (but no more than `raft.catch_up_entries_max`). While the disk has space, the entries that
    /// are written while a follower receives a snapshot are kept too.
    pub retained_entries: u64,
    /// The size of a snapshot chunk, in bytes. Up to 8 MiB of chunks are in flight, to keep the link full.
    pub snapshot_chunk_bytes: usize,
    /// The time between two comparisons of the members' states. On a host, it is the least time from a command to
    /// the next comparison of its group.
    pub compare_every_us: u64,
    /// Addresses of peers whose IDs are not known. A member with data tries them for every peer, if its own address
    /// has changed. The handshake shows which peer answers.
    pub unassigned_addresses: Vec<String>,
    /// Add each process that asks for it as a member. Otherwise, only a member can add another one.
    pub allows_joins: bool,
    /// As leader, agree on newer versions only when the operator asks for it. Until then, the previous program can return.
    pub holds_upgrades: bool,
    /// How long the only initial member listens before it bootstraps a cluster. It stops if a member of an earlier cluster
    /// calls, because it has then lost its disk.
    pub first_listen_us: u64,
    /// The operator has decided that the cluster of this member replaces such an earlier one.
    pub replaces_earlier_cluster: bool,
    /// Refuse the connections of processes that cannot be members, for an application whose members never add themselves.
    pub is_cluster_closed: bool,
    /// Compare the state that a start gets from the log with the digests that the log records. The start then takes as
    /// much longer as one digest needs.
    pub checks_replay: bool,
    /// Whether a command belongs to a change of the members. Only these are accepted while no majority agrees on a state.
    pub is_about_members: fn(&Bytes) -> bool,
}

impl NodeOptions {
    /// The default options for member `id`.
    pub fn new(id: NodeId) -> Self {
        Self {
            raft: driftless_raft::Config::new(id),
            addresses: BTreeMap::new(),
            readmit_lost_disks: false,
            witness: false,
            command_bytes_max: 2 << 20,
            pending_bytes_max: 64 << 20,
            cache_bytes_max: 64 << 20,
            apply_bytes_max: 4 << 20,
            snapshot_every_bytes: 256 << 20,
            snapshot_every_entries: 1_000_000,
            retained_entries: 10_000,
            snapshot_chunk_bytes: 128 << 10,
            compare_every_us: 300_000_000,
            unassigned_addresses: Vec::new(),
            allows_joins: false,
            holds_upgrades: false,
            first_listen_us: 1_000_000,
            replaces_earlier_cluster: false,
            is_cluster_closed: false,
            checks_replay: true,
            is_about_members: |_| false,
        }
    }
}
