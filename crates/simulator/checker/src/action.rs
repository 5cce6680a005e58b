//! The actions of a search: the events that lead from one state of a cluster to the next.

/// An event in a cluster. Members are numbered from 0. Messages and permissions are identified by
/// their position in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// A member starts an election.
    Campaign(usize),
    /// A leader sends a heartbeat.
    Heartbeat(usize),
    /// A leader asks more followers to confirm its reads.
    RetryReads(usize),
    /// A client proposes an entry to a leader.
    Propose(usize),
    /// An operator requests one of the membership changes from a leader that are listed in
    /// [`Rules`](crate::Rules).
    Change(usize, usize),
    /// An operator asks a leader to transfer its leadership to another member.
    Transfer(usize, usize),
    /// A client asks a member for a linearizable read.
    Read(usize),
    /// A member begins to write a snapshot of its applied entries.
    BeginSnapshot(usize),
    /// That snapshot is durable.
    FinishSnapshot(usize),
    /// A member removes the entries that its snapshot covers from its log.
    Compact(usize),
    /// A leader uses one of its permissions to send entries to a follower.
    SendEntries(usize, usize, usize),
    /// A member applies its next committed entry, or loads a snapshot.
    Apply(usize),
    /// The oldest write in flight of a member is durable.
    Sync(usize),
    /// A member crashes after this number of its writes in flight are durable, and restarts.
    Crash(usize, usize),
    /// A member loses its disk and restarts with an empty disk.
    LoseDisk(usize),
    /// Time passes: one of the clock steps in [`Rules`](crate::Rules).
    AdvanceClocks(usize),
    /// A message arrives.
    Deliver(usize),
    /// A message arrives, and will arrive again.
    DeliverAgain(usize),
}

impl Action {
    /// The name of the action in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Campaign(_) => "campaign",
            Self::Heartbeat(_) => "heartbeat",
            Self::RetryReads(_) => "retry reads",
            Self::Propose(_) => "propose",
            Self::Change(..) => "change",
            Self::Transfer(..) => "transfer",
            Self::Read(_) => "read",
            Self::BeginSnapshot(_) => "begin snapshot",
            Self::FinishSnapshot(_) => "finish snapshot",
            Self::Compact(_) => "compact",
            Self::SendEntries(..) => "send entries",
            Self::Apply(_) => "apply",
            Self::Sync(_) => "sync",
            Self::Crash(..) => "crash",
            Self::LoseDisk(_) => "lose disk",
            Self::AdvanceClocks(_) => "advance clocks",
            Self::Deliver(_) => "deliver",
            Self::DeliverAgain(_) => "deliver again",
        }
    }

    /// The member that the action concerns, if it concerns a single member.
    pub fn member(self) -> Option<usize> {
        match self {
            Self::Campaign(id)
            | Self::Heartbeat(id)
            | Self::RetryReads(id)
            | Self::Propose(id)
            | Self::Change(id, _)
            | Self::Transfer(id, _)
            | Self::Read(id)
            | Self::BeginSnapshot(id)
            | Self::FinishSnapshot(id)
            | Self::Compact(id)
            | Self::SendEntries(id, ..)
            | Self::Apply(id)
            | Self::Sync(id)
            | Self::Crash(id, _)
            | Self::LoseDisk(id) => Some(id),
            Self::AdvanceClocks(_) | Self::Deliver(_) | Self::DeliverAgain(_) => None,
        }
    }
}
