//! Metrics of the member as part of its cluster: consensus, disk and peers.

use super::{MemberCondition, OutOfSpace};
use crate::backend::Backend;
use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use driftless::internal::MetricsText;
use driftless::{NodeId, PeerMetrics};
use std::collections::BTreeMap;

pub(super) fn node(text: &mut MetricsText, backend: &impl Backend, member: &MemberCondition) {
    let status = backend.status();
    let node = backend.metrics();
    let leads = status.leader == Some(status.node_id);
    text.gauge(
        "etcd_server_has_leader",
        "1 if this member knows a leader.",
        u8::from(status.leader.is_some()),
    );
    text.gauge("etcd_server_is_leader", "1 if this member is the leader.", u8::from(leads));
    text.gauge(
        "etcd_server_is_learner",
        "1 if this member is a learner.",
        u8::from(member.is_learner),
    );
    text.counter(
        "etcd_server_leader_changes_seen_total",
        "Changes of leader that this member has seen.",
        node.leader_changes,
    );
    text.gauge("etcd_server_proposals_committed_total", "The commit index.", status.commit_index.0);
    text.gauge(
        "etcd_server_proposals_applied_total",
        "The last entry that this member has applied.",
        status.applied_index.0,
    );
    text.gauge(
        "etcd_server_proposals_pending",
        "Proposals that are not committed yet.",
        node.proposals_pending,
    );
    text.counter(
        "etcd_server_proposals_failed_total",
        "Proposals that were refused or timed out.",
        node.proposals_failed,
    );
    text.head(
        "etcd_server_version",
        "gauge",
        "1 for the etcd version that this server is compatible with.",
    );
    text.sample("etcd_server_version", &format!("server_version=\"{ETCD_VERSION}\""), 1);
    text.head("etcd_cluster_version", "gauge", "1 for the etcd version of the cluster.");
    text.sample("etcd_cluster_version", &format!("cluster_version=\"{ETCD_CLUSTER_VERSION}\""), 1);
    text.head("etcd_server_id", "gauge", "Server or member ID in hexadecimal format. 1 for this.");
    let id = member.member_id;
    text.sample("etcd_server_id", &format!("server_id=\"{id:x}\""), 1);

    text.histogram(
        "etcd_disk_wal_fsync_duration_seconds",
        "Time of each fsync of the log.",
        &node.fsync_us,
    );
    text.histogram(
        "etcd_disk_backend_commit_duration_seconds",
        "Time to write and fsync a batch of entries.",
        &node.commit_us,
    );
    text.histogram(
        "driftless_timer_delay_seconds",
        "Delay of consensus timers, such as heartbeats.",
        &node.timer_delay_us,
    );
    text.histogram(
        "driftless_heartbeat_delay_seconds",
        "Delay of the heartbeats that this member sent as the leader.",
        &node.heartbeat_delay_us,
    );
    text.counter(
        "driftless_late_heartbeats_total",
        "Heartbeats that this member sent at least 10 ms late.",
        node.late_heartbeats,
    );
    text.counter(
        "driftless_long_batches_total",
        "Batches of commands that were applied outside of the consensus thread.",
        node.long_batches,
    );
    text.counter(
        "etcd_disk_wal_write_bytes_total",
        "Bytes written to the log.",
        node.disk_bytes_written,
    );
    peers(text, &node.peers);
    let name = "etcd_network_active_peers";
    text.head(name, "gauge", "1 for each peer to which this member is connected.");
    for peer in node.peers.keys() {
        let labels = format!("Local=\"{id:x}\",Remote=\"{:x}\"", peer.0);
        text.sample(name, &labels, u8::from(backend.reached_for(*peer).is_some()));
    }

    text.gauge(
        "driftless_is_witness",
        "1 if this member is a witness.",
        u8::from(member.is_witness),
    );
    text.gauge("driftless_raft_term", "The current term.", status.term.0);
    text.gauge("driftless_raft_first_index", "The first entry in the log.", status.first_index.0);
    text.gauge("driftless_raft_last_index", "The last entry of the log.", status.last.index.0);
    text.gauge(
        "driftless_raft_durable_index",
        "The last entry that is durable on this member.",
        status.durable_index.0,
    );
    text.gauge(
        "driftless_snapshot_index",
        "The last entry that the newest snapshot covers.",
        status.snapshot.map_or(0, |last| last.index.0),
    );
    text.gauge(
        "driftless_snapshot_under_way",
        "1 while a snapshot is written.",
        node.snapshots_begun.saturating_sub(node.snapshots_saved + node.snapshots_failed),
    );
    text.gauge(
        "driftless_low_space",
        "1 while the disk is nearly full.",
        u8::from(status.low_space),
    );
    space(text, member);
    for (name, help, value) in [
        (
            "etcd_server_heartbeat_send_failures_total",
            "Heartbeats that were late by more than their interval, counted for each follower.",
            node.missed_heartbeats,
        ),
        ("driftless_proposals_total", "Writes that clients sent to this member.", node.proposals),
        ("driftless_reads_total", "Linearizable reads of clients of this member.", node.reads),
        (
            "driftless_reads_by_lease_total",
            "Linearizable reads that this member served by lease, as leader.",
            node.reads_by_lease,
        ),
        ("driftless_applied_total", "Commands applied.", node.applied),
        ("driftless_elections_won_total", "Elections won by this member.", node.elections_won),
        ("driftless_peer_frames_sent_total", "Frames sent to peers.", node.frames_out),
        ("driftless_peer_frames_received_total", "Frames received from peers.", node.frames_in),
        ("driftless_peer_writes_total", "System calls that wrote frames.", node.writes_out),
        ("driftless_peer_links_total", "Connections established with peers.", node.links_opened),
        ("driftless_snapshots_saved_total", "Snapshots written.", node.snapshots_saved),
        (
            "driftless_snapshots_failed_total",
            "Snapshots that could not be written.",
            node.snapshots_failed,
        ),
        (
            "driftless_snapshots_loaded_total",
            "Snapshots loaded, at start or from a peer.",
            node.snapshots_loaded,
        ),
        (
            "driftless_snapshots_received_total",
            "Snapshots received from peers completely.",
            node.snapshots_received,
        ),
        (
            "driftless_snapshot_chunks_received_total",
            "Snapshot chunks received from peers.",
            node.snapshot_chunks_received,
        ),
        (
            "driftless_snapshots_sent_total",
            "Snapshots sent to peers completely.",
            node.snapshots_sent,
        ),
        (
            "driftless_snapshots_sent_for_leader_total",
            "Snapshots that this member sent for the leader.",
            node.snapshots_sent_for_leader,
        ),
        (
            "driftless_snapshot_chunks_sent_total",
            "Snapshot chunks sent to peers.",
            node.snapshot_chunks_sent,
        ),
    ] {
        text.counter(name, help, value);
    }
}

