//! A leader that commits nothing steps down, if the other voters could commit without it.
//!
//! Its heartbeats would otherwise keep them from electing another leader. It cannot know why a voter is silent: their
//! link may be cut, or their handshake may wait for its own disk. So a silent voter counts as healthy. That guess can be
//! wrong, so the leader stays electable.

use crate::Node;
use crate::port::Action;
use driftless_raft::progress::Flow;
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
    /// The end of the log when the leader began to wait for entries at this commit index.
    awaited: Index,
    /// See [`Node::progress_towards`].
    progress: u64,
    /// Counts the checks instead of the time, because the process may be paused.
    timeouts: u64,
    durable_index: Index,
    /// The checks since the leader's own disk has finished anything. It may hang after it has stored `awaited`.
    disk_timeouts: u64,
    check_at: Time,
}

impl Backstop {
    pub(super) fn deadline(&self) -> Option<Time> {
        self.0.map(|standstill| standstill.check_at)
    }
}

/// The ability of another voter to store entries, as its leader sees it.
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
        if standstill.timeouts >= self.standstill_timeouts_max()
            && self.could_others_commit(now, &standstill)
        {
            self.name_successors(now);
            self.inform(Input::Resign);
            self.step(moment, Input::Wake, actions);
        }
    }

    /// A slow disk is not a hung disk, so the limit grows with the duration of the last sync.
    fn standstill_timeouts_max(&self) -> u64 {
        let last_took_us = self.storage.stalls.last_took_us();
        STANDSTILL_TIMEOUTS.max(2 * last_took_us / self.options.raft.election_timeout_us)
    }

    fn is_waiting_as_leader(&self) -> bool {
        self.raft.last_applied() < self.raft.last().index || self.is_waiting_for_disk()
    }

    fn is_waiting_for_disk(&self) -> bool {
        self.raft.durable_index() < self.raft.last().index
            || self.storage.space.is_waiting_for_log()
            || self.may_voter_wait_for_handshake()
    }

    /// The commands of such a voter cannot reach this leader, so no entry may show that its disk hangs.
    fn may_voter_wait_for_handshake(&self) -> bool {
        let is_any_waiting =
            self.peers.identities.has_unpersisted() || self.sharing.has_waiting_handshake();
        let mut voters = self.raft.membership().every_voter();
        is_any_waiting && voters.any(|id| id != self.raft.id() && !self.peers.reaches(id))
    }

    fn next_standstill(&self, now: Time) -> Standstill {
        let term = self.raft.term();
        let commit_index = self.raft.commit_index();
        let previous = self.leadership.backstop.0;
        let previous = previous.filter(|old| old.term == term && old.commit_index == commit_index);

        // Without a waiting entry, this leader learns nothing about the disks of the voters.
        let awaited = previous.map(|old| old.awaited).filter(|awaited| *awaited > commit_index);
        let awaited = awaited.unwrap_or(self.raft.last().index);
        let progress = self.progress_towards(awaited);
        let timeouts =
            previous.filter(|old| old.progress == progress).map_or(0, |old| old.timeouts + 1);

        let durable_index = self.raft.durable_index();
        let disk_timeouts = previous
            .filter(|old| old.durable_index == durable_index && self.is_waiting_for_disk())
            .map_or(0, |old| old.disk_timeouts + 1);

        Standstill {
            term,
            commit_index,
            awaited,
            progress,
            timeouts,
            durable_index,
            disk_timeouts,
            check_at: now.after(self.options.raft.election_timeout_us),
        }
    }

    fn has_hung_disk(&self, standstill: &Standstill) -> bool {
        standstill.disk_timeouts >= self.standstill_timeouts_max()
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

    fn could_others_commit(&self, now: Time, standstill: &Standstill) -> bool {
        let membership = self.raft.membership();
        let me = self.raft.id();

        // Only a zone is missing then. The next leader could commit nothing, and so could not remove that zone.
        let waits_for_zone = self.raft.commit_index() < standstill.awaited
            && !self.has_hung_disk(standstill)
            && membership
                .is_quorum(|id| id == me || self.judge(now, id, standstill) == Some(Voter::Works));
        if waits_for_zone {
            return false;
        }

        // Full voters do not count together with silent ones. If those are dead, this member would be elected again,
        // and would serve no reads behind the same entries.
        [Voter::Silent, Voter::Full].into_iter().any(|hoped| {
            membership.is_quorum(|id| {
                self.judge(now, id, standstill)
                    .is_some_and(|voter| voter == Voter::Works || voter == hoped)
            })
        })
    }

    /// `None` for this member.
    fn judge(&self, now: Time, id: NodeId, standstill: &Standstill) -> Option<Voter> {
        let (_, progress) = self.raft.followers().find(|(of, _)| *of == id)?;
        let first_lacking = progress.match_index().max(self.raft.commit_index()).next();
        let is_unsent =
            progress.next_index() <= first_lacking || matches!(progress.flow(), Flow::Snapshot(_));
        let waits_for_leader = self.has_hung_disk(standstill) && is_unsent;

        Some(if progress.match_index() >= standstill.awaited {
            Voter::Works
        } else if self.raft.answered_round(id, now).is_none() {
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
