//! Lookups in this host's copy of the metadata, which may be behind the copies of other hosts.

use driftless_host::State;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The hosts with a member of `group`, in the order of their IDs. Empty if there is no such group.
pub(super) fn hosts_of(metadata: &State, group: GroupId) -> Vec<NodeId> {
    metadata.group(group).map_or_default(|record| record.hosts().into_iter().collect())
}

/// Whether the metadata group has placed a member of `group` on `host`.
pub(super) fn is_placed_on(metadata: &State, group: GroupId, host: NodeId) -> bool {
    metadata.group(group).is_ok_and(|record| record.on(host).is_some())
}

/// Any group with a member on `host`.
pub(super) fn any_group_on(metadata: &State, host: NodeId) -> Option<GroupId> {
    let (group, _) = metadata.groups().find(|(_, record)| record.on(host).is_some())?;
    Some(group)
}

/// Whether `group` exists, and began on exactly these hosts.
pub(super) fn was_created_on(metadata: &State, group: GroupId, hosts: &BTreeSet<NodeId>) -> bool {
    metadata.group(group).is_ok_and(|record| record.was_created_on(hosts))
}

/// The hosts to which `group` is moving, if it is.
pub(super) fn move_target(metadata: &State, group: GroupId) -> Option<&BTreeSet<NodeId>> {
    let moving = metadata.group(group).ok()?.moving.as_ref()?;
    Some(&moving.hosts)
}

/// The client addresses of those of `hosts` that have registered one.
pub(super) fn client_addresses(
    metadata: &State,
    hosts: impl IntoIterator<Item = NodeId>,
) -> BTreeMap<NodeId, String> {
    let mut addresses = BTreeMap::new();
    for host in hosts {
        if let Some(address) = metadata.client_address(host) {
            addresses.insert(host, address.to_owned());
        }
    }
    addresses
}
