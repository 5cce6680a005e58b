//! Decides whether the groups of hosts have recovered from all faults.

use crate::checks::NEW_GROUPS;
use crate::cluster::Cluster;
use crate::describe::{describe_node, list};
use crate::engine::clock::WorldTime;
use crate::operator::Operator;
use crate::progress::deadline;
use crate::property::{Breach, Condition};
use crate::stall::Stall;
use crate::system::System;
use driftless_host::{GroupRecord, host_of};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeSet;

/// Whether each host runs exactly the members that the metadata group names, all moves have ended, and all
/// members have applied the whole log of their group. A cluster of single members has no such groups.
pub(super) fn hosted_groups_converged(cluster: &Cluster<'_>, operator: &Operator) -> Condition {
    let records = cluster.group_records();
    if let Some(lost) = operator.groups.live.iter().find(|group| !records.contains_key(group)) {
        return Err(Stall::Placement.because(format!("the metadata group lacks group {}.", lost.0)));
    }
    for (process, host) in cluster.hosts() {
        let id = process.member;
        Stall::Placement
            .unless(host.core.is_serving() && cluster.committed.is_voter(id), || {
                format!("host {id} does not serve or vote.")
            })?;
        let placed =
            records.iter().filter(|(_, record)| record.on(id).is_some()).map(|(group, _)| group);
        Stall::Placement.unless(placed.clone().eq(host.members.keys()), || {
            let running = list(host.members.keys().map(|group| group.0));
            format!(
                "host {id} runs the groups {running} instead of {}.",
                list(placed.map(|group| group.0))
            )
        })?;
    }
    for (&group, record) in &records {
        group_converged(cluster, group, record, operator.groups.target_of(group))
            .map_err(|why| why.followed_by(describe_group(cluster, group)))?;
    }
    Ok(())
}

fn group_converged(
    cluster: &Cluster<'_>,
    group: GroupId,
    record: &GroupRecord,
    target: Option<&BTreeSet<NodeId>>,
) -> Condition {
    let GroupId(number) = group;
    Stall::Move.unless(record.moving.is_none(), || format!("group {number} still moves."))?;
    let leader = cluster.leader_of(group);
    let leader = leader
        .ok_or_else(|| Stall::Agreement.because(format!("group {number} has no leader.")))?
        .raft();
    let membership = leader.membership();
    Stall::Readmission.unless(membership.returning.is_empty(), || {
        format!("group {number} has not promoted a member again.")
    })?;
    for id in membership.iter() {
        // An application may have added a second member on one host, which never starts.
        let placed = record.on(host_of(id)).map(|placement| placement.member);
        if placed.is_some_and(|placed| placed != id && membership.contains(placed)) {
            continue;
        }
        let node =
            cluster.replicas(group).map(|(_, node)| node).find(|node| node.raft().id() == id);
        let is_current = node.is_some_and(|node| node.applied_position() == leader.last());
        Stall::Agreement.unless(is_current, || format!("group {number} waits for member {id}."))?;
    }
    // A move without an answer may have had no effect.
    let hosts: BTreeSet<NodeId> = membership.voters.iter().copied().map(host_of).collect();
    let is_unmoved = record.initial_members.iter().eq(&hosts);
    Stall::Move.unless(is_unmoved || target.is_none_or(|target| *target == hosts), || {
        format!("group {number} is not on the hosts {}.", list(target.into_iter().flatten()))
    })
}

/// Whether all members of the newest groups know their leader and reach each other. That must not be late.
pub(super) fn check_new_groups(
    system: &System<'_>,
    created_at: WorldTime,
) -> Result<Condition, Breach> {
    let cluster = &system.cluster;
    let mut started =
        Stall::NewGroup.unless(system.operator.is_idle(), || "its creation has no answer.".into());
    for (group, record) in cluster.group_records().into_iter().rev().take(NEW_GROUPS) {
        let size = record.placed.len();
        let ready = cluster
            .replicas(group)
            .filter(|(_, node)| node.reached().len() + 1 >= size && node.raft().leader().is_some());
        started = started.and(Stall::NewGroup.unless(ready.count() == size, || {
            format!("group {} is not ready.{}", group.0, describe_group(cluster, group))
        }));
    }

    let is_late = cluster.now - created_at > deadline::new_group_us(&cluster.scenario);
    if is_late { started.map(Ok) } else { Ok(started) }
}

/// The state of each member of a group, for a failure report.
pub(crate) fn describe_group(cluster: &Cluster<'_>, group: GroupId) -> String {
    cluster.replicas(group).map(|(_, node)| describe_node(node)).collect()
}
