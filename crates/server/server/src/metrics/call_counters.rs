//! The numbers, sizes and durations of calls. Each thread has its own counters, because a shared one
//! would move between the caches of the cores with each call.

use crate::grpc::{METHODS, Method};
use crate::metrics::access_log::AccessSender;
use crate::status::Code;
use driftless::internal::MetricsText;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use thread_local::ThreadLocal;

/// Upper bounds of the latency buckets, in microseconds.
const LATENCY_BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// The counters of a thread that has ended remain, and a later thread continues them.
#[derive(Debug, Default)]
pub(super) struct CallCounters(ThreadLocal<OfThread>);

#[derive(Debug, Default)]
#[repr(align(128))]
struct OfThread {
    methods: Vec<OfMethod>,
    received_bytes: Counter,
    sent_bytes: Counter,
}

#[derive(Debug, Default)]
struct OfMethod {
    started: Counter,
    received_messages: Counter,
    sent_messages: Counter,
    handled: [Counter; Code::COUNT],
    latency: [Counter; LATENCY_BOUNDS_US.len() + 1],
    latency_sum_us: Counter,
}

/// A counter that only one thread changes.
#[derive(Debug, Default)]
struct Counter(AtomicU64);

impl Counter {
    fn add(&self, value: u64) {
        self.0.store(self.0.load(Relaxed).wrapping_add(value), Relaxed);
    }
}

/// The calls for keys and leases that have ended since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallTotals {
    pub(crate) count: u64,
    pub(crate) time_us: u64,
    pub(crate) slow: u64,
    pub(crate) failed_reads: u64,
    pub(crate) failed_writes: u64,
}

impl CallCounters {
    /// A call is slow if its whole bucket is above `threshold_us`.
    pub(super) fn totals(&self, threshold_us: u64) -> CallTotals {
        use Method::{DeleteRange, LeaseGrant, LeaseRevoke, Put, Range, Txn};
        let last_fast = LATENCY_BOUNDS_US.partition_point(|bound| *bound < threshold_us);
        let mut totals = CallTotals::default();
        for method in [Range, Put, DeleteRange, Txn, LeaseGrant, LeaseRevoke] {
            let errors = Code::all().into_iter().filter(|code| *code != Code::Ok);
            let failed =
                if method == Range { &mut totals.failed_reads } else { &mut totals.failed_writes };
            *failed += errors
                .map(|code| self.sum_of(method, |it| &it.handled[code as usize]))
                .sum::<u64>();
            totals.time_us += self.sum_of(method, |it| &it.latency_sum_us);
            for bucket in 0..=LATENCY_BOUNDS_US.len() {
                let count = self.sum_of(method, |it| &it.latency[bucket]);
                totals.count += count;
                totals.slow += if bucket > last_fast { count } else { 0 };
            }
        }
        totals
    }

    /// The number of calls that have ended.
    pub(super) fn ended(&self, method: Method) -> u64 {
        (0..=LATENCY_BOUNDS_US.len())
            .map(|bucket| self.sum_of(method, |it| &it.latency[bucket]))
            .sum()
    }

    pub(super) fn started(&self, method: Method) {
        self.of_thread().methods[method as usize].started.add(1);
    }

    pub(super) fn handled(&self, method: Method, code: Code, took_us: u64) {
        let counters = &self.of_thread().methods[method as usize];
        counters.handled[code as usize].add(1);
        counters.latency[LATENCY_BOUNDS_US.partition_point(|bound| *bound < took_us)].add(1);
        counters.latency_sum_us.add(took_us);
    }

    /// Counts one message.
    pub(super) fn received(&self, method: Method, bytes: u64) {
        let counters = self.of_thread();
        counters.methods[method as usize].received_messages.add(1);
        counters.received_bytes.add(bytes);
    }

    pub(super) fn sent(&self, method: Method, messages: u64, bytes: u64) {
        let counters = self.of_thread();
        counters.methods[method as usize].sent_messages.add(messages);
        counters.sent_bytes.add(bytes);
    }

