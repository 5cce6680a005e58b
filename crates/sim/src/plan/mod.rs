//! Everything that a seed determines before a simulation begins: the members, their settings,
//! and the faults with their targets and times.
//!
//! The faults are a list, so that a failing run can be reduced by leaving some of them out
//! while everything else stays the same.

pub(crate) mod defaults;
pub(crate) mod distance;
mod draw;
mod fault;
pub(crate) mod impairment;
mod mix;
pub(crate) mod outage;
pub(crate) mod scenario;
pub(crate) mod witnesses;

pub use fault::{Fault, PlannedFault, RequestedChange, Sabotage, Target};
pub use impairment::{Impairment, ImpairmentKind};

use crate::property::Property;
use driftless_node::raft::{NodeId, Zone};
use std::fmt;

/// The settings and faults of one simulation.
///
/// [`Plan::draw`] derives a plan from a seed. To test a particular scenario, change its fields. In this
/// plan, the only fault is a crash of the leader:
///
/// ```
/// # #[path = "../../tests/all/support/mod.rs"] mod registers;
/// # use registers::Clients;
/// use driftless_sim::plan::{Fault, PlannedFault, Target};
/// use driftless_sim::{Plan, Situation, World};
///
/// let fault = Fault::Crash { target: Target::Leader(1), for_us: 500_000 };
/// let faults = vec![PlannedFault { at_us: 2_000_000, fault }];
/// let plan = Plan { faults, active_us: 3_000_000, ..Plan::draw(1) };
///
/// let outcome = World::new(plan, Clients::default()).run();
/// assert_eq!(outcome.failure, None);
/// assert_eq!(outcome.report.of(Situation::Crash), 1);
/// ```
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// Number of members.
    pub members: u64,
    /// Number of clients.
    pub clients: u64,
    /// How long faults occur and clients send requests, in virtual microseconds.
    pub active_us: u64,
    /// Time that the cluster may take to recover after the last fault.
    pub settle_us: u64,
    /// Longest pause of a client between two requests.
    pub think_us_max: u64,
    /// How long a client waits for an answer.
    #[doc(alias = "request_timeout_us")]
    pub patience_us: u64,
    /// The election timeout. Its random part is as long, except in a [`Scenario`](crate::Scenario) with default options.
    pub election_timeout_us: u64,
    /// The heartbeat interval.
    pub heartbeat_interval_us: u64,
    /// Whether candidates hold a pre-vote before they increase the term.
    pub pre_vote: bool,
    /// Whether leaders without contact to a quorum step down.
    pub check_quorum: bool,
    /// The declared bound on clock drift, in millionths, if leaders serve reads by a lease.
    /// The simulated clocks stay within it.
    pub lease_drift_ppm: Option<u32>,
    /// Number of zones over which the members are spread. With several zones, an entry must be
    /// stored in two zones to be committed.
    pub zones: u64,
    /// Idle time after which the cluster quiesces, if it does. Broken connections are detected
    /// then.
    pub quiesce_after_us: Option<u64>,
    /// The initial rate of each member's clock, in its microseconds per million microseconds
    /// of simulation time.
    pub clock_rates_ppm: Vec<u64>,
    /// Unacknowledged messages with entries that a follower may have in flight.
    pub inflight_messages_max: usize,
    /// Unacknowledged bytes that a follower may have in flight.
    pub inflight_bytes_max: u64,
    /// Largest size of one message with entries.
    pub message_bytes_max: u64,
    /// Bytes of commands that may be pending at a node.
    pub pending_bytes_max: usize,
    /// Shortest travel time of a frame.
    pub latency_us: u64,
    /// Longest additional travel time.
    pub latency_jitter_us: u64,
    /// Longest time that a disk takes for one batch of jobs.
    pub disk_us_max: u64,
    /// A snapshot is taken after this many entries.
    pub snapshot_every_entries: u64,
    /// Entries that the log keeps before a snapshot.
    pub retained_entries: u64,
    /// Snapshot bytes in one frame.
    pub snapshot_chunk_bytes: usize,
    /// Bytes of entries that a node keeps in memory.
    pub cache_bytes_max: usize,
    /// Length of a log segment.
    pub segment_bytes: u64,
    /// Bytes that a log reserves for votes, terms and compaction. A large reserve often leaves
    /// no space for entries that were not claimed in advance.
    pub reserve_bytes: u64,
    /// Whether leaders re-admit members with a replaced disk automatically; otherwise the
    /// operator does it.
    pub readmits: bool,
    /// Whether disks are lost or corrupted. Then the operator keeps at least three voters, so
    /// that one lost disk leaves a quorum.
    pub loses_disks: bool,
    /// Whether the applications on the members send requests to the application on the leader.
    /// [`Plan::draw`] never sets this, because the runs of existing seeds must stay the same.
    pub asks_leader: bool,
    /// The faults, in order of time.
    pub faults: Vec<PlannedFault>,
    /// A mutation of the simulated environment, to show that the checks detect it.
    pub sabotage: Option<Sabotage>,
    /// Properties that are not checked, to show that others detect the mutation too.
    pub unchecked: Vec<Property>,
}

const SECOND: u64 = 1_000_000;
const MILLI: u64 = 1_000;

impl Plan {
    /// A copy of the plan with only these faults, counted from 0.
    #[must_use]
    pub fn with_faults(&self, kept: &[usize]) -> Self {
        let faults = kept.iter().filter_map(|number| self.faults.get(*number).copied()).collect();
        Self { faults, ..self.clone() }
    }
}

/// The zone of a member.
pub(crate) fn zone(member: NodeId, zones: u64) -> Zone {
    Zone(member.0 % zones)
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {} members, {} clients, {} faults in {} ms; election timeout {} ms, \
             a snapshot every {} entries",
            self.seed,
            self.members,
            self.clients,
            self.faults.len(),
            self.active_us / MILLI,
            self.election_timeout_us / MILLI,
            self.snapshot_every_entries
        )
    }
}
