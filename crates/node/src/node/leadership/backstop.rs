//! A leader that commits nothing steps down, if the other voters could commit without it.
//!
//! Its heartbeats would otherwise keep them from electing another leader. It cannot know why a voter is silent: their
//! link may be cut, or their handshake may wait for its own disk. So a silent voter counts as healthy. That guess can be
//! wrong, so the leader stays electable.

use crate::node::Node;
use crate::port::Action;
use driftless_raft::internal::{answered_round, resign};
use driftless_raft::{Index, Input, Moment, NodeId, Role, Term, Time};

/// A leader steps down after this many election timeouts without progress.
const STANDSTILL_TIMEOUTS: u64 = 4;

/// A leader that waits looks at its progress once in each election timeout.
#[derive(Debug, Default)]
pub(super) struct Backstop(Option<Standstill>);

#[derive(Clone, Copy, Debug)]
struct Standstill {
    term: Term,
    commit_index: Index,
    /// The end of the log when the leader began to wait at this commit index.
    awaited: Index,
    /// See [`Node::progress_towards`].
    progress: u64,
    /// Counts the checks instead of the time, because the process may be paused.
    timeouts: u64,
    check_at: Time,
}

impl Backstop {
    pub(super) fn deadline(&self) -> Option<Time> {
        self.0.map(|standstill| standstill.check_at)
    }
}

/// What a leader knows about the ability of another voter to store entries.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Voter {
    /// It has stored the entries, or waits for the leader's disk.
    Works,
    Silent,
    /// It discards the entries. Another leader would truncate them, and the deletions after them would fit.
    Full,
    /// The leader waits for this voter, and so would another leader.
    Slow,
}

impl Node {
    pub(super) fn check_backstop(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let now = moment.now;
        if self.raft.role() != Role::Leader || !self.is_waiting_as_leader() {
            self.leadership.backstop.0 = None;
            return;
        }
        if self.leadership.backstop.deadline().is_some_and(|check_at| now < check_at) {
            return;
        }

        let standstill = self.next_standstill(now);
        self.leadership.backstop.0 = Some(standstill);
        // A slow disk is not a hung disk.
        let slow_timeouts =
            2 * self.storage.stalls.last_took_us() / self.options.raft.election_timeout_us;
        if standstill.timeouts >= STANDSTILL_TIMEOUTS.max(slow_timeouts)
            && self.could_others_commit(now, standstill.awaited)
        {
            self.name_successors(now);
            resign(&mut self.raft);
            self.step(moment, Input::Wake, actions);
        }
    }

    /// Whether entries wait for their commit, or commands and handshakes for the disk.
    fn is_waiting_as_leader(&self) -> bool {
        self.raft.last_applied() < self.raft.last().index
            || self.storage.space.is_claim_pending()
            || self.peers.identities.has_unpersisted()
    }

    fn next_standstill(&self, now: Time) -> Standstill {
        let term = self.raft.term();
        let commit_index = self.raft.commit_index();
        let previous = self.leadership.backstop.0;
        let previous = previous.filter(|old| old.term == term && old.commit_index == commit_index);

        let awaited = previous.map_or(self.raft.last().index, |old| old.awaited);
        let progress = self.progress_towards(awaited);
        let timeouts =
            previous.filter(|old| old.progress == progress).map_or(0, |old| old.timeouts + 1);
        let check_at = now.after(self.options.raft.election_timeout_us);
        Standstill { term, commit_index, awaited, progress, timeouts, check_at }
    }

    /// A number that changes while a voter comes closer to `awaited`. An election would only interrupt that voter.
    fn progress_towards(&self, awaited: Index) -> u64 {
        let mut sum = self.raft.durable_index().min(awaited).0;
        for (id, progress) in self.raft.followers() {
            if self.raft.membership().is_voter(id) {
                let received = progress.snapshot_received().map_or(0, |(_, bytes)| bytes);
                sum =
                    sum.wrapping_add(progress.match_index().min(awaited).0).wrapping_add(received);
            }
        }
        sum
    }

    fn could_others_commit(&self, now: Time, awaited: Index) -> bool {
        let membership = self.raft.membership();
        let me = self.raft.id();

        // Only a zone is missing then. The next leader could commit nothing, and so could not remove that zone.
        let waits_for_zone = self.raft.commit_index() < awaited
            && self.raft.durable_index() >= awaited
            && membership
                .is_quorum(|id| id == me || self.judge(now, id, awaited) == Some(Voter::Works));
        if waits_for_zone {
            return false;
        }

        // Full voters do not count together with silent ones. If those are dead, this member would be elected again,
        // and would serve no reads behind the same entries.
        [Voter::Silent, Voter::Full].into_iter().any(|hoped| {
            membership.is_quorum(|id| {
                self.judge(now, id, awaited)
                    .is_some_and(|voter| voter == Voter::Works || voter == hoped)
            })
        })
    }

    /// `None` for this member.
    fn judge(&self, now: Time, id: NodeId, awaited: Index) -> Option<Voter> {
        let (_, progress) = self.raft.followers().find(|(of, _)| *of == id)?;
        let first_lacking = progress.match_index().max(self.raft.commit_index()).next();
        let waits_for_leader =
            self.raft.durable_index() < awaited && progress.next_index() <= first_lacking;

        Some(if progress.match_index() >= awaited {
            Voter::Works
        } else if answered_round(&self.raft, id, now).is_none() {
            Voter::Silent
        } else if self.storage.space.was_full(id, now) {
            Voter::Full
        } else if waits_for_leader {
            Voter::Works
        } else {
            Voter::Slow
        })
    }
}
