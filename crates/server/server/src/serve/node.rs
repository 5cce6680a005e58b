//! Starts a node with the options of the server.

use super::peer_pages::PeerPages;
use crate::config::{MemberConfig, Url};
use crate::logger::etcd_messages;
use crate::operator_hints::operator_hint;
use crate::origin::Origin;
use driftless::{
    Builder, ClusterId, NodeId, NodeOptions, Running, StartError, StartMode, Tls, Zone,
};
use driftless_kv::{Command, Store};
use driftless_server_data::data_dir::DataDir;
use std::time::Duration;

const COMMAND_OVERHEAD_BYTES: usize = 512 << 10;

/// The cache of log entries for followers. A follower that lags more than this, which is about a
/// second of the heaviest load, is served from the log's files.
const ENTRY_CACHE_BYTES: usize = 16 << 20;

/// A batch of this size fits into the cache of a core, and takes about a millisecond.
const APPLY_BYTES: u64 = 256 << 10;

pub(super) fn start_node(
    config: &MemberConfig,
    data_dir: &DataDir,
    origin: Origin,
    store: Store,
    peer_tls: &Tls,
    peer_pages: &PeerPages,
) -> Result<Running<Store>, StartError> {
    let Origin { identity, start_mode, is_witness, addresses, unassigned } = origin;
    let node_id = NodeId(identity.member_id);
    let mut options = node_options(config, node_id);
    options.witness = is_witness;
    options.unassigned_addresses = unassigned;
    options.is_cluster_closed = true;
    // The store keeps the effects of its old versions, and a digest would delay each start of a large one.
    options.checks_replay = false;
    options.is_about_members = |command| {
        matches!(Command::decode(command), Ok(Command::Declare { .. } | Command::Publish(_)))
    };
    let mut builder =
        Builder::new(node_id, ClusterId(identity.cluster_id), data_dir.files(), store);
    builder = peer_pages.serve_on(builder.tls(peer_tls.clone()).options(options));

    for (member, address) in addresses {
        builder = builder.member(member, address);
    }
    builder = match start_mode {
        Some(StartMode::Bootstrap) => builder,
        Some(StartMode::Join) | None => builder.join(),
        Some(StartMode::ReplaceDisk) => builder.replace_lost_disk(),
    };

    builder = builder.without_admin_socket().label_reports(etcd_messages::of_report);
    builder = builder.compare_every(config.corruption_check.interval);
    let readmits = config.readmit_lost_disks;
    builder = builder.hints(move |report, status| operator_hint(readmits, report, status));
    let listen: Vec<String> = config.listen_peer_urls.iter().map(Url::to_string).collect();
    builder.listen(listen.join(",")).reuse_port(config.reuse_port).start_on_current()
}

/// Converts the options of the server to those of the node.
fn node_options(config: &MemberConfig, node_id: NodeId) -> NodeOptions {
    let mut options = NodeOptions::new(node_id);
    let micros = |duration: Duration| duration.as_micros() as u64;
    options.raft.election_timeout_us = micros(config.election_timeout);
    options.raft.election_jitter_us = micros(config.election_timeout) * 3 / 10;
    options.raft.heartbeat_interval_us = micros(config.heartbeat_interval);
    options.raft.pre_vote = config.pre_vote;
    options.raft.lease_drift_ppm = config.read_lease_drift_ppm;
    options.raft.election_rank = config.election_rank;
    options.raft.quiesce_after_us = config.quiesce_after.map(micros);
    options.raft.zone = Zone(config.zone);
    options.raft.commit_zones_min = config.commit_zones as usize;
    if let Some(count) = config.snapshot_count {
        options.snapshot_every_entries = count;
    }
    if let Some(entries) = config.snapshot_catchup_entries {
        options.retained_entries = entries;
    }
    options.readmit_lost_disks = config.readmit_lost_disks;
    options.apply_bytes_max = APPLY_BYTES;
    options.cache_bytes_max = ENTRY_CACHE_BYTES;
    // A command is slightly larger than its request, and several must fit at once.
    let command_bytes = config.max_request_bytes.saturating_add(COMMAND_OVERHEAD_BYTES);
    let command_bytes = command_bytes.min(NodeOptions::COMMAND_BYTES_LIMIT);
    options.command_bytes_max = options.command_bytes_max.max(command_bytes);
    options.pending_bytes_max = options.pending_bytes_max.max(4 * command_bytes);
    options
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::CommandLine;

    fn options(arguments: &[&str]) -> NodeOptions {
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        match CommandLine::read(arguments, []) {
            Ok(CommandLine::Serve(config)) => node_options(&config, NodeId(1)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_options_reach_the_raft_configuration() {
        let plain = options(&[]).raft;
        assert_eq!((plain.lease_drift_ppm, plain.election_rank), (None, 0));
        assert_eq!((plain.election_timeout_us, plain.heartbeat_interval_us), (1_000_000, 100_000));
        let custom = options(&["--read-lease-drift-ppm=500", "--election-rank=3"]).raft;
        assert_eq!((custom.lease_drift_ppm, custom.election_rank), (Some(500), 3));
        assert_eq!((plain.commit_zones_min, plain.quiesce_after_us), (1, None));
        assert_eq!(options(&["--quiesce-after=3000"]).raft.quiesce_after_us, Some(3_000_000));
        assert_eq!(options(&[]).command_bytes_max, 2 << 20);
        let large = options(&["--max-request-bytes=33554432"]);
        assert!(large.command_bytes_max > 32 << 20 && large.pending_bytes_max > 100 << 20);
        assert!(options(&["--max-request-bytes=18446744073709551615"]).check().is_ok());
        let [east, west] = ["east", "west"]
            .map(|zone| options(&[&format!("--zone={zone}"), "--commit-zones=2"]).raft);
        assert_eq!((east.commit_zones_min, east.zone == west.zone), (2, false));
    }
}
