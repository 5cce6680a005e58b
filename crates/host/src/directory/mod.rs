//! The directory: a group of all hosts, whose state says which groups exist and where their members are.
//!
//! A host creates a member only if the directory has *placed* it there, and erases it only after the
//! directory has dropped it for good. So no member begins twice with an empty log, no group is
//! bootstrapped twice, and a deleted group never returns.

mod encoding;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use driftless_node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Cursor, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The ID of the directory's group.
pub const DIRECTORY: GroupId = GroupId(u64::MAX);

/// The highest ID of a host.
pub const HOST_ID_MAX: u64 = 999_999;

/// The host of a member. A group never reuses the ID of a member, so its first member on host 3 has the
/// ID 3, and the next ones have 1,000,003, 2,000,003 and so on.
pub fn host_of(member: NodeId) -> NodeId {
    NodeId(member.0 % (HOST_ID_MAX + 1))
}

/// Identifies a member among those of all groups. The log stores the member under this number, so that
/// the data of an earlier member of the group is never taken for its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub u64);

impl Slot {
    /// The slot of each host's member of the directory.
    pub const DIRECTORY: Self = Self(DIRECTORY.0);

    /// The member whose records the log stores as `group`.
    pub(crate) fn from_log(group: GroupId) -> Self {
        Self(group.0)
    }

    /// The group of the log that has the member's records.
    pub fn in_log(self) -> GroupId {
        GroupId(self.0)
    }
}

/// A change of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A host has started with another disk or another address than before.
    Register {
        /// The host.
        host: NodeId,
        /// The incarnation of its data directory.
        incarnation: u64,
        /// Its address for clients, or an empty text.
        client_address: String,
    },
    /// Creates a group with a voter on each of these hosts.
    Create(GroupId, BTreeSet<NodeId>),
    /// Deletes a group.
    Delete(GroupId),
    /// Makes the leader move the group to these hosts. It replaces a move that is in progress.
    Move(GroupId, BTreeSet<NodeId>),
    /// The leader has completed the move with this number.
    Moved(GroupId, u64),
    /// The leader is adding this member.
    Place(GroupId, NodeId),
    /// The group has removed this member.
    Remove(GroupId, NodeId),
    /// A host without members is about to be removed. No group is created on it or moved to it any more.
    Retire(NodeId),
    /// The removal of a host was refused. This cancels one `Retire`; that of another caller stays.
    Keep(NodeId),
}

/// The reply to a [`Command`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The command is in effect.
    Done,
    /// The group was created before on other hosts, or the host to retire has a member.
    Exists,
    /// The group was deleted.
    Deleted,
    /// The group was never created, or the command is invalid.
    Unknown,
    /// One of the hosts has retired, or all hosts but the one to retire.
    Retired,
}

/// The replicated state.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct State {
    hosts: BTreeMap<NodeId, HostRecord>,
    groups: BTreeMap<GroupId, GroupRecord>,
    deleted: BTreeSet<GroupId>,
    /// The host of each `Retire` that is in effect.
    retired: Vec<NodeId>,
    /// The number of slots and moves so far.
    issued: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct HostRecord {
    incarnation: u64,
    /// How often the host has replaced its disk.
    disk: u64,
    client_address: String,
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
    /// The number of the move that is in progress, and its hosts.
    pub moving: Option<(u64, BTreeSet<NodeId>)>,
}

/// A member on its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The ID of the member.
    pub member: NodeId,
    /// Its slot.
    pub slot: Slot,
    /// How often its host had replaced its disk when the member was placed.
    disk: u64,
}

impl GroupRecord {
    /// The member on `host`.
    pub fn on(&self, host: NodeId) -> Option<Placement> {
        self.placed.iter().copied().find(|it| host_of(it.member) == host)
    }
}

impl State {
    /// The record of a group that exists.
    pub fn group(&self, group: GroupId) -> Result<&GroupRecord, Reply> {
        let missing =
            || if self.deleted.contains(&group) { Reply::Deleted } else { Reply::Unknown };
        self.groups.get(&group).ok_or_else(missing)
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
        self.hosts.get(&host).map(|it| &*it.client_address).filter(|it| !it.is_empty())
    }

    /// The incarnation and the client address that a host has registered last.
    pub(crate) fn registration(&self, host: NodeId) -> Option<(u64, &str)> {
        self.hosts.get(&host).map(|it| (it.incarnation, &*it.client_address))
    }

    /// Whether the member may have had data on an earlier disk of its host.
    pub(crate) fn has_lost_disk(&self, placement: Placement) -> bool {
        placement.disk < self.disk_of(placement.member)
    }

    fn disk_of(&self, member: NodeId) -> u64 {
        self.hosts.get(&host_of(member)).map_or(0, |host| host.disk)
    }

