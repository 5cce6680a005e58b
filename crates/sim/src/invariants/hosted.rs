//! The global state of the hosted groups. Each has the invariants of a single cluster. In addition, no
//! member may begin twice with an empty log, or return after it was erased.

use crate::engine::clock::WorldTime;
use crate::invariants::InvariantChecker;
use crate::invariants::expected_log::ExpectedLog;
use crate::property::{Breach, Check, ensure};
use driftless_host::{Slot, host_of};
use driftless_node::log::{Record, Recovered};
use driftless_node::raft::{GroupId, HardState, LogTerms, Membership, NodeId, Raft, Ticket};
use std::collections::{BTreeMap, BTreeSet};

/// All hosted groups that have ever had a member. It is empty in a cluster of single members.
#[derive(Default)]
pub(crate) struct HostedGroups {
    groups: BTreeMap<GroupId, Group>,
    /// For each host, the member that it has had in each slot of its log.
    slots: BTreeMap<NodeId, BTreeMap<Slot, MemberId>>,
    /// The hosts whose disk is an old copy. They must not serve, so their logs are not checked.
    old_copies: BTreeSet<NodeId>,
}

#[derive(Clone, Copy)]
struct MemberId {
    group: GroupId,
    id: NodeId,
}

struct Group {
    checker: InvariantChecker,
    members: BTreeMap<NodeId, Member>,
    /// When a member has last had a turn.
    worked_at: WorldTime,
}

#[derive(Default)]
struct Member {
    /// The membership with which its log begins.
    initial: Membership,
    durable: ExpectedLog,
    /// The logs of lost disks, on which peers have relied.
    lost: Vec<LogTerms>,
    /// Whether its host has asked the log to remove it.
    is_erased: bool,
}

impl Member {
    fn has_promised_nothing(&self) -> bool {
        self.durable.hard_state() == HardState::default()
    }
}

impl HostedGroups {
    pub(crate) fn checker(&mut self, group: GroupId) -> &mut InvariantChecker {
        &mut self.group(group).checker
    }

    /// A group in which a member has had a turn since this time.
    pub(crate) fn working_since(&self, since: WorldTime) -> Option<GroupId> {
        self.groups.iter().find(|(_, group)| group.worked_at >= since).map(|(id, _)| *id)
    }

    /// The groups of which `host` has a member with durable data.
    pub(crate) fn groups_stored_on(&self, host: NodeId) -> impl Iterator<Item = GroupId> {
        self.slots_of(host).into_values().filter_map(|MemberId { group, id }| {
            let member = &self.groups[&group].members[&id];
            (!member.is_erased && !member.has_promised_nothing()).then_some(group)
        })
    }

    /// A member begins with an empty log.
    pub(crate) fn member_created(
        &mut self,
        group: GroupId,
        id: NodeId,
        slot: Slot,
        initial: &Membership,
    ) -> Check {
        self.slots.entry(host_of(id)).or_default().insert(slot, MemberId { group, id });
        let member = self.member(MemberId { group, id });
        ensure!(
            !member.is_erased && member.has_promised_nothing(),
            NoAmnesia,
            "member {id} of group {} begins again with an empty log",
            group.0
        );
        member.initial = initial.clone();
        member.durable = ExpectedLog::default();
        Ok(())
    }

    pub(crate) fn member_started(&mut self, group: GroupId, raft: &Raft) -> Check {
        let id = raft.id();
        let is_erased = self.member(MemberId { group, id }).is_erased;
        ensure!(!is_erased, NoAmnesia, "the erased member {id} of group {} returns", group.0);
        self.checker(group).process_started(id, raft);
        Ok(())
    }

    pub(crate) fn member_erased(&mut self, host: NodeId, slot: Slot) {
        if let Some(id) = self.member_in(host, slot) {
            self.member(id).is_erased = true;
        }
    }

    /// Checks a record that a host is about to write, unless it belongs to the metadata group.
    pub(crate) fn check_record(
        &mut self,
        host: NodeId,
        slot: Slot,
        ticket: Ticket,
        record: &Record,
    ) -> Check {
        let Some(MemberId { group, id }) = self.member_in(host, slot) else { return Ok(()) };
        let Group { checker, members, .. } = self.group(group);
        let durable = &mut members.entry(id).or_default().durable;
        let check = checker.check_record(id, durable, record);
        durable.request_write(ticket, record);
        check.map_err(|breach| breach.in_group(group))
    }

    /// The log of a host acknowledges a record.
    pub(crate) fn acknowledge(&mut self, host: NodeId, slot: Slot, ticket: Ticket) {
        if let Some(id) = self.member_in(host, slot) {
            self.member(id).durable.acknowledge(ticket);
        }
    }

    /// Checks a member after its turn. Returns whether it was elected.
    pub(crate) fn check_step(
        &mut self,
        group: GroupId,
        raft: &Raft,
        now: WorldTime,
    ) -> Result<bool, Breach> {
        let Group { checker, members, worked_at } = self.group(group);
        *worked_at = now;
        let copies = |id| match members.get(&id) {
            Some(member) => member.lost.iter().chain([member.durable.log_terms()]).collect(),
            None => Vec::new(),
        };
        checker.check_step(raft.id(), raft, &members[&raft.id()].initial, copies, |_| true)
    }

    /// Checks what the log of a starting host has recovered.
    pub(crate) fn check_recovered(&mut self, host: NodeId, recovered: &[Recovered]) -> Check {
        if self.old_copies.contains(&host) {
            return Ok(());
        }
        for (slot, MemberId { group, id }) in self.slots_of(host) {
            let member = self.member(MemberId { group, id });
            if let Some(found) = recovered.iter().find(|found| found.group == slot.in_log()) {
                member.durable.recover(id, found).map_err(|breach| breach.in_group(group))?;
            } else {
                ensure!(
                    member.is_erased || member.has_promised_nothing(),
                    DurableSurvives,
                    "host {host} has lost its member of group {}",
                    group.0
                );
            }
        }
        Ok(())
    }

    /// A host begins to start its members.
    pub(crate) fn check_serving(&self, host: NodeId) -> Check {
        ensure!(!self.old_copies.contains(&host), NoAmnesia, "host {host} serves with an old disk");
        Ok(())
    }

    pub(crate) fn has_old_copy(&self) -> bool {
        !self.old_copies.is_empty()
    }

    pub(crate) fn disk_wiped(&mut self, host: NodeId) {
        self.old_copies.remove(&host);
        for id in self.slots_of(host).into_values() {
            let member = self.member(id);
            let lost = std::mem::take(&mut member.durable);
            member.lost.push(lost.log_terms().clone());
        }
    }

    pub(crate) fn old_copy_restored(&mut self, host: NodeId) {
        self.old_copies.insert(host);
    }

    fn slots_of(&self, host: NodeId) -> BTreeMap<Slot, MemberId> {
        self.slots.get(&host).cloned().unwrap_or_default()
    }

    fn member_in(&self, host: NodeId, slot: Slot) -> Option<MemberId> {
        self.slots.get(&host)?.get(&slot).copied()
    }

    fn member(&mut self, MemberId { group, id }: MemberId) -> &mut Member {
        self.group(group).members.entry(id).or_default()
    }

    fn group(&mut self, group: GroupId) -> &mut Group {
        let new =
            || Group { checker: InvariantChecker::new(1), members: BTreeMap::new(), worked_at: 0 };
        self.groups.entry(group).or_insert_with(new)
    }
}
