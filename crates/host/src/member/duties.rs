//! The duties of a leader towards the directory and the other hosts.
//!
//! 1. It reports added and removed members, so that their hosts create and erase them.
//! 2. It carries out a move, with ordinary changes of members. A new leader continues where the group is.
//! 3. It hands over to the preferred voter when that voter has returned, so that the leaders spread.

use super::{Member, OWN_TOKENS};
use crate::directory::{Command, DIRECTORY, GroupRecord, host_of};
use crate::shared::{Shared, mix};
use driftless_node::internal::SharedNode;
use driftless_node::raft::{Change, GroupId, NodeId, Role, Time};
use driftless_node::{Answer, ClientRequest, Event, MemberChange, Node, RequestToken};
use std::collections::BTreeSet;

const CHANGE: RequestToken = RequestToken(OWN_TOKENS);
const TRANSFER: RequestToken = RequestToken(OWN_TOKENS + 1);
/// A leader hands over this many election timeouts after a voter has returned. The voter's host first
/// has to start its other members.
const BALANCE_AFTER_TIMEOUTS: u64 = 3;
/// It tries this often, with growing pauses, because each attempt can delay commands.
const TRANSFERS_MAX: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DutyStage {
    None,
    DueAt(Time),
    /// A request to the directory or to the node has no answer yet.
    Waiting,
    /// The directory was current a moment ago, so the move in this host's copy is not outdated.
    Confirmed,
}

/// When a leader checks whether the preferred voter leads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Balance {
    None,
    At(Time),
    /// In its next turn from the backlog.
    Waiting,
}

impl Member {
    /// The directory has changed, or has answered this member's request.
    pub(crate) fn on_directory(&mut self, answer: Option<&Answer>, shared: &Shared) {
        self.duty = match answer {
            None if self.duty == DutyStage::Waiting => return,
            Some(Answer::ReadReady) => DutyStage::Confirmed,
            Some(Answer::Refused(_)) => DutyStage::DueAt(retry_time(shared)),
            _ => DutyStage::DueAt(shared.now),
        };
    }

    /// The node has answered a change or a transfer of this member.
    pub(super) fn on_own_answer(&mut self, token: RequestToken, answer: &Answer, shared: &Shared) {
        let is_refused = matches!(answer, Answer::Refused(_));
        if token == CHANGE {
            self.duty = DutyStage::DueAt(if is_refused { retry_time(shared) } else { shared.now });
        } else if is_refused && self.transfers < TRANSFERS_MAX {
            self.plan_balance(shared);
        }
    }

    pub(super) fn do_duties(&mut self, shared: &mut Shared) {
        let leads = self.node.raft().role() == Role::Leader;
        let timeout_us = shared.settings.options.raft.election_timeout_us;
        match self.balance {
            _ if !leads => (self.balance, self.transfers) = (Balance::None, 0),
            Balance::At(at) if at <= shared.now => self.balance = Balance::Waiting,
            _ => {}
        }
        let is_confirmed = self.duty == DutyStage::Confirmed;
        if !is_confirmed && !matches!(self.duty, DutyStage::DueAt(at) if at <= shared.now) {
            return;
        }
        let address = |host| shared.address(host);
        let duty = shared.directory.read(|state| {
            next_duty(
                self.group,
                &self.node,
                state.group(self.group).ok().filter(|_| leads)?,
                address,
            )
        });
        self.duty = if duty.is_some() { DutyStage::Waiting } else { DutyStage::None };
        match duty {
            None => {}
            // Until this leader has committed an entry, a change of an earlier leader may still commit.
            Some(Duty::Report(Command::Moved(..)))
                if self.node.applied_position().term != self.node.raft().term() =>
            {
                self.duty = DutyStage::DueAt(retry_time(shared));
            }
            Some(Duty::Report(command)) => shared.to_directory.push((self.group, Some(command))),
            Some(Duty::Move(_)) if !is_confirmed => shared.to_directory.push((self.group, None)),
            Some(Duty::Move(change)) => {
                let deadline = shared.now.after(2 * timeout_us);
                self.handle(
                    Event::Client(ClientRequest::Change { token: CHANGE, change, deadline }),
                    shared,
                );
            }
        }
    }

    /// Whether the member waits for [`Member::balance`], which takes its turn with the waking groups.
    pub(crate) fn wants_to_balance(&self) -> bool {
        self.balance == Balance::Waiting && !self.has_stopped()
    }

