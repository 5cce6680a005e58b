//! The reasons why the node of a leader does not pass a change of members to the algorithm.

use driftless_raft::{ChangeRefusal, Index};

/// A reason that the algorithm cannot know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeObstacle {
    /// The leader has not applied the last change. It knows of a removal only once that is applied.
    LastChangeNotApplied,
    /// The leader's state has diverged, so it would not send the snapshot that a new voter may need.
    StateDiverged,
    /// The change adds a member that was removed.
    AddsRemovedMember,
    /// The change would replace a re-admitted disk by one that has not called this leader. It may be a late repeat of
    /// an earlier re-admission, after which the members would refuse the present disk and accept a lost one.
    DiskHasNotCalled,
    /// The log does not name the initial members yet.
    FoundersNotInLog,
    /// A learner has nothing to store, so its disk may hang unnoticed (`disk_probes.rs`).
    LearnerIsIdle,
    /// No quorum of the resulting voters has answered since the request (`confirmation.rs`), or a learner has not
    /// stored its probe.
    AwaitsAnswers,
}

impl ChangeObstacle {
    /// Returns a refusal after which the requester repeats the change.
    /// `last_change` is the index of the membership in effect.
    pub(crate) fn refusal(self, last_change: Index) -> ChangeRefusal {
        match self {
            Self::LastChangeNotApplied
            | Self::StateDiverged
            | Self::AddsRemovedMember
            | Self::DiskHasNotCalled
            | Self::FoundersNotInLog => ChangeRefusal::ChangeOpen { at: last_change },
            Self::LearnerIsIdle | Self::AwaitsAnswers => ChangeRefusal::AwaitsAnswers,
        }
    }
}
