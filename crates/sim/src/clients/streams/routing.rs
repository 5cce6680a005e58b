//! The facts from which a host decides about a new stream.

use crate::cluster::Cluster;
use crate::engine::network::{Process, Replica};
use driftless_host::{METADATA_GROUP, Reply, host_of};
use driftless_node::raft::NodeId;
use driftless_typed::GroupLookup;
use std::collections::BTreeMap;

/// The addresses of all hosts, as far as `host` knows them.
pub(super) fn client_addresses(
    cluster: &mut Cluster<'_>,
    host: Process,
) -> BTreeMap<NodeId, String> {
    let hosts = cluster.running(host).node().members().members.into_keys();
    let metadata = cluster.host(host).core.metadata();
    metadata.read(|state| {
        hosts.filter_map(|id| Some((id, state.client_address(id)?.to_owned()))).collect()
    })
}

/// Looks up a group at a host. After [`GroupLookup::NotCurrent`], waiting may help.
pub(super) fn look_up(cluster: &mut Cluster<'_>, replica: Replica) -> GroupLookup {
    let Replica { process, group } = replica;
    if group == METADATA_GROUP {
        return GroupLookup::Metadata;
    }
    if cluster
        .node(replica)
        .is_some_and(|node| node.members().members.contains_key(&node.raft().id()))
    {
        return GroupLookup::TypedMember;
    }
    let host = cluster.host(process);
    if !host.is_serving {
        return GroupLookup::NotCurrent;
    }
    let has_started = host.core.node(group).is_some();
    host.core.metadata().read(|state| match state.group(group) {
        Ok(record) if has_started || record.on(process.member).is_none() => {
            let mut hosts = BTreeMap::new();
            for id in record.placed.iter().map(|placement| host_of(placement.member)) {
                if let Some(address) = state.client_address(id) {
                    hosts.insert(id, address.to_owned());
                }
            }
            GroupLookup::Elsewhere { hosts }
        }
        Err(Reply::Deleted) => GroupLookup::NoSuchGroup { why: "the group was deleted".into() },
        // Clients name only groups that were created, so an unknown group shows outdated metadata.
        Ok(_) | Err(_) => GroupLookup::NotCurrent,
    })
}
