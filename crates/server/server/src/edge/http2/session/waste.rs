//! The defence against rapid resets (CVE-2023-44487).
//!
//! A count of resets does not show abuse: etcd's Go client cancels every short stream and every call that
//! misses its deadline, and after a stall all these resets arrive at once. The harm is the time that the
//! thread has spent on calls that never got an answer. A connection that wastes too much of it is read more
//! slowly. It is not closed, because its other calls would fail.

use std::time::Duration;
use tokio::time::Instant;

/// A connection may waste one in this many parts of the time ...
const PARTS: u32 = 10;
/// ... and save its parts for this long.
const SAVED_MAX: Duration = Duration::from_secs(10);
/// The longest pause between two turns.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The time that a connection has wasted.
pub(super) struct Waste {
    /// When the connection will have earned the wasted time.
    earned_at: Instant,
}

impl Waste {
    /// The task of a streaming call runs outside of the connection's turns, so its time is not measured.
    pub(super) const TASK_TIME: Duration = Duration::from_micros(50);

    pub(super) fn new(now: Instant) -> Self {
        Self { earned_at: now }
    }

    /// A call was cancelled without an answer, after the thread had spent `spent` on it. Returns until when
    /// the connection must not be read.
    pub(super) fn add(&mut self, spent: Duration, now: Instant) -> Option<Instant> {
        let owed = self.earned_at.saturating_duration_since(now) + spent * PARTS;
        let owed = owed.min(SAVED_MAX + PAUSE_MAX);
        self.earned_at = now + owed;
        owed.checked_sub(SAVED_MAX).map(|pause| now + pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: Duration = Duration::from_micros(10);

    #[test]
    fn a_burst_and_a_moderate_rate_cause_no_pause() {
        let mut now = Instant::now();
        let mut waste = Waste::new(now);
        assert!((0..90_000).all(|_| waste.add(CALL, now).is_none()));
        for _ in 0..200_000 {
            now += 10 * CALL;
            assert_eq!(waste.add(CALL, now), None);
        }
    }

    #[test]
    fn a_flood_gets_a_tenth_of_the_time() {
        let began = Instant::now();
        let (mut waste, mut now, mut wasted) = (Waste::new(began), began, Duration::ZERO);
        while now < began + Duration::from_secs(40) {
            wasted += CALL;
            now = waste.add(CALL, now + CALL).unwrap_or(now + CALL);
        }
        assert!((4_900..5_100).contains(&wasted.as_millis()), "one second was saved: {wasted:?}");
        assert_eq!(waste.add(Duration::from_secs(60), now), Some(now + PAUSE_MAX));
    }
}
