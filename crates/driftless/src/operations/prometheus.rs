//! The metrics of a member in Prometheus' text format, version 0.0.4. A fact that the server reports
//! too has the same name, so the same dashboards and alerts work.

use crate::consensus::leadership::Follower;
use crate::handle::Handle;
use crate::metrics::{Histogram, Metrics};
use driftless_node::machine::StateMachine;
use driftless_node::{MemberKind, Status};
use std::fmt::Write;

impl<M: StateMachine> Handle<M> {
    /// The [`status`](Self::status), the [`metrics`](Self::metrics) and the
    /// [`followers`](Self::followers) as text for Prometheus. Serve it with the content type
    /// `text/plain; version=0.0.4`. The call does not wait for the node.
    pub fn prometheus(&self) -> String {
        let (status, metrics) = (self.status(), self.metrics());
        let kind = self.members().members.get(&status.node_id).map(|member| member.kind);
        let followers = self.followers();
        let mut text = Text(String::new());
        text.role(&status, followers.is_some(), kind == Some(MemberKind::Learner));
        text.positions(&status);
        text.followers(&followers.unwrap_or_default());
        text.counters(&metrics);
        text.durations(&metrics);
        text.0
    }
}

struct Text(String);

/// The name of a metric, its help and its value.
type Row<T> = (&'static str, &'static str, T);

impl Text {
    #[rustfmt::skip]
    fn role(&mut self, status: &Status, leads: bool, is_learner: bool) {
        self.values("gauge", &[
            ("etcd_server_has_leader", "1 if this member knows a leader.", status.leader.is_some().into()),
            ("etcd_server_is_leader", "1 if this member is the leader.", leads.into()),
            ("etcd_server_is_learner", "1 if this member is a learner.", is_learner.into()),
            ("driftless_is_witness", "1 if this member is a witness.", status.is_witness.into()),
            ("driftless_low_space", "1 while the disk is nearly full.", status.low_space.into()),
        ]);
    }

    #[rustfmt::skip]
    fn positions(&mut self, status: &Status) {
        let snapshot = status.snapshot.unwrap_or_default();
        self.values("gauge", &[
            ("driftless_raft_term", "The current term.", status.term.0),
            ("driftless_raft_first_index", "The first entry in the log.", status.first_index.0),
            ("driftless_raft_last_index", "The last entry of the log.", status.last.index.0),
            ("driftless_raft_durable_index", "The last entry that is durable on this member.", status.durable_index.0),
            ("etcd_server_proposals_committed_total", "The commit index.", status.commit_index.0),
            ("etcd_server_proposals_applied_total", "The last entry that this member has applied.", status.applied_index.0),
            ("driftless_snapshot_index", "The last entry that the newest snapshot covers.", snapshot.index.0),
        ]);
    }

    #[rustfmt::skip]
    fn followers(&mut self, followers: &[Follower]) {
        type Value = fn(&Follower) -> u64;
        let rows: [Row<Value>; 2] = [
            ("driftless_follower_lag_entries", "Entries of the leader that a follower has not stored.", |it| it.lag),
            ("driftless_follower_connected", "1 if the leader is connected to a follower.", |it| it.is_connected.into()),
        ];
        for (name, help, value) in rows {
            self.head(name, "gauge", help);
            for follower in followers {
                let _ = writeln!(self.0, "{name}{{member=\"{}\"}} {}", follower.id.0, value(follower));
            }
        }
    }

    #[rustfmt::skip]
    fn counters(&mut self, it: &Metrics) {
        self.values("gauge", &[
            ("etcd_server_proposals_pending", "Commands that wait for their reply.", it.proposals_pending),
        ]);
        self.values("counter", &[
            ("driftless_proposals_total", "Commands proposed at this member.", it.proposals),
            ("etcd_server_proposals_failed_total", "Commands that were refused or timed out.", it.proposals_failed),
            ("driftless_reads_total", "Linearizable reads at this member.", it.reads),
            ("driftless_applied_total", "Commands applied.", it.applied),
            ("driftless_long_batches_total", "Batches that were applied outside of the consensus thread.", it.long_batches),
            ("etcd_server_leader_changes_seen_total", "Changes of leader that this member has seen.", it.leader_changes),
            ("driftless_elections_won_total", "Elections won by this member.", it.elections_won),
            ("driftless_late_heartbeats_total", "Heartbeats that this member sent at least 10 ms late.", it.late_heartbeats),
            ("etcd_disk_wal_write_bytes_total", "Bytes written to the disk.", it.disk_bytes_written),
            ("etcd_network_peer_sent_bytes_total", "Bytes sent to peers.", it.bytes_out),
            ("etcd_network_peer_received_bytes_total", "Bytes received from peers.", it.bytes_in),
            ("driftless_peer_links_total", "Connections established with peers.", it.links_opened),
            ("driftless_snapshots_saved_total", "Snapshots written.", it.snapshots_saved),
            ("driftless_snapshots_failed_total", "Snapshots that could not be written.", it.snapshots_failed),
            ("driftless_snapshots_sent_total", "Snapshots sent to peers completely.", it.snapshots_sent),
            ("driftless_snapshots_received_total", "Snapshots received from peers completely.", it.snapshots_received),
        ]);
        let name = "etcd_network_peer_sent_failures_total";
        self.head(name, "counter", "Failures to send to peers.");
        for (peer, metrics) in &it.peers {
            let _ = writeln!(self.0, "{name}{{To=\"{:x}\"}} {}", peer.0, metrics.failures);
        }
    }

    #[rustfmt::skip]
    fn durations(&mut self, it: &Metrics) {
        for (name, help, histogram) in [
            ("etcd_disk_wal_fsync_duration_seconds", "Time of each fsync.", &it.fsync_us),
            ("etcd_disk_backend_commit_duration_seconds", "Time to write and fsync a batch of entries.", &it.commit_us),
            ("driftless_timer_delay_seconds", "Delay of consensus timers, such as heartbeats.", &it.timer_delay_us),
        ] {
            self.head(name, "histogram", help);
            self.buckets(name, histogram);
        }
    }

    fn head(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn values(&mut self, kind: &str, rows: &[Row<u64>]) {
        for (name, help, value) in rows {
            self.head(name, kind, help);
            let _ = writeln!(self.0, "{name} {value}");
        }
    }

    /// Writes a histogram of microseconds in seconds.
    fn buckets(&mut self, name: &str, histogram: &Histogram) {
        let mut below = 0;
        // The last bucket has no upper bound.
        for (power, count) in histogram.buckets[..histogram.buckets.len() - 1].iter().enumerate() {
            below += count;
            let bound = (1_u64 << power) as f64 / 1e6;
            let _ = writeln!(self.0, "{name}_bucket{{le=\"{bound}\"}} {below}");
        }
        let (count, sum) = (histogram.count(), histogram.sum as f64 / 1e6);
        let _ = writeln!(self.0, "{name}_bucket{{le=\"+Inf\"}} {count}");
        let _ = writeln!(self.0, "{name}_sum {sum}\n{name}_count {count}");
    }
}
