//! Everything that a seed determines before a simulation begins: the members, their settings,
//! and the faults with their targets and times.
//!
//! The faults are a list, so that a failing run can be reduced by leaving some of them out
//! while everything else stays the same.

pub(crate) mod defaults;
pub(crate) mod distance;
mod draw;
mod fault;
mod mix;
pub(crate) mod outage;
pub(crate) mod witnesses;

pub use fault::{Fault, PlannedFault, RequestedChange, Sabotage, Target};
pub use outage::{MemberFault, OutageStep, StepKind};

use crate::property::Property;
use crate::random::Random;
use driftless_host::WAKING_MAX;
use driftless_node::raft::{NodeId, Zone};
use std::fmt;

/// The settings and faults of one simulation.
///
/// [`Scenario::draw`] derives all of them from a seed. To test a particular situation, begin with
/// [`Scenario::without_faults`], and set the fields that matter. Here, the only fault is a crash of the leader:
///
/// ```
/// # #[path = "../../tests/all/support/mod.rs"] mod registers;
/// # use registers::Clients;
/// use driftless_sim::scenario::{Fault, PlannedFault, Target};
/// use driftless_sim::{Scenario, Situation, World};
///
/// let fault = Fault::Crash { target: Target::Leader(1), for_us: 500_000 };
/// let faults = vec![PlannedFault { at_us: 2_000_000, fault }];
/// let scenario = Scenario { faults, active_us: 3_000_000, ..Scenario::without_faults(1) };
///
/// let outcome = World::of_scenario(scenario, Clients::default()).run();
/// assert_eq!(outcome.failure, None);
/// assert_eq!(outcome.report.of(Situation::Crash), 1);
/// ```
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Scenario {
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
    pub patience_us: u64,
    /// The election timeout. Its random part is as long, except with default options.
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
    /// Each pair of members has its own shortest travel time, which exceeds `latency_us` by up to this.
    pub latency_spread_us: u64,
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
    pub asks_leader: bool,
    /// The faults, in order of time.
    pub faults: Vec<PlannedFault>,
    /// Whether the options that have no field here are the shipped ones. After the faults, a majority of the
    /// members is then healed, and must serve within seconds while all others fail.
    pub has_default_options: bool,
    /// Faults that follow the others and stay, under which the cluster must serve.
    pub outage: Vec<OutageStep>,
    /// Set if the members are hosts.
    #[doc(hidden)]
    pub host_settings: Option<HostSettings>,
    /// A mutation of the simulated environment, to show that the checks detect it.
    pub sabotage: Option<Sabotage>,
    /// Properties that are not checked, to show that others detect the mutation too.
    pub unchecked: Vec<Property>,
}

/// The settings that only a cluster of hosts has.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct HostSettings {
    /// The operator keeps about this many groups.
    pub groups: u64,
    /// The number of groups that a host wakes at once.
    pub waking_max: usize,
}

const SECOND: u64 = 1_000_000;
const MILLI: u64 = 1_000;

impl Scenario {
    /// A copy of the scenario with only the faults that have these numbers. The numbers begin at 0, and the steps of
    /// the outage come last.
    #[must_use]
    pub fn with_faults(&self, kept: &[usize]) -> Self {
        let mut numbers = 0..;
        let mut keeps_next = || numbers.next().is_some_and(|number| kept.contains(&number));
        let mut scenario = self.clone();
        scenario.faults.retain(|_| keeps_next());
        scenario.outage.retain(|_| keeps_next());
        scenario
    }

    /// Adds a fault that begins at this time.
    pub fn add(&mut self, at_us: u64, fault: Fault) {
        let position = self.faults.partition_point(|planned| planned.at_us <= at_us);
        self.faults.insert(position, PlannedFault { at_us, fault });
        self.loses_disks |= fault.loses_disk();
    }

    /// When each fault begins at the earliest, in the order of their numbers.
    pub(crate) fn fault_times_us(&self) -> Vec<u64> {
        let planned = self.faults.iter().map(|planned| planned.at_us);
        planned.chain(self.outage.iter().map(|_| self.active_us)).collect()
    }

    /// The number of faults that [`Self::with_faults`] chooses from.
    pub fn fault_count(&self) -> usize {
        self.faults.len() + self.outage.len()
    }

    /// Whether each member is a host.
    #[doc(hidden)]
    pub fn has_hosts(&self) -> bool {
        self.host_settings.is_some()
    }

    /// Makes each member a host. The faults remain the same. Run the result with `World::of_groups`.
    #[doc(hidden)]
    #[must_use]
    pub fn on_hosts(mut self) -> Self {
        // Hosts always have the first three settings, and hosted groups are checked without zones.
        self.pre_vote = true;
        self.check_quorum = true;
        self.readmits = true;
        self.zones = 1;
        // All groups share these limits.
        if !self.has_default_options {
            self.pending_bytes_max *= 4;
        }
        self.reserve_bytes = self.segment_bytes / 2;
        let mut random = Random::new(self.seed ^ u64::from_le_bytes(*b"on hosts"));
        let waking: &[usize] = if self.has_default_options { &[WAKING_MAX] } else { &[2, 8, 1024] };
        self.host_settings = Some(HostSettings {
            groups: if self.seed % 17 == 3 { 100 } else { 8 },
            waking_max: *random.pick(waking).expect("not empty"),
        });
        self
    }
}

/// The zone of a member.
pub(crate) fn zone(member: NodeId, zones: u64) -> Zone {
    Zone(member.0 % zones)
}

impl fmt::Display for Scenario {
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

impl fmt::Display for HostSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { groups, waking_max } = self;
        write!(
            f,
            "each member is a host: about {groups} groups; the limit for waking at once is {waking_max}"
        )
    }
}
