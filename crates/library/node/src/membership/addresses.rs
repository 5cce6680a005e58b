//! Writes the peer addresses of a membership change to the log, as separate entries. The addresses
//! that the change depends on are applied before it, all others after it.

use crate::apply::applied_members::AppliedMembers;
use crate::membership::ChangeContext;
use crate::retry::{HOUSEKEEPING_US, RETRY_AFTER_US};
use bytes::Bytes;
use driftless_codec::PeerAddress;
use driftless_raft::{Change, NodeId, Term, Time};
use std::collections::BTreeMap;

/// The maximum number of addresses of new members that are written before the change that adds
/// them. The replicated state keeps 64 addresses of non-members, for the pending changes of all
/// members together. Further ones replace the oldest.
const AHEAD_MAX: usize = 16;

/// The maximum number of addresses in one proposal. They fit into one message.
const AT_ONCE_MAX: usize = 256;

/// Proposed addresses that may not be applied yet.
#[derive(Clone, Debug)]
pub(super) struct AddressWrite {
    ids: Vec<NodeId>,
    /// The leader that they were sent to, and its term. Another leader may not have received them.
    leader: (Option<NodeId>, Term),
    /// When to propose them again if they are still not applied.
    retry_at: Time,
    tries: u32,
}

/// The members whose `addresses` must still be applied, in order.
///
/// `before` is the membership change, unless it is applied. Until then, only the addresses of members
/// and of the first [`AHEAD_MAX`] new members are required. New voters come before new learners,
/// because the change may not commit without them.
pub(super) fn lacking_addresses(
    members: &AppliedMembers,
    addresses: &BTreeMap<NodeId, String>,
    before: Option<&[Change]>,
) -> Vec<NodeId> {
    let lacks = |(id, address): &(&NodeId, &String)| members.address(**id) != Some(*address);
    let mut lacking: Vec<NodeId> = addresses.iter().filter(lacks).map(|(id, _)| *id).collect();
    let Some(changes) = before else { return lacking };
    let is_member = |id: &NodeId| members.membership().contains(*id);
    let mut to_come: Vec<(bool, NodeId)> = Vec::new();
    for change in changes {
        match *change {
            Change::AddVoter(id) | Change::AddWitness(id) => to_come.push((false, id)),
            Change::AddLearner(id) => to_come.push((true, id)),
            _ => {}
        }
    }
    if to_come.iter().any(|(_, id)| is_member(id)) {
        // The change is already under way, or the leader will refuse it.
        return Vec::new();
    }
    to_come.retain(|(_, id)| addresses.contains_key(id));
    to_come.sort_unstable();
    let mut ahead: Vec<NodeId> = to_come.into_iter().take(AHEAD_MAX).map(|(_, id)| id).collect();
    ahead.sort_unstable();
    lacking.retain(|id| is_member(id) || ahead.binary_search(id).is_ok());
    lacking
}

/// The entries for the `lacking` addresses, unless the last `write` may still be on its way.
pub(super) fn propose_addresses(
    write: &mut Option<AddressWrite>,
    context: ChangeContext<'_>,
    addresses: &BTreeMap<NodeId, String>,
    mut lacking: Vec<NodeId>,
) -> Option<Vec<Bytes>> {
    let ChangeContext { now, raft, peers, .. } = context;
    let leader = (raft.leader(), raft.term());
    let in_flight = write.as_ref().filter(|write| {
        write.leader == leader && write.ids.iter().any(|id| lacking.binary_search(id).is_ok())
    });
    if in_flight.is_some_and(|write| now < write.retry_at) {
        return None;
    }
    let tries = in_flight.map_or(0, |write| write.tries + 1);
    let is_sure = leader.0.is_some_and(|id| id == raft.id() || peers.reaches(id));
    let retry_after_us = if is_sure { RETRY_AFTER_US << tries.min(4) } else { HOUSEKEEPING_US };
    lacking.truncate(AT_ONCE_MAX);
    let peer_address = |id: &NodeId| PeerAddress { node_id: *id, address: addresses[id].clone() };
    let payloads: Vec<Bytes> = lacking.iter().map(|id| peer_address(id).encode()).collect();
    *write =
        Some(AddressWrite { ids: lacking, leader, retry_at: now.after(retry_after_us), tries });
    Some(payloads)
}
