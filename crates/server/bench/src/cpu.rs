//! CPU time of this process, and that of others from `/proc`.

use crate::BenchError;
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

/// The CPU time that this process has used.
pub(crate) fn own_cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// The CPU time that processes have used, in user and kernel mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CpuTimes(Vec<(u32, Duration)>);

impl CpuTimes {
    /// The current values.
    pub(crate) fn read(pids: &[u32]) -> Result<Self, BenchError> {
        let mut times = Vec::with_capacity(pids.len());
        for &pid in pids {
            let text = std::fs::read_to_string(format!("/proc/{pid}/stat"));
            let text = text.map_err(|error| BenchError::NoProcess(pid, error))?;
            times.push((pid, cpu_time(&text).ok_or(BenchError::UnknownFormat(pid))?));
        }
        Ok(Self(times))
    }

    /// The CPU time since `before`, for each process.
    pub(crate) fn since(&self, before: &Self) -> Vec<(u32, Duration)> {
        let used = self.0.iter().zip(&before.0);
        used.map(|((pid, now), (_, then))| (*pid, now.saturating_sub(*then))).collect()
    }

    /// The total CPU time since these values, of the processes that still exist.
    pub(crate) fn used_by_survivors(&self) -> Duration {
        let used = |&(pid, then)| Some(Self::read(&[pid]).ok()?.0[0].1.saturating_sub(then));
        self.0.iter().filter_map(used).sum()
    }
}

/// The CPU time that each thread of some processes has used, by its ID.
pub(crate) struct ThreadTimes(BTreeMap<OsString, Duration>);

impl ThreadTimes {
    /// The current values. A thread may end meanwhile.
    pub(crate) fn read(pids: &[u32]) -> Self {
        let folders =
            pids.iter().filter_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).ok());
        let threads = folders.flatten().flatten().filter_map(|thread| {
            let stat = std::fs::read_to_string(thread.path().join("stat")).ok()?;
            Some((thread.file_name(), cpu_time(&stat)?))
        });
        Self(threads.collect())
    }

    /// The CPU time of the busiest thread since `before`.
    pub(crate) fn busiest_since(&self, before: &Self) -> Option<Duration> {
        let then = |id| before.0.get(id).copied().unwrap_or_default();
        self.0.iter().map(|(id, now)| now.saturating_sub(then(id))).max()
    }
}

fn cpu_time(stat: &str) -> Option<Duration> {
    let ticks_per_second = rustix::param::clock_ticks_per_second().max(1);
    Some(Duration::from_micros(ticks(stat)? * 1_000_000 / ticks_per_second))
}

/// `utime` and `stime` of `/proc/PID/stat`: fields 14 and 15. The second field is the
/// program's name, which may contain spaces and parentheses, so the fields are counted after
/// it.
fn ticks(stat: &str) -> Option<u64> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut fields = behind_name.split_ascii_whitespace().skip(11);
    let utime: u64 = fields.next()?.parse().ok()?;
    let stime: u64 = fields.next()?.parse().ok()?;
    Some(utime + stime)
}

#[cfg(test)]
mod tests {
    use super::{CpuTimes, ticks};

    #[test]
    fn process_names_with_brackets_and_spaces_are_parsed() {
        let stat = "7 (a) b (c)) S 1 7 7 0 -1 4194560 9 8 7 6 120 34 0 0 20 0 1 0 5 6 7";
        assert_eq!(ticks(stat), Some(154));
        assert_eq!(ticks("7 (a) S 1"), None);
    }

    #[test]
    fn cpu_time_is_read_and_an_unknown_process_is_an_error() {
        if driftless_harness::skip_without_linux("the times are in /proc") {
            return;
        }
        let this = std::process::id();
        let before = CpuTimes::read(&[this]).unwrap();
        assert_eq!(before.since(&before)[0].0, this);
        let failure = CpuTimes::read(&[u32::MAX]).unwrap_err();
        assert!(format!("{failure:?}").contains("4294967295"));
    }
}
