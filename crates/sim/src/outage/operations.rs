//! The operations that must end under lasting faults, if the members that they need work.

use crate::checks::Condition;
use crate::checks::hosted_groups::describe_group;
use crate::checks::open_failures::has_slow_disk;
use crate::checks::service::{owing_replicas, works};
use crate::cluster::Cluster;
use crate::describe::list;
use crate::engine::network::Replica;
use crate::operator::Operator;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::raft::{Change, GroupId, NodeId, Raft};

/// The leader of `group`, if it works and the group must serve.
fn serving_leader<'a>(cluster: &'a Cluster<'_>, group: GroupId) -> Option<(Replica, &'a Raft)> {
    let leader = cluster.leader_of(group)?.raft();
    let replica = cluster.replica_on(host_of(leader.id()), group)?;
    owing_replicas(cluster, group, None).contains(&replica).then_some((replica, leader))
}

/// Whether the operations that were begun earlier have ended.
pub(super) fn operations_ended(cluster: &Cluster<'_>, operator: &Operator) -> Condition {
    let main_group = cluster.main_group();
    for group in operator.groups.live.iter().copied().chain([main_group]) {
        let is_electing =
            cluster.leader_of(group).is_none() && !owing_replicas(cluster, group, None).is_empty();
        Stall::Service.unless(!is_electing, || {
            format!("group {} has no leader.{}", group.0, describe_group(cluster, group))
        })?;
        // A host learns from the metadata group which members to start.
        if serving_leader(cluster, main_group).is_some()
            && let Some((_, leader)) = serving_leader(cluster, group)
        {
            ended_in(cluster, group, leader)
                .map_err(|why| why.followed_by(describe_group(cluster, group)))?;
        }
    }
    let has_leader = serving_leader(cluster, main_group).is_some();
    for id in operator.members_with_new_addresses() {
        Stall::Address.unless(!has_leader || !works(cluster, id), || {
            format!(
                "the address of member {id} is not committed.{}",
                describe_group(cluster, main_group)
            )
        })?;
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
        let waits = membership.contains(id) && node.awaits_readmission()
            || membership.returning.contains(&id);
        Stall::Readmission.unless(!waits || !works(cluster, replica.process.member), || {
            format!("{} has a new disk.", cluster.name(replica))
        })?;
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
    let is_owed = working.len() > failed.len() && failed.iter().all(stays);
    Stall::Move.unless(!is_owed, || {
        format!("group {} does not reach the hosts {}.", group.0, list(&moving.hosts))
    })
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
        } else if owing_replicas(cluster, group, None).is_empty()
            || cluster
                .leader_of(group)
                .is_some_and(|node| !works(cluster, host_of(node.raft().id())))
        {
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
        let voters =
            owing_replicas(cluster, group, None).into_iter().filter_map(|it| cluster.node(it));
        let mut voters = voters.map(|node| node.raft().id());
        match self {
            Self::NotBegun => {
                // A member whose disk stalls avoids leading.
                let can_lead = |id: &NodeId| {
                    *id != leader.id()
                        && !cluster.lasting.disk_us.contains_key(&host_of(*id))
                        && !is_deposed_as_candidate(cluster, leader, *id)
                };
                let target = voters.find(can_lead).filter(|_| !has_faster_rival(cluster, leader));
                Self::Transfer(target.unwrap_or(leader.id())).next(cluster, group, leader)
            }
            Self::Transfer(to) if to == leader.id() || !membership.may_lead(to) => {
                let is_spare = |id: &NodeId| {
                    !cluster.has_hosts()
                        && membership.changed(&[Change::Demote(*id)]).is_ok()
                        && !owing_replicas(cluster, group, Some(*id)).is_empty()
                };
                voters.find(is_spare).map_or(Self::Ended, Self::Demote)
            }
            Self::Demote(id) if !cluster.committed.is_voter(id) => Self::Promote(id),
            Self::Promote(id) if !cluster.committed.learners.contains(&id) => Self::Ended,
            _ => self,
        }
    }
}

/// Whether the election of `target` outlasts the timeout, while a voter that is cut off from it grants pre-votes.
fn is_deposed_as_candidate(cluster: &Cluster<'_>, leader: &Raft, target: NodeId) -> bool {
    let membership = leader.membership();
    let are_cut = |one: NodeId, other: NodeId| {
        let (one, other) = (host_of(one), host_of(other));
        cluster.network.is_cut(one, other) || cluster.network.is_cut(other, one)
    };
    let votes_in_time = |id| !are_cut(target, id) && !has_slow_disk(cluster, host_of(id));
    let grants_pre_vote = |id| {
        membership.is_voter(id)
            && !cluster.lasting.is_dead(host_of(id))
            && are_cut(target, id)
            && !are_cut(leader.id(), id)
    };
    membership.iter().any(grants_pre_vote) && !membership.is_quorum(votes_in_time)
}

/// Whether the target of a transfer may need the vote of a slower disk than another candidate, which can then win
/// sooner with the vote of a member that does not work.
fn has_faster_rival(cluster: &Cluster<'_>, leader: &Raft) -> bool {
    let membership = leader.membership();
    let sync_us = |id| cluster.lasting.disk_us.get(&host_of(id)).copied().unwrap_or(0);
    membership.iter().map(sync_us).any(|limit_us| {
        let is_fast = |id| sync_us(id) <= limit_us;
        !membership.is_quorum(|id| is_fast(id) && works(cluster, host_of(id)))
            && membership.is_quorum(|id| is_fast(id) && !cluster.lasting.is_dead(host_of(id)))
    })
}
