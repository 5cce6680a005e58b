//! Starts and erases the members of a host, as the metadata group says.
//!
//! A member starts in two steps, because opening a state machine can take long. [`Placements::place`]
//! opens it in a job, and [`Placements::start`] then creates the node.

use crate::files::Files;
use crate::job::{Job, Outcome};
use crate::log::{LogTask, StoredMember};
use crate::member::Member;
use crate::metadata::{Command, GroupRecord, METADATA_GROUP, Placement, Slot, State, host_of};
use crate::panics::catch_panic;
use crate::port::HostAction;
use crate::report::{MemberReport, MemberState};
use crate::shared::Shared;
use driftless_node::Machine;
use driftless_node::log::{Identity, KnownCluster, Recovered};
use driftless_node::machine::Durable;
use driftless_node::raft::{GroupId, HardState, LogTerms, Membership, NodeId};
use driftless_node::{Node, NodeOptions};
use std::collections::{BTreeMap, BTreeSet};

/// The members that a host has data of, or is about to start.
///
/// # Invariants
///
/// - `groups` is the inverse of `placed`, and also has the metadata group.
/// - A member is erased before the next member of its group is placed. Late results for its slot then
///   find no group, so they never reach the new member.
pub(crate) struct Placements {
    files: Files,
    identity: Identity,
    /// The data of the members that have not started.
    stored: BTreeMap<Slot, StoredMember>,
    placed: BTreeMap<GroupId, Placement>,
    groups: BTreeMap<Slot, GroupId>,
    /// Why placed members could not start.
    failures: BTreeMap<GroupId, String>,
    /// The members that a recovery has dropped. Their data stays.
    set_aside: BTreeSet<Slot>,
    /// The slots that are set aside, by their groups.
    set_aside_of: BTreeMap<GroupId, Vec<Slot>>,
}

impl Placements {
    pub(crate) fn new(
        files: Files,
        identity: Identity,
        stored: BTreeMap<Slot, StoredMember>,
    ) -> Self {
        let groups = BTreeMap::from([(Slot::METADATA, METADATA_GROUP)]);
        Self {
            files,
            identity,
            stored,
            placed: BTreeMap::new(),
            groups,
            failures: BTreeMap::new(),
            set_aside: BTreeSet::new(),
            set_aside_of: BTreeMap::new(),
        }
    }

    pub(crate) fn group_in(&self, slot: Slot) -> Option<GroupId> {
        self.groups.get(&slot).copied()
    }

    /// Whether the metadata group knows this host with its current disk.
    pub(crate) fn knows_disk(&self, state: &State) -> bool {
        let registered = state.registration(self.identity.node_id);
        registered.is_some_and(|host| host.incarnation == self.identity.incarnation)
    }

    /// The command that registers this host, unless the metadata group is up to date.
    pub(crate) fn registration(&self, state: &State, client_address: &str) -> Option<Command> {
        let Identity { node_id: host, incarnation, .. } = self.identity;
        if let Some(known) = state.registration(host)
            && known.incarnation == incarnation
            && known.client_address == client_address
        {
            return None;
        }
        Some(Command::Register { host, incarnation, client_address: client_address.to_owned() })
    }

    /// The member of `group` that the metadata group wants on this host.
    pub(crate) fn wanted(&self, state: &State, group: GroupId) -> Option<Placement> {
        state.group(group).ok()?.on(self.identity.node_id)
    }

    /// The members that the metadata group wants on this host, and whose data the host has.
    pub(crate) fn resumable(&self, state: &State) -> Vec<(GroupId, Placement)> {
        let wanted = state
            .groups()
            .filter_map(|(group, record)| Some((group, record.on(self.identity.node_id)?)));
        wanted.filter(|(_, placement)| self.stored.contains_key(&placement.slot)).collect()
    }

    /// The member of `group` that this host runs, or has tried to start.
    pub(crate) fn current(&self, group: GroupId) -> Option<Placement> {
        self.placed.get(&group).copied()
    }

    /// Begins to start a member: a job creates and opens its state machine.
    pub(crate) fn place(&mut self, group: GroupId, placement: Placement, shared: &mut Shared) {
        let previous = self.placed.insert(group, placement);
        assert!(previous.is_none(), "the previous member of the group was not erased");
        self.groups.insert(placement.slot, group);
        let factory = shared.settings.factory.clone();
        let open = move || {
            let Some(mut machine) = factory(group, placement.member) else {
                return Outcome::Failed("this program has no state machine for the group".into());
            };
            let durable = machine.open();
            Outcome::Opened { machine, durable }
        };
        shared.actions.push(HostAction::Run(Job::files(placement.slot, open)));
    }

    /// Creates the member of `group`, whose state machine is open.
    pub(crate) fn start(
        &mut self,
        group: GroupId,
        machine: Box<dyn Machine>,
        durable: &Durable,
        shared: &mut Shared,
    ) -> Result<Member, String> {
        let placement = self.current(group).expect("a member is placed before it starts");
        let node = self.create_node(group, placement, durable, shared)?;
        catch_panic(|| {
            let reader = machine.reader();
            let member = Member::new(group, placement.slot, node, machine, &self.files);
            shared.actions.push(HostAction::Started(group, reader));
            member
        })
    }

