//! The faults and situations that a run counts, so that no check passes only because the situation
//! that it checks never occurred.

/// The campaigns that fail if a situation never occurs in them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Required {
    OnMembers,
    OnHosts,
    Never,
}

macro_rules! situations {
    ($($name:ident: $text:literal, $required:ident;)*) => {
        /// A fault or situation that is counted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Situation {
            $(#[doc = $text] $name,)*
        }

        impl Situation {
            /// All of them, in the order of the report.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The description of this situation.
            pub fn text(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            pub(crate) fn required(self) -> Required {
                match self { $(Self::$name => Required::$required,)* }
            }
        }
    };
}

situations! {
    Crash: "fault: a process was killed (its page cache survived)", OnMembers;
    PowerCut: "fault: a member lost power", OnMembers;
    LostBesideWitness: "fault: one data member lost power beside another and a witness", OnMembers;
    CrashInWrite: "fault: a member crashed between two disk operations", OnMembers;
    PowerCutOfAll: "fault: all members lost power at once", OnMembers;
    Restart: "fault: a member restarted", OnMembers;
    Pause: "fault: a process was paused", OnMembers;
    LongPause: "fault: a process was paused for longer than several elections", OnMembers;
    Suspended: "fault: a machine was suspended, and its timers stopped", OnMembers;
    SuspendedWithLease: "fault: a leader's machine was suspended while it held a lease", OnMembers;
    ResumedDeposed: "a suspended leader resumed after another one was elected", OnMembers;
    LinkBroken: "fault: a connection broke and lost frames in flight", OnMembers;
    Partition: "fault: the network was partitioned", OnMembers;
    LeaderIsolated: "fault: a leader was cut off", OnMembers;
    OneWayCut: "fault: one direction between two members was cut", OnMembers;
    PairCut: "fault: two members could not reach each other, all others could", OnMembers;
    SlowNetwork: "fault: the network was slow and broke connections", OnMembers;
    ClockLeap: "fault: a clock jumped ahead", OnMembers;
    ClockRate: "fault: a clock ran fast or slow", OnMembers;
    SlowDisk: "fault: a disk was slow", OnMembers;
    StalledDisk: "fault: a disk was stalled", OnMembers;
    FullDisk: "fault: a disk was full", OnMembers;
    FullDiskOfAll: "fault: all disks were full at once", OnMembers;
    FailedSync: "fault: a sync failed", OnMembers;
    WipedDisk: "fault: a disk was wiped", OnMembers;
    Rot: "fault: a byte of a file was corrupted", OnMembers;
    RotEntries: "fault: entries were corrupted on all disks, each on one of them", OnMembers;
    LostWrite: "fault: a disk lost a write that it had reported as done", OnMembers;
    DamageDetected: "a member detected that its disk was damaged, and got a new one", OnMembers;
    EntriesRepaired: "a member repaired damaged entries with copies from other members", OnMembers;
    TornWrite: "fault: a power cut tore or dropped unsynced writes", OnMembers;
    LateFrame: "a frame of an old connection arrived after a newer one was up", OnMembers;
    RepeatedFrame: "a frame of a breaking connection arrived twice", OnMembers;
    FrameLost: "a frame was lost with its connection", OnMembers;
    Election: "a leader was elected", OnMembers;
    ElectionUnderLoad: "a leader was elected while requests were open", OnMembers;
    SurvivedOneLoss: "a data member and a witness continued without the other data member", OnMembers;
    SplitTerm: "a term passed without a leader", OnMembers;
    Quiesced: "an idle group was quiesced", OnMembers;
    FollowerTruncated: "a log truncated conflicting entries", OnMembers;
    SnapshotSaved: "a member saved a snapshot", OnMembers;
    SnapshotInstalled: "a follower behind the leader's log installed a snapshot", OnMembers;
    SnapshotDelegated: "a follower sent a snapshot on behalf of the leader", OnMembers;
    DelegateFailed: "a follower failed to send a snapshot, and the leader sent it", OnMembers;
    SnapshotLoadedAtStart: "a member started from its snapshot", OnMembers;
    Compacted: "a log was compacted", OnMembers;
    SpaceReserved: "a node asked its log to reserve space for new entries", OnMembers;
    LogRead: "entries were read back from the log", OnMembers;
    CrashBetweenWriteAndSync: "a member crashed between a write and its sync", OnMembers;
    RecordSurvivedUnsynced: "a record that was never acknowledged survived a crash", OnMembers;
    RecordLost: "a record that was never acknowledged was lost in a crash", OnMembers;
    DuplicateSuppressed: "a command that was received twice was applied once", OnMembers;
    LeaseRead: "a leader answered a read by its lease", OnMembers;
    DifferentLeases: "a member was started with lease settings that differ from its peers'", OnMembers;
    LeaseExpired: "a read reached a leader whose lease had expired", OnMembers;
    FollowerRead: "a follower served a linearizable read", OnMembers;
    Forwarded: "a follower forwarded a client's command, which was applied", OnMembers;
    UnknownOutcome: "a client never learnt the outcome of its command", OnMembers;
    RefusedCleanly: "a request was refused and had no effect", OnMembers;
    RefusedBusy: "a request was refused because too much was in flight", Never;
    ElectedOnFullDisk: "a leader was elected whose disk was full", OnMembers;
    ReadOnFullDisk: "a member whose disk was full served a linearizable read", OnMembers;
    SpaceFreed: "compaction freed space on a full disk", OnMembers;
    RefusedDiskFull: "a command was refused because the disk was full", OnMembers;
    FreedOnFullDisk: "a command that frees space was applied while the disk was full", OnMembers;
    HandedOverFullDisk: "a leader whose disk was full handed over to a member with space", Never;
    LostDiskRefused: "peers refused a member that had lost its disk or had an old copy of it", OnMembers;
    OldDisk: "fault: an old copy of a disk was restored", OnMembers;
    OldDiskRefused: "a connection was refused because of an old copy of a disk", OnMembers;
    CallerRefused: "a connection was refused for another reason", Never;
    Replaced: "a member with a lost disk was started as a replacement", OnMembers;
    Readmitted: "a member with a new disk was re-admitted as a learner", OnMembers;
    PromotedAgain: "... and promoted to voter again", OnMembers;
    ReadmittedByOperator: "the operator re-admitted or promoted such a member", OnMembers;
    LearnerAdded: "a learner was added", OnMembers;
    VoterAdded: "a voter with an empty disk was added", OnMembers;
    WitnessAdded: "a witness was added", OnMembers;
    Promoted: "a learner was promoted", OnMembers;
    Demoted: "a voter was demoted", OnMembers;
    Removed: "a member was removed", OnMembers;
    LeaderRemoved: "the current leader was removed", OnMembers;
    VotersReplaced: "several members were added and removed in one change", OnMembers;
    AddressChanged: "a member's address changed while it ran", OnMembers;
    RestartedAtNewAddress: "a member was restarted at another address", OnMembers;
    AddressCommitted: "the new address of a member was committed", OnMembers;
    QuorumLost: "fault: a quorum was lost for good, and the group recovered from one survivor", OnMembers;
    LostMemberRefused: "a lost member returned after that recovery and was refused", OnMembers;
    VotersRestored: "... and the group had three voters again after that recovery", OnMembers;
    Joint: "a joint membership was committed", OnMembers;
    MembershipTruncated: "a membership in force was truncated, and the previous one restored", OnMembers;
    ChangedByFollower: "a membership change was requested from a follower and done", OnMembers;
    ChangeRefused: "a membership change was refused", OnMembers;
    RefusedQuorum: "a membership change was refused because too few of its voters were up", OnMembers;
    ChangeNotDone: "a membership change failed for lack of a leader or of disk space", OnMembers;
    ChangeUnknown: "the outcome of a membership change was not known in time", OnMembers;
    RemovedMemberStopped: "a removed member learnt of it and stopped", OnMembers;
    RemovedRefused: "a connection was refused because the caller was removed", OnMembers;
    Transferred: "leadership was transferred on request", OnMembers;
    TransferFailed: "a leadership transfer timed out", OnMembers;
    TransferRefused: "a leadership transfer was refused", OnMembers;
    FinalChange: "the membership was changed after all faults had ended", OnMembers;
    StoppedByLog: "a node stopped itself because its disk failed", OnMembers;
    Acknowledged: "a command was acknowledged", OnMembers;
    ReadServed: "a linearizable read was served", OnMembers;
    LeaderReplied: "the application on the leader replied to a member", Never;
    GroupCommit: "several records shared one sync", OnMembers;
    WholeClusterDown: "all members were down at once", Never;
    JoinedAsVoter: "a new member that adds itself became a voter", Never;
    RestartedBeforeJoin: "... restarted before it was added", Never;
    RestartedAsLearner: "... restarted as a learner", Never;
    JoinRedirected: "... needed new addresses, because all members that it had found were gone", Never;
    DistantFrame: "a frame travelled between members that are 30 to 150 ms apart", Never;
    NarrowLink: "a frame waited for a narrow link for longer than a heartbeat interval", Never;
    PacketLost: "fault: a packet was lost, and its stream stalled", Never;
    LongStall: "... for longer than an election timeout", Never;
    GroupCreated: "a group was created", OnHosts;
    GroupMoved: "a group was moved", OnHosts;
    GroupDeleted: "a group was deleted", OnHosts;
    MachineFailed: "fault: a state machine failed, and its host continued", OnHosts;
    MemberReadmitted: "a group re-admitted the member of a host with a new disk", OnHosts;
    SharedSync: "records of several groups shared one sync", OnHosts;
    WaitedForSpace: "a task of a host's log waited for disk space", OnHosts;
    SegmentRecycled: "a host recycled a segment", OnHosts;
    EntriesRewritten: "a member without a snapshot kept an old segment", OnHosts;
    LeadersSpread: "the leaders spread again after a host had returned", OnHosts;
    StreamServed: "a host passed a stream of a client to its member", OnHosts;
    StreamRedirected: "a host redirected a client to other hosts", OnHosts;
    StreamBlocked: "a stream waited for credit", OnHosts;
    AddressRetired: "the only address that a client was given had ceased to work", OnHosts;
    BackupRestored: "a backup of all groups was restored", OnHosts;
    BackupFailedOver: "a host could not supply a group to a backup", OnHosts;
    HostsRecovered: "the disks of some hosts were recovered and restored", OnHosts;
    GroupRecovered: "a group without a majority was recovered", OnHosts;
    GroupPlaced: "the hosts of a new group were chosen", OnHosts;
    PlannedMoveEnded: "a drain or rebalancing moved a group", OnHosts;
    HostRemoved: "a host was drained and removed", OnHosts;
    OldLearnerStopped: "a move waited for a host with an older application", OnHosts;
    OldHostsStayedOut: "old hosts resumed no group beside restored hosts", OnHosts;
    OldHostsServed: "old hosts with a majority served beside restored hosts", OnHosts;
    GroupImported: "restored hosts imported a group", OnHosts;
    CopyRecovered: "hosts recovered a group from copies of their disks", OnHosts;
    ServedUnderFaults: "a group had to serve while faults lasted, and did so in time", Never;
    Forgiven: "a check was left out after a missed deadline", Never;
    ProbeServed: "a request was served under lasting faults", Never;
}
