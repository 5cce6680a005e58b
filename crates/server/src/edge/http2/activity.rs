//! What a connection has done recently, and whether that suits the
//! [fast path](crate::edge::fast_path).

use crate::edge::fast_path::TurnCalls;
use crate::grpc::Method;
use std::time::{Duration, Instant};

/// Calls and bytes are counted over this time. An expensive call counts for as long.
const INTERVAL: Duration = Duration::from_secs(1);
/// With this many short calls in an interval, a move to the fast path saves more than it costs.
const SHORT_CALLS_MIN: u32 = 16;
/// A connection that sends this much in an interval is expensive.
const SENT_BYTES_MAX: usize = 16 << 20;

/// Whether a small request of this RPC takes little time, or passes its work to another thread.
pub(super) fn is_short(method: Method) -> bool {
    matches!(
        method,
        Method::Range
            | Method::Put
            | Method::DeleteRange
            | Method::Txn
            | Method::Compact
            | Method::LeaseGrant
            | Method::LeaseRevoke
            | Method::Status
            | Method::HealthCheck
    )
}

/// The recent activity of a connection.
pub(super) struct Activity {
    /// The start of the current turn, and of the current interval.
    pub(super) now: Instant,
    since: Instant,
    /// The short calls that the turn has started, and those of the interval.
    pub(super) calls_of_turn: TurnCalls,
    short_calls: u32,
    last_short_call: Instant,
    sent_bytes: usize,
    expensive_until: Instant,
}

impl Activity {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            now,
            since: now,
            calls_of_turn: TurnCalls::default(),
            short_calls: 0,
            last_short_call: now,
            sent_bytes: 0,
            expensive_until: now,
        }
    }

    pub(super) fn begin_turn(&mut self, now: Instant) {
        (self.now, self.calls_of_turn) = (now, TurnCalls::default());
        if now >= self.since + INTERVAL {
            (self.since, self.short_calls, self.sent_bytes) = (now, 0, 0);
        }
    }

    pub(super) fn add_short_call(&mut self, method: Method) {
        self.calls_of_turn.count += 1;
        self.calls_of_turn.may_write |=
            !matches!(method, Method::Range | Method::Status | Method::HealthCheck);
        self.short_calls += 1;
        self.last_short_call = self.now;
    }

    pub(super) fn add_sent(&mut self, bytes: usize) {
        self.sent_bytes += bytes;
        if self.sent_bytes >= SENT_BYTES_MAX {
            self.mark_expensive();
        }
    }

    /// Keeps the connection off the fast path for an interval.
    pub(super) fn mark_expensive(&mut self) {
        self.expensive_until = self.now + INTERVAL;
    }

    pub(super) fn is_expensive(&self) -> bool {
        self.now < self.expensive_until
    }

    /// Whether the connection should move to the fast path.
    pub(super) fn should_enter(&self) -> bool {
        self.short_calls >= SHORT_CALLS_MIN && !self.is_expensive()
    }

    /// Whether the connection should leave the fast path.
    pub(super) fn should_leave(&self) -> bool {
        self.is_expensive() || self.now >= self.last_short_call + INTERVAL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_may_write_if_one_of_its_calls_may() {
        let now = Instant::now();
        let mut activity = Activity::new(now);
        for (method, may_write) in
            [(Method::Put, true), (Method::Txn, true), (Method::Range, false)]
        {
            activity.begin_turn(now);
            activity.add_short_call(method);
            activity.add_short_call(Method::Range);
            assert_eq!(activity.calls_of_turn.count, 2);
            assert_eq!(activity.calls_of_turn.may_write, may_write, "{method:?}");
        }
    }

    #[test]
    fn only_frequent_short_calls_suit_the_fast_path() {
        let start = Instant::now();
        let mut activity = Activity::new(start);
        assert!(!activity.should_enter());
        for interval in 0..2 {
            activity.begin_turn(start + interval * INTERVAL);
            (0..SHORT_CALLS_MIN).for_each(|_| activity.add_short_call(Method::Range));
            assert!(activity.should_enter() && !activity.should_leave());
            activity.add_sent(SENT_BYTES_MAX);
            assert!(!activity.should_enter() && activity.should_leave());
        }
        activity.begin_turn(start + 2 * INTERVAL);
        assert!(!activity.is_expensive() && activity.should_leave(), "the connection is idle");
    }
}