/// etcd's metrics for each peer: failures and round-trip times.
fn peers(text: &mut MetricsText, peers: &BTreeMap<NodeId, PeerMetrics>) {
    let label = |peer: &NodeId| format!("To=\"{:x}\"", peer.0);
    text.peer_counters(peers);
    let name = "etcd_network_peer_round_trip_time_seconds";
    text.head(name, "histogram", "Round-Trip-Time histogram between peers");
    for (peer, metrics) in peers {
        text.histogram_samples(name, &label(peer), &metrics.round_trip_us);
    }
}

/// The members that are out of space, and why writes are refused.
fn space(text: &mut MetricsText, member: &MemberCondition) {
    let name = "etcd_debugging_server_alarms";
    text.head(name, "gauge", "Alarms for every member in cluster. 1 while the alarm is raised.");
    for (member_id, kind) in &member.alarms {
        let labels = format!("alarm_type=\"{kind}\",server_id=\"{member_id:x}\"");
        text.sample(name, &labels, 1);
    }
    let name = "driftless_writes_refused";
    text.head(name, "gauge", "1 if writes are refused because the quota or the disks are full.");
    let refusal = member.refuses_writes;
    for cause in [OutOfSpace::Quota, OutOfSpace::Disk] {
        let is_cause = u8::from(refusal == Some(cause));
        text.sample(name, &format!("full=\"{}\"", cause.name()), is_cause);
    }
}