    fn apply(&mut self, command: Command) -> Result<(), Reply> {
        match command {
            Command::Register { host, incarnation, client_address } => {
                let replaced = |it: &HostRecord| it.disk + u64::from(it.incarnation != incarnation);
                let disk = self.hosts.get(&host).map_or(0, replaced);
                self.hosts.insert(host, HostRecord { incarnation, disk, client_address });
            }
            Command::Create(id, hosts) => match self.group(id) {
                Ok(group) if group.initial_members.iter().eq(&hosts) => {}
                Ok(_) => return Err(Reply::Exists),
                Err(Reply::Unknown) if self.retired_among(&hosts).is_some() => {
                    return Err(Reply::Retired);
                }
                Err(Reply::Unknown) if id != DIRECTORY && !hosts.is_empty() => {
                    let initial_members = hosts.iter().copied().collect();
                    self.groups
                        .insert(id, GroupRecord { initial_members, ..GroupRecord::default() });
                    for host in hosts {
                        self.place(id, host);
                    }
                }
                Err(reply) => return Err(reply),
            },
            Command::Delete(id) => {
                if self.group(id) == Err(Reply::Unknown) {
                    return Err(Reply::Unknown);
                }
                self.groups.remove(&id);
                self.deleted.insert(id);
            }
            Command::Move(_, hosts) if self.retired_among(&hosts).is_some() => {
                return Err(Reply::Retired);
            }
            Command::Move(id, hosts) => {
                self.issued += 1;
                let number = self.issued;
                let group = self.group_mut(id)?;
                if !hosts.is_empty() && group.moving.as_ref().is_none_or(|(_, to)| *to != hosts) {
                    group.moving = Some((number, hosts));
                }
                self.place_for_move(id);
            }
            Command::Moved(id, number) => {
                self.group_mut(id)?.moving.take_if(|(current, _)| *current == number);
            }
            Command::Place(id, member) => {
                self.group(id)?;
                self.place(id, member);
            }
            Command::Remove(id, member) => {
                let group = self.group_mut(id)?;
                group.placed.retain(|it| it.member != member);
                if !group.removed.contains(&member) {
                    group.removed.push(member);
                }
                self.place_for_move(id);
            }
            Command::Retire(host) if self.groups.values().any(|it| it.on(host).is_some()) => {
                return Err(Reply::Exists);
            }
            Command::Retire(host)
                if self.hosts.keys().all(|it| *it == host || self.retired.contains(it)) =>
            {
                return Err(Reply::Retired);
            }
            Command::Retire(host) => self.retired.push(host),
            Command::Keep(host) => {
                if let Some(at) = self.retired.iter().position(|it| *it == host) {
                    self.retired.remove(at);
                }
            }
        }
        Ok(())
    }

    fn group_mut(&mut self, id: GroupId) -> Result<&mut GroupRecord, Reply> {
        self.group(id)?;
        self.groups.get_mut(&id).ok_or(Reply::Unknown)
    }

    /// Places a member, unless it was removed or its host has a member of the group.
    fn place(&mut self, id: GroupId, member: NodeId) {
        let disk = self.disk_of(member);
        let group = self.groups.get_mut(&id).expect("the caller has found it");
        if !group.removed.contains(&member) && group.on(host_of(member)).is_none() {
            self.issued += 1;
            // Slots begin at 2, so that `Builder::start` does not find its group 1 in this log.
            group.placed.push(Placement { member, slot: Slot(self.issued + 1), disk });
        }
    }

    /// Places a member with an unused ID on each host of the move that has none.
    fn place_for_move(&mut self, id: GroupId) {
        let GroupRecord { moving, removed, .. } = self.groups[&id].clone();
        for host in moving.into_iter().flat_map(|(_, hosts)| hosts) {
            let mut ids = (0..).map(|times| NodeId(host_of(host).0 + times * (HOST_ID_MAX + 1)));
            self.place(id, ids.find(|id| !removed.contains(id)).expect("there is an unused ID"));
        }
    }
}

/// The state machine of the directory, which is also its own reader.
#[derive(Clone, Debug, Default)]
pub struct Directory(Arc<Mutex<Replica>>);

#[derive(Debug, Default)]
struct Replica {
    state: State,
    /// The groups that may have changed since the host last looked.
    changed: BTreeSet<GroupId>,
}

impl Directory {
    /// Reads the state, as of the last entry that this host has applied.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.lock().state)
    }

    pub(crate) fn take_changed(&self) -> BTreeSet<GroupId> {
        std::mem::take(&mut self.lock().changed)
    }

    fn lock(&self) -> MutexGuard<'_, Replica> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateMachine for Directory {
    type Reader = Self;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let mut replica = self.lock();
        let mut apply = |command: &Bytes| {
            let command = Command::decode(command).map_err(|_| Reply::Unknown)?;
            replica.changed.extend(command.group());
            replica.state.apply(command)
        };
        batch.commands.iter().map(|it| apply(it).err().unwrap_or(Reply::Done).encode()).collect()
    }

    fn reader(&self) -> Self {
        self.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(self.read(State::encode)))
    }

    fn frees_space(command: &Bytes) -> bool {
        // A move is the way to empty a full disk.
        !matches!(Command::decode(command), Ok(Command::Create(..)))
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let state = State::decode(bytes.into())?;
        let mut replica = self.lock();
        let before = std::mem::replace(&mut replica.state, state);
        let Replica { state, changed } = &mut *replica;
        changed.extend(before.groups.keys().chain(state.groups.keys()));
        Ok(())
    }
}
