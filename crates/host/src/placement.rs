//! Starts and erases the members of a host, as the directory says.
//!
//! After its start, a host first waits until its copy of the directory is current. An older copy could
//! name a member that the host has erased, or a group that was deleted while the host was down.

use crate::directory::{Command, GroupRecord, Placement, Slot, State, host_of};
use crate::files::Files;
use crate::job::{Job, JobKind, Outcome, catching};
use crate::log::{KnownPeers, LogTask};
use crate::machine::Machine;
use crate::member::Member;
use crate::port::HostAction;
use crate::shared::Shared;
use driftless_node::log::{Identity, KnownCluster, Recovered};
use driftless_node::machine::Durable;
use driftless_node::raft::{GroupId, HardState, LogTerms, Membership, NodeId};
use driftless_node::{Node, NodeOptions};
use std::collections::BTreeMap;

/// The members that a host has data of, or is about to start.
pub(crate) struct Placements {
    pub(crate) files: Files,
    identity: Identity,
    /// The data of the members that have not started.
    stored: BTreeMap<Slot, (Recovered, KnownPeers)>,
    placed: BTreeMap<GroupId, Placement>,
    groups: BTreeMap<Slot, GroupId>,
}

impl Placements {
    pub(crate) fn new(
        files: Files,
        identity: Identity,
        stored: BTreeMap<Slot, (Recovered, KnownPeers)>,
    ) -> Self {
        let groups = BTreeMap::from([(Slot::DIRECTORY, crate::directory::DIRECTORY)]);
        Self { files, identity, stored, placed: BTreeMap::new(), groups }
    }

    pub(crate) fn group_in(&self, slot: Slot) -> Option<GroupId> {
        self.groups.get(&slot).copied()
    }

    /// Whether the directory knows this host with its current disk.
    pub(crate) fn knows_disk(&self, state: &State) -> bool {
        let registered = state.registration(self.identity.node_id);
        registered.is_some_and(|host| host.incarnation == self.identity.incarnation)
    }

    /// The command that registers this host, unless the directory is up to date.
    pub(crate) fn registration(&self, state: &State, client_address: &str) -> Option<Command> {
        let Identity { node_id: host, incarnation, .. } = self.identity;
        (state.registration(host).map(|known| (known.incarnation, &*known.client_address))
            != Some((incarnation, client_address)))
        .then(|| Command::Register { host, incarnation, client_address: client_address.to_owned() })
    }

    /// Whether the member that this host has of `group` is not the one in `record`.
    pub(crate) fn is_outdated(&self, group: GroupId, record: Option<&GroupRecord>) -> bool {
        self.placed.get(&group).copied() != record.and_then(|it| it.on(self.identity.node_id))
    }

    /// Erases the member of `group`, if there is one, and begins to start the member in `record`.
    pub(crate) fn replace(
        &mut self,
        group: GroupId,
        member: Option<Box<Member>>,
        record: Option<&GroupRecord>,
        shared: &mut Shared,
    ) {
        if let Some(Placement { slot, .. }) = self.placed.remove(&group) {
            self.groups.remove(&slot);
            self.stored.remove(&slot);
            shared
                .actions
                .extend([HostAction::Log(LogTask::Remove(slot)), HostAction::Erased(group)]);
            self.erase_files(slot, member, shared);
        }
        let Some(placement) = record.and_then(|it| it.on(self.identity.node_id)) else { return };
        self.placed.insert(group, placement);
        self.groups.insert(placement.slot, group);
        let factory = shared.settings.factory.clone();
        shared.actions.push(HostAction::Run(Job::new(JobKind::Files, placement.slot, move || {
            let Some(mut machine) = factory(group, placement.member) else {
                return Outcome::Failed("this program has no state machine for the group".into());
            };
            let durable = machine.open();
            Outcome::Opened(machine, durable)
        })));
    }

    /// Erases the data of the members that the directory has dropped while this host was down.
    pub(crate) fn erase_unplaced(&mut self, shared: &mut Shared) {
        let unplaced = |slot: &Slot| !self.groups.contains_key(slot);
        for slot in self.stored.keys().copied().filter(unplaced).collect::<Vec<_>>() {
            self.stored.remove(&slot);
            shared.actions.push(HostAction::Log(LogTask::Remove(slot)));
        }
        for slot in self.files.slots().into_iter().filter(unplaced) {
            self.erase_files(slot, (), shared);
        }
    }

    /// Removes the snapshots in a slot, and drops `remains`, which can take long too.
    pub(crate) fn erase_files(
        &self,
        slot: Slot,
        remains: impl Send + 'static,
        shared: &mut Shared,
    ) {
        let files = self.files.clone();
        shared.actions.push(HostAction::Run(Job::new(JobKind::Files, slot, move || {
            let _ = catching(|| drop(remains));
            files.erase(slot);
            Outcome::Erased
        })));
    }

    /// Creates the member of `group`, whose state machine is open.
    pub(crate) fn start(
        &mut self,
        group: GroupId,
        (mut machine, durable): (Box<dyn Machine>, Durable),
        shared: &mut Shared,
    ) -> Result<Member, String> {
        let placement @ Placement { member, slot, .. } = self.placed[&group];
        let (record, replacement) = shared.directory.read(|state| {
            (state.group(group).cloned().unwrap_or_default(), state.has_lost_disk(placement))
        });
        let (recovered, peers) = self.stored.remove(&slot).unwrap_or_else(|| {
            let bootstraps = record.initial_members.contains(&member) && !replacement;
            let initial_members = || Membership::of(record.initial_members.iter().copied());
            let membership = bootstraps.then(initial_members).unwrap_or_default();
            shared.actions.push(HostAction::Log(LogTask::Create(slot, membership.clone())));
            let (hard_state, trail) = (HardState::default(), LogTerms::of(membership.clone()));
            let (snapshot, damaged) = (None, Vec::new());
            (
                Recovered { group, hard_state, trail, membership, snapshot, damaged },
                KnownPeers::new(),
            )
        });
        let cluster = KnownCluster::default();
        let identity = Identity { node_id: member, replacement, cluster, ..self.identity.clone() };
        let (options, recovered) =
            (options(member, &record, shared), Recovered { group, ..recovered });
        let mut node = Node::new(options, identity, recovered, peers, &durable, shared.moment())
            .map_err(|error| error.to_string())?;
        let (reader, member) = catching(|| {
            let reader = machine.introduce(&mut node, shared.settings.compare_every_us);
            (reader, Member::new((group, slot), node, machine, &self.files))
        })?;
        shared.actions.push(HostAction::Started(group, reader));
        Ok(member)
    }
}

/// The options of a member's node.
fn options(member: NodeId, record: &GroupRecord, shared: &Shared) -> NodeOptions {
    let mut options = shared.settings.options.clone();
    options.raft.id = member;
    // The hosts exchange the frequent heartbeats. Those of a thousand active groups would occupy a core.
    let interval_us = &mut options.raft.heartbeat_interval_us;
    *interval_us = (options.raft.election_timeout_us / 5).max(*interval_us);
    options.raft.quiesce_after_us.get_or_insert(options.raft.heartbeat_interval_us);
    let address = |id| shared.address(host_of(id));
    options.addresses = record.placed.iter().map(|it| (it.member, address(it.member))).collect();
    options
}
