//! The metrics of a member in Prometheus' text format, version 0.0.4. A fact that the server reports
//! too has the same name, so the same dashboards and alerts work.

use crate::consensus::leadership::Follower;
use crate::handle::Handle;
use crate::metrics::Metrics;
use crate::metrics_text::MetricsText;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_node::{Comparison, MemberKind, Status};

impl<M: StateMachine> Handle<M> {
    /// The [`status`](Self::status), the [`metrics`](Self::metrics) and the
    /// [`followers`](Self::followers) as text for Prometheus. Serve it with the content type
    /// `text/plain; version=0.0.4`. The call does not wait for the node.
    pub fn prometheus(&self) -> String {
        let (status, metrics) = (self.status(), self.metrics());
        let kind = self.members().members.get(&status.node_id).map(|member| member.kind);
        let followers = self.followers();
        let mut text = MetricsText::default();
        write_role(&mut text, &status, followers.is_some(), kind == Some(MemberKind::Learner));
        write_positions(&mut text, &status);
        write_followers(&mut text, &followers.unwrap_or_default());
        write_verdict(&mut text, verdict(&self.watch_comparison().borrow(), status.node_id));
        write_counters(&mut text, &metrics);
        write_durations(&mut text, &metrics);
        for (name, help, value) in (M::abilities().metrics)(self.reader()) {
            text.head(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
            text.sample(name, "", value);
        }
        text.finish()
    }
}

/// The name of a metric, its help and its value.
type Row<T> = (&'static str, &'static str, T);

#[rustfmt::skip]
fn write_role(text: &mut MetricsText, status: &Status, leads: bool, is_learner: bool) {
    write_values(text, "gauge", &[
        ("etcd_server_has_leader", "1 if this member knows a leader.", status.leader.is_some().into()),
        ("etcd_server_is_leader", "1 if this member is the leader.", leads.into()),
        ("etcd_server_is_learner", "1 if this member is a learner.", is_learner.into()),
        ("driftless_is_witness", "1 if this member is a witness.", status.is_witness.into()),
        ("driftless_low_space", "1 while the disk is nearly full.", status.low_space.into()),
    ]);
}

#[rustfmt::skip]
fn write_positions(text: &mut MetricsText, status: &Status) {
    let snapshot = status.snapshot.unwrap_or_default();
    write_values(text, "gauge", &[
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
fn write_followers(text: &mut MetricsText, followers: &[Follower]) {
    type Value = fn(&Follower) -> u64;
    let rows: [Row<Value>; 2] = [
        ("driftless_follower_lag_entries", "Entries of the leader that a follower has not stored.", |it| it.lag),
        ("driftless_follower_connected", "1 if the leader is connected to a follower.", |it| it.is_connected.into()),
    ];
    for (name, help, value) in rows {
        text.head(name, "gauge", help);
        for follower in followers {
            text.sample(name, &format!("member=\"{}\"", follower.id.0), value(follower));
        }
    }
}

/// The result of the comparisons for `member`, as a value of the label `verdict`.
pub(crate) fn verdict(comparison: &Comparison, member: NodeId) -> &'static str {
    match comparison {
        Comparison { differing, .. } if differing.contains(&member) => "diverged",
        Comparison { replay_mismatch: Some(_), .. }
        | Comparison { has_other_history: true, .. } => "diverged",
        Comparison { is_undecided: true, .. } => "undecided",
        Comparison { is_confirmed: true, absent, .. } if !absent.contains(&member) => "confirmed",
        _ => "unconfirmed",
    }
}

fn write_verdict(text: &mut MetricsText, current: &str) {
    let name = "driftless_comparison_verdict";
    text.head(name, "gauge", "1 for the result of comparing this member's state with the others.");
    for verdict in ["unconfirmed", "confirmed", "diverged", "undecided"] {
        text.sample(name, &format!("verdict=\"{verdict}\""), u8::from(verdict == current));
    }
}

#[rustfmt::skip]
pub(crate) fn write_counters(text: &mut MetricsText, it: &Metrics) {
    write_values(text, "gauge", &[
        ("etcd_server_proposals_pending", "Commands that wait for their reply.", it.proposals_pending),
    ]);
    write_values(text, "counter", &[
        ("driftless_proposals_total", "Commands proposed at this member.", it.proposals),
        ("etcd_server_proposals_failed_total", "Commands that were refused or timed out.", it.proposals_failed),
        ("driftless_reads_total", "Linearizable reads at this member.", it.reads),
        ("driftless_applied_total", "Commands applied.", it.applied),
        ("driftless_long_batches_total", "Batches that were applied outside of the consensus thread.", it.long_batches),
        ("etcd_server_leader_changes_seen_total", "Changes of leader that this member has seen.", it.leader_changes),
        ("driftless_elections_won_total", "Elections won by this member.", it.elections_won),
        ("driftless_late_heartbeats_total", "Heartbeats that this member sent at least 10 ms late.", it.late_heartbeats),
        ("etcd_disk_wal_write_bytes_total", "Bytes written to the disk.", it.disk_bytes_written),
        ("driftless_peer_links_total", "Connections established with peers.", it.links_opened),
        ("driftless_snapshots_saved_total", "Snapshots written.", it.snapshots_saved),
        ("driftless_snapshots_failed_total", "Snapshots that could not be written.", it.snapshots_failed),
        ("driftless_snapshots_sent_total", "Snapshots sent to peers completely.", it.snapshots_sent),
        ("driftless_snapshots_received_total", "Snapshots received from peers completely.", it.snapshots_received),
    ]);
    text.peer_counters(&it.peers);
}

#[rustfmt::skip]
pub(crate) fn write_durations(text: &mut MetricsText, it: &Metrics) {
    for (name, help, histogram) in [
        ("etcd_disk_wal_fsync_duration_seconds", "Time of each fsync.", &it.fsync_us),
        ("etcd_disk_backend_commit_duration_seconds", "Time to write and fsync a batch of entries.", &it.commit_us),
        ("driftless_timer_delay_seconds", "Delay of consensus timers, such as heartbeats.", &it.timer_delay_us),
    ] {
        text.histogram(name, help, histogram);
    }
}

pub(crate) fn write_values(text: &mut MetricsText, kind: &str, rows: &[Row<u64>]) {
    for (name, help, value) in rows {
        text.head(name, kind, help);
        text.sample(name, "", value);
    }
}
