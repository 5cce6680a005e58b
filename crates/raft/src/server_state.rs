//! The state that a member has in every role: "on all servers" (Figure 2, State).

use crate::log_terms::LogTerms;
use crate::outbox::Outbox;
use crate::types::{Config, HardState, Index, NodeId, Time, Zone};
use alloc::collections::{BTreeMap, BTreeSet};

/// The state on all servers. The code of a role gets it as an argument.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ServerState {
    pub(crate) config: Config,
    /// Persistent state on all servers: current_term and voted_for. commit_index, which is
    /// volatile in the paper, is stored with them.
    pub(crate) hard_state: HardState,
    /// Persistent state on all servers: the log.
    pub(crate) log_terms: LogTerms,
    /// Volatile state on all servers: the highest index that was handed out to be applied.
    pub(crate) last_applied: Index,
    pub(crate) outbox: Outbox,
    /// The incarnation of the disk, if it replaces a lost one.
    pub(crate) replacement: Option<u64>,
    /// Whether the driver has reported that the disk does not respond.
    pub(crate) disk_stalled: bool,
    /// With leases: the promise to support only one leader for a while.
    pub(crate) lease_promise: Option<LeasePromise>,
    /// How long a promise from before the restart may last, by this member's clock.
    pub(crate) prior_promise_us: u64,
    /// With leases: the peers that make no promise, or one that is too short for a lease of
    /// this member.
    pub(crate) peers_without_promise: BTreeSet<NodeId>,
    /// Peers whose connection was lost, or that stopped sending heartbeats as the leader, and
    /// from which no message has arrived since (`witnesses.rs`, `candidate.rs`).
    pub(crate) unreachable: BTreeSet<NodeId>,
    /// The peers that the driver can send to, if it reports them (`quiesce.rs`).
    pub(crate) connected: Option<BTreeSet<NodeId>>,
    /// The peers whose programs cannot apply the log, if the driver reports them.
    pub(crate) too_old: BTreeSet<NodeId>,
    /// How long lost packets may stall a connection that works, if the driver has said so.
    pub(crate) retransmission_us: u64,
    /// The zones that the peers have reported.
    pub(crate) zones: BTreeMap<NodeId, Location>,
}

/// Where a peer stores entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Location {
    In(Zone),
    /// It has lost its disk. That holds until the membership names another re-admitted disk than this one.
    Nowhere {
        readmitted: Option<u64>,
    },
}

/// The promise of a voter to support no other candidate for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LeasePromise {
    /// The leader that received the promise. `None` after a restart, when it is not known.
    pub(crate) to: Option<NodeId>,
    /// When the promise ends, by this member's clock.
    pub(crate) until: Time,
}
