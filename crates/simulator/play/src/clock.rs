//! The clock of a server, which may run fast or slow.

use crate::run::RunTime;
use driftless_raft::Time;

const MILLION: u64 = 1_000_000;

/// The time that every clock shows at the beginning of a run: later than any timeout, so that times
/// before the beginning are not negative.
const FIRST: Time = Time(1_000 * MILLION);

/// A clock that advances by `rate_ppm` microseconds in a million.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    rate_ppm: u64,
    /// When the rate was set, and what the clock showed then.
    since: RunTime,
    shown: Time,
}

impl Clock {
    pub(crate) fn new(speed: f64) -> Self {
        Self { rate_ppm: to_ppm(speed), since: 0, shown: FIRST }
    }

    /// The time that the clock shows at `now`.
    pub(crate) fn at(&self, now: RunTime) -> Time {
        self.shown.after(now.saturating_sub(self.since) * self.rate_ppm / MILLION)
    }

    /// When it shows `time`, or has shown it. `None` if it stands still before that.
    pub(crate) fn when(&self, time: Time) -> Option<RunTime> {
        let left = time.since(self.shown);
        if left == 0 {
            return Some(self.since);
        }
        let micros = left.checked_mul(MILLION)?;
        (self.rate_ppm > 0).then(|| self.since + micros.div_ceil(self.rate_ppm))
    }

    /// Changes its speed. 1 is correct, and 0 stops it.
    pub(crate) fn set_speed(&mut self, now: RunTime, speed: f64) {
        *self = Self { rate_ppm: to_ppm(speed), since: now, shown: self.at(now) };
    }
}

fn to_ppm(speed: f64) -> u64 {
    (speed * MILLION as f64).round() as u64
}

#[cfg(test)]
mod tests {
    use super::Clock;

    #[test]
    fn a_clock_shows_a_time_when_it_says_so() {
        for speed in [0.3, 1.0, 1.1, 7.0] {
            let mut clock = Clock::new(2.0);
            clock.set_speed(12_345, speed);
            let due = clock.at(12_345).after(98_765);
            let when = clock.when(due).unwrap();
            assert!(clock.at(when) >= due && clock.at(when - 1) < due, "{speed}");
        }
        let mut clock = Clock::new(1.0);
        clock.set_speed(7, 0.0);
        assert_eq!(clock.when(clock.at(7)), Some(7));
        assert_eq!(clock.when(clock.at(7).after(1)), None);
    }
}
