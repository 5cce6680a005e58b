//! The order in which the other voters should succeed a leader.

use crate::Node;
use driftless_raft::progress::{Flow, Progress};
use driftless_raft::{GroupId, Index, Input, NodeId, Time};
use std::cmp::Reverse;

/// A host's order of the voters of a group. The voter with the lowest number should lead.
pub(crate) type Preference = fn(GroupId, NodeId) -> u64;

/// How much the operator and the host want a voter to lead. The lowest value is preferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Priority {
    rank: u32,
    of_host: u64,
}

/// The least successor is the best. The fields are in the order of their weight.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    /// A member that hangs still has its connection, and may have the whole log.
    is_silent: bool,
    is_full: bool,
    is_unfit: bool,
    /// The end of its log, if it would have to catch up first.
    lags_at: Option<Reverse<Index>>,
    priority: Priority,
    stored: Reverse<Index>,
    /// A member that has just connected may still be starting.
    connected_at: Time,
    id: NodeId,
}

impl Node {
    /// The connected voters that may succeed this leader, the best first. There are none if this member does not lead.
    pub fn successors(&self, now: Time) -> impl Iterator<Item = NodeId> + use<> {
        self.ordered_successors(now).into_iter().map(|successor| successor.id)
    }

    fn ordered_successors(&self, now: Time) -> Vec<Successor> {
        // After a quiescence all answers are old, so silence is measured from the newest one.
        let newest = self.raft.followers().map(|(_, progress)| progress.heard_at()).max();
        let silent_us = self.options.raft.election_timeout_us / 2;
        let membership = self.raft.membership();

        let mut successors = Vec::new();
        for (id, progress) in self.raft.followers() {
            if let Some(&connected_at) = self.peers.reached().get(&id)
                && membership.voters.contains(&id)
                && membership.may_lead(id)
            {
                let stored = Reverse(progress.match_index());
                successors.push(Successor {
                    is_silent: newest > Some(progress.heard_at().after(silent_us)),
                    is_full: !self.storage.space.has_space_to_lead(now, id),
                    is_unfit: self.fitness_of(id).is_unfit || self.differs(id),
                    lags_at: self.must_catch_up(progress).then_some(stored),
                    priority: self.priority(id),
                    stored,
                    connected_at,
                    id,
                });
            }
        }
        successors.sort_unstable();
        successors
    }

    fn must_catch_up(&self, progress: &Progress) -> bool {
        !matches!(progress.flow(), Flow::Replicate(_))
            || progress.next_index() <= self.raft.commit_index()
    }

    pub(crate) fn priority(&self, id: NodeId) -> Priority {
        let of_host = self.leadership.preference.map_or(0, |order| order(self.peers.group(), id));
        Priority { rank: self.fitness_of(id).rank, of_host }
    }

    /// The best successor, if it is fit and a quorum has space for its entries.
    pub(super) fn fit_successor(&self, now: Time) -> Option<NodeId> {
        let space = &self.storage.space;
        let has_space = self.raft.membership().is_quorum(|id| {
            if id == self.raft.id() { !space.is_low() } else { space.has_space_to_lead(now, id) }
        });
        if !has_space {
            return None;
        }

        let best = self.ordered_successors(now).into_iter().next()?;
        (!best.is_full && !best.is_unfit).then_some(best.id)
    }

    /// Gives the order to the algorithm, which is about to end this leadership itself.
    pub(super) fn name_successors(&mut self, now: Time) {
        let order = self.successors(now).collect();
        self.inform(Input::Successors(order));
    }
}
