//! A leader's proof that a learner works, before that learner replaces a voter.
//!
//! The algorithm promotes a learner to which it has *sent* all entries. That learner may still need minutes to apply
//! them, or fail to. So the leader picks its commit index once, and asks until the learner has stored and applied that
//! entry. The index stays the same, so the learner reaches it under any load.
//!
//! A move may wait for hours for another learner, while this one blocks or its disk fills. So a proof expires, and each
//! proof begins the next trial.

use driftless_raft::{Index, NodeId, Raft, Term, Time};
use std::collections::BTreeMap;

/// A proof holds for this many election timeouts, plus twice the time that it took. So the proofs of a slow learner overlap.
const VALID_TIMEOUTS: u64 = 4;

/// The learners that the leader has asked.
#[derive(Debug, Default)]
pub(crate) struct Probation(BTreeMap<NodeId, Trial>);

/// A trial holds for one term and one link, because a learner that has restarted must apply its log again.
#[derive(Debug)]
struct Trial {
    term: Term,
    connected_at: Time,
    target: Index,
    began_at: Time,
    /// The end of the previous trial's proof.
    proven_until: Time,
}

impl Probation {
    /// The entry to ask `learner` about.
    pub(crate) fn target(
        &mut self,
        now: Time,
        leader: &Raft,
        learner: NodeId,
        connected_at: Time,
    ) -> Index {
        let term = leader.term();
        self.0.retain(|id, trial| {
            let has_same_link = *id != learner || trial.connected_at == connected_at;
            trial.term == term && has_same_link && leader.membership().learners.contains(id)
        });
        let new = Trial {
            term,
            connected_at,
            target: leader.commit_index(),
            began_at: now,
            proven_until: now,
        };
        self.0.entry(learner).or_insert(new).target
    }

    pub(crate) fn is_proven(&self, now: Time, learner: NodeId) -> bool {
        self.0.get(&learner).is_some_and(|trial| now < trial.proven_until)
    }

    /// `peer` has confirmed that it has applied the entries up to `last`.
    pub(crate) fn confirmed(&mut self, now: Time, leader: &Raft, peer: NodeId, last: Index) {
        let Some(trial) = self.0.get_mut(&peer) else { return };
        let is_stored = leader
            .followers()
            .any(|(id, progress)| id == peer && progress.match_index() >= trial.target);
        if is_stored && last >= trial.target {
            let valid_us = VALID_TIMEOUTS * leader.config().election_timeout_us
                + 2 * now.since(trial.began_at);
            trial.proven_until = now.after(valid_us);
            trial.target = leader.commit_index();
            trial.began_at = now;
        }
    }
}
