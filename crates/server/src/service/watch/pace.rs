//! Decides when new writes must wait for a reader of events that is behind: a stream, or the dispatcher.
//!
//! They wait only if the member is the reason, and only as far as the reader needs it. It should advance
//! twice as fast as the store, so a long backlog slows writes down instead of stopping them.

use std::time::Duration;
use tokio::time::Instant;

/// The member is the reason unless the reader waits for its client at least this many times as long. On
/// saturated cores, even a fast client needs much of the time.
const CLIENT_PARTS: u32 = 4;

/// Writes wait once the member has been the reason for this long.
const BUSY_MIN: Duration = Duration::from_millis(100);
/// Earlier time is forgotten, so a client that becomes slow is noticed soon.
const BUSY_MAX: Duration = Duration::from_millis(200);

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
}

impl Pace {
    /// The reader has just fallen behind.
    pub(super) fn new(now: Instant, revision: i64) -> Self {
        Self { last_step: now, revision, busy: Duration::ZERO, debt: 0.0 }
    }

    /// The reader has `advanced` by this many revisions since its last step, and has waited for its client for
    /// `client_time`. The store is at `revision`. Returns for how long new writes must wait.
    pub(super) fn step(
        &mut self,
        now: Instant,
        revision: i64,
        advanced: f64,
        client_time: Duration,
    ) -> Option<Duration> {
        let elapsed = now - std::mem::replace(&mut self.last_step, now);
        let own_time = elapsed.saturating_sub(client_time);
        self.busy = (self.busy + own_time).saturating_sub(client_time / CLIENT_PARTS).min(BUSY_MAX);
        let written = revision - std::mem::replace(&mut self.revision, revision);
        self.debt = (self.debt + 2.0 * written as f64 - advanced).max(-CREDIT_MAX);
        if self.busy.is_zero() {
            self.debt = 0.0;
        }
        (self.busy >= BUSY_MIN && self.debt > 0.0).then(|| (2 * own_time).clamp(WAIT_MIN, BUSY_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(1);

    /// Runs ten seconds in which a reader advances by 10 revisions in each step, and waits for its client for
    /// `client_percent` of the time. Returns the accepted writes in each step, and the largest backlog.
    fn run(offered: i64, mut backlog: i64, client_percent: u32) -> (i64, i64) {
        let (mut now, mut revision, mut largest) = (Instant::now(), 0, 0);
        let (mut pace, mut closed_until) = (Pace::new(now, revision), now);
        for _ in 0..10_000 {
            now += STEP;
            let written = if now >= closed_until { offered } else { 0 };
            revision += written;
            backlog = (backlog + written - 10).max(0);
            largest = largest.max(backlog);
            if backlog == 0 {
                pace = Pace::new(now, revision);
            } else if let Some(wait) = pace.step(now, revision, 10.0, STEP * client_percent / 100) {
                closed_until = now + wait;
            }
        }
        ((revision + 5_000) / 10_000, largest)
    }

    #[test]
    fn a_reader_that_the_member_limits_stays_near_the_store() {
        for (offered, client_percent) in [(12, 0), (20, 0), (100, 0), (20, 60)] {
            let (accepted, backlog) = run(offered, 0, client_percent);
            assert!(accepted >= 8 && backlog <= 300 * offered, "{offered}: {accepted}, {backlog}");
        }
    }

    #[test]
    fn a_long_backlog_leaves_writes_half_of_the_speed_of_the_reader() {
        assert_eq!(run(4, 1_000_000, 0).0, 4);
        assert_eq!(run(20, 1_000_000, 0).0, 5);
    }

    #[test]
    fn a_reader_that_its_client_limits_slows_no_write() {
        for client_percent in [80, 90, 100] {
            assert_eq!(run(100, 1_000, client_percent).0, 100);
        }
    }
}
