//! Faults, and the membership changes that the operator requests meanwhile.

use std::fmt;

/// A fault and its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// When, in virtual microseconds.
    pub at_us: u64,
    /// The fault.
    pub fault: Fault,
}

/// The member that a fault affects, chosen when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// This member.
    Member(u64),
    /// The current leader; this member if there is none.
    Leader(u64),
}

/// A fault or an operator's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The process is killed; the page cache survives. It restarts later.
    Crash {
        /// The affected member.
        target: Target,
        /// Time until it restarts.
        for_us: u64,
    },
    /// The machine loses power; unsynced writes are torn or lost.
    PowerCut {
        /// The affected member.
        target: Target,
        /// Time until it restarts.
        for_us: u64,
    },
    /// The machine loses power in the middle of its next disk work.
    PowerCutInWrite {
        /// The affected member.
        target: Target,
        /// After this many disk operations.
        operations: u64,
        /// Time until it restarts.
        for_us: u64,
    },
    /// All machines lose power.
    PowerCutOfAll {
        /// Approximate time until they restart.
        for_us: u64,
    },
    /// The process is stopped (SIGSTOP); its kernel keeps running.
    Pause {
        /// The affected member.
        target: Target,
        /// How long.
        for_us: u64,
    },
    /// The machine is suspended: neither the process nor its kernel runs. The clock advances,
    /// timers do not.
    Suspend {
        /// The affected member.
        target: Target,
        /// How long.
        for_us: u64,
    },
    /// The connections between two members break, and frames in flight are lost.
    BreakLinks {
        /// The first member.
        one: u64,
        /// The second member.
        other: u64,
    },
    /// One member is cut off from all others.
    Isolate {
        /// The affected member.
        target: Target,
        /// How long.
        for_us: u64,
    },
    /// The members in `side` (a bit mask) and the others cannot reach each other.
    Partition {
        /// One bit per member, member 1 lowest.
        side: u64,
        /// How long.
        for_us: u64,
    },
    /// Frames from one member to another are lost; the opposite direction works.
    OneWay {
        /// The sender.
        from: u64,
        /// The receiver.
        to: u64,
        /// How long.
        for_us: u64,
    },
    /// Two members cannot reach each other.
    PairCut {
        /// The first member.
        one: u64,
        /// The second member.
        other: u64,
        /// How long.
        for_us: u64,
    },
    /// Frames take `factor` times as long, and connections break occasionally.
    SlowNetwork {
        /// How much slower.
        factor: u64,
        /// How long.
        for_us: u64,
    },
    /// From now on the links have a limited bandwidth, so that large frames arrive later than
    /// small frames.
    Bandwidth {
        /// Microseconds per KiB; 0 for no limit.
        us_per_kib: u64,
    },
    /// Packets between all members are lost. The loss ends with [`active_us`](super::Scenario::active_us) at the latest.
    PacketLoss {
        /// The probability of a loss, for each attempt to send a frame.
        percent: u64,
        /// How long.
        for_us: u64,
    },
    /// One member of a cluster with a witness loses power while all others are reachable and up
    /// to date. The others must continue without it and have all acknowledged writes.
    LoseOneBesideWitness {
        /// The affected member.
        target: Target,
        /// Time until it restarts; the others must have a leader by then.
        for_us: u64,
    },
    /// A clock jumps ahead. Only in simulations whose leases do not rely on clocks.
    ClockLeap {
        /// The affected member.
        target: Target,
        /// How far.
        by_us: u64,
    },
    /// A clock runs at another rate from now on.
    ClockRate {
        /// The affected member.
        target: Target,
        /// Its microseconds per million microseconds of simulation time.
        rate_ppm: u64,
    },
    /// A disk completes no operation for a while, then continues normally.
    StallDisk {
        /// The affected member.
        target: Target,
        /// How long.
        for_us: u64,
    },
    /// Disk operations take `factor` times as long.
    SlowDisk {
        /// The affected member.
        target: Target,
        /// How much slower.
        factor: u64,
        /// How long.
        for_us: u64,
    },
    /// A disk is almost full.
    FullDisk {
        /// The affected member.
        target: Target,
        /// How long.
        for_us: u64,
        /// Free bytes; may be enough for a snapshot.
        spare_bytes: u64,
    },
    /// All disks are almost full at the same time.
    FullDiskOfAll {
        /// How long.
        for_us: u64,
        /// Free bytes on each.
        spare_bytes: u64,
    },
    /// The next sync of a disk fails, and the data that it should have made durable is lost.
    FailSync {
        /// The affected member.
        target: Target,
    },
    /// A byte of a file is corrupted: the member repairs it from other members, or its disk is
    /// replaced.
    Rot {
        /// The affected member.
        target: Target,
        /// Determines the file, the byte and the bits.
        pick: u64,
    },
    /// Payloads of entries are corrupted on all disks, each entry on one of them; all members
    /// restart.
    RotEntries {
        /// Determines the entries.
        pick: u64,
    },
    /// A disk reports its next write as done but loses it.
    LoseWrite {
        /// The affected member.
        target: Target,
    },
    /// A member loses its disk and restarts with an empty disk.
    WipeDisk {
        /// The affected member.
        target: Target,
        /// Whether it is started as a replacement at once. If not, its peers refuse it, and it
        /// is then restarted as a replacement.
        is_replacement: bool,
    },
    /// A member's disk is copied, the member restarts, and later the copy is restored: the
    /// member loses the votes and acknowledgments that it gave in between.
    OldDisk {
        /// The affected member.
        target: Target,
    },
    /// All members lose power, and a quorum of them their disks for good: one survivor is
    /// recovered, and new members are added.
    LoseQuorum {
        /// Determines the survivor, and which lost member returns later.
        pick: u64,
    },
    /// Snapshots take as long as those of a large state, so that the members take turns.
    SlowSnapshots {
        /// A snapshot takes two heartbeat intervals, and up to this time.
        delay_us_max: u64,
        /// How long.
        for_us: u64,
    },
    /// The state machines of a process finish no batch, as while a long read holds their state.
    BlockedMachines {
        /// The affected member.
        member: u64,
        /// How long.
        for_us: u64,
    },
    /// Some batches and some jobs for snapshots are late, as when they wait for a thread.
    SlowJobs {
        /// One in this many jobs is late.
        one_in: u64,
        /// The longest delay.
        delay_us_max: u64,
        /// How long.
        for_us: u64,
    },
    /// A state machine fails. A single member is then down, and a host continues with its other groups.
    FailedMachine {
        /// The affected member.
        member: u64,
        /// Time until the process is restarted.
        for_us: u64,
    },
    /// The operator requests a membership change, which may coincide with any fault.
    Change {
        /// The change.
        requested: RequestedChange,
        /// Determines the affected member, and the member that receives the request.
        pick: u64,
        /// How long the leader is cut off as it starts the change; 0 for not at all.
        cut_us: u64,
    },
    /// The operator requests a leadership transfer.
    Transfer {
        /// Determines the target, and the member that receives the request.
        pick: u64,
        /// Whether the target is cut off meanwhile.
        cut: bool,
    },
}

