//! Lookups in this host's copy of the directory, which may be behind the copies of other hosts.

use driftless_host::State;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The hosts with a member of `group`, in the order of their IDs. Empty if there is no such group.
pub(super) fn hosts_of(directory: &State, group: GroupId) -> Vec<NodeId> {
    directory.group(group).map(|record| record.hosts().into_iter().collect()).unwrap_or_default()
}

/// Whether the directory has placed a member of `group` on `host`.
pub(super) fn is_placed_on(directory: &State, group: GroupId, host: NodeId) -> bool {
    directory.group(group).is_ok_and(|record| record.on(host).is_some())
}

/// Any group with a member on `host`.
pub(super) fn any_group_on(directory: &State, host: NodeId) -> Option<GroupId> {
    let (group, _) = directory.groups().find(|(_, record)| record.on(host).is_some())?;
    Some(group)
}

/// Whether `group` exists, and began on exactly these hosts.
pub(super) fn was_created_on(directory: &State, group: GroupId, hosts: &BTreeSet<NodeId>) -> bool {
    directory.group(group).is_ok_and(|record| record.was_created_on(hosts))
}

/// The hosts to which `group` is moving, if it is.
pub(super) fn move_target(directory: &State, group: GroupId) -> Option<&BTreeSet<NodeId>> {
    let moving = directory.group(group).ok()?.moving.as_ref()?;
    Some(&moving.hosts)
}

/// The client addresses of those of `hosts` that have registered one.
pub(super) fn client_addresses(
    directory: &State,
    hosts: impl IntoIterator<Item = NodeId>,
) -> BTreeMap<NodeId, String> {
    let mut addresses = BTreeMap::new();
    for host in hosts {
        if let Some(address) = directory.client_address(host) {
            addresses.insert(host, address.to_owned());
        }
    }
    addresses
}
