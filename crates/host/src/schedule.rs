//! When the members of a host get a turn: at their timers, and after a host has failed or returned.
//!
//! Such a change concerns thousands of idle groups at once. They learn of it in order, and only a limited
//! number is *waking* at a time. A group for which a request or a frame arrives does not wait.

use driftless_node::raft::{GroupId, Time};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// A timer is not removed when a member's deadline becomes later.
    timers: BinaryHeap<Reverse<(Time, GroupId)>>,
    /// The groups that wait, by whether they have a leader. All hosts wake them in the order of their
    /// IDs, so that the members of a group wake together.
    backlog: [BTreeSet<GroupId>; 2],
    /// The waking groups, and when each must make room for another.
    waking: BTreeMap<GroupId, Time>,
    /// These times in order, also those of groups that have settled since.
    expiries: VecDeque<(Time, GroupId)>,
}

impl Schedule {
    pub(crate) fn add_timer(&mut self, at: Time, group: GroupId) {
        self.timers.push(Reverse((at, group)));
    }

    /// Takes a timer that is due.
    pub(crate) fn next_timer(&mut self, now: Time) -> Option<(Time, GroupId)> {
        self.timers.peek().filter(|Reverse((at, _))| *at <= now)?;
        self.timers.pop().map(|Reverse(timer)| timer)
    }

    /// The group must wake, but not at once.
    pub(crate) fn add_to_backlog(&mut self, group: GroupId) {
        self.backlog[1].insert(group);
    }

    /// The group has lost its leader, and wakes before the others.
    pub(crate) fn add_to_front(&mut self, group: GroupId) {
        self.backlog[0].insert(group);
    }

    /// Takes a group from the backlog, if there is room. It counts as waking until `until` at most.
    pub(crate) fn next_to_wake(&mut self, now: Time, until: Time, limit: usize) -> Option<GroupId> {
        while let Some(&(at, group)) = self.expiries.front().filter(|(at, _)| *at <= now) {
            self.expiries.pop_front();
            if self.waking.get(&group) == Some(&at) {
                self.waking.remove(&group);
            }
        }
        let at = self.open_backlog(limit)?;
        let group = self.backlog[at].pop_first()?;
        self.waking.insert(group, until);
        self.expiries.push_back((until, group));
        Some(group)
    }

    /// The group has a leader, or cannot get one.
    pub(crate) fn settled(&mut self, group: GroupId) {
        self.waking.remove(&group);
    }

    /// The backlog from which a group may wake now. Elections are urgent, and cost less than starts, so
    /// they have twice the limit.
    fn open_backlog(&self, limit: usize) -> Option<usize> {
        (0..2).find(|at| !self.backlog[*at].is_empty() && self.waking.len() < (2 - at) * limit)
    }

    pub(crate) fn deadline(&self, limit: usize) -> Option<Time> {
        let waits = self.backlog.iter().any(|groups| !groups.is_empty());
        let expiry = self.expiries.front().filter(|_| waits).map(|(at, _)| *at);
        let backlog = self.open_backlog(limit).map(|_| Time(0)).or(expiry);
        self.timers.peek().map(|Reverse((at, _))| *at).into_iter().chain(backlog).min()
    }
}
