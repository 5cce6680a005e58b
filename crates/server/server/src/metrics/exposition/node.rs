//! Metrics of the member as part of its cluster: consensus, disk and peers.

use super::{MemberCondition, OutOfSpace};
use crate::backend::Backend;
use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use driftless::internal::{MetricsText, Product};
use driftless::{NodeId, PeerMetrics};
use std::collections::BTreeMap;

pub(super) fn node(text: &mut MetricsText, backend: &impl Backend, member: &MemberCondition) {
    let mut status = backend.status();
    status.is_witness = member.is_witness;
    text.status(&status, status.leader == Some(status.node_id), member.is_learner);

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

    let node = backend.metrics();
    node.write(text, Product::Server);
    round_trips(text, &node.peers);
    let name = "etcd_network_active_peers";
    text.head(name, "gauge", "1 for each peer to which this member is connected.");
    for peer in node.peers.keys() {
        let labels = format!("Local=\"{id:x}\",Remote=\"{:x}\"", peer.0);
        text.sample(name, &labels, u8::from(backend.reached_for(*peer).is_some()));
    }

    text.gauge(
        "driftless_snapshot_under_way",
        "1 while a snapshot is written.",
        node.snapshots_begun.saturating_sub(node.snapshots_saved + node.snapshots_failed),
    );
    space(text, member);
}

fn round_trips(text: &mut MetricsText, peers: &BTreeMap<NodeId, PeerMetrics>) {
    let label = |peer: &NodeId| format!("To=\"{:x}\"", peer.0);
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
