//! The replicated state of the metadata group, and the effect of each command on it.

use super::command::{Command, Reply};
use super::ids::{METADATA_GROUP, Slot, first_unremoved_id, host_of};
use driftless_node::raft::{GroupId, Membership, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// In the place of a checksum: the group has lost all of its data, and waits for an import.
pub(crate) const ANY_EXPORT: u64 = 0;

/// The replicated state.
///
/// # Invariants
///
/// - No slot is issued twice.
/// - A deleted group is never created again, and a removed member is never placed again.
/// - A group has at most one placed member on each host.
///
/// Commands and snapshots come from peers, so tests check these rules instead of assertions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub(super) hosts: BTreeMap<NodeId, HostRecord>,
    pub(super) groups: BTreeMap<GroupId, GroupRecord>,
    pub(super) deleted: BTreeSet<GroupId>,
    /// The host of each `Retire` that is in effect. A host occurs twice if two callers are removing it.
    pub(super) retired: Vec<NodeId>,
    /// The number of slots and moves so far.
    pub(super) issued: u64,
}

/// The last registration of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostRecord {
    /// The incarnation of its data directory.
    pub(crate) incarnation: u64,
    /// How often the host has replaced its disk.
    pub(super) replaced_disks: u64,
    /// Empty if the host has no port for clients.
    pub(crate) client_address: String,
}

/// A group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupRecord {
    /// The members that bootstrap the group.
    pub initial_members: Vec<NodeId>,
    /// The members that their hosts must run, at most one on each host.
    pub placed: Vec<Placement>,
    /// The members that are gone for good.
    pub removed: Vec<NodeId>,
    /// The move that is in progress.
    pub moving: Option<Move>,
    /// The checksum of the export or the backup with which the group began. No member begins with an empty state then.
    pub imported: Option<u64>,
    /// The recoveries after the loss of a majority.
    pub recoveries: Recoveries,
}

/// The recoveries of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recoveries {
    /// How many there were.
    pub count: u64,
    /// The member that must continue alone, until it reports that it does.
    pub survivor: Option<NodeId>,
    /// The dropped members. Each keeps its data until a move to its host is complete.
    pub set_aside: Vec<Placement>,
}

/// A move of a group to other hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// Identifies the move in [`Command::Moved`].
    pub number: u64,
    /// The hosts that will have the voters.
    pub hosts: BTreeSet<NodeId>,
}

/// A member on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The ID of the member.
    pub member: NodeId,
    /// Its slot.
    pub slot: Slot,
    /// How often its host had replaced its disk when the member was placed.
    pub(super) replaced_disks: u64,
}

impl GroupRecord {
    /// The hosts with a member.
    pub fn hosts(&self) -> BTreeSet<NodeId> {
        self.placed.iter().map(|placement| host_of(placement.member)).collect()
    }

    /// The hosts with a member once any move is complete.
    pub(crate) fn future_hosts(&self) -> BTreeSet<NodeId> {
        self.moving.as_ref().map_or_else(|| self.hosts(), |moving| moving.hosts.clone())
    }

    /// The hosts that should have the voters, if the group's log has this membership.
    pub(crate) fn voting_hosts(&self, membership: &Membership) -> BTreeSet<NodeId> {
        match &self.moving {
            Some(moving) => moving.hosts.clone(),
            None => membership
                .voters
                .iter()
                .chain(&membership.returning)
                .copied()
                .map(host_of)
                .collect(),
        }
    }

    /// Whether a creation on `hosts` is a repetition. The hosts of a restored group are not the application's choice.
    pub fn was_created_on(&self, hosts: &BTreeSet<NodeId>) -> bool {
        // The initial members have the IDs of their hosts.
        self.imported.is_some() || self.initial_members.iter().eq(hosts)
    }

    /// The ID of the member on `host`, or else that of the next member there.
    pub fn member_id(&self, host: NodeId) -> NodeId {
        self.on(host)
            .map_or_else(|| first_unremoved_id(host, &self.removed), |placement| placement.member)
    }

    /// The member on `host`.
    pub fn on(&self, host: NodeId) -> Option<Placement> {
        self.placed.iter().copied().find(|placement| host_of(placement.member) == host)
    }
}

impl State {
    /// Metadata without groups, in which the IDs of these groups cannot be used.
    pub(crate) fn with_deleted(deleted: BTreeSet<GroupId>) -> Self {
        Self { deleted, ..Self::default() }
    }

    pub(crate) fn deleted(&self) -> &BTreeSet<GroupId> {
        &self.deleted
    }

    pub(crate) fn is_retired(&self, host: NodeId) -> bool {
        self.retired.contains(&host)
    }

