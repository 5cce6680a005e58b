//! Writes the peer addresses of a membership change to the log, as separate entries. The addresses
//! that the change depends on are applied before it, all others after it.

use crate::node::member_changes::RETRY_AFTER_US;
use crate::node::{HOUSEKEEPING_US, Node};
use crate::port::Action;
use bytes::Bytes;
use driftless_codec::{EntryKind, PeerAddress};
use driftless_raft::{Change, Moment, NodeId, Term, Time};
use std::collections::BTreeMap;

/// The maximum number of addresses of new members that are written before the change that adds
/// them. The replicated state keeps 64 addresses of non-members, for the pending changes of all
/// members together. Further ones replace the oldest.
const AHEAD_MAX: usize = 16;

/// The maximum number of addresses in one proposal. They fit into one message.
const AT_ONCE_MAX: usize = 256;

/// Proposed addresses that may not be applied yet.
#[derive(Clone, Debug)]
pub(crate) struct AddressWrite {
    ids: Vec<NodeId>,
    /// The leader that they were sent to, and its term. Another leader may not have received them.
    leader: (Option<NodeId>, Term),
    /// When to propose them again if they are still not applied.
    retry_at: Time,
    tries: u32,
}

/// Which addresses of a change must be applied before it can continue.
#[derive(Clone, Copy)]
pub(crate) enum RequiredAddresses<'a> {
    /// The addresses without which the leader might not reach enough of the new voters.
    Before(&'a [Change]),
    /// All addresses. The membership change itself is already applied.
    All,
}

impl Node {
    /// Proposes the addresses that are missing in the log. Returns whether this member has applied
    /// all that are required.
    pub(crate) fn addresses_are_applied(
        &mut self,
        moment: Moment,
        addresses: &BTreeMap<NodeId, String>,
        required: RequiredAddresses<'_>,
        write: &mut Option<AddressWrite>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let lacks = |(id, address): &(&NodeId, &String)| {
            self.applied_members.address(**id) != Some(*address)
        };
        let mut lacking: Vec<NodeId> = addresses.iter().filter(lacks).map(|(id, _)| *id).collect();
        if let RequiredAddresses::Before(changes) = required {
            self.keep_needed_before(&mut lacking, addresses, changes);
        }
        if lacking.is_empty() {
            *write = None;
            return true;
        }
        let leader = (self.raft.leader(), self.raft.term());
        let in_flight = write.as_ref().filter(|write| {
            write.leader == leader && write.ids.iter().any(|id| lacking.binary_search(id).is_ok())
        });
        if in_flight.is_some_and(|write| moment.now < write.retry_at) {
            return false;
        }
        let tries = in_flight.map_or(0, |write| write.tries + 1);
        let is_sure = leader.0.is_some_and(|id| id == self.raft.id() || self.links.reaches(id));
        let retry_after_us = if is_sure { RETRY_AFTER_US << tries.min(4) } else { HOUSEKEEPING_US };
        lacking.truncate(AT_ONCE_MAX);
        let peer_address =
            |id: &NodeId| PeerAddress { node_id: *id, address: addresses[id].clone() };
        let payloads: Vec<Bytes> = lacking.iter().map(|id| peer_address(id).encode()).collect();
        *write = Some(AddressWrite {
            ids: lacking,
            leader,
            retry_at: moment.now.after(retry_after_us),
            tries,
        });
        self.propose_own(moment, EntryKind::PeerAddress, &payloads, actions);
        false
    }

    /// Reduces `lacking`, which is sorted, to members and the first [`AHEAD_MAX`] new members. New
    /// voters come before new learners, because the change may not commit without them.
    fn keep_needed_before(
        &self,
        lacking: &mut Vec<NodeId>,
        addresses: &BTreeMap<NodeId, String>,
        changes: &[Change],
    ) {
        let is_member = |id: &NodeId| self.applied_members.membership().contains(*id);
        let mut to_come: Vec<(bool, NodeId)> = Vec::new();
        for change in changes {
            match *change {
                Change::AddVoter(id) | Change::AddWitness(id) => to_come.push((false, id)),
                Change::AddLearner(id) => to_come.push((true, id)),
                _ => {}
            }
        }
        to_come.retain(|(_, id)| addresses.contains_key(id) && !is_member(id));
        to_come.sort_unstable();
        let mut ahead: Vec<NodeId> =
            to_come.into_iter().take(AHEAD_MAX).map(|(_, id)| id).collect();
        ahead.sort_unstable();
        lacking.retain(|id| is_member(id) || ahead.binary_search(id).is_ok());
    }
}
