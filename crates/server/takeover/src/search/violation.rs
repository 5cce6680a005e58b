//! The invariants that a step of the model can violate.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// A leader or a donor lacks a committed write, or a second successor commits another one.
    LostWrite,
    /// Two members win in one term.
    TwoLeaders,
    /// A log continues with entries of another log.
    MixedLogs,
    /// A member votes for another history, or leaves its own for one that has no majority.
    MixedHistories,
    /// etcd is locked out, although Driftless cannot reach a majority.
    FencedWithoutPath,
    /// A member with an intact disk joins a cluster with a second data directory, which that refuses.
    SecondDirectory,
    /// The commands in the messages do not lead to Driftless.
    NoWayToDriftless,
    /// The commands in the messages do not lead back to etcd.
    NoWayToEtcd,
    /// Not a violation: one of the excluded cases.
    Excluded,
}
