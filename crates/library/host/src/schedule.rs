//! When the members of a host get a turn: at their timers, and after a host has failed or returned.
//!
//! Such a change concerns thousands of idle groups at once. If all of them woke, their messages would
//! arrive after the election timeout, and cause more elections. So they wait in a backlog, and only a
//! limited number is *waking* at a time. A group for which a request or a frame arrives does not wait.

use driftless_node::raft::{GroupId, Time};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

#[cfg(test)]
mod tests;

/// The derived order is that of the times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timer {
    pub(crate) at: Time,
    pub(crate) group: GroupId,
}

/// # Invariants
///
/// - At most twice `waking_max` groups are waking.
/// - `expiries` is sorted by time, and has an entry for each waking group. So the backlog advances even
///   if no group settles.
#[derive(Debug)]
pub(crate) struct Schedule {
    /// A timer is not removed when a member's deadline changes, so some timers are outdated.
    timers: BinaryHeap<Reverse<Timer>>,
    /// The waiting groups that have lost their leader. They wake first.
    leaderless: BTreeSet<GroupId>,
    /// The other waiting groups. All hosts wake groups in the order of their IDs, so that the members of
    /// a group wake together.
    backlog: BTreeSet<GroupId>,
    /// The waking groups, and when each stops counting as waking.
    waking: BTreeMap<GroupId, Time>,
    /// These times in order, also those of groups that have settled since.
    expiries: VecDeque<Timer>,
    waking_max: usize,
    waking_timeout_us: u64,
}

impl Schedule {
    pub(crate) fn new(waking_max: usize, waking_timeout_us: u64) -> Self {
        Self {
            timers: BinaryHeap::new(),
            leaderless: BTreeSet::new(),
            backlog: BTreeSet::new(),
            waking: BTreeMap::new(),
            expiries: VecDeque::new(),
            waking_max,
            waking_timeout_us,
        }
    }

    fn add_timer(&mut self, timer: Timer) {
        self.timers.push(Reverse(timer));
    }

    /// Removes and returns the earliest timer, if it is due.
    pub(crate) fn take_due_timer(&mut self, now: Time) -> Option<Timer> {
        let &Reverse(earliest) = self.timers.peek()?;
        if earliest.at > now {
            return None;
        }
        self.timers.pop();
        Some(earliest)
    }

    /// The group must wake, but not at once.
    pub(crate) fn add_to_backlog(&mut self, group: GroupId) {
        self.backlog.insert(group);
    }

    /// The group has lost its leader, and wakes before the others.
    pub(crate) fn add_leaderless(&mut self, group: GroupId) {
        self.leaderless.insert(group);
    }

    /// Takes a waiting group, if the limit allows it. It counts as waking from now on.
    pub(crate) fn next_to_wake(&mut self, now: Time) -> Option<GroupId> {
        self.expire(now);
        let group = if self.may_wake_leaderless() {
            self.leaderless.pop_first()?
        } else if self.may_wake_from_backlog() {
            self.backlog.pop_first()?
        } else {
            return None;
        };
        let at = now.after(self.waking_timeout_us);
        assert!(self.expiries.back().is_none_or(|last| last.at <= at), "the time went backwards");
        self.waking.insert(group, at);
        self.expiries.push_back(Timer { at, group });
        Some(group)
    }

    pub(crate) fn is_waking(&self, group: GroupId) -> bool {
        self.waking.contains_key(&group)
    }

    /// The group has a leader, or cannot get one. Another group may wake in its place.
    pub(crate) fn settled(&mut self, group: GroupId) {
        self.waking.remove(&group);
    }

    /// The group's member is erased. It could never settle, so it would delay the others by a whole timeout.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.leaderless.remove(&group);
        self.backlog.remove(&group);
        self.waking.remove(&group);
    }

    /// When a timer is due, or a waiting group may wake.
    pub(crate) fn deadline(&self) -> Option<Time> {
        if self.may_wake_leaderless() || self.may_wake_from_backlog() {
            return Some(Time(0));
        }
        let timer = self.timers.peek().map(|Reverse(timer)| timer.at);
        if self.leaderless.is_empty() && self.backlog.is_empty() {
            return timer;
        }
        let expiry = self.expiries.front().map(|expiry| expiry.at);
        timer.into_iter().chain(expiry).min()
    }

    fn expire(&mut self, now: Time) {
        while let Some(&Timer { at, group }) = self.expiries.front()
            && at <= now
        {
            self.expiries.pop_front();
            // The group may have settled, and woken again with a later expiry.
            if self.waking.get(&group) == Some(&at) {
                self.waking.remove(&group);
            }
        }
        assert!(self.waking.len() <= self.expiries.len(), "a waking group has no expiry");
    }

    /// Elections are urgent, and cost less than starts, so they have twice the limit.
    fn may_wake_leaderless(&self) -> bool {
        !self.leaderless.is_empty() && self.waking.len() < 2 * self.waking_max
    }

    fn may_wake_from_backlog(&self) -> bool {
        !self.backlog.is_empty() && self.waking.len() < self.waking_max
    }
}

/// The deadline of one member, and its timer in the [`Schedule`].
///
/// Most turns move the deadline to a later time. They leave the timer alone, which is set again when it
/// fires too early. So a busy member does not add a timer in each turn.
///
/// # Invariants
///
/// If there is a deadline, there is a timer that is not later, or that timer has just fired.
#[derive(Debug, Default)]
pub(crate) struct Alarm {
    deadline: Option<Time>,
    timer_at: Option<Time>,
}

impl Alarm {
    pub(crate) fn set(&mut self, group: GroupId, deadline: Option<Time>, schedule: &mut Schedule) {
        self.deadline = deadline;
        if let Some(at) = deadline
            && self.timer_at.is_none_or(|timer_at| at < timer_at)
        {
            self.timer_at = Some(at);
            schedule.add_timer(Timer { at, group });
        }
    }

    pub(crate) fn is_due(&self, now: Time) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    /// A timer of this member has fired. Returns whether the member needs a turn now.
    pub(crate) fn fire(&mut self, timer: Timer, now: Time, schedule: &mut Schedule) -> bool {
        if self.timer_at != Some(timer.at) {
            return false;
        }
        self.timer_at = None;
        let Some(deadline) = self.deadline else { return false };
        assert!(timer.at <= deadline, "a timer was later than its deadline");
        if deadline > now {
            self.set(timer.group, Some(deadline), schedule);
        }
        deadline <= now
    }
}
