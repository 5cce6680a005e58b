//! The global state of all groups, against which each turn of a host is checked.

use super::machine::Journal;
use crate::invariants::InvariantChecker;
use crate::invariants::expected_log::ExpectedLog;
use crate::property::{Check, ensure};
use driftless_host::internal::{Slot, Stored, StoredMember, host_of};
use driftless_node::log::Record;
use driftless_node::raft::{GroupId, HardState, LogTerms, Membership, NodeId, Raft, Ticket};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub(super) struct Oracle {
    groups: BTreeMap<GroupId, Group>,
    /// The member that each host has had in each slot.
    slots: BTreeMap<(NodeId, Slot), (GroupId, NodeId)>,
    pub(super) journal: Arc<Mutex<Journal>>,
}

struct Group {
    invariants: InvariantChecker,
    members: BTreeMap<NodeId, Member>,
}

#[derive(Default)]
struct Member {
    initial: Membership,
    durable: ExpectedLog,
    /// The logs of lost disks, on which peers have relied.
    lost: Vec<LogTerms>,
    /// Whether its host was asked to remove it from the log.
    is_erased: bool,
}

impl Oracle {
    fn member(
        &mut self,
        host: NodeId,
        slot: Slot,
    ) -> Option<(&mut InvariantChecker, NodeId, &mut Member)> {
        let &(group, id) = self.slots.get(&(host, slot))?;
        let Group { invariants, members } = self.groups.get_mut(&group)?;
        Some((invariants, id, members.get_mut(&id)?))
    }

    /// A member begins with an empty log.
    pub(super) fn created(
        &mut self,
        (group, id): (GroupId, NodeId),
        slot: Slot,
        initial: &Membership,
    ) -> Check {
        self.slots.insert((host_of(id), slot), (group, id));
        let new = || Group { invariants: InvariantChecker::new(1), members: BTreeMap::new() };
        let member = self.groups.entry(group).or_insert_with(new).members.entry(id).or_default();
        let is_new = !member.is_erased && member.durable.hard_state() == HardState::default();
        ensure!(is_new, NoAmnesia, "member {id} of group {group} begins again with an empty log");
        (member.initial, member.durable) = (initial.clone(), ExpectedLog::default());
        Ok(())
    }

    pub(super) fn erased(&mut self, host: NodeId, slot: Slot) {
        self.member(host, slot).into_iter().for_each(|(.., member)| member.is_erased = true);
    }

    pub(super) fn started(&mut self, group: GroupId, raft: &Raft) -> Check {
        let Group { invariants, members } = self.groups.get_mut(&group).expect("it was created");
        let id = raft.id();
        ensure!(
            !members[&id].is_erased,
            NoAmnesia,
            "the erased member {id} of group {group} returns"
        );
        invariants.process_started(id, raft);
        Ok(())
    }

    pub(super) fn writes(
        &mut self,
        host: NodeId,
        slot: Slot,
        ticket: Ticket,
        record: &Record,
    ) -> Check {
        let Some((invariants, id, member)) = self.member(host, slot) else { return Ok(()) };
        invariants.check_record(id, &member.durable, record)?;
        member.durable.request_write(ticket, record);
        Ok(())
    }

    pub(super) fn written(&mut self, host: NodeId, slot: Slot, ticket: Ticket) {
        self.member(host, slot)
            .into_iter()
            .for_each(|(.., member)| member.durable.acknowledge(ticket));
    }

    /// Checks the log of a host at its start.
    pub(super) fn recovered(&mut self, host: NodeId, stored: &Stored) -> Check {
        let slots = self.slots.keys().filter(|(of, _)| *of == host).map(|(_, slot)| *slot);
        for slot in slots.collect::<Vec<_>>() {
            let (_, id, member) = self.member(host, slot).expect("it was created");
            if let Some(StoredMember { recovered, .. }) = stored.members.get(&slot) {
                member.durable.recover(id, recovered)?;
            } else {
                let is_void =
                    member.is_erased || member.durable.hard_state() == HardState::default();
                ensure!(is_void, DurableSurvives, "host {host} has lost its member in {slot:?}");
            }
        }
        Ok(())
    }

    /// The disk of a host is replaced.
    pub(super) fn wiped(&mut self, host: NodeId) {
        let members = self.groups.values_mut().flat_map(|group| &mut group.members);
        for (_, member) in members.filter(|(id, _)| host_of(**id) == host) {
            member.lost.push(std::mem::take(&mut member.durable).log_terms().clone());
        }
    }

    /// Checks a member after its turn. Returns whether it was elected.
    pub(super) fn check_turn(
        &mut self,
        group: GroupId,
        raft: &Raft,
        now: driftless_node::raft::Time,
    ) -> Result<bool, crate::property::Breach> {
        let Group { invariants, members } = self.groups.get_mut(&group).expect("it was created");
        let copies = |id| {
            let member = members.get(&id).into_iter();
            member.flat_map(|it| it.lost.iter().chain([it.durable.log_terms()])).collect()
        };
        let checked =
            invariants.check_step(raft.id(), raft, &members[&raft.id()].initial, copies, |_| true);
        let lease = if raft.has_lease(now) {
            invariants.check_lease(raft.id(), raft.term())
        } else {
            Ok(())
        };
        lease.and(checked).map_err(|mut breach| {
            breach.1 = format!("group {group}: {}", breach.1);
            breach
        })
    }

    pub(super) fn check_applied(&self) -> Check {
        let violation = self.journal.lock().expect("no panic").violation.take();
        ensure!(violation.is_none(), StateMachineSafety, "{}", violation.unwrap_or_default());
        Ok(())
    }
}
