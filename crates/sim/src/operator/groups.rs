//! The operator of hosts: it creates, moves and deletes groups all the time. The membership changes of the
//! plan add hosts, or go to the handle of a hosted group.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::engine::event::{FaultEnd, OperatorEvent, Phase};
use crate::engine::network::Replica;
use crate::operator::planned_moves::PlannedMoves;
use crate::operator::promotions::Promotions;
use crate::operator::{Operator, OperatorAction};
use crate::property::{Check, ensure};
use crate::random::Random;
use crate::scenario::RequestedChange;
use crate::situation::Situation;
use bytes::Bytes;
use driftless_host::{Command, NewGroups, Reply, host_of};
use driftless_node::raft::{Change, GroupId, NodeId};
use driftless_node::{ClientRequest, MemberChange};
use std::collections::{BTreeMap, BTreeSet};

const HOSTS_MAX: usize = 6;

/// The operator's knowledge of the hosted groups.
#[derive(Default)]
pub(crate) struct KnownGroups {
    /// The groups whose creation was acknowledged, until their deletion is requested.
    pub(crate) live: BTreeSet<GroupId>,
    /// When the deletion of each group was acknowledged.
    deleted_at: BTreeMap<GroupId, WorldTime>,
    /// The target of each group's only move. `None` after any other change, which may have overlapped.
    pub(super) moves: BTreeMap<GroupId, Option<BTreeSet<NodeId>>>,
    pub(crate) promotions: Promotions,
    next_id: u64,
}

impl KnownGroups {
    /// The hosts of `group` if it has moved, and if they are certain.
    pub(crate) fn target_of(&self, group: GroupId) -> Option<&BTreeSet<NodeId>> {
        self.moves.get(&group)?.as_ref()
    }

    /// A host that has started after the deletion of a group must not start a member of it.
    pub(crate) fn check_start(&self, replica: Replica, host_started_at: WorldTime) -> Check {
        ensure!(
            self.deleted_at.get(&replica.group).is_none_or(|at| *at >= host_started_at),
            Starts,
            "the deleted group {} returns on host {}",
            replica.group.0,
            replica.process.member
        );
        Ok(())
    }