    /// The placed member of `group` cannot start.
    pub(crate) fn fail(&mut self, group: GroupId, why: String, shared: &mut Shared) {
        self.failures.insert(group, why.clone());
        shared.actions.push(HostAction::NotStarted(group, why));
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = MemberReport> {
        self.failures.iter().map(|(&group, why)| MemberReport {
            group,
            id: self.placed[&group].member,
            state: MemberState::stopped(why),
        })
    }

    /// Follows the list of the members of `group` that keep their data, and erases those that have left it.
    pub(crate) fn update_set_aside(&mut self, group: GroupId, shared: &mut Shared) {
        let listed: Vec<Slot> = shared.metadata.read(|state| {
            let all =
                state.group(group).into_iter().flat_map(|record| &record.recoveries.set_aside);
            all.filter(|old| host_of(old.member) == self.identity.node_id)
                .map(|old| old.slot)
                .collect()
        });
        for slot in self.set_aside_of.remove(&group).unwrap_or_default() {
            if !listed.contains(&slot) {
                self.set_aside.remove(&slot);
                self.erase_entries(slot, shared);
                self.erase_files(slot, (), shared);
            }
        }
        if !listed.is_empty() {
            self.set_aside.extend(&listed);
            self.set_aside_of.insert(group, listed);
        }
    }

    /// Erases the placed member of `group`, if there is one. `stopped` is that member, if it had started.
    pub(crate) fn erase(
        &mut self,
        group: GroupId,
        stopped: Option<Box<Member>>,
        shared: &mut Shared,
    ) {
        let Some(Placement { slot, .. }) = self.placed.remove(&group) else { return };
        self.groups.remove(&slot);
        self.failures.remove(&group);
        self.erase_entries(slot, shared);
        shared.actions.push(HostAction::Erased(group));
        self.erase_files(slot, stopped, shared);
    }

    /// Erases the data of the members that the metadata group has dropped while this host was down.
    pub(crate) fn erase_unplaced(&mut self, shared: &mut Shared) {
        let in_log: Vec<Slot> = self.stored.keys().copied().collect();
        for slot in in_log {
            if self.group_in(slot).is_none() {
                self.erase_entries(slot, shared);
            }
        }
        // A crash can leave the snapshots of a member that the log has removed already.
        for slot in self.files.slots() {
            if self.group_in(slot).is_none() {
                self.erase_files(slot, (), shared);
            }
        }
    }

    fn erase_entries(&mut self, slot: Slot, shared: &mut Shared) {
        self.stored.remove(&slot);
        if !self.set_aside.contains(&slot) {
            shared.actions.push(HostAction::Log(LogTask::Remove(slot)));
        }
    }

    /// Removes the snapshots in a slot that is not set aside. The job also drops `remains`, because dropping a large state
    /// machine would delay all groups.
    pub(crate) fn erase_files(
        &self,
        slot: Slot,
        remains: impl Send + 'static,
        shared: &mut Shared,
    ) {
        assert!(self.group_in(slot).is_none(), "the files of a placed member must stay");
        let files = self.files.clone();
        let is_set_aside = self.set_aside.contains(&slot);
        let erase = move || {
            // The member is gone already, so a panic of its destructor changes nothing.
            let _ = catch_panic(|| drop(remains));
            if !is_set_aside {
                files.erase(slot);
            }
            Outcome::Erased
        };
        shared.actions.push(HostAction::Run(Job::files(slot, erase)));
    }

    fn create_node(
        &mut self,
        group: GroupId,
        placement: Placement,
        durable: &Durable,
        shared: &mut Shared,
    ) -> Result<Node, String> {
        let Placement { member, slot, .. } = placement;
        // The group may have been deleted during the job. The next flush then erases the member.
        let record = shared.metadata.read(|state| state.group(group).cloned().unwrap_or_default());
        let has_lost_disk = shared.metadata.read(|state| state.has_lost_disk(placement));
        let StoredMember { recovered, peers } = if let Some(stored) = self.stored.remove(&slot) {
            stored
        } else {
            // A member that has lost its disk may have voted before. Like a member that is added later,
            // it begins without a membership, and waits for the leader. The members of an imported group get
            // their membership with the export.
            let is_founder = record.initial_members.contains(&member) && record.imported.is_none();
            let membership = if is_founder && !has_lost_disk {
                Membership::of(record.initial_members.iter().copied())
            } else {
                Membership::default()
            };
            shared.actions.push(HostAction::Log(LogTask::Create(slot, membership.clone())));
            StoredMember { recovered: empty_log(group, membership), peers: BTreeMap::new() }
        };
        // The log knows the member by its slot, but the node's frames must name the group.
        let recovered = Recovered { group, ..recovered };
        let identity = Identity {
            node_id: member,
            replacement: has_lost_disk,
            cluster: KnownCluster::default(),
            ..self.identity.clone()
        };
        let options = node_options(member, &record, shared);
        Node::new(options, identity, recovered, peers, durable, shared.moment())
            .map_err(|error| error.to_string())
    }
}

/// The content of the log after [`LogTask::Create`].
fn empty_log(group: GroupId, membership: Membership) -> Recovered {
    Recovered {
        group,
        hard_state: HardState::default(),
        trail: LogTerms::of(membership.clone()),
        membership,
        snapshot: None,
        damaged: Vec::new(),
    }
}

fn node_options(member: NodeId, record: &GroupRecord, shared: &Shared) -> NodeOptions {
    let mut options = shared.settings.options.clone();
    options.raft.id = member;
    // The hosts exchange the frequent heartbeats. Those of a thousand active groups would occupy a core.
    let interval_us = shared.heartbeat_interval_us().max(shared.election_timeout_us() / 5);
    options.raft.heartbeat_interval_us = interval_us;
    if options.raft.quiesce_after_us.is_none() {
        options.raft.quiesce_after_us = Some(interval_us);
    }
    options.addresses.clear();
    for placement in &record.placed {
        options.addresses.insert(placement.member, shared.address(host_of(placement.member)));
    }
    options
}