impl PlannedFault {
    /// How much longer the fault lasts, if it lasts `for_us` in all. It is 0 before the fault.
    pub(crate) fn remaining_us(&self, for_us: u64, now_us: u64) -> u64 {
        if now_us < self.at_us { 0 } else { (self.at_us + for_us).saturating_sub(now_us) }
    }
}

impl Fault {
    /// Whether it changes no state, and only delays the work or the frames that begin during its time.
    pub(crate) fn is_delay(&self) -> bool {
        matches!(
            self,
            Self::PacketLoss { .. }
                | Self::SlowSnapshots { .. }
                | Self::BlockedMachines { .. }
                | Self::SlowJobs { .. }
        )
    }

    /// The target, if the fault has a target.
    pub(crate) fn target_mut(&mut self) -> Option<&mut Target> {
        match self {
            Self::Crash { target, .. }
            | Self::PowerCut { target, .. }
            | Self::PowerCutInWrite { target, .. }
            | Self::Pause { target, .. }
            | Self::Suspend { target, .. }
            | Self::Isolate { target, .. }
            | Self::LoseOneBesideWitness { target, .. }
            | Self::ClockLeap { target, .. }
            | Self::ClockRate { target, .. }
            | Self::StallDisk { target, .. }
            | Self::SlowDisk { target, .. }
            | Self::FullDisk { target, .. }
            | Self::FailSync { target }
            | Self::Rot { target, .. }
            | Self::LoseWrite { target }
            | Self::WipeDisk { target, .. }
            | Self::OldDisk { target } => Some(target),
            _ => None,
        }
    }