    pub(crate) fn is_moving(&self, group: GroupId) -> bool {
        self.group(group).is_ok_and(|record| record.moving.is_some())
    }

    /// The record of a group that exists.
    pub fn group(&self, group: GroupId) -> Result<&GroupRecord, Reply> {
        match self.groups.get(&group) {
            Some(record) => Ok(record),
            None if self.deleted.contains(&group) => Err(Reply::Deleted),
            None => Err(Reply::Unknown),
        }
    }

    /// All groups that exist.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, &GroupRecord)> {
        self.groups.iter().map(|(id, record)| (*id, record))
    }

    /// One of `hosts` that gets no further groups.
    pub fn retired_among(&self, hosts: &BTreeSet<NodeId>) -> Option<NodeId> {
        self.retired.iter().copied().find(|host| hosts.contains(host))
    }

    /// The address of a host for clients, if it has one.
    pub fn client_address(&self, host: NodeId) -> Option<&str> {
        let address = &self.hosts.get(&host)?.client_address;
        if address.is_empty() { None } else { Some(address) }
    }

    pub(crate) fn registration(&self, host: NodeId) -> Option<&HostRecord> {
        self.hosts.get(&host)
    }

    /// Whether the member may have had data on an earlier disk of its host.
    pub(crate) fn has_lost_disk(&self, placement: Placement) -> bool {
        placement.replaced_disks < self.replaced_disks_of(placement.member)
    }

    pub(crate) fn apply(&mut self, command: Command) -> Result<(), Reply> {
        self.apply_after_recoveries(0, command)
    }

    fn apply_after_recoveries(&mut self, recoveries: u64, command: Command) -> Result<(), Reply> {
        // A late report of a leader from before a recovery could remove the survivor.
        if command.depends_on_members()
            && let Some(group) = command.group()
            && self.group(group)?.recoveries.count != recoveries
        {
            return Err(Reply::Unknown);
        }
        match command {
            Command::Register { host, incarnation, client_address } => {
                self.register(host, incarnation, client_address);
            }
            Command::Create(group, hosts) => self.create(group, hosts)?,
            Command::Delete(group) => self.delete(group)?,
            Command::Move(group, hosts) => self.begin_move(group, hosts)?,
            Command::Moved(group, number) => self.end_move(group, number)?,
            Command::Place(group, member) => self.place(group, member)?,
            Command::Remove(group, member) => self.remove(group, member)?,
            Command::Retire(host) => self.retire(host)?,
            Command::Keep(host) => self.cancel_retirement(host),
            Command::Import(group, hosts, checksum) => self.import(group, hosts, checksum)?,
            Command::Recover(group, survivor, hosts) => self.recover(group, survivor, hosts)?,
            Command::Recovered(group) => self.group_mut(group)?.recoveries.survivor = None,
            Command::AfterRecoveries(count, command) => {
                self.apply_after_recoveries(count, *command)?;
            }
        }
        Ok(())
    }

    fn register(&mut self, host: NodeId, incarnation: u64, client_address: String) {
        let replaced_disks = match self.hosts.get(&host) {
            None => 0,
            Some(known) if known.incarnation == incarnation => known.replaced_disks,
            Some(known) => known.replaced_disks + 1,
        };
        self.hosts.insert(host, HostRecord { incarnation, replaced_disks, client_address });
    }

    fn create(&mut self, id: GroupId, hosts: BTreeSet<NodeId>) -> Result<(), Reply> {
        if let Some(group) = self.groups.get(&id) {
            // The same command succeeds again, so that a caller can repeat it.
            return if group.was_created_on(&hosts) { Ok(()) } else { Err(Reply::Exists) };
        }
        if self.deleted.contains(&id) {
            return Err(Reply::Deleted);
        }
        if self.retired_among(&hosts).is_some() {
            return Err(Reply::Retired);
        }
        if id == METADATA_GROUP || hosts.is_empty() {
            return Err(Reply::Unknown);
        }
        // The first member on a host has the ID of that host.
        let initial_members = hosts.iter().copied().collect();
        self.groups.insert(id, GroupRecord { initial_members, ..GroupRecord::default() });
        for member in hosts {
            self.place(id, member)?;
        }
        Ok(())
    }

    fn import(&mut self, id: GroupId, hosts: BTreeSet<NodeId>, checksum: u64) -> Result<(), Reply> {
        if let Some(group) = self.groups.get(&id) {
            let takes_export =
                group.imported == Some(checksum) || group.imported == Some(ANY_EXPORT);
            if !takes_export || !group.initial_members.iter().eq(&hosts) {
                return Err(Reply::Exists);
            }
        }
        self.create(id, hosts)?;
        self.group_mut(id)?.imported = Some(checksum);
        Ok(())
    }

    fn recover(
        &mut self,
        id: GroupId,
        survivor: NodeId,
        hosts: BTreeSet<NodeId>,
    ) -> Result<(), Reply> {
        if self.retired_among(&hosts).is_some() {
            return Err(Reply::Retired);
        }
        let group = self.group_mut(id)?;
        if hosts.is_empty() || !group.placed.iter().any(|placement| placement.member == survivor) {
            return Err(Reply::Unknown);
        }
        for dropped in group.placed.extract_if(.., |placement| placement.member != survivor) {
            group.removed.push(dropped.member);
            group.recoveries.set_aside.push(dropped);
        }
        group.recoveries.count += 1;
        group.recoveries.survivor = Some(survivor);
        self.begin_move(id, hosts)
    }

    fn delete(&mut self, id: GroupId) -> Result<(), Reply> {
        if self.group(id) == Err(Reply::Unknown) {
            return Err(Reply::Unknown);
        }
        self.groups.remove(&id);
        self.deleted.insert(id);
        Ok(())
    }

    fn begin_move(&mut self, id: GroupId, hosts: BTreeSet<NodeId>) -> Result<(), Reply> {
        if self.retired_among(&hosts).is_some() {
            return Err(Reply::Retired);
        }
        // A move without effect uses up a number too. Later slots depend on this, so all versions must agree.
        self.issued += 1;
        let number = self.issued;
        let group = self.group_mut(id)?;
        let is_repeated = group.moving.as_ref().is_some_and(|current| current.hosts == hosts);
        if !hosts.is_empty() && !is_repeated {
            group.moving = Some(Move { number, hosts });
        }
        self.place_for_move(id)
    }

    fn end_move(&mut self, id: GroupId, number: u64) -> Result<(), Reply> {
        let group = self.group_mut(id)?;
        // Another move may have replaced the move that the leader has completed.
        if let Some(ended) = group.moving.take_if(|current| current.number == number) {
            group.recoveries.set_aside.retain(|old| !ended.hosts.contains(&host_of(old.member)));
        }
        Ok(())
    }

    /// Places a member, unless it was removed or its host has a member of the group.
    fn place(&mut self, id: GroupId, member: NodeId) -> Result<(), Reply> {
        let group = self.group(id)?;
        if group.removed.contains(&member) || group.on(host_of(member)).is_some() {
            return Ok(());
        }
        self.issued += 1;
        // Slots begin at 2, so that `Builder::start` does not find its group 1 in this log.
        let slot = Slot(self.issued + 1);
        let replaced_disks = self.replaced_disks_of(member);
        self.group_mut(id)?.placed.push(Placement { member, slot, replaced_disks });
        Ok(())
    }

    /// Places a member with an unused ID on each host of the move that has none.
    fn place_for_move(&mut self, id: GroupId) -> Result<(), Reply> {
        let Some(current) = self.group(id)?.moving.clone() else { return Ok(()) };
        for host in current.hosts {
            let member = first_unremoved_id(host, &self.group(id)?.removed);
            self.place(id, member)?;
        }
        Ok(())
    }

    fn remove(&mut self, id: GroupId, member: NodeId) -> Result<(), Reply> {
        let group = self.group_mut(id)?;
        group.placed.retain(|placement| placement.member != member);
        if !group.removed.contains(&member) {
            group.removed.push(member);
        }
        // A move may need a new member on the host of the removed member.
        self.place_for_move(id)
    }

    fn retire(&mut self, host: NodeId) -> Result<(), Reply> {
        let has_members = self.groups.values().any(|group| group.on(host).is_some());
        if has_members {
            return Err(Reply::Exists);
        }
        let is_last = self.hosts.keys().all(|other| *other == host || self.retired.contains(other));
        if is_last {
            return Err(Reply::Retired);
        }
        self.retired.push(host);
        Ok(())
    }

    fn cancel_retirement(&mut self, host: NodeId) {
        if let Some(position) = self.retired.iter().position(|retired| *retired == host) {
            self.retired.remove(position);
        }
    }

    fn replaced_disks_of(&self, member: NodeId) -> u64 {
        self.hosts.get(&host_of(member)).map_or(0, |host| host.replaced_disks)
    }

    fn group_mut(&mut self, id: GroupId) -> Result<&mut GroupRecord, Reply> {
        self.group(id)?;
        self.groups.get_mut(&id).ok_or(Reply::Unknown)
    }
}
