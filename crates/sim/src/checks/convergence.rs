//! Decides whether the cluster has recovered from all faults.

use crate::describe::describe_node;
use crate::system::System;
use driftless_node::Node;
use driftless_node::raft::Role;

/// Whether no work is left, and all members of the main group agree with their leader.
pub(super) fn has_converged(system: &System<'_>) -> bool {
    let System { cluster, clients, operator } = system;
    let Some(leader) = cluster.leader().and_then(|id| cluster.members[&id].running.as_ref()) else {
        return false;
    };
    let leader = leader.node();
    let membership = leader.raft().membership();

    // A member that adds itself must have become a voter, unless a recovery has removed it.
    let has_ended_joins = cluster.joining_members().all(|id| operator.has_excluded(id));
    if !clients.are_done(cluster) || !operator.is_idle() || !has_ended_joins {
        return false;
    }

    let is_membership_final = *membership == cluster.committed && !membership.is_joint();
    let members_agree = membership.iter().all(|id| {
        let running = cluster.members.get(&id).and_then(|member| member.running.as_ref());
        running.is_some_and(|it| agrees_with(leader, it.node()) && !it.has_disk_work())
    });

    // A process that was removed, or never added, may still run.
    let outsiders = cluster.members.values().filter(|member| !membership.contains(member.id));
    let outsider_leads = outsiders
        .filter_map(|member| member.running.as_ref())
        .any(|running| running.node().status().role == Role::Leader);

    is_membership_final && members_agree && !outsider_leads
}

/// Whether `member` follows `leader`, or is that leader, and has committed and applied its whole log.
fn agrees_with(leader: &Node, member: &Node) -> bool {
    let membership = leader.raft().membership();
    let wanted = leader.status();
    let status = member.status();

    let knows_leader = status.term == wanted.term
        && status.leader == Some(wanted.node_id)
        && (status.role == Role::Leader) == (status.node_id == wanted.node_id);
    let has_log = member.raft().membership() == membership
        && status.last == wanted.last
        && status.commit_index == wanted.last.index;
    let has_applied =
        membership.is_witness(status.node_id) || status.applied_index == wanted.last.index;
    knows_leader && has_log && has_applied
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
