//! Everything that a seed determines before a simulation begins: the members, their settings,
//! and the faults with their targets and times.
//!
//! The faults are a list, so that a failing run can be reduced by leaving some of them out
//! while everything else stays the same.

pub(crate) mod distance;
pub(crate) mod fault;

#[doc(hidden)]
pub use crate::former_names::{Planned, Who, Wish};
use crate::plan::distance::Distance;
pub use crate::plan::fault::{Fault, PlannedFault, RequestedChange, Sabotage, Target};
use crate::property::Property;
use crate::random::Random;
use driftless_node::raft::{NodeId, Zone};
use std::fmt;

/// The settings and faults of one simulation.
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
    /// The election timeout; its random part is as long.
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
    /// Number of zones over which the members are spread. With more than one, an entry must be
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
    /// Whether the applications on the members send requests to the one on the leader.
    /// [`Plan::draw`] never sets this, because the runs of existing seeds must stay the same.
    pub asks_leader: bool,
    /// The faults, in order of time.
    pub faults: Vec<PlannedFault>,
    /// A mutation of the host, to show that the checks detect it.
    pub sabotage: Option<Sabotage>,
    /// Properties that are not checked, to show that others detect the mutation too.
    pub unchecked: Vec<Property>,
}

const SECOND: u64 = 1_000_000;
const MILLI: u64 = 1_000;

/// Number of fault kinds. A seed enables or disables each kind as a whole: simulations with a
/// few kinds reach further states than simulations with a little of each.
const KINDS: u64 = 25;

impl Plan {
    /// Draws the plan of `seed`.
    pub fn draw(seed: u64) -> Self {
        Self::draw_with_distance(seed).0
    }

    pub(crate) fn draw_with_distance(seed: u64) -> (Self, Distance) {
        let mut random = Random::new(seed);
        let random = &mut random;
        let members = *random.pick(&[3, 3, 3, 3, 3, 5, 5, 4, 2, 1]).expect("not empty");
        let election_timeout_us = random.between(150, 600) * MILLI;
        let mut plan = Self {
            seed,
            members,
            clients: random.between(2, 6),
            active_us: random.between(6, 20) * SECOND,
            settle_us: 300 * SECOND,
            think_us_max: *random.pick(&[20, 60, 200]).expect("not empty") * MILLI,
            patience_us: random.between(2, 8) * election_timeout_us,
            election_timeout_us,
            heartbeat_interval_us: election_timeout_us / random.between(4, 8),
            pre_vote: random.chance(7, 8),
            check_quorum: random.chance(7, 8),
            lease_drift_ppm: None,
            zones: if seed % 8 == 5 { 2 } else { 1 },
            quiesce_after_us: (seed % 8 == 2).then_some(election_timeout_us / 4),
            clock_rates_ppm: Vec::new(),
            inflight_messages_max: *random.pick(&[1, 3, 256]).expect("not empty"),
            inflight_bytes_max: *random.pick(&[300, 4_000, 16 << 20]).expect("not empty"),
            message_bytes_max: *random.pick(&[100, 2_000, 1 << 20]).expect("not empty"),
            pending_bytes_max: *random.pick(&[1_500, 64 << 20, 64 << 20]).expect("not empty"),
            latency_us: random.between(50, 2 * MILLI),
            latency_jitter_us: random.between(50, 10 * MILLI),
            disk_us_max: *random.pick(&[300, 2_000, 15_000]).expect("not empty"),
            snapshot_every_entries: *random.pick(&[20, 60, 200, 1_000]).expect("not empty"),
            retained_entries: *random.pick(&[0, 5, 50]).expect("not empty"),
            snapshot_chunk_bytes: *random.pick(&[64, 500, 4_096]).expect("not empty"),
            cache_bytes_max: *random.pick(&[0, 400, 4_000, 1 << 20]).expect("not empty"),
            segment_bytes: *random.pick(&[16, 32, 64]).expect("not empty") << 10,
            reserve_bytes: 0,
            readmits: random.chance(2, 3),
            loses_disks: false,
            asks_leader: false,
            faults: Vec::new(),
            sabotage: None,
            unchecked: Vec::new(),
        };
        if plan.quiesce_after_us.is_some() {
            // Members refuse to start without them in this configuration.
            (plan.pre_vote, plan.check_quorum) = (true, true);
        }
        let eighths = if seed.is_multiple_of(4) { 6 } else { 1 };
        plan.reserve_bytes = plan.segment_bytes / 8 * eighths;
        // One simulation in four uses leases, some of them with large clock drift.
        if random.chance(1, 4) {
            plan.lease_drift_ppm = Some(*random.pick(&[200, 20_000, 250_000]).expect("not empty"));
        }
        plan.clock_rates_ppm = (0..members).map(|_| plan.draw_clock_rate(random)).collect();
        if seed >= Self::FIRST_DISTANT_SEED {
            let latency_spread_us = plan.draw_distance(random);
            plan.draw_faults(random);
            let losses = plan.draw_link_faults(random);
            return (plan, Distance { latency_spread_us, losses });
        }
        plan.draw_faults(random);
        if seed % 16 == 15 {
            plan.lose_one_at_a_time(random);
        }
        (plan, Distance::default())
    }

