//! A leader's proof that a member would serve, before a move relies on that member.
//!
//! The algorithm promotes a learner that *stores* the entries in time. That learner may still need minutes to apply
//! them, or fail to. So a move also runs the [rounds](LearnerRounds) on the entries that the leader has applied, and
//! asks until the member has applied them too.

use driftless_raft::{Index, LearnerRounds, NodeId, Raft, Term, Time};
use std::collections::BTreeMap;

/// The members that the leader has asked.
#[derive(Debug, Default)]
pub(crate) struct Probation(BTreeMap<NodeId, Trial>);

/// A trial holds for one term and one link, because a member that has restarted must apply its log again.
#[derive(Debug)]
pub(crate) struct Trial {
    term: Term,
    connected_at: Time,
    updated_at: Time,
    pub(crate) rounds: LearnerRounds,
}

impl Trial {
    fn update(&mut self, now: Time, leader: &Raft) {
        self.rounds.wait(now.since(self.updated_at), leader.config().election_timeout_us);
        self.updated_at = now;
    }
}

impl Probation {
    /// The trial of `member`, which begins now if there is none.
    pub(crate) fn trial(
        &mut self,
        now: Time,
        leader: &Raft,
        member: NodeId,
        connected_at: Time,
    ) -> &mut Trial {
        let term = leader.term();
        self.0.retain(|id, trial| {
            let has_same_link = *id != member || trial.connected_at == connected_at;
            trial.term == term && has_same_link && leader.membership().contains(*id)
        });

        let new = Trial { term, connected_at, updated_at: now, rounds: LearnerRounds::default() };
        let trial = self.0.entry(member).or_insert(new);
        trial.update(now, leader);
        trial
    }

    /// `peer` has confirmed that it has applied the entries up to `last`. The leader has applied those up to `applied`.
    pub(crate) fn confirmed(
        &mut self,
        now: Time,
        leader: &Raft,
        peer: NodeId,
        last: Index,
        applied: Index,
    ) {
        if let Some(trial) = self.0.get_mut(&peer) {
            trial.update(now, leader);
            trial.rounds.reach(last, applied, leader.config().election_timeout_us);
        }
    }
}
