//! Types that callers pass to the log and get from it.

use driftless_codec::frame::BootHistory;
use driftless_codec::{BootstrapId, Entries};
use driftless_raft::{GroupId, HardState, Index, LogTerms, Membership, NodeId, Position, Term};
use std::collections::BTreeMap;

/// The owner and the history of a data directory. Everything except `boots`, `lease_promise_us` and
/// `boot_history` is written once, at creation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub node_id: NodeId,
    /// A random number drawn when the directory was created. A member that lost its disk has a new
    /// number, so its peers recognise and refuse it.
    pub incarnation: u64,
    /// The number of times that the directory was opened, including this time. A restored older
    /// copy has a lower number than the peers have stored.
    pub boots: u64,
    /// Whether the directory replaces a directory that the member lost.
    pub replacement: bool,
    /// The longest lease promise, in microseconds, that an earlier process of this member may
    /// have given. The next process keeps it, even if its own options differ.
    pub lease_promise_us: u64,
    /// Distinguishes the starts of this directory from those of its copies.
    pub boot_history: BootHistory,
    /// The information about the cluster that is available before the log is applied.
    pub cluster: KnownCluster,
}

impl Identity {
    /// The identity of a new directory that does not replace another directory.
    pub fn new(cluster_id: u64, node_id: NodeId, incarnation: u64) -> Self {
        Self {
            cluster_id,
            node_id,
            incarnation,
            boots: 1,
            replacement: false,
            lease_promise_us: 0,
            boot_history: BootHistory::default(),
            cluster: KnownCluster::default(),
        }
    }
}

/// The stored identity of a peer, to recognise another data directory or an older copy of the same
/// directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KnownPeer {
    /// The incarnation of its data directory.
    pub incarnation: u64,
    /// How often that directory was opened.
    pub boots: u64,
    /// The random number that its process drew when it opened the directory.
    pub nonce: u64,
    /// The newest item of its [`BootHistory`].
    pub boot_digest: u64,
    /// The state that the peer has acknowledged.
    pub acknowledged: AcknowledgedState,
}

/// The state that a peer has acknowledged, and must therefore have on disk. A data directory that
/// holds less is an older copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AcknowledgedState {
    /// The latest term in which the peer sent anything.
    pub term: Term,
    /// The last entry of that term's leader's log that the peer has stored. A later leader may have
    /// truncated entries of it that were not committed.
    pub stored: Index,
    /// The highest committed index that it has stored.
    pub committed: Index,
}

/// One atomic record of one group: after a crash, all of it exists or nothing. It is applied
/// in this order: truncation, snapshot, entries, hard state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The group.
    pub group: GroupId,
    /// Term, vote and commit index after this record.
    pub hard_state: HardState,
    /// Entries from this index on are truncated.
    pub truncate_from: Option<Index>,
    /// This snapshot, whose file is already durable, replaces all entries up to its position.
    /// Later entries stay unless they are truncated.
    pub snapshot: Option<Box<SnapshotMeta>>,
    /// New entries, contiguous with the existing entries.
    pub entries: Entries,
}

/// The space that a log has for new records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    /// Records of this total size have space reserved in existing segments.
    pub claimed_bytes: u64,
    /// Whether the disk is nearly full, so that no new work should be started.
    pub low_space: bool,
}

/// The member that a data directory is opened for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub node_id: NodeId,
}

/// The identity of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot covers.
    pub last: Position,
    /// The membership as of `last`.
    pub membership: Membership,
}

/// The state of one group when the log is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// The group.
    pub group: GroupId,
    /// The newest term, vote and commit index.
    pub hard_state: HardState,
    /// The terms of the entries after the newest snapshot, or from index 1.
    pub trail: LogTerms,
    /// The membership that is in effect at the end of the log.
    pub membership: Membership,
    /// The newest snapshot, if there is one.
    pub snapshot: Option<SnapshotMeta>,
    /// Entries whose payloads are damaged. They must not be applied before a peer has supplied
    /// them.
    pub damaged: Vec<Position>,
}

/// The information about the cluster that a data directory contains besides the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownCluster {
    /// Identifies the bootstrap that the cluster descends from.
    pub founding: BootstrapId,
    /// The peer addresses of the members.
    pub addresses: BTreeMap<NodeId, String>,
    /// The last log entry that is taken into account.
    pub through: Index,
}
