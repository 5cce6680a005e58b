//! The properties that a search checks, and how it reports that one does not hold.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// A property that holds in every state and every step of the algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Invariant {
    /// A term has at most one leader (§5.2).
    ElectionSafety,
    /// Logs that contain the same entry are equal up to it (§5.3).
    LogMatching,
    /// A leader holds every entry that was committed in an earlier term (§5.4).
    LeaderCompleteness,
    /// No two members commit different entries at one index (§5.4.3).
    StateMachineSafety,
    /// A committed entry is durable on a quorum.
    CommittedIsDurable,
    /// A member applies only entries that are durable on its own disk.
    AppliedIsDurable,
    /// An entry that a leader considers durable on a follower is durable there.
    AcknowledgedIsDurable,
    /// A vote, a new term or an acknowledgement is durable when it is sent.
    PromiseIsDurable,
    /// A member does not return to a term that is lower than a term in which it made a promise.
    PromiseSurvivesCrash,
    /// A member votes for one candidate in a term.
    OneVotePerTerm,
    /// Term and commit index on disk never decrease, and the vote never changes within a term.
    HardStateMonotonic,
    /// Every member uses the newest membership in its log, committed or not.
    MembershipInForce,
    /// A log holds at most one membership that is not committed.
    OneMembershipOpen,
    /// A snapshot covers only committed entries.
    SnapshotIsCommitted,
    /// A durable snapshot covers the entries that were removed from a log.
    CompactedIsInSnapshot,
    /// A read includes all entries that were committed when the client requested it.
    ReadIsFresh,
    /// At most one member holds a lease.
    OneLease,
    /// A witness is never elected.
    WitnessNeverLeads,
    /// At least one data member stores the last entry of each witness.
    WitnessHoldsNothingAlone,
    /// All data members store the last entry of each witness, as long as none of them is down.
    WitnessInSync,
    /// No assertion of the algorithm fails, and it never panics.
    NoPanic,
}

impl Invariant {
    /// The invariants that fail only if a committed entry is lost. The others fail earlier. A
    /// search that checks only these (see [`Rules::only`](crate::Rules::only)) continues until data
    /// is lost.
    pub const DATA_LOSS: [Self; 2] = [Self::LeaderCompleteness, Self::StateMachineSafety];
}

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{invariant:?}: {details}")]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// The members and entries concerned.
    pub details: String,
}

/// The result of a check.
pub(crate) type Check = Result<(), Violation>;

/// Returns a violation of an invariant, with formatted details, unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $invariant:ident, $($details:tt)+) => {
        if !$condition {
            return Err($crate::violation::Violation {
                invariant: $crate::violation::Invariant::$invariant,
                details: format!($($details)+),
            });
        }
    };
}
pub(crate) use ensure;

/// Reports a panic of the algorithm as a violation, where panics unwind. On targets where a
/// panic aborts, such as `wasm32-unknown-unknown`, it ends the program.
pub(crate) fn catch<T>(action: impl FnOnce() -> Result<T, Violation>) -> Result<T, Violation> {
    catch_unwind(AssertUnwindSafe(action)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().map(ToString::to_string);
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        Err(Violation { invariant: Invariant::NoPanic, details: text.unwrap_or_default() })
    })
}
