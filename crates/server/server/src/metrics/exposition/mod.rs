//! The text of `/metrics`, in the format of Prometheus.
//!
//! Metrics with the same meaning as in etcd have etcd's names, so that dashboards and alerts
//! for etcd work.

mod cluster;
mod node;
mod process;
mod store;

use super::counters::Metrics;
use crate::backend::Backend;
use driftless::internal::MetricsText;

/// The state of the member, as its services know it.
pub(crate) struct MemberCondition {
    pub(crate) member_id: u64,
    /// Also true for a future voter.
    pub(crate) is_learner: bool,
    pub(crate) is_witness: bool,
    /// In bytes; -1: none.
    pub(crate) quota: i64,
    /// The member and the name of each active alarm.
    pub(crate) alarms: Vec<(u64, &'static str)>,
    pub(crate) refuses_writes: Option<OutOfSpace>,
}

/// Why writes are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutOfSpace {
    /// The store has reached its quota.
    Quota,
    /// The leader's disk is full, or the disks of so many members that no majority can store a
    /// write.
    Disk,
}

impl OutOfSpace {
    /// The name in metrics.
    fn name(self) -> &'static str {
        match self {
            Self::Quota => "quota",
            Self::Disk => "disk",
        }
    }
}

/// The text of `/metrics`.
pub(crate) fn render(
    backend: &impl Backend,
    metrics: &Metrics,
    member: &MemberCondition,
    report: &driftless_diagnosis::StatusReport,
    client_bytes: usize,
) -> String {
    let mut text = MetricsText::with_capacity(16 << 10);
    node::node(&mut text, backend, member);
    cluster::cluster(&mut text, report);
    // A witness has no store. Metrics of an empty one would be misleading.
    if !member.is_witness {
        store::store(&mut text, backend.reader(), metrics, member.quota);
    }
    metrics.health_checks.write(&mut text);
    metrics.calls.write(&mut text, metrics.access_log.as_ref());
    text.gauge(
        "driftless_client_memory_bytes",
        "Memory that requests, unread responses and watch events hold.",
        client_bytes,
    );
    process::process(&mut text, metrics);
    text.finish()
}
