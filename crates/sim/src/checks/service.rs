//! Decides what a cluster owes its clients while faults last. `docs/contributors/simulation.md` gives the reason for
//! each situation in which it owes nothing.

use crate::checks::Condition;
use crate::checks::hosted_groups::longest_timeout_us;
use crate::cluster::Cluster;
use crate::cluster::member::DiskDamage;
use crate::engine::network::Replica;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::raft::{GroupId, NodeId, Raft};

/// A handshake, an election, a snapshot, a session and a command each take a few rounds. Elections may fail
/// several times.
const ROUNDS_MAX: u64 = 60;
/// TCP's timeouts and the pauses before retries, which do not depend on the election timeout.
const FIXED_US: u64 = 15_000_000;

/// The time of one round: an election timeout, a sync, a batch and a round trip.
pub(crate) fn round_us(cluster: &Cluster<'_>) -> u64 {
    longest_timeout_us(&cluster.scenario) + cluster.lasting.delays_us()
}

/// The time in which a group that can serve must answer.
pub(crate) fn bound_us(cluster: &Cluster<'_>) -> u64 {
    // A host wakes only a limited number of groups at once.
    let waves =
        cluster.scenario.host_settings.map_or(0, |hosts| hosts.groups / hosts.waking_max as u64);
    FIXED_US + (ROUNDS_MAX + 4 * waves) * round_us(cluster)
}

/// Whether the process of `id` runs with intact data and free space, and reaches all other such processes.
/// Its disk and its state machines may be slow.
pub(crate) fn works(cluster: &Cluster<'_>, id: NodeId) -> bool {
    let member = &cluster.members[&id];
    member.running.is_some()
        && member.damage == DiskDamage::None
        && !cluster.lasting.failed.contains_key(&id)
}

/// The replicas of `group` that must answer, if the process of `except` does not count. There are none unless the
/// working voters are a quorum, and one of them can be elected.
pub(crate) fn owing_replicas(
    cluster: &Cluster<'_>,
    group: GroupId,
    except: Option<NodeId>,
) -> Vec<Replica> {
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
        return Vec::new();
    };
    let membership = electable.membership();

    // Members forward requests only to the leader itself.
    let leader = cluster.leader_of(group).map(|node| host_of(node.raft().id()));
    let is_cut =
        |one, other| cluster.network.is_cut(one, other) || cluster.network.is_cut(other, one);
    let reaches_leader =
        |replica: &Replica| leader.is_none_or(|leader| !is_cut(leader, replica.process.member));
    let voters = working.iter().filter(|(_, raft)| membership.may_lead(raft.id()));
    let mut owing: Vec<Replica> = voters.map(|(replica, _)| *replica).collect();
    // A witness can keep the leader in office too.
    let votes = |id| membership.may_lead(id) || membership.is_witness(id);
    if working.iter().any(|(replica, raft)| votes(raft.id()) && reaches_leader(replica)) {
        owing.retain(reaches_leader);
    }
    owing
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
    let working: Vec<_> =
        hosts.filter(|(id, _)| works(cluster, *id) && knows_others(*id)).collect();
    if working.len() < 2 {
        return Ok(());
    }
    for (id, host) in working {
        for group in cluster.hosted.groups_stored_on(id) {
            // The host may have crashed between learning of a removal and erasing the member.
            let is_gone = host.core.metadata().read(|state| match state.group(group) {
                Ok(record) => record.removed.iter().any(|member| host_of(*member) == id),
                Err(_) => cluster.doomed_groups.contains(&group),
            });
            Stall::Placement.unless(is_gone || host.core.node(group).is_some(), || {
                format!("host {id} has not started its member of group {}.", group.0)
            })?;
        }
    }
    Ok(())
}