    /// Whether a member may lose durable data by it.
    pub(crate) fn loses_disk(&self) -> bool {
        matches!(
            self,
            Self::WipeDisk { .. }
                | Self::OldDisk { .. }
                | Self::Rot { .. }
                | Self::LoseWrite { .. }
        )
    }
}

/// A membership change; the member that it concerns is chosen when the change is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedChange {
    /// Add a learner.
    AddLearner,
    /// Add a voter with an empty disk. If the `pick` of the fault is odd, the new member adds and
    /// promotes itself, and up to three further faults hit it or the leader meanwhile.
    AddVoter,
    /// Add a witness.
    AddWitness,
    /// Promote a learner to voter.
    Promote,
    /// Demote a voter to learner.
    Demote(Target),
    /// Remove a member.
    Remove(Target),
    /// Add and remove several voters at once, through a joint membership.
    ReplaceVoters,
    /// Change a member's address.
    ChangeAddress(Target),
}

impl fmt::Display for RequestedChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddLearner => write!(f, "a new learner"),
            Self::AddVoter => write!(f, "a new voter"),
            Self::AddWitness => write!(f, "a new witness"),
            Self::Promote => write!(f, "a learner promoted"),
            Self::Demote(target) => write!(f, "{target} demoted to learner"),
            Self::Remove(target) => write!(f, "{target} removed"),
            Self::ReplaceVoters => write!(f, "several members added and removed"),
            Self::ChangeAddress(target) => write!(f, "{target} at a new address"),
        }
    }
}

/// Mutations of the simulated environment (not of the node), each of which a check must detect.
///
/// The numbers are those of the mutations in `docs/contributors/faults.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sabotage {
    /// Syncs do nothing: a power cut loses acknowledged writes.
    DropSyncs,
    /// A restarted member has lost its vote.
    ForgetVote,
    /// A restarted member has lost its term and vote.
    ForgetTerm,
    /// Reads are served without confirming the leadership.
    ReadWithoutBarrier,
    /// A command is occasionally applied twice.
    ApplyTwice,
    /// One member skips an acknowledged command.
    SkipApply,
    /// The log reports a write as durable before it is written.
    AcknowledgeEarly,
    /// A wiped member returns with its old incarnation.
    HideWipe,
    /// An answer to a client is occasionally dropped.
    SwallowAnswer,
    /// The log is purged before the snapshot that replaces it is durable (24).
    PurgeEarly,
    /// A snapshot contains the first version of the sessions and members that the node keeps
    /// beside the machine, not the current one (25).
    SnapshotWithOldSidecar,
    /// A snapshot names the initial members of the cluster (25).
    SnapshotWithoutMembership,
    /// The completion of a write is assigned to a later write that ends at the same index or before
    /// (26).
    CompleteByIndex,
    /// A write is reported as complete when the previous write completes (27).
    CompleteAhead,
    /// Votes also reach a member that they are not addressed to (35).
    Misroute,
    /// A restarted member uses the initial membership of the cluster (16).
    ForgetMembership,
    /// Clocks stop during a suspend, and leases rely on them (22).
    StopClocks,
    /// One clock runs four times slower than the others, and leases rely on all of them.
    HideDrift,
    /// Leaders commit entries that a quorum within one zone holds.
    OneZone,
}

impl Sabotage {
    /// All mutations.
    pub const ALL: &[Self] = &[
        Self::DropSyncs,
        Self::ForgetVote,
        Self::ForgetTerm,
        Self::ReadWithoutBarrier,
        Self::ApplyTwice,
        Self::SkipApply,
        Self::AcknowledgeEarly,
        Self::HideWipe,
        Self::SwallowAnswer,
        Self::PurgeEarly,
        Self::SnapshotWithOldSidecar,
        Self::SnapshotWithoutMembership,
        Self::CompleteByIndex,
        Self::CompleteAhead,
        Self::Misroute,
        Self::ForgetMembership,
        Self::StopClocks,
        Self::HideDrift,
        Self::OneZone,
    ];
}
