//! Changes of membership, beyond Figure 2: §6 of the paper, thesis §4.
//!
//! A change that adds or removes at most one voter takes one step: any majority of the old
//! membership and any majority of the new one share a member (thesis §4.1). All other changes
//! go through a joint membership, in which both sets must agree (§6, thesis §4.3). The leader
//! leaves the joint membership by itself.

use crate::membership::Membership;
use crate::node_set::NodeSet;
use crate::types::{Index, NodeId};
use core::fmt;

#[cfg(test)]
mod tests;

/// A change to one member. Several of them form one change of membership, so any set of voters
/// can become any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Change {
    /// Adds a voter whose log is still empty. It is better to add a learner, and to promote it
    /// when it has caught up (thesis §4.2.1).
    AddVoter(NodeId),
    /// Adds a learner.
    AddLearner(NodeId),
    /// Adds a witness. It votes at once, because it needs no payloads.
    AddWitness(NodeId),
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a member.
    Remove(NodeId),
    /// Re-admits a member that lost its disk, as a learner with a new disk of this incarnation.
    /// Once it is promoted, the member votes again: the entry that makes it a voter contains
    /// the incarnation, so it cannot be an entry from before the loss.
    ///
    /// A re-admission cannot be combined with other changes. A joint membership would still
    /// count the member as a voter of the old set, but the member has lost its earlier votes
    /// and its log.
    Readmit {
        /// The member.
        id: NodeId,
        /// The number that was assigned to its new disk when it was created.
        incarnation: u64,
    },
}

/// Why a change of membership was refused. Nothing was appended to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// This member is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Leadership is being transferred to another member.
    Transferring {
        /// The transfer target.
        to: NodeId,
    },
    /// The leader has not committed an entry of its own term yet. Retry soon.
    TermNotCommitted,
    /// The followers have not answered since a quiescence, but still have time to do so. Retry soon.
    AwaitsAnswers,
    /// Another change is not finished. Retry when it is.
    ChangeOpen {
        /// The index of its entry.
        at: Index,
    },
    /// The node to add is already a member.
    AlreadyMember(NodeId),
    /// The node is not a member.
    NotMember(NodeId),
    /// The member to promote is not a learner.
    NotLearner(NodeId),
    /// The member to demote is not a voter.
    NotVoter(NodeId),
    /// The learner does not answer, or it has not caught up: the leader has not sent it all
    /// committed entries yet. A learner that was a voter before it lost its disk must also have
    /// stored them. Retry later.
    NotCaughtUp(NodeId),
    /// The new membership would have no voters.
    NoVoters,
    /// A majority could consist of witnesses, which store no payloads.
    TooManyWitnesses,
    /// A re-admission was combined with other changes.
    ReadmitAlone(NodeId),
    /// The change would have no effect.
    NoChange,
    /// The voters of the new membership that are known to be up are not a quorum of it. The
    /// change can be forced.
    QuorumUnreachable,
}

impl Membership {
    /// Returns the membership after these changes. It is joint if more than one voter is added
    /// or removed.
    ///
    /// Does not check whether a change is possible now; [`Raft`](crate::Raft) does.
    pub fn changed(&self, changes: &[Change]) -> Result<Self, ChangeRefusal> {
        let mut target = self.clone();
        for &change in changes {
            if let (Change::Readmit { id, .. }, 2..) = (change, changes.len()) {
                return Err(ChangeRefusal::ReadmitAlone(id));
            }
            // A member cannot be removed and added again in one change: its role would differ
            // between the two sets of the joint membership.
            if let Change::AddVoter(id) | Change::AddLearner(id) | Change::AddWitness(id) = change
                && self.contains(id)
            {
                return Err(ChangeRefusal::AlreadyMember(id));
            }
            target.apply(change)?;
        }
        target.remove_stale_ids();
        if target == *self {
            return Err(ChangeRefusal::NoChange);
        }
        if target.voters.is_empty() {
            return Err(ChangeRefusal::NoVoters);
        }
        // Every majority must store payloads, or committed entries could be lost.
        let witnesses = target.voters.intersection(&target.witnesses).count();
        if witnesses > target.voters.len() / 2 || witnesses == target.voters.len() {
            return Err(ChangeRefusal::TooManyWitnesses);
        }
        let leaving = self.voters.difference(&target.voters).count();
        let coming = target.voters.difference(&self.voters).count();
        if leaving + coming > 1 {
            target.outgoing = self.voters.clone();
            // Outgoing witnesses remain witnesses until the joint membership is left.
            let witnesses = self.witnesses.intersection(&self.voters);
            target.witnesses.extend(witnesses.copied());
        }
        Ok(target)
    }

