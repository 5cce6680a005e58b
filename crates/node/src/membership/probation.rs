//! A leader's proof that a learner works, before that learner replaces a voter.
//!
//! The algorithm promotes a learner to which it has *sent* all entries. That learner may still need minutes to apply
//! them, or fail to. So the leader picks its commit index once, and asks until the learner has stored and applied that
//! entry. The index stays the same, so the learner reaches it under any load.

use driftless_raft::{Index, NodeId, Raft, Term, Time};
use std::collections::BTreeMap;

/// The learners that the leader has asked.
#[derive(Debug, Default)]
pub(crate) struct Probation(BTreeMap<NodeId, Trial>);

/// It holds for one term and one link, because a learner that has restarted must apply its log again.
#[derive(Debug)]
struct Trial {
    term: Term,
    connected_at: Time,
    target: Index,
    is_applied: bool,
}

impl Probation {
    /// The entry that `learner` has yet to store and apply. `None` once it has done both.
    pub(crate) fn open_target(
        &mut self,
        leader: &Raft,
        learner: NodeId,
        connected_at: Time,
    ) -> Option<Index> {
        let term = leader.term();
        self.0.retain(|id, trial| {
            let has_same_link = *id != learner || trial.connected_at == connected_at;
            trial.term == term && has_same_link && leader.membership().learners.contains(id)
        });
        let new = Trial { term, connected_at, target: leader.commit_index(), is_applied: false };
        let trial = self.0.entry(learner).or_insert(new);
        let is_stored = leader
            .followers()
            .any(|(id, progress)| id == learner && progress.match_index() >= trial.target);
        (!is_stored || !trial.is_applied).then_some(trial.target)
    }

    /// `peer` has confirmed that it has applied the entries up to `last`.
    pub(crate) fn confirmed(&mut self, peer: NodeId, last: Index) {
        if let Some(trial) = self.0.get_mut(&peer) {
            trial.is_applied |= last >= trial.target;
        }
    }
}
