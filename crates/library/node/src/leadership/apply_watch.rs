//! Decides when a leader hands over because its state machine does not finish a batch.
//!
//! Such a leader still sends heartbeats, but it answers no client and fires no timer. Another leader
//! helps only if the batch is not slow on all members. So the leader asks the voters whether they
//! have applied the whole batch, and hands over when it has taken twice as long as one of them.
//!
//! For example, the leader first asks after 1 s. If a voter confirms at once, the leader hands over
//! after 2 s. If a command takes 3 s on a voter, the leader has 6 s to finish it. That also holds if the voter
//! took 3 s for another recent batch: members that are blocked in turn are equally slow. A voter that has
//! given up the leadership because of its disk counts as the slowest, because it would hand the leadership back.

use driftless_raft::{Index, NodeId, Time};
use std::collections::BTreeMap;

/// A batch is slow after an election timeout, but not before this time. A busy machine can delay a
/// thread for longer than a short election timeout.
const SLOW_AFTER_US_MIN: u64 = 1_000_000;
/// How often the leader asks within the time after which a batch is slow.
const QUESTIONS: u64 = 4;
/// The leader waits for at most this many of these times after a voter has first confirmed.
const GRACE_MAX: u64 = 10;
/// A member remembers its longest batch for this many times its duration.
const REMEMBERED_TIMES: u64 = 8;
/// A slow disk has recovered if it has not stalled for this many of the times after which a batch is slow.
const DISK_RECOVERS_AFTER: u64 = 20;

/// The duration of the current batch, and the voters that have finished it.
#[derive(Debug)]
pub(crate) struct SlowApply {
    slow_after_us: u64,
    batch: Option<RunningBatch>,
    /// The duration of the longest recent batch.
    longest_us: u64,
    /// When the last batch has ended that took at least half as long.
    long_at: Time,
    /// Until when this member would probably give up the leadership again because of its disk. During a stall,
    /// that time has no limit.
    has_slow_disk_until: Time,
    /// The entry about which a leader has asked last, and when it first did.
    question: Option<(Index, Time)>,
}

#[derive(Debug)]
struct RunningBatch {
    /// The last entry before the batch.
    after: Index,
    began: Time,
    /// Set while this member leads and asks the voters.
    inquiry: Option<Inquiry>,
}

#[derive(Debug)]
struct Inquiry {
    began: Time,
    repeat_at: Time,
    /// The voters that have confirmed, and from when each may take over.
    successors: BTreeMap<NodeId, Time>,
}

impl SlowApply {
    pub(crate) fn new(election_timeout_us: u64) -> Self {
        let slow_after_us = election_timeout_us.max(SLOW_AFTER_US_MIN);
        Self {
            slow_after_us,
            batch: None,
            longest_us: 0,
            long_at: Time(0),
            has_slow_disk_until: Time(0),
            question: None,
        }
    }

    /// The state machine applies the batch that follows the entry `after`, or none.
    pub(crate) fn observe(&mut self, now: Time, after: Option<Index>, leads: bool) {
        if let Some(ended) = self.batch.take_if(|batch| Some(batch.after) != after)
            && 2 * now.since(ended.began) >= self.recent_longest_us(now)
        {
            let took_us = now.since(ended.began).min(GRACE_MAX * self.slow_after_us);
            self.longest_us = took_us.max(self.recent_longest_us(now));
            self.long_at = now;
        }
        if let Some(after) = after {
            let new = RunningBatch { after, began: now, inquiry: None };
            self.batch.get_or_insert(new).inquiry.take_if(|_| !leads);
        }
    }

    /// This member gives up the leadership, because its disk is stalled.
    pub(crate) fn gave_up_for_disk(&mut self) {
        self.has_slow_disk_until = Time(u64::MAX);
    }

    /// A stall of the disk has begun or ended. The other disks may stall too, so this only delays the recovery
    /// of a disk that already counts as slow.
    pub(crate) fn observe_disk(&mut self, now: Time, is_stalled: bool) {
        if now < self.has_slow_disk_until {
            let recovers_at = now.after(DISK_RECOVERS_AFTER * self.slow_after_us);
            self.has_slow_disk_until = if is_stalled { Time(u64::MAX) } else { recovers_at };
        }
    }

    fn recent_longest_us(&self, now: Time) -> u64 {
        if now.since(self.long_at) < REMEMBERED_TIMES * self.longest_us {
            self.longest_us
        } else {
            0
        }
    }

    /// The leader asks about its batch that ends with `last`. Returns whether that batch has taken at least as long
    /// as any recent batch of this member. A slow disk counts as a batch of the maximum duration.
    pub(crate) fn on_question(&mut self, now: Time, last: Index) -> bool {
        self.question.take_if(|(about, _)| *about != last);
        let (_, first_at) = *self.question.get_or_insert((last, now));
        let own_us = if now < self.has_slow_disk_until {
            GRACE_MAX * self.slow_after_us
        } else {
            self.recent_longest_us(now)
        };
        self.slow_after_us + now.since(first_at) >= own_us
    }

    /// The whole process was paused, which says nothing about the state machine.
    pub(crate) fn resumed(&mut self, now: Time) {
        if let Some(batch) = self.batch.as_mut().filter(|batch| batch.inquiry.is_none()) {
            batch.began = now;
        }
    }

    pub(crate) fn is_slow(&self, now: Time) -> bool {
        self.batch.as_ref().is_some_and(|batch| now.since(batch.began) >= self.slow_after_us)
    }

    /// Whether a peer that has been in one batch since `began` has had the time to announce that it is not fit.
    pub(crate) fn is_announced(&self, now: Time, began: Time) -> bool {
        now.since(began) >= self.slow_after_us + self.slow_after_us / QUESTIONS
    }

    /// When a leader must ask the voters next.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let batch = self.batch.as_ref()?;
        let repeat_at = batch.inquiry.as_ref().map(|inquiry| inquiry.repeat_at);
        Some(repeat_at.unwrap_or(batch.began.after(self.slow_after_us)))
    }

    /// The leader has asked the voters.
    pub(crate) fn asked(&mut self, now: Time) {
        let Some(batch) = &mut self.batch else { return };
        let new = || Inquiry { began: now, repeat_at: now, successors: BTreeMap::new() };
        batch.inquiry.get_or_insert_with(new).repeat_at = now.after(self.slow_after_us / QUESTIONS);
    }

    /// `voter` has applied the batch. Returns whether to hand over now.
    pub(crate) fn confirmed(&mut self, now: Time, voter: NodeId) -> bool {
        let Some(RunningBatch { inquiry: Some(inquiry), .. }) = &mut self.batch else {
            return false;
        };
        let grace_us = self.slow_after_us + now.since(inquiry.began);
        let grace_us = grace_us.min(GRACE_MAX * self.slow_after_us);
        *inquiry.successors.entry(voter).or_insert(now.after(grace_us)) <= now
    }

    /// Whether `voter` has applied the batch.
    pub(crate) fn has_confirmed(&self, voter: NodeId) -> bool {
        let inquiry = self.batch.as_ref().and_then(|batch| batch.inquiry.as_ref());
        inquiry.is_some_and(|inquiry| inquiry.successors.contains_key(&voter))
    }

    /// A transfer has begun. Returns how long the batch has taken, in microseconds.
    pub(crate) fn begin_transfer(&mut self, now: Time) -> u64 {
        let Some(batch) = &mut self.batch else { return 0 };
        // A transfer delays the commands of all members. If it fails, the next one must wait.
        batch.inquiry.iter_mut().for_each(|inquiry| inquiry.successors.clear());
        now.since(batch.began)
    }
}
