//! The last seconds of a member: rates and durations, from the differences between samples of its counters.

use super::SECOND;
use crate::metrics::{CallTotals, SERVICES, Tally};
use driftless_diagnosis::{Disk, Requests, Service, WINDOW_S};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// Writes to the log are slow in a second if their mean is longer.
const SLOW_WRITE_US: u64 = 50_000;

/// A member is starved in a second if one of its threads wakes this late.
const LONG_CORE_WAIT: Duration = Duration::from_millis(50);

/// Requests are slow, or fail, in a second if at least one in this many does.
const SLOW_ONE_IN: u64 = 10;

/// Failures count if the first and the last one are this many seconds apart. An election is shorter.
const FAILING_S: usize = 3;

/// An event is late if its revision existed this many samples ago.
const LATE_SAMPLES: usize = 3;

/// The counters of a member at one moment.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) at: Instant,
    pub(super) calls: CallTotals,
    pub(super) tallies: [Tally; SERVICES.len()],
    pub(super) cpu_time: Duration,
    pub(super) is_at_connection_limit: bool,
    pub(super) log_writes: u64,
    pub(super) log_write_us: u64,
    pub(super) last_index: u64,
    pub(super) committed: u64,
    pub(super) revision: i64,
    pub(super) compact_revision: i64,
    /// The longest wait for a core since the previous sample.
    pub(super) core_wait: Duration,
}

pub(super) struct Window {
    pub(super) began: Instant,
    /// The oldest first.
    samples: VecDeque<Sample>,
    compacted_at: Option<Instant>,
}

impl Window {
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), samples: VecDeque::new(), compacted_at: None }
    }

    pub(super) fn add(&mut self, sample: Sample) {
        if sample.compact_revision > self.samples.back().map_or(0, |last| last.compact_revision) {
            self.compacted_at = Some(sample.at);
        }
        if self.samples.len() > WINDOW_S {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
    }

    /// Whether there was a compaction in the last hour. One before the start counts as at the start.
    pub(super) fn is_compacted(&self) -> bool {
        self.compacted_at.is_some_and(|at| at.elapsed() < 3600 * SECOND)
    }

    /// Whether anything was committed in the last complete second.
    pub(super) fn has_committed(&self) -> bool {
        self.pairs().last().is_some_and(|(before, after)| after.committed > before.committed)
    }

    pub(super) fn committed_before(&self) -> Vec<u64> {
        self.samples.iter().rev().map(|sample| sample.committed).collect()
    }

    pub(super) fn last_before(&self) -> Vec<u64> {
        self.samples.iter().rev().map(|sample| sample.last_index).collect()
    }

    /// Events up to this revision are late.
    pub(super) fn late_revision(&self) -> i64 {
        self.samples.iter().rev().nth(LATE_SAMPLES).map_or(0, |sample| sample.revision)
    }

    pub(super) fn cpu_cores(&self) -> f64 {
        self.ends().map_or(0.0, |(first, last)| {
            last.cpu_time
                .saturating_sub(first.cpu_time)
                .div_duration_f64((last.at - first.at).max(SECOND))
        })
    }

    /// Whether the member was at its limit in at least two of the last three samples.
    pub(super) fn is_at_connection_limit(&self) -> bool {
        self.samples.iter().rev().take(3).filter(|sample| sample.is_at_connection_limit).count()
            >= 2
    }

    /// The services that have failed for several seconds.
    pub(super) fn failing(&self) -> Vec<Service> {
        let fails = |service: &Service| {
            let tally = |sample: &Sample| sample.tallies[*service as usize];
            is_failing(self.pairs().map(|(before, after)| Tally {
                all: tally(after).all.saturating_sub(tally(before).all),
                failed: tally(after).failed - tally(before).failed,
            }))
        };
        SERVICES.into_iter().filter(fails).collect()
    }

    pub(super) fn starved_s(&self) -> u32 {
        self.seconds(|_, after| after.core_wait >= LONG_CORE_WAIT)
    }

    pub(super) fn disk(&self) -> Disk {
        let writes = |before: &Sample, after: &Sample| {
            (after.log_writes - before.log_writes, after.log_write_us - before.log_write_us)
        };
        // A write of several seconds ends in one of them, but counts for each.
        let slow = self.pairs().map(|(before, after)| match writes(before, after) {
            (count @ 1.., us) if us / count > SLOW_WRITE_US => (us / 1_000_000).max(1) as u32,
            _ => 0,
        });
        let sync_ms = self.ends().map(|(first, last)| writes(first, last)).and_then(mean_ms);
        Disk { sync_ms, slow_s: slow.sum(), ..Disk::default() }
    }

    pub(super) fn requests(&self) -> Requests {
        let Some((first, last)) = self.ends() else { return Requests::default() };
        let seconds = (last.at - first.at).max(SECOND).as_secs_f64();
        let calls = last.calls.count - first.calls.count;
        let rate = |service: Service| {
            let all = |sample: &Sample| sample.tallies[service as usize].all;
            all(last).saturating_sub(all(first)) as f64 / seconds
        };
        Requests {
            reads: rate(Service::Reads),
            writes: rate(Service::Writes),
            failed_reads: (last.calls.failed_reads - first.calls.failed_reads) as f64 / seconds,
            failed_writes: (last.calls.failed_writes - first.calls.failed_writes) as f64 / seconds,
            mean_ms: mean_ms((calls, last.calls.time_us - first.calls.time_us)),
            slow_s: self.seconds(|before, after| {
                let slow = after.calls.slow - before.calls.slow;
                slow > 0 && slow * SLOW_ONE_IN >= after.calls.count - before.calls.count
            }),
            ..Requests::default()
        }
    }

    fn ends(&self) -> Option<(&Sample, &Sample)> {
        self.samples.front().zip(self.samples.back())
    }

    fn pairs(&self) -> impl Iterator<Item = (&Sample, &Sample)> {
        self.samples.iter().zip(self.samples.iter().skip(1))
    }

    /// In how many of the seconds a condition held.
    fn seconds(&self, condition: impl Fn(&Sample, &Sample) -> bool) -> u32 {
        self.pairs().filter(|(before, after)| condition(before, after)).count() as u32
    }
}

