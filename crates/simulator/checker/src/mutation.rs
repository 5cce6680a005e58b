//! Mutations: the algorithm with one rule broken. Each of them proves that an invariant can fail,
//! and that the search detects it. The code of the algorithm does not contain them. A mutation is
//! the real step with its input, its effects or the state before and after it altered. Some are
//! faults of the driver instead, and `driver.rs` and `rules.rs` contain them.

mod features;
mod replication;

pub(crate) use replication::writes_only_a_term;

use driftless_raft::{Effects, Input, Moment, Raft};

macro_rules! mutations {
    ($($(#[$cfg:meta])? $mutation:ident: $number:literal, $description:literal;)*) => {
        /// A rule that is broken on purpose.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum Mutation {
            $(#[doc = $description] $(#[$cfg])? $mutation,)*
        }

        impl Mutation {
            /// All mutations.
            pub const ALL: &[Self] = &[$($(#[$cfg])? Self::$mutation,)*];

            /// The number in `docs/contributors/faults.md`. 0 if it is not listed there.
            pub fn number(self) -> u8 {
                match self {
                    $($(#[$cfg])? Self::$mutation => $number,)*
                }
            }

            /// A short description of the fault.
            pub fn description(self) -> &'static str {
                match self {
                    $($(#[$cfg])? Self::$mutation => $description,)*
                }
            }
        }
    };
}

mutations! {
    CommitsOldTerm: 1, "commit counts old-term entries";
    VoteNotDurable: 2, "vote not persisted before reply";
    TermNotDurable: 3, "term not persisted before reply";
    AcknowledgesVolatile: 4, "follower acknowledges before its disk";
    CountsItselfVolatile: 5, "leader counts itself before its disk";
    EmptyAcknowledgesVolatile: 6, "empty append acknowledged before the disk";
    CutsWithoutConflict: 7, "truncation on a stale append";
    AcknowledgesOwnLast: 8, "follower acknowledges its own last index";
    RejectionMatches: 9, "a rejection advances match_index";
    CommitsWithoutMin: 10, "follower commits beyond the last new entry";
    ComparesLengths: 11, "up-to-date by length only";
    VotesTwice: 12, "two votes in a term";
    JointOverUnion: 13, "joint quorum over the union";
    ChangesBeforeOwnTerm: 14, "membership change before an entry of the own term is committed";
    ChangesTwice: 15, "second membership change while one is open";
    KeepsCutMembership: 16, "membership not reverted on truncation";
    CountsLearners: 17, "learner counted";
    CountsRemovedLeader: 18, "removed leader counts itself";
    ReadsAlone: 19, "ReadIndex without a quorum round";
    #[cfg(test)]
    ReadsWhileQuiesced: 19, "a quiesced leader reads without a quorum round";
    ReadsBeforeOwnTerm: 20, "ReadIndex before an entry of the own term is committed";
    ReusesReadId: 21, "reused read ID";
    LeaseWithoutBound: 22, "lease without drift bound";
    LeaseOverTransfer: 22, "lease kept over a transfer";
    LeaseOverPause: 22, "lease kept over a pause";
    PromiseLostInRestart: 22, "lease promise forgotten in a restart";
    DelegateLeads: 22, "lease promised to a follower that sends a snapshot for the leader";
    SnapshotOverNewer: 23, "snapshot over newer state";
    PurgesEarly: 24, "log compacted before the snapshot is durable";
    SnapshotOldMembership: 25, "snapshot with an old membership";
    CompletesByIndex: 26, "completion matched by index";
    CompletesOutOfOrder: 27, "out-of-order completion accepted";
    KeepsOldLinks: 28, "stale acknowledgement after a disk was lost";
    MedianUnsorted: 29, "median of unsorted indexes";
    NeverSendsSnapshot: 36, "snapshot never sent past a compacted log";
    NeverProbesAgain: 36, "no retry after a rejected append";
    AsksBeforeDurable: 37, "RequestVote before its record is durable";
    AppliesVolatile: 38, "apply beyond the locally durable index";
    WitnessGetsUnsynced: 0, "a witness is sent an entry that the leader has not stored yet";
    WitnessGetsUnshared: 0, "a witness is sent an entry that only one data member has stored";
    WitnessGetsLeaving: 0, "a witness is sent an entry that only a leader being removed has stored";
    VotesWithoutMemory: 0, "a member that lost its disk votes at once";
}

/// Takes a step of the algorithm, with or without a mutation. Mutations of the driver have no effect
/// here.
pub fn step(
    mutation: Option<Mutation>,
    raft: &mut Raft,
    moment: Moment,
    input: Input,
    effects: &mut Effects,
) {
    match mutation {
        None => raft.step(moment, input, effects),
        Some(mutation) => {
            if !features::step(mutation, raft, moment, &input, effects) {
                replication::step(mutation, raft, moment, input, effects);
            }
        }
    }
}