    fn of_thread(&self) -> &OfThread {
        self.0.get_or(|| OfThread {
            methods: METHODS.iter().map(|_| OfMethod::default()).collect(),
            ..OfThread::default()
        })
    }

    fn sum(&self, counter: impl Fn(&OfThread) -> &Counter) -> u64 {
        self.0.iter().map(|thread| counter(thread).0.load(Relaxed)).fold(0, u64::wrapping_add)
    }

    fn sum_of(&self, method: Method, counter: impl Fn(&OfMethod) -> &Counter) -> u64 {
        self.sum(|thread| counter(&thread.methods[method as usize]))
    }

    /// Adds the counters to the text of `/metrics`.
    pub(super) fn write(&self, text: &mut MetricsText, access_log: Option<&AccessSender>) {
        text.counter(
            "etcd_network_client_grpc_received_bytes_total",
            "Bytes received from clients.",
            self.sum(|it| &it.received_bytes),
        );
        text.counter(
            "etcd_network_client_grpc_sent_bytes_total",
            "Bytes sent to clients.",
            self.sum(|it| &it.sent_bytes),
        );
        text.counter(
            "driftless_access_log_dropped_total",
            "Calls that are missing in the access log, because it could not be written in time.",
            access_log.map_or(0, AccessSender::dropped),
        );
        let used =
            || METHODS.iter().copied().filter(|method| self.sum_of(*method, |it| &it.started) > 0);
        let labels = |method: Method| {
            format!(
                "grpc_type=\"{}\",grpc_service=\"{}\",grpc_method=\"{}\"",
                method.kind().name(),
                method.service(),
                method.name()
            )
        };
        let mut by_method = |name, help, counter: fn(&OfMethod) -> &Counter| {
            text.head(name, "counter", help);
            for method in used() {
                text.sample(name, &labels(method), self.sum_of(method, counter));
            }
        };
        let help = "Total number of RPCs started on the server.";
        by_method("grpc_server_started_total", help, |it| &it.started);
        let help = "Messages received from clients.";
        by_method("grpc_server_msg_received_total", help, |it| &it.received_messages);
        by_method("grpc_server_msg_sent_total", "Messages sent to clients.", |it| {
            &it.sent_messages
        });
        let name = "grpc_server_handled_total";
        text.head(name, "counter", "Total number of RPCs completed on the server.");
        for method in used() {
            for code in Code::all() {
                let count = self.sum_of(method, |it| &it.handled[code as usize]);
                if count > 0 || code == Code::Ok {
                    let labels = format!("{},grpc_code=\"{}\"", labels(method), code.name());
                    text.sample(name, &labels, count);
                }
            }
        }
        let name = "grpc_server_handling_seconds";
        text.head(name, "histogram", "Response latency of RPCs on the server, in seconds.");
        for method in used() {
            let counts: [u64; LATENCY_BOUNDS_US.len() + 1] =
                std::array::from_fn(|bucket| self.sum_of(method, |it| &it.latency[bucket]));
            let bounds = if is_slow_by_design(method) { &[] } else { &LATENCY_BOUNDS_US[..] };
            let buckets = bounds.iter().copied().zip(counts);
            let sum_us = self.sum_of(method, |it| &it.latency_sum_us);
            text.buckets(name, &labels(method), buckets, counts.iter().sum(), sum_us);
        }
    }
}

/// These calls wait for other clients. Their histograms have no buckets, because etcd's alert on slow requests
/// would otherwise fire.
fn is_slow_by_design(method: Method) -> bool {
    matches!(method, Method::Lock | Method::Campaign)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_of_running_and_ended_threads_are_added() {
        let counters = CallCounters::default();
        let count = || (0..10_000).for_each(|_| counters.handled(Method::Put, Code::Ok, 3));
        count();
        for _ in 0..2 {
            std::thread::scope(|scope| drop([scope.spawn(count), scope.spawn(count)]));
        }
        assert_eq!(counters.sum_of(Method::Put, |it| &it.latency_sum_us), 150_000);
        assert_eq!(counters.sum_of(Method::Range, |it| &it.latency_sum_us), 0);
    }
}
