//! Limits the comparisons that different replies cause.
//!
//! Replies can differ although the states are equal, for example if a text lists the keys of a `HashMap`. Each comparison
//! pauses a typed state machine, so the time until the next one grows while they find nothing.

use driftless_raft::Time;

/// The times between these comparisons are 4, 32 and 256 seconds. After that, the regular ones suffice.
const FIRST_PAUSE_US: u64 = 4_000_000;
const PAUSE_FACTOR: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct Suspicion {
    /// Whether replies have differed since the last comparison.
    is_open: bool,
    /// The last comparison for different replies, and the pause after it.
    compared_at: Time,
    pause_us: u64,
}

impl Suspicion {
    pub(super) fn raise(&mut self) {
        self.is_open = true;
    }

    pub(super) fn due_at(&self) -> Option<Time> {
        self.is_open.then(|| self.compared_at.after(self.pause_us))
    }

    /// A comparison begins. The regular ones have this interval.
    pub(super) fn compare(&mut self, now: Time, interval_us: u64) {
        if !std::mem::take(&mut self.is_open) {
            return;
        }
        let was_quiet = now.since(self.compared_at.after(self.pause_us)) > interval_us;
        let next_us = if was_quiet { 0 } else { self.pause_us.saturating_mul(PAUSE_FACTOR) };
        self.pause_us = next_us.max(FIRST_PAUSE_US).min(interval_us);
        self.compared_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which the members compare their states, if their replies differ in these seconds.
    fn comparisons(differs: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut suspicion = Suspicion::default();
        let compares = |second: &u64| {
            let now = Time(second * 1_000_000);
            if differs(*second) {
                suspicion.raise();
            }
            let is_due = suspicion.due_at().is_some_and(|at| at <= now);
            if is_due {
                suspicion.compare(now, 300_000_000);
            }
            is_due
        };
        (0..1000).filter(compares).collect()
    }

    #[test]
    fn harmless_differences_cause_no_series_of_comparisons() {
        assert_eq!(comparisons(|_| true), [0, 4, 36, 292, 592, 892]);
        assert_eq!(comparisons(|second| second % 60 == 0), [0, 60, 120, 376, 676, 976]);
        assert_eq!(comparisons(|second| [0, 1, 500, 501].contains(&second)), [0, 4, 500, 504]);
    }
}
