//! Counts the faults and situations that occurred in a run, so that no check passes only
//! because the situation that it checks never occurred.

use std::fmt;

const DISTANT_SITUATIONS: [&str; 4] = [
    "a frame travelled between members that are 30 to 150 ms apart",
    "a frame waited for a narrow link for longer than a heartbeat interval",
    "fault: a packet was lost, and its stream stalled",
    "... for longer than an election timeout",
];

pub(crate) const JOINING_SITUATIONS: [&str; 4] = [
    "a new member that adds itself became a voter",
    "... restarted before it was added",
    "... restarted as a learner",
    "... needed new addresses, because all members that it had found were gone",
];

/// A situation that only hosts have: an index into [`HOST_SITUATIONS`].
#[derive(Clone, Copy)]
pub(crate) enum HostSituation {
    GroupCreated,
    GroupMoved,
    GroupDeleted,
    MachineFailed,
    MemberReadmitted,
    SharedSync,
    WaitedForSpace,
    SegmentRecycled,
    EntriesRewritten,
    LeadersSpread,
    StreamServed,
    StreamRedirected,
    StreamBlocked,
    AddressRetired,
    BackupRestored,
    BackupFailedOver,
    HostsRecovered,
    GroupRecovered,
    GroupPlaced,
    PlannedMoveEnded,
    HostRemoved,
    OldLearnerStopped,
    OldHostsStayedOut,
    OldHostsServed,
    GroupImported,
    CopyRecovered,
}

const HOST_SITUATIONS: [&str; 26] = [
    "a group was created",
    "a group was moved",
    "a group was deleted",
    "fault: a state machine failed, and its host continued",
    "a group re-admitted the member of a host with a new disk",
    "records of several groups shared one sync",
    "a task of a host's log waited for disk space",
    "a host recycled a segment",
    "a member without a snapshot kept an old segment",
    "the leaders spread again after a host had returned",
    "a host passed a stream of a client to its member",
    "a host redirected a client to other hosts",
    "a stream waited for credit",
    "the only address that a client was given had ceased to work",
    "a backup of all groups was restored",
    "a host could not supply a group to a backup",
    "the disks of some hosts were recovered and restored",
    "a group without a majority was recovered",
    "the hosts of a new group were chosen",
    "a drain or rebalancing moved a group",
    "a host was drained and removed",
    "a move waited for a host with an older application",
    "old hosts resumed no group beside restored hosts",
    "old hosts with a majority served beside restored hosts",
    "restored hosts imported a group",
    "hosts recovered a group from copies of their disks",
];

