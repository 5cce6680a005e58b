//! Limits for frames that cost the peer little and the server work.

use std::time::{Duration, Instant};

/// Counts events in a period and fails beyond a maximum. Useful work in between lowers the count.
#[derive(Debug)]
pub(crate) struct AbuseLimit {
    max: u32,
    period: Duration,
    count: u32,
    /// When the current period began.
    since: Option<Instant>,
}

/// The peer has exceeded a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LimitExceeded;

impl AbuseLimit {
    /// Allows `max` events in each `period`.
    pub(crate) fn new(max: u32, period: Duration) -> Self {
        Self { max, period, count: 0, since: None }
    }

    /// Counts an event.
    pub(crate) fn count(&mut self, now: Instant) -> Result<(), LimitExceeded> {
        let is_over = |since| now.saturating_duration_since(since) > self.period;
        if self.since.is_none_or(is_over) {
            (self.since, self.count) = (Some(now), 0);
        }
        self.count = self.count.saturating_add(1);
        if self.count > self.max { Err(LimitExceeded) } else { Ok(()) }
    }

    /// Changes the maximum.
    pub(crate) fn set_max(&mut self, max: u32) {
        self.max = max;
    }

    /// Subtracts one event, after useful work.
    pub(crate) fn credit(&mut self) {
        self.count = self.count.saturating_sub(1);
    }

    /// Subtracts all events, after useful work.
    pub(crate) fn reset(&mut self) {
        self.count = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_drops_with_useful_work_and_after_each_period() {
        let start = Instant::now();
        let mut limit = AbuseLimit::new(2, Duration::from_secs(1));
        assert_eq!(limit.count(start), Ok(()));
        assert_eq!(limit.count(start), Ok(()));
        limit.credit();
        assert_eq!(limit.count(start), Ok(()));
        assert_eq!(limit.count(start), Err(LimitExceeded));
        limit.reset();
        assert_eq!(limit.count(start), Ok(()));
        assert_eq!(limit.count(start), Ok(()));
        assert_eq!(limit.count(start + Duration::from_secs(1)), Err(LimitExceeded));
        assert_eq!(limit.count(start + Duration::from_millis(1_001)), Ok(()));
    }
}