    /// A clock rate within the bounds of this plan.
    fn draw_clock_rate(&self, random: &mut Random) -> u64 {
        let bound = self.lease_drift_ppm.map_or(1_000, u64::from);
        match random.below(4) {
            0 => SECOND - bound,
            1 => SECOND + bound,
            _ => SECOND - bound + random.below(2 * bound + 1),
        }
    }

    /// The same plan with only these of its faults, counted from 0.
    #[must_use]
    pub fn with_faults(&self, kept: &[usize]) -> Self {
        let faults = kept.iter().filter_map(|number| self.faults.get(*number).copied()).collect();
        Self { faults, ..self.clone() }
    }

    fn draw_faults(&mut self, random: &mut Random) {
        let kinds: Vec<u64> = (0..KINDS).filter(|_| random.chance(2, 5)).collect();
        let pause_us_max = random.between(200, 3_000) * MILLI;
        let mut at_us = random.between(0, 2 * SECOND);
        while at_us < self.active_us {
            if let Some(&kind) = random.pick(&kinds) {
                let fault =
                    self.draw_fault(kind, random.between(MILLI, self.active_us / 3), random);
                self.loses_disks |= fault.loses_disk();
                self.faults.push(PlannedFault { at_us, fault });
            }
            at_us += random.between(MILLI, pause_us_max);
        }
    }

    fn draw_fault(&self, kind: u64, for_us: u64, random: &mut Random) -> Fault {
        let member = random.between(1, self.members);
        let target =
            if random.chance(1, 2) { Target::Leader(member) } else { Target::Member(member) };
        let other = 1 + (member + random.below(self.members.max(2) - 1)) % self.members;
        let brief_us = random.between(1, for_us.min(3 * SECOND));
        match kind {
            0 => Fault::Crash { target, for_us: brief_us },
            1 => Fault::PowerCut { target, for_us: brief_us },
            2 | 3 => {
                Fault::PowerCutInWrite { target, operations: random.below(12), for_us: brief_us }
            }
            4 => Fault::PowerCutOfAll { for_us: brief_us },
            // Occasionally longer than any timeout.
            5 if random.chance(1, 4) => Fault::Pause { target, for_us },
            5 => Fault::Pause { target, for_us: brief_us },
            6 => Fault::BreakLinks { one: member, other },
            7 => Fault::Isolate { target, for_us },
            // One bit for each member that may ever exist.
            8 => Fault::Partition { side: random.below(1 << 16), for_us },
            9 => Fault::OneWay { from: member, to: other, for_us },
            10 => Fault::PairCut { one: member, other, for_us },
            11 => Fault::SlowNetwork { factor: random.between(2, 30), for_us: brief_us },
            // A clock that leases rely on stays within the declared drift.
            13 if self.lease_drift_ppm.is_some() => {
                Fault::ClockRate { target, rate_ppm: self.draw_clock_rate(random) }
            }
            // It does not jump either: it keeps running while its machine is suspended.
            12 if self.lease_drift_ppm.is_some() || for_us.is_multiple_of(2) => {
                Fault::Suspend { target, for_us: brief_us }
            }
            12 => Fault::ClockLeap { target, by_us: random.between(1, 3 * SECOND) },
            13 => Fault::ClockRate { target, rate_ppm: random.between(500_000, 2 * SECOND) },
            14 => Fault::SlowDisk { target, factor: random.between(5, 200), for_us: brief_us },
            15 => {
                let spare_bytes = [0, 4_000, 20_000, 80_000][for_us as usize % 4];
                match for_us / 4 % 3 {
                    0 => Fault::FullDiskOfAll { for_us, spare_bytes },
                    _ => Fault::FullDisk { target, for_us, spare_bytes },
                }
            }
            16 => match random.below(4) {
                0 => Fault::WipeDisk { target, is_replacement: random.chance(2, 3) },
                1 => Fault::Rot { target, pick: random.draw() },
                2 => Fault::RotEntries { pick: random.draw() },
                _ => Fault::LoseWrite { target },
            },
            17 => Fault::StallDisk { target, for_us: brief_us },
            18 => Fault::OldDisk { target },
            19 => Fault::Transfer { pick: random.draw(), cut: random.chance(1, 3) },
            20..23 => {
                let (requested, pick) = (draw_requested_change(target, random), random.draw());
                let cut_us = if random.chance(1, 4) { brief_us } else { 0 };
                Fault::Change { requested, pick, cut_us }
            }
            // Once per simulation at most.
            23 if random.chance(1, 6) => Fault::LoseQuorum { pick: random.draw() },
            _ => Fault::FailSync { target },
        }
    }
}

/// The zone of a member.
pub(crate) fn zone(member: NodeId, zones: u64) -> Zone {
    Zone(member.0 % zones)
}

fn draw_requested_change(target: Target, random: &mut Random) -> RequestedChange {
    match random.below(14) {
        0 | 1 => RequestedChange::AddLearner,
        2 => RequestedChange::AddVoter,
        3 => RequestedChange::AddWitness,
        4..7 => RequestedChange::Promote,
        7 => RequestedChange::Demote(target),
        8 | 9 => RequestedChange::Remove(target),
        10 | 11 => RequestedChange::ChangeAddress(target),
        _ => RequestedChange::ReplaceVoters,
    }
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
