//! The node's clock: microseconds since the start of the process, including the time during
//! which the machine was suspended.
//!
//! `Instant` and timers do not include that time. A leader whose clock had stopped would still
//! believe in its lease after another member was elected (thesis §6.4.1). With this clock, all
//! earlier promises have expired when the machine resumes. (A virtual machine may be stopped
//! together with all of its clocks, which cannot be detected from the inside.)

use driftless_node::raft::Time;
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

/// The clock that continues while the machine is suspended. On systems other than Linux, this
/// is the monotonic clock, if there is any.
#[cfg(any(target_os = "linux", target_os = "android"))]
const SUSPEND_AWARE: ClockId = ClockId::Boottime;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const SUSPEND_AWARE: ClockId = ClockId::Monotonic;

/// Returns the node's [`Time`], and converts instants.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    origin: Duration,
}

impl Clock {
    /// A clock that starts at 0 now.
    pub(crate) fn start() -> Self {
        Self { origin: reading() }
    }

    /// The current time.
    pub(crate) fn now(&self) -> Time {
        let micros = reading().saturating_sub(self.origin).as_micros();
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
        const FAR: Duration = Duration::from_secs(86_400 * 365);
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

fn reading() -> Duration {
    let reading = clock_gettime(SUSPEND_AWARE);
    let secs = u64::try_from(reading.tv_sec).unwrap_or_default();
    let nanos = u32::try_from(reading.tv_nsec).unwrap_or_default();
    Duration::new(secs, nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instants_convert_to_times_and_back() {
        let clock = Clock::start();
        for ahead in [Duration::from_millis(1), Duration::from_secs(5), Duration::from_secs(9_000)]
        {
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

    /// The kernel's uptime also includes suspended time. (On a machine that was suspended
    /// since its start, other clocks differ from it.)
    #[cfg(target_os = "linux")]
    #[test]
    fn the_clock_advances_during_suspend() {
        let before = reading();
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap();
        let after = reading();
        let uptime: f64 = uptime.split(' ').next().unwrap().parse().unwrap();
        // The uptime is given in hundredths of a second, rounded down.
        let (from, until) = (before.as_secs_f64() - 0.011, after.as_secs_f64() + 0.001);
        assert!((from..until).contains(&uptime), "{uptime} is not in {from} to {until}");
    }
}
