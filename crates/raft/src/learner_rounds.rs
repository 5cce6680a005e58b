//! Whether a learner is close behind its leader. Beyond Figure 2: thesis §4.2.1.
//!
//! The learner catches up in rounds. Each round ends when it has the entries that were committed at the beginning
//! of that round. It is close behind while both the last round and the current one are shorter than an election timeout.
//!
//! Under steady load, a distant learner or a slow disk may never have such a short round. So each long round allows
//! the next one a further election timeout. For example, rounds of 2.5 timeouts suffice from the third on.

use crate::types::Index;

/// A round of this many election timeouts is always too long.
const ROUND_TIMEOUTS_MAX: u64 = 10;

/// The rounds of one learner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LearnerRounds {
    /// The entry that ends the current round. `None` before the first round.
    target: Option<Index>,
    lasted_us: u64,
    /// The election timeouts that the current round may take beyond the first.
    extra_timeouts: u64,
    is_close_behind: bool,
}

impl LearnerRounds {
    /// The entry that ends the current round. The first round begins with this call, and ends with `newest`.
    pub fn target(&mut self, newest: Index) -> Index {
        *self.target.get_or_insert(newest)
    }

    /// Adds `elapsed_us` to the current round.
    pub fn wait(&mut self, elapsed_us: u64, election_timeout_us: u64) {
        self.lasted_us = self.lasted_us.saturating_add(elapsed_us);
        self.is_close_behind &= self.lasted_us / election_timeout_us <= self.extra_timeouts;
    }

    /// The learner has the entries up to `last`. If that ends the round, the next one ends with `newest`.
    pub fn reach(&mut self, last: Index, newest: Index, election_timeout_us: u64) {
        if last < self.target(newest) {
            return;
        }

        let timeouts = self.lasted_us / election_timeout_us;
        let extra_timeouts = if timeouts < ROUND_TIMEOUTS_MAX {
            (self.extra_timeouts + 1).min(2 * timeouts).min(ROUND_TIMEOUTS_MAX - 1)
        } else {
            0
        };
        let is_close_behind = timeouts <= self.extra_timeouts;
        *self = Self { target: Some(newest), lasted_us: 0, extra_timeouts, is_close_behind };
    }

    /// Whether the last round has ended in time, and the current one still can.
    pub fn is_close_behind(&self) -> bool {
        self.is_close_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: u64 = 10;

    fn after_rounds(durations: &[u64]) -> LearnerRounds {
        let mut rounds = LearnerRounds::default();
        for &duration in durations {
            let target = rounds.target(Index(1));
            rounds.wait(duration, TIMEOUT);
            rounds.reach(target, target.next(), TIMEOUT);
        }
        rounds
    }

    #[test]
    fn steady_rounds_suffice_unless_they_take_ten_timeouts() {
        for duration in 0..150 {
            let needed =
                (0..30).find(|count| after_rounds(&[duration; 30][..*count]).is_close_behind());
            let expected = (duration < 100).then_some(1 + duration as usize / 10);
            assert_eq!(needed, expected, "rounds of {duration}");
        }
    }

    #[test]
    fn a_learner_that_still_gains_has_to_come_closer() {
        assert!(!after_rounds(&[300, 180, 108, 65, 39]).is_close_behind());
        assert!(after_rounds(&[300, 180, 108, 65, 39, 23]).is_close_behind());
    }

    #[test]
    fn a_learner_that_stops_is_soon_behind() {
        for (duration, allowed) in [(1, 10), (25, 50), (99, 100)] {
            let mut rounds = after_rounds(&[duration; 20]);
            rounds.wait(allowed - 1, TIMEOUT);
            assert!(rounds.is_close_behind());
            rounds.wait(1, TIMEOUT);
            assert!(!rounds.is_close_behind());
        }
    }
}
