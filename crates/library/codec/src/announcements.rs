//! What members tell each other about their own state.

use driftless_raft::Index;

/// How well a member would lead. A member that announces nothing has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fitness {
    /// Whether its disk or its state machine has a problem.
    pub is_unfit: bool,
    /// Its election rank.
    pub rank: u32,
}

/// A message about the last entry of the leader's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyProbe {
    /// The leader asks whether the receiver has applied this entry.
    Question(Index),
    /// The sender has applied this entry, and can lead. Other members do not reply.
    Confirmation(Index),
}

/// The place of a member in the queue for saving snapshots. Lower claims are ahead, and then lower member IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SnapshotClaim {
    /// The member saves a snapshot.
    Saving,
    /// The member waits, and its newest snapshot ends with this entry.
    Waiting(Index),
    /// The member neither saves nor waits.
    None,
}
