//! The measurements that both benchmarks make.
#![forbid(unsafe_code)]

use driftless_harness::Process;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

/// The CPU time that each thread of some processes has used so far.
pub struct ThreadTimes(BTreeMap<PathBuf, Duration>);

impl ThreadTimes {
    pub fn of<'a>(processes: impl IntoIterator<Item = &'a Process>) -> Self {
        let mut times = BTreeMap::new();
        for process in processes {
            let threads = fs::read_dir(format!("/proc/{}/task", process.pid()));
            for thread in threads.into_iter().flatten().flatten() {
                let statistics =
                    fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
                if let Some(Ok(nanoseconds)) = statistics.split(' ').next().map(str::parse) {
                    times.insert(thread.path(), Duration::from_nanos(nanoseconds));
                }
            }
        }
        Self(times)
    }

    pub fn total(&self) -> Duration {
        self.0.values().sum()
    }

    /// The most time that any one thread has used since `earlier`.
    pub fn busiest_since(&self, earlier: &Self) -> Duration {
        let used = |(thread, time): (_, &Duration)| {
            time.saturating_sub(earlier.0.get(thread).copied().unwrap_or_default())
        };
        self.0.iter().map(used).max().unwrap_or_default()
    }
}

/// The 99th percentile, or zero without any latencies.
pub fn percentile_99(latencies: &mut [Duration]) -> Duration {
    latencies.sort_unstable();
    latencies.get(latencies.len() * 99 / 100).copied().unwrap_or_default()
}