/// Whether failures span several of these seconds, and good seconds have not outnumbered them since. A second
/// without calls is neither: a client with a long timeout fails only now and then.
fn is_failing(seconds: impl Iterator<Item = Tally>) -> bool {
    let judged = seconds.enumerate().filter(|(_, it)| it.all + it.failed > 0);
    let judged =
        judged.map(|(second, it)| (second, it.failed > 0 && it.failed * SLOW_ONE_IN >= it.all));
    let (bad, good): (Vec<_>, Vec<_>) =
        judged.skip_while(|(_, is_bad)| !is_bad).partition(|(_, is_bad)| *is_bad);
    let span = bad.first().zip(bad.last()).map_or(0, |(first, last)| last.0 - first.0);
    span >= FAILING_S && bad.len() >= good.len()
}

fn mean_ms((count, sum_us): (u64, u64)) -> Option<f64> {
    sum_us.checked_div(count).map(|us| us as f64 / 1e3)
}

/// Measures how long the process waits for a core, by how late a thread wakes that does nothing else.
/// This also notices the limits of containers, and a virtual machine that does not run.
pub(super) struct CoreWait(Arc<AtomicU64>);

impl CoreWait {
    /// The thread ends when the result is dropped.
    pub(super) fn start() -> Self {
        // Not a multiple of the 100 ms in which containers are throttled.
        const PAUSE: Duration = Duration::from_millis(130);
        let longest_us = Arc::new(AtomicU64::new(0));
        let shared = Arc::downgrade(&longest_us);
        let run = move || loop {
            let began = Instant::now();
            std::thread::sleep(PAUSE);
            let late = began.elapsed().saturating_sub(PAUSE);
            let Some(longest_us) = shared.upgrade() else { return };
            longest_us.fetch_max(late.as_micros() as u64, Relaxed);
        };
        if let Err(error) = std::thread::Builder::new().name("core-wait".to_owned()).spawn(run) {
            log::warn!("cannot start the thread that notices a lack of CPU: {error}");
        }
        Self(longest_us)
    }

    /// The longest wait since the last call.
    pub(super) fn take(&self) -> Duration {
        Duration::from_micros(self.0.swap(0, Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_count_if_they_last() {
        // A second with failures, with successes, or without calls.
        let tally =
            |second| Tally { all: u64::from(second != ' '), failed: u64::from(second == 'x') };
        for seconds in ["......xxxx", "x    x    ", "x.x.x.x.x.", "xxxxxxx..."] {
            assert!(is_failing(seconds.chars().map(tally)), "{seconds}");
        }
        for seconds in ["..........", ".......xx.", "x.......x.", "xxxx......", "     x    "] {
            assert!(!is_failing(seconds.chars().map(tally)), "{seconds}");
        }
    }
}