    pub(super) fn on_reply(
        &mut self,
        cluster: &mut Cluster<'_>,
        command: &Command,
        reply: &Bytes,
    ) -> Check {
        match (command, Reply::decode(reply)) {
            (&Command::Create(group, _), Reply::Done)
                if !cluster.doomed_groups.contains(&group) =>
            {
                cluster.count(Situation::GroupCreated);
                self.live.insert(group);
            }
            (&Command::Delete(group), reply) => {
                ensure!(
                    reply == Reply::Done,
                    ChangeIsDone,
                    "the metadata group refuses to delete group {}, with the reply {reply:?}",
                    group.0
                );
                cluster.count(Situation::GroupDeleted);
                self.deleted_at.entry(group).or_insert(cluster.now);
            }
            (Command::Move { .. }, Reply::Done) => {
                cluster.count(Situation::GroupMoved);
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn pick(&self, random: &mut Random) -> Option<GroupId> {
        self.live.iter().nth(random.below(self.live.len() as u64) as usize).copied()
    }
}

impl Operator {
    /// Creates, moves or deletes a group, and schedules the next such request.
    pub(super) fn change_groups(&mut self, cluster: &mut Cluster<'_>) {
        let Some(settings) =
            cluster.scenario.host_settings.filter(|_| cluster.phase == Phase::Faults)
        else {
            return;
        };
        // Creations without an answer may have succeeded too, so their number has a limit.
        let ids_max = cluster.doomed_groups.len() as u64 + 2 * settings.groups + 20;
        let lacks_groups =
            (self.groups.live.len() as u64) < settings.groups && self.groups.next_id < ids_max;
        let mut random = cluster.random.split();
        let pause_us_max = if lacks_groups { 1_000_000 / settings.groups } else { 600_000 };
        cluster.after(random.below(pause_us_max), OperatorEvent::ChangeGroups);
        if !lacks_groups {
            self.drain_or_rebalance(cluster);
        }
        match (random.below(8), self.groups.pick(&mut random)) {
            // A second creation must change nothing, also after a deletion.
            (0, _) => {
                let group = GroupId(random.below(self.groups.next_id));
                let hosts = pick_hosts(cluster);
                self.change_metadata(cluster, Command::Create(group, hosts));
            }
            _ if lacks_groups => self.create_group(cluster),
            (1 | 2, Some(group)) => {
                if self.change_metadata(cluster, Command::Delete(group)) {
                    self.groups.live.remove(&group);
                    cluster.doomed_groups.insert(group);
                }
            }
            (_, Some(group)) => self.move_group(cluster, group),
            (_, None) => {}
        }
    }

    /// Continues the current plan. Now and then, another plan interrupts it.
    fn drain_or_rebalance(&mut self, cluster: &mut Cluster<'_>) {
        if cluster.random.chance(1, 16) {
            let survey = cluster.survey();
            let plan = if cluster.random.chance(1, 2) {
                survey.plan_drain(pick_host(cluster))
            } else {
                survey.plan_rebalance()
            };
            self.planned_moves = Some(PlannedMoves::new(cluster, &plan, &survey));
        }
        if let Some(mut moves) = self.planned_moves.take()
            && moves.advance(cluster, self).is_none()
        {
            self.planned_moves = Some(moves);
        }
    }

    pub(crate) fn create_group(&mut self, cluster: &mut Cluster<'_>) {
        let group = GroupId(self.groups.next_id);
        let mut hosts = pick_hosts(cluster);
        if cluster.random.chance(1, 4)
            && let Ok(chosen) = NewGroups::new(cluster.survey()).place(group, hosts.len())
        {
            cluster.count(Situation::GroupPlaced);
            hosts = chosen;
        }
        let command = Command::Create(group, hosts);
        if self.change_metadata(cluster, command) {
            self.groups.next_id += 1;
        }
    }

    /// Moves a hosted group, if there is one.
    pub(crate) fn move_any_group(&mut self, cluster: &mut Cluster<'_>) {
        if let Some(group) = self.groups.pick(&mut cluster.random) {
            self.move_group(cluster, group);
        }
    }

    fn move_group(&mut self, cluster: &mut Cluster<'_>, group: GroupId) {
        let hosts = pick_hosts(cluster);
        if self.change_metadata(cluster, Command::Move(group, hosts.clone())) {
            let is_first = !self.groups.moves.contains_key(&group);
            self.groups.moves.insert(group, is_first.then_some(hosts));
        }
    }

    /// Sends a command to a host that serves. Returns false if there is none.
    pub(super) fn change_metadata(&mut self, cluster: &mut Cluster<'_>, command: Command) -> bool {
        let serving = cluster.hosts().filter(|(_, host)| host.is_serving);
        let serving: Vec<Replica> =
            serving.map(|(process, _)| cluster.main_replica(process)).collect();
        let Some(&receiver) = cluster.random.pick(&serving) else { return false };
        let encoded = command.encode();
        self.submit(
            cluster,
            receiver,
            OperatorAction::Metadata(command),
            false,
            |token, deadline| ClientRequest::Propose { token, command: encoded, deadline },
        );
        true
    }

    /// Requests what corresponds to a planned membership change. Simulated hosts have neither witnesses
    /// nor changing addresses.
    pub(super) fn request_change_on_hosts(
        &mut self,
        cluster: &mut Cluster<'_>,
        requested: RequestedChange,
        mut random: Random,
        cut_us: u64,
    ) {
        let adds_host =
            matches!(requested, RequestedChange::ReplaceVoters | RequestedChange::ChangeAddress(_));
        if adds_host && cluster.members.len() < HOSTS_MAX {
            return self.create_joining_member(cluster, random);
        }
        let Some(receiver) = self.pick_replica(cluster, &mut random) else { return };
        if cut_us > 0
            && let Some(leader) = cluster.leader_of(receiver.group)
        {
            let isolate = FaultEnd::Isolate(host_of(leader.raft().id()), cut_us);
            cluster.after(random.below(4 * cluster.scenario.latency_us + 1_000), isolate);
        }
        let id = pick_host(cluster);
        let change = match requested {
            RequestedChange::AddLearner => Change::AddLearner(id),
            RequestedChange::AddVoter => Change::AddVoter(id),
            RequestedChange::Promote => Change::Promote(id),
            RequestedChange::Demote(_) if !cluster.scenario.loses_disks => Change::Demote(id),
            RequestedChange::Remove(_) if !cluster.scenario.loses_disks => Change::Remove(id),
            _ => return self.move_group(cluster, receiver.group),
        };
        cluster.log(|| format!("the change of group {} is {change:?}", receiver.group.0));
        self.groups.moves.insert(receiver.group, None);
        self.groups.promotions.unchecked.insert(receiver.group);
        cluster.allow(Allowance::OwnChange);
        let contacts = BTreeMap::from([(id, cluster.members[&id].address.to_string())]);
        let change = MemberChange { contacts, ..change.into() };
        self.submit(cluster, receiver, OperatorAction::InHostedGroup, false, |token, deadline| {
            ClientRequest::Change { token, change, deadline }
        });
    }

    pub(super) fn request_transfer_on_hosts(
        &mut self,
        cluster: &mut Cluster<'_>,
        mut random: Random,
        cut: bool,
    ) {
        let Some(receiver) = self.pick_replica(cluster, &mut random) else { return };
        let to = pick_host(cluster);
        if cut && to != receiver.process.member {
            cluster.after(0, FaultEnd::Isolate(to, cluster.scenario.patience_us));
        }
        self.submit(cluster, receiver, OperatorAction::InHostedGroup, false, |token, deadline| {
            ClientRequest::Transfer { token, to, deadline }
        });
    }

    fn pick_replica(&self, cluster: &Cluster<'_>, random: &mut Random) -> Option<Replica> {
        let group = self.groups.pick(random)?;
        let replicas: Vec<Replica> = cluster.replicas(group).map(|(replica, _)| replica).collect();
        random.pick(&replicas).copied()
    }
}

fn pick_host(cluster: &mut Cluster<'_>) -> NodeId {
    let hosts: Vec<NodeId> = cluster.committed.iter().collect();
    *cluster.random.pick(&hosts).expect("a cluster has members")
}

/// Hosts for a group. The group must survive the loss of a disk, if one is planned.
fn pick_hosts(cluster: &mut Cluster<'_>) -> BTreeSet<NodeId> {
    let sizes: &[usize] = if cluster.scenario.loses_disks { &[3] } else { &[1, 2, 3, 3, 3, 3, 4] };
    let size = *cluster.random.pick(sizes).expect("not empty");
    let mut hosts = BTreeSet::new();
    while hosts.len() < size.min(cluster.committed.iter().count()) {
        hosts.insert(pick_host(cluster));
    }
    hosts
}
