//! Decides whether a missed deadline is forgiven. Each such allowance has a highest rate.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::progress::working::works;
use crate::scenario::Scenario;
use crate::scenario::outage::MemberFault;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::raft::{GroupId, NodeId, Raft};

/// With this many uncommitted entries, a call through a tiny window times out long before its commit.
const BACKLOG_MIN: u64 = 50;

/// The allowance that forgives `stall` in the current state of the cluster, if there is one.
pub(crate) fn excuse(cluster: &Cluster<'_>, stall: Stall) -> Option<Allowance> {
    let Cluster { scenario, lasting, .. } = cluster;
    let groups = || cluster.workload_groups().into_iter().chain([cluster.main_group()]);
    let is_stuck = groups().any(|group| waits_for_missed_promotion(cluster, group, stall));
    if is_stuck && matches!(stall, Stall::Majority | Stall::Service | Stall::Agreement) {
        return Some(Allowance::MissedPromotion);
    }
    if scenario.has_default_options {
        return None;
    }

    let timeout_us = scenario.election_timeout_us;
    let has_slow_disk =
        lasting.disk_us.iter().any(|(id, us)| *us > timeout_us && works(cluster, *id));
    let has_slow_link = lasting.failed.keys().any(|id| 2 * lasting.link_us(*id) > timeout_us);
    let has_loss = lasting.loss_percent.is_some();
    let is_distant = scenario.latency_spread_us > 0;
    let has_backlog = groups()
        .filter_map(|group| cluster.leader_of(group))
        .any(|leader| leader.raft().last().index.0 >= leader.raft().commit_index().0 + BACKLOG_MIN);

    match stall {
        Stall::Service if has_tiny_window(scenario) && has_loss => Some(Allowance::TinyWindow),
        Stall::Agreement if has_tiny_window(scenario) && is_distant && has_backlog => {
            Some(Allowance::TinyWindow)
        }
        Stall::Service if scenario.has_hosts() && has_slow_disk && (has_loss || has_slow_link) => {
            Some(Allowance::SlowDisksAndLinks)
        }
        Stall::Leaders if has_slow_disk && !lasting.failed.is_empty() => {
            Some(Allowance::SlowDiskBesideFailure)
        }
        _ => None,
    }
}

fn has_tiny_window(scenario: &Scenario) -> bool {
    scenario.has_hosts() && scenario.inflight_messages_max == 1 && scenario.message_bytes_max <= 100
}

/// Whether `group` can elect no leader, but could if its re-admitted voters knew of their promotions.
fn waits_for_missed_promotion(cluster: &Cluster<'_>, group: GroupId, stall: Stall) -> bool {
    let (intact, silent): (Vec<&Raft>, Vec<&Raft>) =
        cluster.replicas(group).map(|(_, node)| node.raft()).partition(|raft| raft.may_vote());
    let Some(newest) = intact.iter().max_by_key(|raft| raft.last()) else { return false };
    let membership = newest.membership();

    let silent_member = |id: NodeId| silent.iter().find(|raft| raft.id() == id);
    // Such a member has stored its re-admission with this disk, but not the later entry that makes it a voter.
    let has_missed_promotion = |raft: &&Raft| {
        let disk = raft.membership().readmitted.get(&raft.id());
        disk.is_some()
            && disk == membership.readmitted.get(&raft.id())
            && raft.last() < newest.last()
    };
    // Only a healthy majority must serve in every group. Any other stall beside a failed voter is that of another group.
    let has_failed = |id| {
        let fault = cluster.lasting.failed.get(&host_of(id));
        stall == Stall::Majority && fault.is_some_and(|fault| prevents_votes(*fault))
    };

    cluster.leader_of(group).is_none()
        && !membership.is_quorum(|id| !has_failed(id) && silent_member(id).is_none())
        && membership
            .is_quorum(|id| !has_failed(id) && silent_member(id).is_none_or(has_missed_promotion))
}

fn prevents_votes(fault: MemberFault) -> bool {
    fault.is_death()
        || matches!(fault, MemberFault::HungDisk | MemberFault::CutLinks { to_all: true, .. })
}
