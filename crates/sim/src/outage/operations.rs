//! The operations that must end under lasting faults, if the members that they need work.

use crate::allowance::Allowance;
use crate::checks::hosted_groups::describe_group;
use crate::cluster::Cluster;
use crate::describe::list;
use crate::engine::network::Replica;
use crate::operator::Operator;
use crate::progress::working::{owing_replicas, serves_without, works};
use crate::property::{Breach, Condition};
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::raft::{Change, GroupId, NodeId, Raft};

/// The leader of `group`, if it works and the group must serve.
fn serving_leader<'a>(cluster: &'a Cluster<'_>, group: GroupId) -> Option<(Replica, &'a Raft)> {
    let leader = cluster.leader_of(group)?.raft();
    let replica = cluster.replica_on(host_of(leader.id()), group)?;
    owing_replicas(cluster, group).contains(&replica).then_some((replica, leader))
}

/// Whether the operations that were begun earlier have ended.
pub(super) fn operations_ended(cluster: &Cluster<'_>, operator: &Operator) -> Condition {
    let main_group = cluster.main_group();
    for group in operator.groups.live.iter().copied().chain([main_group]) {
        let is_electing =
            cluster.leader_of(group).is_none() && !owing_replicas(cluster, group).is_empty();
        Stall::Service.unless(!is_electing, || {
            format!("group {} has no leader.{}", group.0, describe_group(cluster, group))
        })?;

        // A host learns from the metadata group which members to start.
        let leader = serving_leader(cluster, main_group).and(serving_leader(cluster, group));
        let Some((_, leader)) = leader else {
            cluster.allow(Allowance::NeedsFailedMember);
            continue;
        };
        ended_in(cluster, group, leader)
            .map_err(|why| why.followed_by(describe_group(cluster, group)))?;
    }

    let has_leader = serving_leader(cluster, main_group).is_some();
    for (id, is_held_back) in operator.members_with_new_addresses() {
        let members = describe_group(cluster, main_group);
        let why = format!("the address of member {id} is not committed.{members}");
        let can_end = has_leader && works(cluster, id) && !is_held_back;
        unfinished(cluster, can_end, Stall::Address.because(why))?;
    }
    Ok(())
}

fn ended_in(cluster: &Cluster<'_>, group: GroupId, leader: &Raft) -> Condition {
    let membership = leader.membership();
    Stall::Change.unless(!membership.is_joint(), || {
        format!("the membership of group {} stays joint.", group.0)
    })?;

    for (replica, node) in cluster.replicas(group) {
        let id = node.raft().id();
        if membership.contains(id) && node.awaits_readmission()
            || membership.returning.contains(&id)
        {
            let why = format!("{} has a new disk.", cluster.name(replica));
            let can_end = works(cluster, replica.process.member);
            unfinished(cluster, can_end, Stall::Readmission.because(why))?;
        }
    }

    let Some((_, host)) =
        cluster.hosts().find(|(process, _)| process.member == host_of(leader.id()))
    else {
        return Ok(());
    };
    let moving = host.core.metadata().read(|state| state.group(group).ok()?.moving.clone());
    let Some(moving) = moving else { return Ok(()) };
    let (working, failed): (Vec<NodeId>, Vec<NodeId>) =
        moving.hosts.iter().partition(|id| works(cluster, **id));
    let stays = |host: &NodeId| {
        membership.voters.iter().any(|id| host_of(*id) == *host && membership.may_lead(*id))
    };
    let can_end = working.len() > failed.len() && failed.iter().all(stays);
    let why = format!("group {} does not reach the hosts {}.", group.0, list(&moving.hosts));
    unfinished(cluster, can_end, Stall::Move.because(why))
}

/// An operation has not ended. The run waits for it only if the members that it needs work.
fn unfinished(cluster: &Cluster<'_>, can_end: bool, why: Breach) -> Condition {
    if can_end {
        return Err(why);
    }
    cluster.allow(Allowance::NeedsFailedMember);
    Ok(())
}