    fn apply(&mut self, change: Change) -> Result<(), ChangeRefusal> {
        match change {
            Change::AddVoter(id) | Change::AddLearner(id) | Change::AddWitness(id) => {
                if self.contains(id) {
                    return Err(ChangeRefusal::AlreadyMember(id));
                }
                let is_learner = matches!(change, Change::AddLearner(_));
                let set = if is_learner { &mut self.learners } else { &mut self.voters };
                set.insert(id);
                if matches!(change, Change::AddWitness(_)) {
                    self.witnesses.insert(id);
                }
            }
            Change::Promote(id) => {
                if !self.learners.remove(&id) {
                    return Err(ChangeRefusal::NotLearner(id));
                }
                self.voters.insert(id);
            }
            Change::Demote(id) => {
                if !self.voters.remove(&id) {
                    return Err(ChangeRefusal::NotVoter(id));
                }
                self.learners.insert(id);
            }
            Change::Remove(id) => {
                if !self.voters.remove(&id) && !self.learners.remove(&id) {
                    return Err(ChangeRefusal::NotMember(id));
                }
            }
            // A repeated request may arrive after the promotion, and must not undo it.
            Change::Readmit { id, incarnation }
                if self.contains(id) && self.readmitted.get(&id) == Some(&incarnation) => {}
            Change::Readmit { id, incarnation } => {
                if self.voters.remove(&id) {
                    self.returning.insert(id);
                } else if !self.learners.contains(&id) {
                    return Err(ChangeRefusal::NotMember(id));
                }
                self.learners.insert(id);
                self.readmitted.insert(id, incarnation);
            }
        }
        Ok(())
    }

    /// The membership that follows a joint one: C_new alone.
    pub(crate) fn left(&self) -> Self {
        let mut left = self.clone();
        left.outgoing = NodeSet::NONE;
        left.remove_stale_ids();
        left
    }

    /// Removes nodes that are no longer members from `witnesses` and `returning`, and promoted
    /// members from `returning`. `readmitted` keeps removed members, because they may be added
    /// again with the same disk.
    fn remove_stale_ids(&mut self) {
        let Self { voters, learners, witnesses, returning: voters_to_restore, .. } = self;
        voters_to_restore.retain(|id| learners.contains(id));
        witnesses.retain(|id| voters.contains(id) || learners.contains(id));
    }
}

impl fmt::Display for ChangeRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { leader: Some(leader) } => {
                write!(f, "not the leader; the leader is member {leader}")
            }
            Self::NotLeader { leader: None } => write!(f, "not the leader, and no leader is known"),
            Self::Transferring { to } => {
                write!(f, "leadership is being transferred to member {to}")
            }
            // A peer gets the second refusal as the first one.
            Self::TermNotCommitted | Self::AwaitsAnswers => write!(
                f,
                "no entry of the current term is committed yet, or the followers have not answered \
                 since a quiescence; try again soon"
            ),
            Self::ChangeOpen { at } => {
                write!(f, "the change at entry {at} is not finished; try again when it is")
            }
            Self::AlreadyMember(id) => write!(f, "member {id} already exists"),
            Self::NotMember(id) => write!(f, "there is no member {id}"),
            Self::NotLearner(id) => write!(f, "member {id} is not a learner"),
            Self::NotVoter(id) => write!(f, "member {id} is not a voter"),
            Self::NotCaughtUp(id) => write!(f, "learner {id} has not caught up; try again later"),
            Self::NoVoters => write!(f, "no voters would remain"),
            Self::TooManyWitnesses => write!(f, "a majority could consist of witnesses"),
            Self::ReadmitAlone(id) => {
                write!(f, "member {id} cannot be re-admitted together with other changes")
            }
            Self::NoChange => write!(f, "the change has no effect"),
            Self::QuorumUnreachable => {
                write!(f, "the new voters that are known to be up are not a quorum")
            }
        }
    }
}

impl core::error::Error for ChangeRefusal {}
