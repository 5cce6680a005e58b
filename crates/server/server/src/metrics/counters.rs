//! Counters of the RPC layer and the services.

use super::access_log::AccessSender;
use super::call_counters::CallCounters;
use super::health_checks::HealthChecks;
use super::load::LoadTables;
use super::outcomes::{Outcomes, SERVICES, Tally};
use super::slow_requests::SlowRequests;
use crate::grpc::Method;
use driftless_kv::{Operations, Store, TxnRequest, TxnResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Counters of the RPC layer and the services.
#[derive(Debug)]
pub struct Metrics {
    pub(super) calls: CallCounters,
    /// The start time of the process, in seconds since 1970.
    pub(super) started: f64,
    pub(crate) watch_streams: AtomicI64,
    pub(crate) watchers: AtomicI64,
    pub(crate) slow_watchers: AtomicI64,
    pub(crate) fast_path_connections: AtomicI64,
    /// The listeners for clients that may accept no more connections.
    pub(crate) full_listeners: AtomicI64,
    pub(crate) events: AtomicU64,
    /// The events among them that were sent late.
    pub(crate) late_events: AtomicU64,
    /// Events up to this revision are late.
    pub(crate) late_revision: AtomicI64,
    pub(crate) outcomes: Outcomes,
    pub(crate) health_checks: HealthChecks,
    pub(crate) slow_read_indexes: AtomicU64,
    pub(crate) failed_read_indexes: AtomicU64,
    /// Renewals by this member as the leader.
    pub(crate) leases_renewed: AtomicU64,
    /// Reads outside of the log. The store counts the operations that it applies.
    pub(super) ranges: AtomicU64,
    pub(super) read_txns: AtomicU64,
    pub(super) slow_applies: AtomicU64,
    pub(crate) load: LoadTables,
    pub(super) access_log: Option<AccessSender>,
    pub(super) slow_requests: SlowRequests,
}

impl Default for Metrics {
    fn default() -> Self {
        Self {
            calls: CallCounters::default(),
            started: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |d| d.as_secs_f64()),
            watch_streams: AtomicI64::new(0),
            watchers: AtomicI64::new(0),
            slow_watchers: AtomicI64::new(0),
            fast_path_connections: AtomicI64::new(0),
            full_listeners: AtomicI64::new(0),
            events: AtomicU64::new(0),
            late_events: AtomicU64::new(0),
            late_revision: AtomicI64::new(0),
            outcomes: Outcomes::default(),
            health_checks: HealthChecks::default(),
            slow_read_indexes: AtomicU64::new(0),
            failed_read_indexes: AtomicU64::new(0),
            leases_renewed: AtomicU64::new(0),
            ranges: AtomicU64::new(0),
            read_txns: AtomicU64::new(0),
            slow_applies: AtomicU64::new(0),
            load: LoadTables::default(),
            access_log: None,
            slow_requests: SlowRequests::new(Duration::MAX),
        }
    }
}

impl Metrics {
    /// Also writes all calls to the access log, if there is one.
    pub(crate) fn with_access_log(access_log: Option<AccessSender>) -> Self {
        Self { access_log, ..Self::default() }
    }

    /// Also logs requests that take longer than `threshold`.
    pub(crate) fn warning_after(self, threshold: Duration) -> Self {
        Self { slow_requests: SlowRequests::new(threshold), ..self }
    }

    /// Explains slow requests with this history of the node.
    pub(crate) fn explain_with(&self, history: driftless::internal::WaitHistory) {
        let _ = self.slow_requests.history.set(history);
    }

    /// Counts and logs the batches that `store` applies in more than `threshold`.
    pub(crate) fn count_slow_applies(self: &Arc<Self>, store: &mut Store, threshold: Duration) {
        let (metrics, warnings) = (Arc::clone(self), SlowRequests::new(threshold));
        let start = Instant::now();
        let clock = move || start.elapsed();
        store.time_batches(clock, move |took, commands| {
            if took > threshold {
                metrics.slow_applies.fetch_add(1, Relaxed);
                warnings.warn_of_apply(took, commands);
            }
        });
    }

    /// Calls count as slow above about `threshold`.
    pub(crate) fn call_totals(&self, threshold: Duration) -> super::CallTotals {
        self.calls.totals(u64::try_from(threshold.as_micros()).unwrap_or(u64::MAX))
    }

    /// The outcomes of [`SERVICES`] since the start.
    pub(crate) fn tallies(&self) -> [Tally; SERVICES.len()] {
        use Method::{Authenticate, DeleteRange, LeaseGrant, LeaseRevoke, Put, Range, Txn};
        let ended =
            |methods: &[Method]| methods.iter().map(|it| self.calls.ended(*it)).sum::<u64>();
        let reading_txns = self.outcomes.reading_txns.load(Relaxed);
        let writes =
            ended(&[Put, DeleteRange, Txn, LeaseGrant, LeaseRevoke]).saturating_sub(reading_txns);
        self.outcomes.tallies([ended(&[Range]) + reading_txns, writes, ended(&[Authenticate])])
    }

    pub(crate) fn count_range(&self) {
        self.ranges.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_read_txn(&self, txn: &TxnRequest, response: &TxnResponse) {
        let mut operations = Operations::default();
        operations.add_txn(txn, response);
        self.ranges.fetch_add(operations.ranges, Relaxed);
        self.read_txns.fetch_add(operations.txns, Relaxed);
    }
}

/// Counts one item as long as it exists.
#[derive(Debug)]
pub(crate) struct Count {
    metrics: Arc<Metrics>,
    gauge: fn(&Metrics) -> &AtomicI64,
}

impl Count {
    pub(crate) fn one(metrics: &Arc<Metrics>, gauge: fn(&Metrics) -> &AtomicI64) -> Self {
        gauge(metrics).fetch_add(1, Relaxed);
        Self { metrics: Arc::clone(metrics), gauge }
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        (self.gauge)(&self.metrics).fetch_sub(1, Relaxed);
    }
}