/// The requests that the operator makes after the last step. It repeats each until it has its effect.
#[derive(Clone, Copy, Default)]
pub(super) enum LastRequests {
    #[default]
    NotBegun,
    /// This voter must become the leader.
    Transfer(NodeId),
    /// This voter must become a learner. Hosted groups change their members in moves instead.
    Demote(NodeId),
    /// This learner must become a voter again.
    Promote(NodeId),
    Ended,
}

impl LastRequests {
    /// Whether all requests have had their effect.
    pub(super) fn advance(
        &mut self,
        cluster: &mut Cluster<'_>,
        operator: &mut Operator,
        group: GroupId,
    ) -> Condition {
        if let Some((receiver, leader)) = serving_leader(cluster, group) {
            *self = self.next(cluster, group, leader);
            match *self {
                Self::Transfer(to) => operator.repeat_transfer(cluster, receiver, to),
                Self::Demote(id) => operator.repeat_change(cluster, receiver, Change::Demote(id)),
                Self::Promote(id) => operator.repeat_change(cluster, receiver, Change::Promote(id)),
                Self::NotBegun | Self::Ended => {}
            }
        } else if owing_replicas(cluster, group).is_empty()
            || cluster
                .leader_of(group)
                .is_some_and(|node| !works(cluster, host_of(node.raft().id())))
        {
            cluster.allow(Allowance::NeedsFailedMember);
            *self = Self::Ended;
        }
        let (stall, why) = match *self {
            Self::NotBegun => (Stall::Service, "has no leader".to_owned()),
            Self::Transfer(to) => (Stall::Transfer, format!("is not led by member {to}")),
            Self::Demote(id) => (Stall::Change, format!("does not demote member {id}")),
            Self::Promote(id) => (Stall::Change, format!("does not promote member {id}")),
            Self::Ended => return Ok(()),
        };
        Err(stall.because(format!("group {} {why}.{}", group.0, describe_group(cluster, group))))
    }

    fn next(self, cluster: &Cluster<'_>, group: GroupId, leader: &Raft) -> Self {
        let membership = leader.membership();
        let voters = owing_replicas(cluster, group).into_iter().filter_map(|it| cluster.node(it));
        let mut voters = voters.map(|node| node.raft().id());
        match self {
            Self::NotBegun => {
                let target = transfer_target(cluster, leader, voters);
                Self::Transfer(target.unwrap_or(leader.id())).next(cluster, group, leader)
            }
            Self::Transfer(to) if to == leader.id() || !membership.may_lead(to) => {
                let is_spare = |id: &NodeId| {
                    !cluster.has_hosts()
                        && membership.changed(&[Change::Demote(*id)]).is_ok()
                        && serves_without(cluster, group, *id)
                };
                voters.find(is_spare).map_or(Self::Ended, Self::Demote)
            }
            Self::Demote(id) if !cluster.committed.is_voter(id) => Self::Promote(id),
            Self::Promote(id) if !cluster.committed.learners.contains(&id) => Self::Ended,
            _ => self,
        }
    }
}

/// The first of the other `voters` whose election needs no slow disk.
fn transfer_target(
    cluster: &Cluster<'_>,
    leader: &Raft,
    voters: impl Iterator<Item = NodeId>,
) -> Option<NodeId> {
    let is_fast = |id: NodeId| !cluster.lasting.disk_us.contains_key(&host_of(id));
    let has_fast_quorum =
        leader.membership().is_quorum(|id| is_fast(id) && works(cluster, host_of(id)));

    let others: Vec<NodeId> = voters.filter(|id| *id != leader.id()).collect();
    let target = others.iter().copied().find(|id| has_fast_quorum && is_fast(*id));
    if target.is_none() && !others.is_empty() {
        cluster.allow(Allowance::SlowElection);
    }
    target
}
