//! The steps that requests wait for, to explain slow requests.

/// The cause of a delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wait {
    /// The node has not got to the request yet.
    #[default]
    Queue,
    /// There is no leader, or it hands over.
    Election,
    /// The log of this member.
    Disk,
    /// Other members: their disks, their processors, or the network.
    Replication,
    /// The state machine of this member.
    Apply,
}

impl Wait {
    /// All causes, in the order of their numbers.
    pub const ALL: [Self; 5] =
        [Self::Queue, Self::Election, Self::Disk, Self::Replication, Self::Apply];
}

/// The step that each kind of request waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// A command.
    pub write: Wait,
    /// A linearizable read.
    pub read: Wait,
}
