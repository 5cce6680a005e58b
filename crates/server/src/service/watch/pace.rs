//! Decides when new writes must wait for a reader of events that is behind: a stream, or the dispatcher.
//!
//! They wait only if the member is the reason, and only as far as the reader needs it. It should advance
//! twice as fast as the store, so a long backlog slows writes down instead of stopping them.

use std::time::Duration;
use tokio::time::Instant;

/// The member is the reason unless the reader waits for its client at least this many times as long. On
/// saturated cores, even a fast client needs much of the time.
const CLIENT_PARTS: u32 = 4;

/// Writes wait only for events that are this late. A member near its capacity has shorter backlogs all the
/// time, and could not make up for the writes that it has delayed.
const LAG_MIN: Duration = Duration::from_millis(1500);

/// The member must have been the reason for this long.
const BUSY_MIN: Duration = Duration::from_millis(250);
/// Earlier time is forgotten, so a client that becomes slow is noticed soon.
const BUSY_MAX: Duration = Duration::from_millis(400);
/// The most that one step counts, because the whole process may have been suspended.
const STEP_MAX: Duration = Duration::from_millis(150);

/// By how many revisions a reader may be ahead of its pace. Writes arrive in batches.
const CREDIT_MAX: f64 = 2048.0;

/// Writes wait until the reader's next step is due, but at least for this long.
const WAIT_MIN: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Pace {
    last_step: Instant,
    /// The revision of the store at that time.
    revision: i64,
    /// The time in the member, less a part of the time of waiting for the client.
    busy: Duration,
    /// The revisions by which the reader has missed its pace; negative if it is ahead.
    debt: f64,
    /// A revision that the reader has not reached, and when the store had it.
    awaited: (i64, Instant),
    /// How long the reader has needed for the revision that it awaited before.
    last_lag: Duration,
}

/// The progress of a reader since its last step.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    /// The revision up to which it has sent the events.
    pub(super) reached: i64,
    /// By how many revisions it has advanced, on average over its watchers.
    pub(super) advanced: f64,
    /// For how long it has waited for its client.
    pub(super) client_time: Duration,
}

impl Pace {
    /// The reader has just fallen behind.
    pub(super) fn new(now: Instant, revision: i64) -> Self {
        Self {
            last_step: now,
            revision,
            busy: Duration::ZERO,
            debt: 0.0,
            awaited: (revision, now),
            last_lag: Duration::ZERO,
        }
    }

    /// The store is at `revision`. Returns for how long new writes must wait.
    pub(super) fn step(&mut self, now: Instant, revision: i64, step: Step) -> Option<Duration> {
        let Step { reached, advanced, client_time } = step;
        let lag = now - self.awaited.1;
        if reached >= self.awaited.0 {
            (self.awaited, self.last_lag) = ((revision, now), lag);
        }
        let elapsed = now - std::mem::replace(&mut self.last_step, now);
        let own_time = elapsed.saturating_sub(client_time);
        self.busy = (self.busy + own_time.min(STEP_MAX))
            .saturating_sub(client_time / CLIENT_PARTS)
            .min(BUSY_MAX);
        let written = revision - std::mem::replace(&mut self.revision, revision);
        self.debt = (self.debt + 2.0 * written as f64 - advanced).max(-CREDIT_MAX);
        if self.busy.is_zero() {
            self.debt = 0.0;
        }
        (lag.max(self.last_lag) >= LAG_MIN && self.busy >= BUSY_MIN && self.debt > 0.0)
            .then(|| (2 * own_time.min(STEP_MAX)).max(WAIT_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(1);

    /// Runs 100 seconds in which a reader advances by 10 revisions in each step, and waits for its client for
    /// `client_percent` of the time. Returns the accepted writes in each step, and the largest backlog.
    fn run(offered: i64, mut backlog: i64, client_percent: u32) -> (i64, i64) {
        let (mut now, mut revision, mut largest) = (Instant::now(), 0, 0);
        let (mut pace, mut closed_until) = (Pace::new(now, revision), now);
        for _ in 0..100_000 {
            now += STEP;
            let written = if now >= closed_until { offered } else { 0 };
            revision += written;
            backlog = (backlog + written - 10).max(0);
            largest = largest.max(backlog);
            let client_time = STEP * client_percent / 100;
            let step = Step { reached: revision - backlog, advanced: 10.0, client_time };
            if backlog == 0 {
                pace = Pace::new(now, revision);
            } else if let Some(wait) = pace.step(now, revision, step) {
                closed_until = now + wait;
            }
        }
        ((revision + 50_000) / 100_000, largest)
    }

    #[test]
    fn a_reader_that_the_member_limits_stays_near_the_store() {
        for (offered, client_percent) in [(12, 0), (20, 0), (20, 60)] {
            let (accepted, backlog) = run(offered, 0, client_percent);
            assert!(
                accepted >= 8 && backlog <= 3_000 * offered,
                "{offered}: {accepted}, {backlog}"
            );
        }
    }

    #[test]
    fn a_long_backlog_leaves_writes_half_of_the_speed_of_the_reader() {
        assert_eq!(run(4, 10_000_000, 0).0, 4);
        assert_eq!(run(20, 10_000_000, 0).0, 5);
    }

    #[test]
    fn a_backlog_of_a_second_slows_no_write() {
        let began = Instant::now();
        let mut pace = Pace::new(began, 10_000);
        for steps in 1..10_000 {
            let reached = 10 * i64::from(steps);
            let step = Step { reached, advanced: 10.0, client_time: Duration::ZERO };
            assert_eq!(pace.step(began + steps * STEP, reached + 10_000, step), None);
        }
    }

    #[test]
    fn one_pause_of_the_process_slows_no_write() {
        let now = Instant::now();
        let step = Step { reached: 0, advanced: 0.0, client_time: Duration::ZERO };
        let wait = Pace::new(now, 0).step(now + 5_000 * STEP, 9_000, step);
        assert_eq!(wait, None);
    }

    #[test]
    fn a_reader_that_its_client_limits_slows_no_write() {
        for client_percent in [80, 90, 100] {
            assert_eq!(run(100, 1_000, client_percent).0, 100);
        }
    }
}
