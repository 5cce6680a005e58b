//! Decides which members must serve while faults last.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::cluster::member::DiskDamage;
use crate::engine::network::Replica;
use crate::property::Condition;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::raft::{GroupId, NodeId, Raft};

/// Whether the process of `id` runs with intact data and free space, and reaches all other such processes.
/// Its disk and its state machines may be slow.
pub(crate) fn works(cluster: &Cluster<'_>, id: NodeId) -> bool {
    let member = &cluster.members[&id];
    member.running.is_some()
        && member.damage == DiskDamage::None
        && !cluster.lasting.failed.contains_key(&id)
}

/// The replicas of `group` that must answer. There are none unless the working voters are a quorum, and one of them
/// can be elected.
pub(crate) fn owing_replicas(cluster: &Cluster<'_>, group: GroupId) -> Vec<Replica> {
    let (owing, allowance) = owing_except(cluster, group, None);
    allowance.inspect(|allowance| cluster.allow(*allowance));
    owing
}

/// Whether some replica of `group` would still have to answer if the process of `id` failed.
pub(crate) fn serves_without(cluster: &Cluster<'_>, group: GroupId, id: NodeId) -> bool {
    let (owing, _) = owing_except(cluster, group, Some(id));
    !owing.is_empty()
}

/// The replicas that must answer, and the allowance of the working voters that need not.
fn owing_except(
    cluster: &Cluster<'_>,
    group: GroupId,
    except: Option<NodeId>,
) -> (Vec<Replica>, Option<Allowance>) {
    let mut working: Vec<(Replica, &Raft)> = Vec::new();
    for (replica, node) in cluster.replicas(group) {
        let id = replica.process.member;
        if works(cluster, id) && Some(id) != except && node.raft().may_vote() {
            working.push((replica, node.raft()));
        }
    }

    let is_electable = |candidate: &&Raft| {
        let would_vote =
            |id| working.iter().any(|(_, raft)| raft.id() == id && raft.last() <= candidate.last());
        candidate.membership().is_quorum(would_vote)
    };
    // A voter whose log is behind cannot be relied on, because a newer log may have another membership.
    let candidates =
        working.iter().map(|(_, raft)| *raft).filter(|raft| raft.membership().may_lead(raft.id()));
    let Some(electable) = candidates.max_by_key(|raft| raft.last()).filter(is_electable) else {
        return (Vec::new(), Some(Allowance::NoQuorum));
    };
    let membership = electable.membership();
    let voters = working.iter().filter(|(_, raft)| membership.may_lead(raft.id()));
    let voters: Vec<Replica> = voters.map(|(replica, _)| *replica).collect();

    // Members forward requests only to the leader itself.
    let leader = cluster.leader_of(group).map(|node| host_of(node.raft().id()));
    let is_cut =
        |one, other| cluster.network.is_cut(one, other) || cluster.network.is_cut(other, one);
    let reaches_leader =
        |replica: &Replica| leader.is_none_or(|leader| !is_cut(leader, replica.process.member));
    // A witness can keep the leader in office too.
    let votes = |id| membership.may_lead(id) || membership.is_witness(id);
    let leader_may_stay =
        working.iter().any(|(replica, raft)| votes(raft.id()) && reaches_leader(replica));
    if !leader_may_stay || voters.iter().all(reaches_leader) {
        return (voters, None);
    }
    (voters.into_iter().filter(reaches_leader).collect(), Some(Allowance::CutOffFromLeader))
}

/// Whether the members that are not dead are a quorum in the newest membership that they have.
pub(crate) fn has_living_quorum(cluster: &Cluster<'_>, group: GroupId) -> bool {
    let lives = |id| !cluster.lasting.is_dead(host_of(id));
    let living =
        cluster.replicas(group).map(|(_, node)| node.raft()).filter(|raft| lives(raft.id()));
    // A member that has not joined yet knows no membership.
    let informed = living.filter(|raft| !raft.membership().voters.is_empty());
    informed.max_by_key(|raft| raft.last()).is_some_and(|raft| raft.membership().is_quorum(lives))
}

/// Whether each working host has started the members whose data it has. It needs one other host for that.
pub(crate) fn hosts_run_their_members(cluster: &Cluster<'_>) -> Condition {
    // Hosts that have joined later may not know each other.
    let knows_others = |id| cluster.initial.contains(id) && cluster.members[&id].wiped.is_empty();
    let hosts = cluster.hosts().map(|(process, host)| (process.member, host));
    let working: Vec<_> = hosts.filter(|(id, _)| works(cluster, *id)).collect();
    let known_count = working.iter().filter(|(id, _)| knows_others(*id)).count();

    for (id, host) in working {
        for group in cluster.hosted.groups_stored_on(id) {
            // The host may have crashed between learning of a removal and erasing the member.
            let is_gone = host.core.metadata().read(|state| match state.group(group) {
                Ok(record) => record.removed.iter().any(|member| host_of(*member) == id),
                Err(_) => cluster.doomed_groups.contains(&group),
            });
            if is_gone || host.core.node(group).is_some() {
                continue;
            }
            Stall::Placement.unless(!knows_others(id) || known_count < 2, || {
                format!("host {id} has not started its member of group {}.", group.0)
            })?;
            cluster.allow(Allowance::UnknownHost);
        }
    }
    Ok(())
}