macro_rules! situations {
    ($($(#[$doc:meta])* $name:ident: $text:literal, $need:ident;)*) => {
        /// A fault or situation that is counted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Situation {
            $($(#[$doc])* #[doc = $text] $name,)*
        }

        impl Situation {
            /// All of them, in the order of the report.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The description of this situation.
            pub fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Whether a campaign fails if this situation never occurs in it.
            pub fn is_required(self) -> bool {
                match self { $(Self::$name => $need,)* }
            }
        }
    };
}

#[allow(non_upper_case_globals)]
const required: bool = true;
#[allow(non_upper_case_globals)]
const optional: bool = false;

situations! {
    Crash: "fault: a process was killed (its page cache survived)", required;
    PowerCut: "fault: a member lost power", required;
    LostBesideWitness: "fault: one data member lost power beside another and a witness", required;
    CrashInWrite: "fault: a member crashed between two disk operations", required;
    PowerCutOfAll: "fault: all members lost power at once", required;
    Restart: "fault: a member restarted", required;
    Pause: "fault: a process was paused", required;
    LongPause: "fault: a process was paused for longer than several elections", required;
    Suspended: "fault: a machine was suspended, and its timers stopped", required;
    SuspendedWithLease: "fault: a leader's machine was suspended while it held a lease", required;
    ResumedDeposed: "a suspended leader resumed after another one was elected", required;
    LinkBroken: "fault: a connection broke and lost frames in flight", required;
    Partition: "fault: the network was partitioned", required;
    LeaderIsolated: "fault: a leader was cut off", required;
    OneWayCut: "fault: one direction between two members was cut", required;
    PairCut: "fault: two members could not reach each other, all others could", required;
    SlowNetwork: "fault: the network was slow and broke connections", required;
    ClockLeap: "fault: a clock jumped ahead", required;
    ClockRate: "fault: a clock ran fast or slow", required;
    SlowDisk: "fault: a disk was slow", required;
    StalledDisk: "fault: a disk was stalled", required;
    FullDisk: "fault: a disk was full", required;
    FullDiskOfAll: "fault: all disks were full at once", required;
    FailedSync: "fault: a sync failed", required;
    WipedDisk: "fault: a disk was wiped", required;
    Rot: "fault: a byte of a file was corrupted", required;
    RotEntries: "fault: entries were corrupted on all disks, each on one of them", required;
    LostWrite: "fault: a disk lost a write that it had reported as done", required;
    DamageDetected: "a member detected that its disk was damaged, and got a new one", required;
    EntriesRepaired: "a member repaired damaged entries with copies from other members", required;
    TornWrite: "fault: a power cut tore or dropped unsynced writes", required;
    LateFrame: "a frame of an old connection arrived after a newer one was up", required;
    RepeatedFrame: "a frame of a breaking connection arrived twice", required;
    FrameLost: "a frame was lost with its connection", required;
    Election: "a leader was elected", required;
    ElectionUnderLoad: "a leader was elected while requests were open", required;
    SurvivedOneLoss: "a data member and a witness continued without the other data member", required;
    SplitTerm: "a term passed without a leader", required;
    Quiesced: "an idle group was quiesced", required;
    FollowerTruncated: "a log truncated conflicting entries", required;
    SnapshotSaved: "a member saved a snapshot", required;
    SnapshotInstalled: "a follower behind the leader's log installed a snapshot", required;
    SnapshotDelegated: "a follower sent a snapshot on behalf of the leader", required;
    DelegateFailed: "a follower failed to send a snapshot, and the leader sent it", required;
    SnapshotLoadedAtStart: "a member started from its snapshot", required;
    Compacted: "a log was compacted", required;
    SpaceReserved: "a node asked its log to reserve space for new entries", required;
    LogRead: "entries were read back from the log", required;
    CrashBetweenWriteAndSync: "a member crashed between a write and its sync", required;
    RecordSurvivedUnsynced: "a record that was never acknowledged survived a crash", required;
    RecordLost: "a record that was never acknowledged was lost in a crash", required;
    DuplicateSuppressed: "a command that was received twice was applied once", required;
    LeaseRead: "a leader answered a read by its lease", required;
    DifferentLeases: "a member was started with lease settings that differ from its peers'", required;
    LeaseExpired: "a read reached a leader whose lease had expired", required;
    FollowerRead: "a follower served a linearizable read", required;
    Forwarded: "a follower forwarded a client's command, which was applied", required;
    UnknownOutcome: "a client never learnt the outcome of its command", required;
    RefusedCleanly: "a request was refused and had no effect", required;
    RefusedBusy: "a request was refused because too much was in flight", optional;
    ElectedOnFullDisk: "a leader was elected whose disk was full", required;
    ReadOnFullDisk: "a member whose disk was full served a linearizable read", required;
    SpaceFreed: "compaction freed space on a full disk", required;
    RefusedDiskFull: "a command was refused because the disk was full", required;
    FreedOnFullDisk: "a command that frees space was applied while the disk was full", required;
    HandedOverFullDisk: "a leader whose disk was full handed over to a member with space", optional;
    LostDiskRefused: "peers refused a member that had lost its disk or had an old copy of it", required;
    OldDisk: "fault: an old copy of a disk was restored", required;
    OldDiskRefused: "a connection was refused because of an old copy of a disk", required;
    CallerRefused: "a connection was refused for another reason", optional;
    Replaced: "a member with a lost disk was started as a replacement", required;
    Readmitted: "a member with a new disk was re-admitted as a learner", required;
    PromotedAgain: "... and promoted to voter again", required;
    ReadmittedByOperator: "the operator re-admitted or promoted such a member", required;
    LearnerAdded: "a learner was added", required;
    VoterAdded: "a voter with an empty disk was added", required;
    WitnessAdded: "a witness was added", required;
    Promoted: "a learner was promoted", required;
    Demoted: "a voter was demoted", required;
    Removed: "a member was removed", required;
    LeaderRemoved: "the current leader was removed", required;
    VotersReplaced: "several members were added and removed in one change", required;
    AddressChanged: "a member's address changed while it ran", required;
    RestartedAtNewAddress: "a member was restarted at another address", required;
    AddressCommitted: "the new address of a member was committed", required;
    QuorumLost: "fault: a quorum was lost for good, and the group recovered from one survivor", required;
    LostMemberRefused: "a lost member returned after that recovery and was refused", required;
    VotersRestored: "... and the group had three voters again after that recovery", required;
    Joint: "a joint membership was committed", required;
    MembershipTruncated: "a membership in force was truncated, and the previous one restored", required;
    ChangedByFollower: "a membership change was requested from a follower and done", required;
    ChangeRefused: "a membership change was refused", required;
    RefusedQuorum: "a membership change was refused because too few of its voters were up", required;
    ChangeNotDone: "a membership change failed for lack of a leader or of disk space", required;
    ChangeUnknown: "the outcome of a membership change was not known in time", required;
    RemovedMemberStopped: "a removed member learnt of it and stopped", required;
    RemovedRefused: "a connection was refused because the caller was removed", required;
    Transferred: "leadership was transferred on request", required;
    TransferFailed: "a leadership transfer timed out", required;
    TransferRefused: "a leadership transfer was refused", required;
    FinalChange: "the membership was changed after all faults had ended", required;
    StoppedByLog: "a node stopped itself because its disk failed", required;
    Acknowledged: "a command was acknowledged", required;
    ReadServed: "a linearizable read was served", required;
    LeaderReplied: "the application on the leader replied to a member", optional;
    GroupCommit: "several records shared one sync", required;
    WholeClusterDown: "all members were down at once", optional;
}

/// The number of occurrences of each situation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunReport {
    counts: Vec<u64>,
    pub(crate) distant_counts: [u64; DISTANT_SITUATIONS.len()],
    pub(crate) joining_counts: [u64; JOINING_SITUATIONS.len()],
    pub(crate) host_counts: [u64; HOST_SITUATIONS.len()],
    pub(crate) served_probes: u64,
    /// Number of simulations.
    pub worlds: u64,
    /// Number of events in them.
    pub events: u64,
    /// Virtual time in them, in microseconds.
    pub virtual_us: u64,
    /// Client operations whose histories were checked.
    pub operations: u64,
}

impl Default for RunReport {
    fn default() -> Self {
        let counts = vec![0; Situation::ALL.len()];
        Self {
            counts,
            distant_counts: Default::default(),
            joining_counts: Default::default(),
            host_counts: Default::default(),
            served_probes: 0,
            worlds: 0,
            events: 0,
            virtual_us: 0,
            operations: 0,
        }
    }
}

impl RunReport {
    /// For one simulation that is about to begin.
    pub(crate) fn of_one_world() -> Self {
        Self { worlds: 1, ..Self::default() }
    }

    /// Counts one occurrence.
    pub fn count(&mut self, situation: Situation) {
        self.counts[situation as usize] += 1;
    }

    /// The number of occurrences.
    pub fn of(&self, situation: Situation) -> u64 {
        self.counts[situation as usize]
    }

    /// The situations of [distant members](crate::Distance), and the number of occurrences of each.
    pub fn of_distance(&self) -> impl Iterator<Item = (&'static str, u64)> {
        DISTANT_SITUATIONS.into_iter().zip(self.distant_counts)
    }

    /// The situations of new members that add themselves, and the number of occurrences of each.
    pub fn of_joining(&self) -> impl Iterator<Item = (&'static str, u64)> {
        JOINING_SITUATIONS.into_iter().zip(self.joining_counts)
    }

    /// How often lost packets have stalled a connection for longer than an election timeout.
    pub(crate) fn long_stalls(&self) -> u64 {
        let [.., count] = self.distant_counts;
        count
    }

    pub(crate) fn of_hosts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        HOST_SITUATIONS.into_iter().zip(self.host_counts)
    }

    /// Adds the counts of another report.
    pub fn add(&mut self, other: &Self) {
        for (mine, theirs) in self.counts.iter_mut().zip(&other.counts) {
            *mine += theirs;
        }
        for (mine, theirs) in self.distant_counts.iter_mut().zip(other.distant_counts) {
            *mine += theirs;
        }
        for (mine, theirs) in self.joining_counts.iter_mut().zip(other.joining_counts) {
            *mine += theirs;
        }
        for (mine, theirs) in self.host_counts.iter_mut().zip(other.host_counts) {
            *mine += theirs;
        }
        self.served_probes += other.served_probes;
        self.worlds += other.worlds;
        self.events += other.events;
        self.virtual_us += other.virtual_us;
        self.operations += other.operations;
    }

    /// The required situations that never occurred.
    pub fn missing(&self) -> Vec<Situation> {
        let never = |situation: &Situation| situation.is_required() && self.of(*situation) == 0;
        Situation::ALL.iter().copied().filter(never).collect()
    }

    /// The situations of hosts that never occurred.
    #[doc(hidden)]
    pub fn missing_on_hosts(&self) -> Vec<&'static str> {
        self.of_hosts().filter(|(_, count)| *count == 0).map(|(text, _)| text).collect()
    }
}

impl fmt::Display for RunReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show_all = !f.alternate();
        writeln!(
            f,
            "{} simulations, {} events, {} s of virtual time, {} client operations",
            self.worlds,
            self.events,
            self.virtual_us / 1_000_000,
            self.operations
        )?;
        // `{:#}` omits situations that did not occur.
        let is_shown = |situation: &&Situation| show_all || self.of(**situation) > 0;
        for situation in Situation::ALL.iter().filter(is_shown) {
            writeln!(f, "{:>12}  {}", self.of(*situation), situation.text())?;
        }
        let in_outages = [("a request was served under lasting faults", self.served_probes)];
        let further =
            self.of_joining().chain(self.of_distance()).chain(self.of_hosts()).chain(in_outages);
        for (text, count) in further.filter(|(_, count)| *count > 0) {
            writeln!(f, "{count:>12}  {text}")?;
        }
        Ok(())
    }
}
