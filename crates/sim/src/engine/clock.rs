//! A member's clock, which may differ from the simulation's time.

use driftless_node::raft::{NodeId, Time};
use std::time::Duration;

/// Virtual time of the simulation, in microseconds since its start.
pub(crate) type WorldTime = u64;

const MILLION: u128 = 1_000_000;

/// The wall clock of a member, since 1970. That of every second member is wrong by hours.
pub(crate) fn wall_clock(member: NodeId, now: WorldTime) -> Duration {
    let hours = [499_997, 500_000, 500_007, 500_000][member.0 as usize % 4];
    Duration::from_secs(hours * 3_600) + Duration::from_micros(now)
}

/// A monotonic clock that may run fast or slow or jump ahead, but never goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Clock {
    /// When the current rate began: in simulation time, and (`local`) on this clock.
    since: WorldTime,
    local: u64,
    /// Microseconds on this clock per million microseconds of simulation time.
    rate_ppm: u64,
}

impl Clock {
    pub(crate) fn new(local: u64, rate_ppm: u64) -> Self {
        assert!(rate_ppm > 0, "a clock must not stop");
        Self { since: 0, local, rate_ppm }
    }

    /// The time on this clock.
    pub(crate) fn at(&self, now: WorldTime) -> Time {
        let passed = u128::from(now - self.since) * u128::from(self.rate_ppm) / MILLION;
        Time(self.local + passed as u64)
    }

    /// The earliest simulation time at which this clock shows `time` or later.
    pub(crate) fn when(&self, time: Time) -> WorldTime {
        let ahead = u128::from(time.0.saturating_sub(self.local)) * MILLION;
        let wait = ahead.div_ceil(u128::from(self.rate_ppm)).min(u128::from(u64::MAX / 4));
        self.since + wait as u64
    }

    pub(crate) fn rate_ppm(&self) -> u64 {
        self.rate_ppm
    }

    pub(crate) fn leap(&mut self, now: WorldTime, by_us: u64) {
        self.local = self.at(now).0 + by_us;
        self.since = now;
    }

    /// The clock was stopped since it showed `time`, and was not read meanwhile.
    pub(crate) fn resume_at(&mut self, now: WorldTime, time: Time) {
        self.local = time.0;
        self.since = now;
    }

    pub(crate) fn set_rate(&mut self, now: WorldTime, rate_ppm: u64) {
        assert!(rate_ppm > 0, "a clock must not stop");
        self.local = self.at(now).0;
        self.since = now;
        self.rate_ppm = rate_ppm;
    }
}

#[cfg(test)]
mod tests {
    use super::{Clock, Time};

    #[test]
    fn a_deadline_is_reached_exactly_when_due() {
        for rate_ppm in [400_000, 999_999, 1_000_000, 1_700_003] {
            let mut clock = Clock::new(77, rate_ppm);
            clock.leap(1_000, 500);
            for deadline in [78, 900, 1_500, 1_234_567] {
                let when = clock.when(Time(deadline)).max(1_000);
                assert!(clock.at(when).0 >= deadline);
                assert!(when == 1_000 || clock.at(when - 1).0 < deadline);
            }
        }
    }

    #[test]
    fn the_clock_never_goes_back() {
        let mut clock = Clock::new(0, 1_000_000);
        let mut last = clock.at(0);
        for step in 1..50 {
            let now = step * 100;
            match step % 3 {
                0 => clock.set_rate(now, 300_000 + step * 40_000),
                1 => clock.leap(now, step),
                _ => {}
            }
            assert!(clock.at(now) >= last);
            last = clock.at(now);
        }
    }
}
