//! The next step that brings a group and its record in the metadata group into agreement.
//!
//! 1. The leader reports added and removed members, so that their hosts create and erase them.
//! 2. It moves the group, with ordinary changes of members.
//!
//! The step follows from the membership and the record alone, so a new leader continues where the group is.

use crate::metadata::{Command, GroupRecord, Move, host_of};
use driftless_node::raft::{Change, GroupId, Membership, NodeId};
use driftless_node::{MemberChange, Node};
use std::collections::BTreeSet;

#[cfg(test)]
mod tests;

#[derive(Debug, PartialEq)]
pub(super) enum Duty {
    /// Propose this command to the metadata group.
    Report(Command),
    /// Change the members of the group, as a step of its move.
    Change(MemberChange),
}

/// The members of a group, as its leader knows them.
pub(super) struct LeaderView<'a> {
    /// The newest membership in the log, which may not be committed.
    in_force: &'a Membership,
    applied: &'a Membership,
    /// The members whose removal is applied.
    removed: &'a BTreeSet<NodeId>,
}

impl<'a> LeaderView<'a> {
    pub(super) fn of(leader: &'a Node) -> Self {
        let (applied, removed) = leader.applied_members();
        Self { in_force: leader.raft().membership(), applied, removed }
    }
}

/// `address` returns the peer address of a host.
pub(super) fn next_duty(
    group: GroupId,
    view: &LeaderView<'_>,
    record: &GroupRecord,
    address: impl Fn(NodeId) -> String,
) -> Option<Duty> {
    if record.recoveries.survivor.is_some() {
        let is_recovered =
            view.applied == view.in_force && view.applied.iter().eq(record.recoveries.survivor);
        return is_recovered.then_some(Duty::Report(Command::Recovered(group)));
    }
    // Only an applied removal is final, and the member's data may then be erased.
    for &member in view.removed {
        if !record.removed.contains(&member) {
            return Some(Duty::Report(Command::Remove(group, member)));
        }
    }
    // An addition is reported at once, because a new voter may be needed to commit the entry that adds it.
    for member in view.in_force.iter() {
        if !record.removed.contains(&member) && record.on(host_of(member)).is_none() {
            return Some(Duty::Report(Command::Place(group, member)));
        }
    }

    let Move { number, hosts } = record.moving.as_ref()?;
    let is_changing = view.applied != view.in_force || view.applied.is_joint();
    if is_changing {
        return None;
    }
    let additions = add_learners(view.applied, record, address);
    if !additions.changes.is_empty() {
        return Some(Duty::Change(additions));
    }
    let replacements = replace_voters(view.applied, record, hosts);
    if !replacements.changes.is_empty() {
        return Some(Duty::Change(replacements));
    }
    Some(Duty::Report(Command::Moved(group, *number)))
}

/// Adds the placed members that the group lacks. A member that the move does not need is added too,
/// because only its removal frees its place.
fn add_learners(
    members: &Membership,
    record: &GroupRecord,
    address: impl Fn(NodeId) -> String,
) -> MemberChange {
    let mut change = MemberChange::default();
    for placement in &record.placed {
        if !members.contains(placement.member) {
            change.changes.push(Change::AddLearner(placement.member));
            change.contacts.insert(placement.member, address(host_of(placement.member)));
        }
    }
    change
}

/// Promotes the members on `hosts`, and removes all others.
fn replace_voters(
    members: &Membership,
    record: &GroupRecord,
    hosts: &BTreeSet<NodeId>,
) -> MemberChange {
    let placed = record.placed.iter().map(|placement| placement.member);
    let wanted: BTreeSet<NodeId> =
        placed.filter(|member| hosts.contains(&host_of(*member))).collect();
    // A witness has no data. After its removal, the metadata group places a new member on its host.
    if let Some(&witness) = wanted.iter().find(|member| members.is_witness(**member)) {
        return Change::Remove(witness).into();
    }
    // One joint change, so that the move needs no quorum of some intermediate set of voters.
    let mut change = MemberChange::default();
    for &member in &wanted {
        if !members.is_voter(member) {
            change.changes.push(Change::Promote(member));
        }
    }
    for member in members.iter() {
        if !wanted.contains(&member) {
            change.changes.push(Change::Remove(member));
        }
    }
    change
}
