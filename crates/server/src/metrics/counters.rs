//! Counters of the RPC layer and the services.

use super::access_log::AccessSender;
use super::call_counters::CallCounters;
use super::load::LoadTables;
use super::slow_requests::SlowRequests;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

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
    pub(crate) events: AtomicU64,
    /// Renewals by this member as the leader.
    pub(crate) leases_renewed: AtomicU64,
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
            events: AtomicU64::new(0),
            leases_renewed: AtomicU64::new(0),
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
