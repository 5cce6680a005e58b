//! The node's clock: microseconds since the start of the process, including the time during
//! which the machine was suspended.
//!
//! `Instant` and timers do not include that time. A leader whose clock had stopped would still
//! believe in its lease after another member was elected (thesis §6.4.1). With this clock, all
//! earlier promises have expired when the machine resumes. (A virtual machine may be stopped
//! together with all of its clocks, which cannot be detected from the inside.)

use crate::system::uptime;
use driftless_node::raft::Time;
use std::time::{Duration, Instant};

/// Returns the node's [`Time`], and converts instants.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Duration,
}

impl Clock {
    /// A clock that starts at 0 now.
    pub(crate) fn start() -> Self {
        Self { origin: uptime() }
    }

    /// The current time.
    pub(crate) fn now(&self) -> Time {
        let micros = uptime().saturating_sub(self.origin).as_micros();
        Time(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// Reads both clocks.
    pub(crate) fn read(&self) -> Reading {
        // In this order, the result is rather too late than too early.
        let instant = Instant::now();
        Reading { instant, time: self.now() }
    }

    /// Converts an instant, according to the current clocks. A past instant becomes the
    /// current time.
    pub(crate) fn at(&self, instant: Instant) -> Time {
        self.read().at(instant)
    }

    /// Converts a time. The instant is too early if the machine is suspended before. If it
    /// cannot be represented, it is far in the future.
    pub(crate) fn instant(&self, time: Time) -> Instant {
        const FAR: Duration = Duration::from_hours(365 * 24);
        let ahead = Duration::from_micros(time.since(self.now()));
        Instant::now() + ahead.min(FAR)
    }
}

/// The values of both clocks at one moment. Reading them takes as long as a large part of
/// handling a request, so it is done once for each batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) instant: Instant,
    pub(crate) time: Time,
}

impl Reading {
    /// Converts an instant, according to these values. A past instant becomes the time of the
    /// reading.
    pub(crate) fn at(&self, instant: Instant) -> Time {
        let ahead = instant.saturating_duration_since(self.instant).as_micros();
        self.time.after(u64::try_from(ahead).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instants_convert_to_times_and_back() {
        let clock = Clock::start();
        for ahead in [Duration::from_millis(1), Duration::from_secs(5), Duration::from_mins(150)] {
            let (before, instant) = (clock.now(), Instant::now() + ahead);
            let time = clock.at(instant);
            // Fractions of a microsecond are cut off.
            assert!(time.since(before) + 2 >= ahead.as_micros() as u64, "too early");
            assert!(clock.instant(time) + Duration::from_micros(4) >= instant, "too early");
        }
        let passed = Instant::now();
        let time = clock.at(passed);
        assert!(time <= clock.now(), "a past instant is due");
    }
}
