//! When the consensus thread sheds its connections.
//!
//! It sheds them if they delay consensus, or if client threads would serve them faster for little more CPU
//! time. A saturated thread alone is no reason: with few calls at a time, the additional wake-ups cost
//! more than a second core gains.

use std::time::{Duration, Instant};

/// The load is measured over this time.
pub(super) const INTERVAL: Duration = Duration::from_millis(30);
/// With this many calls in one turn, a connection has a batch: they share its system calls.
pub(super) const BATCH_CALLS_MIN: usize = 4;
/// With this many calls in the batches of all connections, the wake-ups of client threads cost little.
const BATCHED_CALLS_MIN: usize = 224;
/// The calls of a connection that writes count this many times less. Writes need the consensus thread
/// anyway, and their log threads already use a second core.
pub(super) const WRITER_DIVISOR: usize = 3;
/// Above this share of a core, the thread is busy. It also waits for followers and for its core.
const BUSY_SHARE: f64 = 0.66;
/// How much CPU time the thread may spend before a task that is ready has its turn.
const DELAY_MAX: Duration = Duration::from_millis(5);
/// No connection is admitted until the batches have been absent for this long.
const PAUSE: Duration = Duration::from_millis(500);
/// The same after a delay. Only another delay can show that its cause remains.
const PAUSE_AFTER_DELAY: Duration = Duration::from_secs(5);

/// The load of the consensus thread.
pub(super) struct Load {
    /// The start of the current interval.
    since: Reading,
    /// Whether the probe that was spawned then still waits for its turn.
    is_probe_waiting: bool,
    /// The calls in one batch of each connection, and when the first of them was reported.
    batched_calls: usize,
    batches_since: Instant,
    has_batches_until: Instant,
    sheds_until: Instant,
}

/// A time, and the CPU time of the thread then.
struct Reading {
    time: Instant,
    cpu_time: Duration,
}

impl Load {
    pub(super) fn new(now: Instant, cpu_time: Duration) -> Self {
        Self {
            since: Reading { time: now, cpu_time },
            is_probe_waiting: false,
            batched_calls: 0,
            batches_since: now,
            has_batches_until: now,
            sheds_until: now,
        }
    }

    /// Whether the thread serves no connections.
    pub(super) fn is_shedding(&self, now: Instant) -> bool {
        now < self.sheds_until
    }

    /// Counts a batch. Each connection reports at most one in an [`INTERVAL`].
    pub(super) fn add_batch(&mut self, now: Instant, calls: usize) {
        if now >= self.batches_since + INTERVAL {
            (self.batches_since, self.batched_calls) = (now, 0);
        }
        self.batched_calls += calls;
        if self.batched_calls >= BATCHED_CALLS_MIN {
            self.has_batches_until = now + 2 * INTERVAL;
            // If the connections returned, they would only make the thread busy again.
            if self.is_shedding(now) {
                self.shed_until(now + PAUSE);
            }
        }
    }

    /// Measures the load if that is due. Returns whether to spawn a probe: a task that calls
    /// [`Self::end_probe`].
    pub(super) fn measure(&mut self, now: Instant, cpu_time: impl FnOnce() -> Duration) -> bool {
        let elapsed = now.saturating_duration_since(self.since.time);
        if elapsed < if self.is_probe_waiting { DELAY_MAX } else { INTERVAL } {
            return false;
        }
        let cpu_time = cpu_time();
        let used = cpu_time.saturating_sub(self.since.cpu_time);
        if self.is_probe_waiting {
            if used > DELAY_MAX {
                self.shed_until(now + PAUSE_AFTER_DELAY);
            }
            return false;
        }
        if now < self.has_batches_until && used > elapsed.mul_f64(BUSY_SHARE) {
            self.shed_until(now + PAUSE);
        }
        (self.since, self.is_probe_waiting) = (Reading { time: now, cpu_time }, true);
        true
    }

    pub(super) fn end_probe(&mut self) {
        self.is_probe_waiting = false;
    }

    fn shed_until(&mut self, until: Instant) {
        self.sheds_until = self.sheds_until.max(until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A load whose times are milliseconds since its start.
    struct Timeline {
        load: Load,
        start: Instant,
    }

    impl Timeline {
        fn new() -> Self {
            let start = Instant::now();
            Self { load: Load::new(start, Duration::ZERO), start }
        }

        fn at(&self, ms: u64) -> Instant {
            self.start + Duration::from_millis(ms)
        }

        fn add_batch(&mut self, ms: u64, calls: usize) {
            self.load.add_batch(self.at(ms), calls);
        }

        fn measure(&mut self, ms: u64, cpu_ms: u64) -> bool {
            self.load.measure(self.at(ms), || Duration::from_millis(cpu_ms))
        }

        fn is_shedding(&self, ms: u64) -> bool {
            self.load.is_shedding(self.at(ms))
        }
    }

    #[test]
    fn only_a_busy_thread_with_many_recent_calls_sheds() {
        for (batches, cpu_ms, sheds) in [
            ([(90, 112), (95, 112)], 70, true),
            ([(90, 112), (95, 112)], 60, false),
            ([(90, 112), (95, 111)], 100, false),
            ([(60, 112), (95, 112)], 100, false),
            ([(10, 112), (15, 112)], 100, false),
        ] {
            let mut timeline = Timeline::new();
            for (ms, calls) in batches {
                timeline.add_batch(ms, calls);
            }
            timeline.measure(100, cpu_ms);
            assert_eq!(timeline.is_shedding(100), sheds, "{batches:?}, {cpu_ms} ms");
        }
    }

    #[test]
    fn connections_return_when_their_batches_end() {
        let mut timeline = Timeline::new();
        timeline.add_batch(30, BATCHED_CALLS_MIN);
        timeline.measure(30, 30);
        for ms in (60..=3_000).step_by(30) {
            assert!(timeline.is_shedding(ms));
            timeline.add_batch(ms, BATCHED_CALLS_MIN);
        }
        timeline.add_batch(3_300, BATCHED_CALLS_MIN - 1);
        assert!(timeline.is_shedding(3_499) && !timeline.is_shedding(3_500));
    }

    #[test]
    fn the_delay_of_a_probe_excludes_waiting_for_a_core() {
        let mut timeline = Timeline::new();
        assert!(!timeline.measure(29, 0) && timeline.measure(30, 10));
        assert!(!timeline.measure(100, 15), "there is only one probe");
        assert!(!timeline.is_shedding(100));
        timeline.load.end_probe();
        assert!(timeline.measure(100, 30));
        timeline.measure(106, 36);
        timeline.add_batch(110, BATCHED_CALLS_MIN);
        assert!(timeline.is_shedding(5_105) && !timeline.is_shedding(5_106));
    }
}
