//! Decides whether a missed deadline is forgiven. Each such allowance has a highest rate.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::engine::event::Phase;
use crate::scenario::Scenario;
use crate::stall::Stall;
use driftless_node::raft::{GroupId, NodeId, Raft};

/// The allowance that forgives `stall` in the current state of the cluster, if there is one.
pub(crate) fn excuse(cluster: &Cluster<'_>, stall: Stall) -> Option<Allowance> {
    let mut groups = cluster.workload_groups().into_iter().chain([cluster.main_group()]);
    if stall.is_delay() && groups.any(|group| waits_for_missed_promotion(cluster, group)) {
        return Some(Allowance::MissedPromotion);
    }

    let scenario = &cluster.scenario;
    if scenario.has_default_options || !stall.is_delay() {
        None
    } else if cluster.phase == Phase::Outage {
        excuse_in_outage(cluster, stall)
    } else {
        let is_distant = scenario.latency_spread_us > 0;
        (stall == Stall::Agreement && has_tiny_window(scenario) && is_distant)
            .then_some(Allowance::TinyWindow)
    }
}

fn excuse_in_outage(cluster: &Cluster<'_>, stall: Stall) -> Option<Allowance> {
    let Cluster { scenario, lasting, .. } = cluster;
    let has_slow_disk = lasting.disk_us.values().any(|us| *us > scenario.election_timeout_us);
    let has_slow_link = lasting.failed.keys().any(|id| lasting.link_us(*id) > 0);
    let has_loss = lasting.loss_percent.is_some();

    if has_tiny_window(scenario) && has_loss {
        Some(Allowance::TinyWindow)
    } else if has_slow_disk && (has_loss || has_slow_link) {
        Some(Allowance::SlowDisksAndLinks)
    } else if has_slow_disk && !lasting.failed.is_empty() && stall == Stall::Leaders {
        Some(Allowance::SlowDiskBesideFailure)
    } else {
        None
    }
}

fn has_tiny_window(scenario: &Scenario) -> bool {
    scenario.has_hosts() && scenario.inflight_messages_max == 1 && scenario.message_bytes_max <= 100
}

/// Whether `group` can elect no leader, but could if its re-admitted voters knew of their promotions.
fn waits_for_missed_promotion(cluster: &Cluster<'_>, group: GroupId) -> bool {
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

    cluster.leader_of(group).is_none()
        && !membership.is_quorum(|id| silent_member(id).is_none())
        && membership.is_quorum(|id| silent_member(id).is_none_or(has_missed_promotion))
}
