//! The actions that are possible in a state.

use crate::action::Action;
use crate::bounds::Bounds;
use crate::envelope::{Envelope, member_index, node_id};
use crate::member::Member;
use crate::mutation::Mutation;
use crate::rules::Rules;
use crate::state::State;
use driftless_raft::{Change, Position, Role, Ticket};

impl State {
    /// The actions that are possible within the bounds, in a fixed order.
    pub fn enabled(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        let budget = &self.budget;
        // Members that are equal are interchangeable: the first one campaigns.
        let is_untouched = self.is_untouched();
        let member = |id: usize| &*self.members[id].value;
        for id in 0..self.members.len() {
            let own = self.rules.enabled(id, self.members.len(), member(id), budget);
            actions.extend(own.into_iter().filter(|own| match own {
                Action::Campaign(id) => *id == 0 || !is_untouched,
                Action::Change(_, which) => self.rules.names_known_disks(*which, member),
                _ => true,
            }));
        }
        if budget.clock_steps > 0 {
            actions.extend((0..self.rules.clock_steps.len()).map(Action::AdvanceClocks));
        }
        for (at, envelope) in self.network.iter().enumerate() {
            let is_repeated = at > 0 && self.network[at - 1].value == envelope.value;
            if is_repeated || !self.is_accepted(&envelope.value) {
                continue;
            }
            actions.push(Action::Deliver(at));
            if budget.redeliveries > 0 {
                actions.push(Action::DeliverAgain(at));
            }
        }
        actions
    }

    fn is_accepted(&self, envelope: &Envelope) -> bool {
        self.rules.accepts_link(envelope, |id| &self.members[id].value)
    }
}

impl Rules {
    /// The actions that are possible for member `id` of `size` alone.
    pub(crate) fn enabled(
        &self,
        id: usize,
        size: usize,
        member: &Member,
        budget: &Bounds,
    ) -> Vec<Action> {
        let mut actions = Vec::new();
        let Member { raft, disk, writes, snapshot_stored, snapshot_begun, .. } = member;
        let leads = raft.role() == Role::Leader;
        let has_room = budget.log_max == 0 || raft.last().index.0 < budget.log_max;
        let is_due =
            !self.election_timeouts || raft.deadline().is_some_and(|due| due <= self.now());
        let can_campaign = raft.term().0 < budget.term_max && raft.can_campaign();
        if !leads && can_campaign && has_room && is_due {
            actions.push(Action::Campaign(id));
        }
        if leads {
            actions.push(Action::Heartbeat(id));
        }
        let beats_later = raft.heartbeat_due().is_some_and(|due| due > self.now());
        if raft.read_retry_due().is_some() && beats_later {
            actions.push(Action::RetryReads(id));
        }
        if leads && has_room {
            actions.push(Action::Propose(id));
        }
        if leads {
            actions.extend((0..self.changes.len()).map(|which| Action::Change(id, which)));
            let others = (0..size).filter(|&to| to != id);
            actions.extend(others.map(|to| Action::Transfer(id, to)));
        }
        if raft.leader().is_some() {
            actions.push(Action::Read(id));
        }
        let covers_more = member
            .applied(self)
            .is_some_and(|covered| covered > *snapshot_stored && disk.trail.contains(covered));
        if snapshot_begun.is_none() && covers_more {
            actions.push(Action::BeginSnapshot(id));
        }
        if snapshot_begun.is_some() {
            actions.push(Action::FinishSnapshot(id));
        }
        if self.compactable(member).is_some() {
            actions.push(Action::Compact(id));
        }
        for (to, permits) in &member.permits {
            let to = member_index(*to);
            actions.extend((0..permits.len()).map(|at| Action::SendEntries(id, to, at)));
        }
        if self.late_applies && member.next_applied() <= member.to_apply {
            actions.push(Action::Apply(id));
        }
        if !writes.is_empty() {
            actions.push(Action::Sync(id));
        }
        actions.extend((0..=writes.len()).map(|done| Action::Crash(id, done)));
        actions.push(Action::LoseDisk(id));
        actions.retain(|&action| budget.allows(action));
        actions
    }
}

impl Rules {
    /// Whether all disks in a membership change exist already.
    pub(crate) fn names_known_disks<'a>(
        &self,
        change: usize,
        member: impl Fn(usize) -> &'a Member,
    ) -> bool {
        self.changes[change].iter().all(|change| match change {
            Change::Readmit { id, incarnation } => {
                member(member_index(*id)).disk.replacement == Some(*incarnation)
            }
            _ => true,
        })
    }

    /// Whether sender and receiver accept the link between them: the node's handshake
    /// refuses a member with a new disk until the membership names that disk.
    pub(crate) fn accepts_link<'a>(
        &self,
        envelope: &Envelope,
        member: impl Fn(usize) -> &'a Member,
    ) -> bool {
        if self.mutation == Some(Mutation::VotesWithoutMemory) {
            return true;
        }
        let (from, to) = (member_index(envelope.from), member_index(envelope.to));
        let knows = |knower: usize, other: usize| {
            let disk = member(other).disk.replacement;
            let known = member(knower).raft.membership().readmitted.get(&node_id(other));
            disk.is_none() || known == disk.as_ref()
        };
        // A member with a new disk learns from the other end that it is accepted.
        let accepts =
            |one: usize, other: usize| member(one).disk.replacement.is_some() || knows(one, other);
        accepts(to, from) && accepts(from, to)
    }

    /// The last entry that a member may remove from its log, because its durable snapshot covers
    /// it.
    pub(crate) fn compactable(&self, member: &Member) -> Option<Position> {
        let Member { raft, disk, snapshot_stored, snapshot_begun, .. } = member;
        let early = snapshot_begun.filter(|_| self.mutation == Some(Mutation::PurgesEarly));
        let covered = early.unwrap_or(*snapshot_stored);
        let is_new = covered > disk.trail.base() && disk.trail.contains(covered);
        (is_new && covered.index <= raft.last_applied()).then_some(covered)
    }

    /// The ticket of a member's newest write, if [`Mutation::CompletesOutOfOrder`] reports it
    /// as durable before the older writes.
    pub(crate) fn completed_early(&self, member: &Member) -> Option<Ticket> {
        let Member { raft, writes, .. } = member;
        let is_early = self.mutation == Some(Mutation::CompletesOutOfOrder)
            && writes.len() > 1
            && !raft.is_durable();
        writes.back().filter(|_| is_early).map(|newest| newest.ticket)
    }
}
