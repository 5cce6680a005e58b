//! The writer of Prometheus' text format, version 0.0.4. The library and the server share it.

use crate::metrics::{Histogram, PeerMetrics};
use driftless_node::Status;
use driftless_node::raft::NodeId;
use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// A page of metrics that is being written.
///
/// Labels are passed as they stand between the braces, such as `a="1",b="2"`. The caller escapes
/// their values.
#[derive(Debug, Default)]
pub struct MetricsText(String);

impl MetricsText {
    /// The role of a member, and the positions of its log.
    #[rustfmt::skip]
    pub fn status(&mut self, status: &Status, leads: bool, is_learner: bool) {
        let snapshot = status.snapshot.unwrap_or_default();
        self.gauges(&[
            ("etcd_server_has_leader", "1 if this member knows a leader.", status.leader.is_some().into()),
            ("etcd_server_is_leader", "1 if this member is the leader.", leads.into()),
            ("etcd_server_is_learner", "1 if this member is a learner.", is_learner.into()),
            ("driftless_is_witness", "1 if this member is a witness.", status.is_witness.into()),
            ("driftless_low_space", "1 while the disk is nearly full.", status.low_space.into()),
            ("driftless_raft_term", "The current term.", status.term.0),
            ("driftless_raft_first_index", "The first entry in the log.", status.first_index.0),
            ("driftless_raft_last_index", "The last entry of the log.", status.last.index.0),
            ("driftless_raft_durable_index", "The last entry that is durable on this member.", status.durable_index.0),
            ("etcd_server_proposals_committed_total", "The commit index.", status.commit_index.0),
            ("etcd_server_proposals_applied_total", "The last entry that this member has applied.", status.applied_index.0),
            ("driftless_snapshot_index", "The last entry that the newest snapshot covers.", snapshot.index.0),
        ]);
    }

    /// Writes a gauge for each name, help text and value.
    pub(crate) fn gauges(&mut self, rows: &[(&str, &str, u64)]) {
        for (name, help, value) in rows {
            self.gauge(name, help, value);
        }
    }

    /// The counters that etcd has for each peer, with its labels.
    pub(super) fn peer_counters(&mut self, peers: &BTreeMap<NodeId, PeerMetrics>) {
        let mut write = |name, help, label, value: fn(&PeerMetrics) -> u64| {
            self.head(name, "counter", help);
            for (peer, metrics) in peers {
                self.sample(name, &format!("{label}=\"{:x}\"", peer.0), value(metrics));
            }
        };
        write("etcd_network_peer_sent_bytes_total", "Bytes sent to peers.", "To", |it| {
            it.bytes_out
        });
        write(
            "etcd_network_peer_received_bytes_total",
            "Bytes received from peers.",
            "From",
            |it| it.bytes_in,
        );
        write("etcd_network_peer_sent_failures_total", "Failures to send to peers.", "To", |it| {
            it.failures
        });
    }

    /// An empty page with memory for `bytes`.
    pub fn with_capacity(bytes: usize) -> Self {
        Self(String::with_capacity(bytes))
    }

    /// Returns the text of the page.
    pub fn finish(self) -> String {
        self.0
    }

    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.head(name, "gauge", help);
        self.sample(name, "", value);
    }

    /// Writes a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.head(name, "counter", help);
        self.sample(name, "", value);
    }

    /// Writes a histogram without labels. Its microseconds are converted to seconds.
    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.head(name, "histogram", help);
        self.histogram_samples(name, "", histogram);
    }

    /// Writes the help and the type of a metric. Its samples must follow.
    pub fn head(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Writes one sample.
    pub fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = if labels.is_empty() {
            writeln!(self.0, "{name} {value}")
        } else {
            writeln!(self.0, "{name}{{{labels}}} {value}")
        };
    }

    /// Writes the samples of a histogram of microseconds with powers of two as bounds.
    pub fn histogram_samples(&mut self, name: &str, labels: &str, histogram: &Histogram) {
        // The last bucket has no upper bound. A default histogram has no buckets.
        let bounded = histogram.buckets.split_last().map_or(&[][..], |(_, bounded)| bounded);
        let buckets = bounded.iter().enumerate().map(|(power, count)| (1 << power, *count));
        self.buckets(name, labels, buckets, histogram.count(), histogram.sum);
    }

    /// Writes the samples of a histogram in seconds. Each bucket is its upper bound in microseconds
    /// and its own count, which is not cumulative. `count` includes the values above the last bound.
    pub fn buckets(
        &mut self,
        name: &str,
        labels: &str,
        buckets: impl Iterator<Item = (u64, u64)>,
        count: u64,
        sum_us: u64,
    ) {
        let comma = if labels.is_empty() { "" } else { "," };
        let mut below = 0;
        for (bound_us, in_bucket) in buckets {
            below += in_bucket;
            let bound = bound_us as f64 / 1e6;
            let _ = writeln!(self.0, "{name}_bucket{{{labels}{comma}le=\"{bound}\"}} {below}");
        }
        let _ = writeln!(self.0, "{name}_bucket{{{labels}{comma}le=\"+Inf\"}} {count}");
        self.sample(&format!("{name}_sum"), labels, sum_us as f64 / 1e6);
        self.sample(&format!("{name}_count"), labels, count);
    }
}
