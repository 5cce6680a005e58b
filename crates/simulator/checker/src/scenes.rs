//! The initial states of searches. For each mutation, there is a state in which a search finds it
//! within a second.

pub(crate) mod lost_disks;
pub(crate) mod membership;
#[cfg(test)]
pub(crate) mod nodes;
pub(crate) mod reads;
pub(crate) mod replication;
pub(crate) mod snapshots;

use crate::bounds::Bounds;
use crate::mutation::Mutation;
use crate::state::State;
use membership::{remove, with_changes};

impl Mutation {
    /// A small cluster with this mutation, in which a search finds what it violates. The two
    /// mutations with number 36 violate nothing there: no snapshot is ever installed.
    pub fn scene(self) -> State {
        let elections = |term_max, elections| Bounds { term_max, elections, ..Bounds::NOTHING };
        let one = elections(1, 1);
        let state = match self {
            Self::CommitsOldTerm => replication::figure_8(elections(5, 2)),
            Self::TermNotDurable => {
                let bounds = Bounds { heartbeats: 2, crashes: 1, ..elections(3, 0) };
                replication::leader_unknown(bounds)
            }
            Self::VoteNotDurable | Self::AsksBeforeDurable => {
                replication::empty_disks(Bounds { crashes: 1, ..one })
            }
            Self::AcknowledgesVolatile
            | Self::CountsItselfVolatile
            | Self::MedianUnsorted
            | Self::AppliesVolatile => replication::empty_disks(one),
            Self::EmptyAcknowledgesVolatile => {
                replication::empty_disks(Bounds { heartbeats: 1, ..one })
            }
            Self::CutsWithoutConflict => {
                replication::empty_disks(Bounds { proposals: 1, redeliveries: 1, ..one })
            }
            Self::CompletesOutOfOrder => replication::empty_disks(Bounds { proposals: 1, ..one }),
            Self::VotesTwice => replication::empty_disks(elections(1, 2)),
            Self::AcknowledgesOwnLast | Self::ComparesLengths | Self::CompletesByIndex => {
                replication::diverged_logs(elections(4, 2))
            }
            Self::RejectionMatches => replication::diverged_logs(elections(3, 1)),
            Self::CommitsWithoutMin => {
                replication::diverged_logs(Bounds { heartbeats: 1, ..elections(3, 1) })
            }
            Self::JointOverUnion => membership::partitioned_joint(),
            Self::ChangesBeforeOwnTerm => membership::change_not_replicated(),
            Self::ChangesTwice => {
                let bounds = Bounds { changes: 2, ..elections(2, 1) };
                with_changes(3, 0, bounds, &[&[remove(3)], &[remove(2)]])
            }
            Self::KeepsCutMembership => {
                with_changes(3, 0, Bounds { changes: 1, ..elections(2, 1) }, &[&[remove(3)]])
            }
            Self::CountsRemovedLeader => {
                with_changes(3, 0, Bounds { changes: 1, ..elections(2, 1) }, &[&[remove(1)]])
            }
            Self::CountsLearners => membership::learner_joins(),
            Self::WitnessGetsUnsynced => {
                membership::with_witness(Bounds { proposals: 1, ..elections(1, 0) }, &[])
            }
            Self::WitnessGetsUnshared => membership::with_witness_in_sync(),
            Self::WitnessGetsLeaving => {
                let bounds = Bounds { changes: 1, ..elections(1, 0) };
                membership::with_witness(bounds, &[&[remove(1)]])
            }
            Self::ReadsAlone => reads::by_quorum(reads::BOUNDS),
            #[cfg(test)]
            Self::ReadsWhileQuiesced => {
                nodes::leader_cut_off(Bounds { reads: 1, ..nodes::FAILOVER }, nodes::rules())
            }
            Self::ReadsBeforeOwnTerm => reads::commit_known_to_leader_only(),
            Self::ReusesReadId => reads::two_connected(),
            Self::LeaseWithoutBound => reads::by_lease(Bounds { clock_steps: 2, ..reads::BOUNDS }),
            Self::LeaseOverTransfer => {
                reads::by_lease(Bounds { transfers: 1, elections: 0, ..reads::BOUNDS })
            }
            Self::LeaseOverPause => reads::leader_suspended(),
            Self::PromiseLostInRestart => {
                let bounds = Bounds { crashes: 2, clock_steps: 1, reads: 0, ..reads::BOUNDS };
                reads::by_lease(bounds)
            }
            Self::DelegateLeads => snapshots::delegated_with_lease(),
            Self::SnapshotOverNewer => snapshots::arrives_late(),
            Self::PurgesEarly => {
                let bounds = Bounds { snapshots: 1, crashes: 1, ..elections(1, 0) };
                with_changes(3, 0, bounds, &[])
            }
            Self::SnapshotOldMembership | Self::NeverSendsSnapshot | Self::NeverProbesAgain => {
                snapshots::voter_behind_with_learner(snapshots::BOUNDS)
            }
            Self::KeepsOldLinks => {
                let bounds = Bounds { proposals: 1, changes: 1, lost_disks: 1, ..elections(1, 0) };
                lost_disks::replaceable(bounds)
            }
            Self::VotesWithoutMemory => {
                let bounds = Bounds { proposals: 1, lost_disks: 1, ..elections(2, 1) };
                lost_disks::replaceable(bounds)
            }
        };
        state.with_mutation(Some(self))
    }
}
