//! Metrics of the process, from `/proc`.

use crate::metrics::counters::Metrics;
use driftless::internal::MetricsText;
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, getrlimit};

/// Adds the metrics of the process, if `/proc` exists.
pub(crate) fn process(text: &mut MetricsText, metrics: &Metrics) {
    text.gauge(
        "process_start_time_seconds",
        "Start time of the process, in seconds since 1970.",
        metrics.started,
    );
    let Ok(stat) = std::fs::read_to_string("/proc/self/stat") else { return };
    // The second field is the program's name in parentheses, which may contain any characters.
    let Some((_, fields)) = stat.rsplit_once(')') else { return };
    let fields: Vec<&str> = fields.split_ascii_whitespace().collect();
    // proc(5) numbers the fields from 1, and the first two are removed.
    let field = |number: usize| fields.get(number - 3).and_then(|field| field.parse::<u64>().ok());
    if let (Some(user), Some(system)) = (field(14), field(15)) {
        text.counter(
            "process_cpu_seconds_total",
            "User and system CPU time, in seconds.",
            (user + system) as f64 / clock_ticks_per_second() as f64,
        );
    }
    if let (Some(bytes), Some(pages)) = (field(23), field(24)) {
        text.gauge("process_virtual_memory_bytes", "Virtual memory size in bytes.", bytes);
        text.gauge(
            "process_resident_memory_bytes",
            "Resident memory, in bytes.",
            pages * page_size() as u64,
        );
    }
    if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
        text.gauge("process_open_fds", "Number of open file descriptors.", open.count());
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        text.gauge("process_max_fds", "Maximum number of open file descriptors.", limit);
    }
}
