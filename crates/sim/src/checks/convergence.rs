//! Decides whether the cluster has recovered from all faults.

use crate::cluster::member::SimMember;
use crate::describe::describe_node;
use crate::system::System;
use driftless_node::raft::Role;

/// Whether all members of the main group are running, agree on one leader, log and membership, have applied
/// all entries and are idle. Members that add themselves must have become voters, unless a recovery has removed them.
/// Processes that are not members (removed, or never added) may be running, but must not lead.
pub(super) fn has_converged(system: &System<'_>) -> bool {
    let Some(leader) = system.cluster.leader() else { return false };
    let Some(running) = &system.cluster.members[&leader].running else { return false };
    let (membership, leader_status) = (running.node().raft().membership(), running.node().status());
    let is_member = |member: &&SimMember| membership.contains(member.id);
    let leads = |member: &SimMember| {
        let running = member.running.as_ref();
        running.is_some_and(|running| running.node().status().role == Role::Leader)
    };
    system.clients.are_done(&system.cluster)
        && system.operator.is_idle()
        && system.cluster.joining_members().all(|id| system.operator.has_excluded(id))
        && *membership == system.cluster.committed
        && !membership.is_joint()
        && system
            .cluster
            .members
            .values()
            .filter(|member| !is_member(member))
            .all(|other| !leads(other))
        && membership.iter().all(|id| system.cluster.members.contains_key(&id))
        && system.cluster.members.values().filter(is_member).all(|member| {
            let is_witness = membership.is_witness(member.id);
            member.running.as_ref().is_some_and(|running| {
                let status = running.node().status();
                let leads = status.role == Role::Leader;
                running.node().raft().membership() == membership
                    && status.term == leader_status.term
                    && status.leader == Some(leader)
                    && (leads == (status.node_id == leader))
                    && status.last == leader_status.last
                    && status.commit_index == leader_status.last.index
                    && (is_witness || status.applied_index == leader_status.last.index)
                    && !running.has_disk_work()
            })
        })
}

/// The state of each member, for a failure report.
pub(super) fn describe_members(system: &System<'_>) -> String {
    let System { cluster, clients, operator } = system;
    let mut lines = Vec::new();
    if cluster.has_hosts() {
        lines.push(" The metadata group has these members.".to_owned());
    }
    for id in cluster.current_members() {
        lines.push(match &cluster.members[&id].running {
            None => format!("\n  Member {id} is down."),
            Some(running) => describe_node(running.node()),
        });
    }
    for id in cluster.joining_members() {
        lines.push(format!("\n  Member {id} has not completed its join."));
    }
    lines.push(format!(
        "\n  Clients wait for {} answers, and the operator for {}.",
        clients.pending_count(),
        operator.pending_count()
    ));
    lines.concat()
}