    /// Hands over to the preferred voter, if that is due.
    pub(crate) fn balance(&mut self, shared: &mut Shared) {
        if self.balance != Balance::Waiting {
            return;
        }
        self.balance = Balance::None;
        let preferred = candidates(self.group, &self.node).first().copied();
        if let Some(to) = preferred.filter(|to| *to != self.node.raft().id()) {
            let deadline = shared.now.after(shared.settings.options.raft.election_timeout_us);
            self.transfers += 1;
            let request = ClientRequest::Transfer { token: TRANSFER, to, deadline };
            self.handle(Event::Client(request), shared);
        }
    }

    /// Checks soon whether the preferred voter leads.
    pub(super) fn plan_balance(&mut self, shared: &Shared) {
        let timeout_us = shared.settings.options.raft.election_timeout_us;
        if self.group != DIRECTORY
            && self.node.raft().role() == Role::Leader
            && candidates(self.group, &self.node).first() != Some(&self.node.raft().id())
        {
            let after_us =
                BALANCE_AFTER_TIMEOUTS * timeout_us * (1 << self.transfers.min(TRANSFERS_MAX));
            self.balance = Balance::At(shared.now.after(after_us));
        }
    }
}

/// When a leader repeats a duty that was refused.
fn retry_time(shared: &Shared) -> Time {
    shared.now.after(shared.settings.options.raft.heartbeat_interval_us)
}

/// The next thing that a leader does.
#[derive(Debug)]
enum Duty {
    Report(Command),
    Move(MemberChange),
}

/// The next duty of `leader`. `address` returns the peer address of a host.
fn next_duty(
    group: GroupId,
    leader: &Node,
    record: &GroupRecord,
    address: impl Fn(NodeId) -> String,
) -> Option<Duty> {
    let ((applied, removed), in_force) = (leader.applied_members(), leader.raft().membership());
    // Only an applied removal is final, and the member's data may then be erased.
    if let Some(&member) = removed.iter().find(|id| !record.removed.contains(id)) {
        return Some(Duty::Report(Command::Remove(group, member)));
    }
    // A new voter may be needed to commit the entry that adds it.
    let lacks_place =
        |id: &NodeId| !record.removed.contains(id) && record.on(host_of(*id)).is_none();
    if let Some(member) = in_force.iter().find(lacks_place) {
        return Some(Duty::Report(Command::Place(group, member)));
    }
    let (number, hosts) = record.moving.as_ref()?;
    if applied != in_force || applied.is_joint() {
        return None;
    }
    // A placed member that the move does not need is added too, because only its removal frees its place.
    let mut change = MemberChange::default();
    for member in record.placed.iter().map(|it| it.member).filter(|id| !applied.contains(*id)) {
        change.changes.push(Change::AddLearner(member));
        change.contacts.insert(member, address(host_of(member)));
    }
    if change.changes.is_empty() {
        let placed = record.placed.iter().map(|it| it.member);
        let wanted: BTreeSet<NodeId> = placed.filter(|id| hosts.contains(&host_of(*id))).collect();
        // A witness has no data. Its removal makes room for a new member on its host.
        if let Some(&witness) = wanted.iter().find(|id| applied.is_witness(**id)) {
            return Some(Duty::Move(Change::Remove(witness).into()));
        }
        let promoted = wanted.iter().copied().filter(|id| !applied.is_voter(*id));
        let leaving = applied.iter().filter(|id| !wanted.contains(id));
        // One joint change, so that the move needs no quorum of some intermediate set of voters.
        change.changes.extend(promoted.map(Change::Promote).chain(leaving.map(Change::Remove)));
    }
    Some(if change.changes.is_empty() {
        Duty::Report(Command::Moved(group, *number))
    } else {
        Duty::Move(change)
    })
}

/// The voters that `node` reaches, and itself, with the preferred leader first. All members derive the
/// same order from the IDs (rendezvous hashing), so the groups of a failed host spread evenly too.
pub(super) fn candidates(group: GroupId, node: &Node) -> Vec<NodeId> {
    let (me, membership) = (node.raft().id(), node.raft().membership());
    let can_lead =
        |id: &NodeId| membership.may_lead(*id) && (*id == me || node.reached().contains_key(id));
    let mut voters: Vec<NodeId> = membership.voters.iter().copied().filter(can_lead).collect();
    voters.sort_by_key(|id| mix(mix(group.0) ^ host_of(*id).0));
    voters
}
