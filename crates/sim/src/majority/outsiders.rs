//! The lasting faults of the members outside of the healthy majority.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::faults::lasting::fail;
use crate::faults::repair;
use crate::observer::EventKind;
use crate::property::Check;
use crate::scenario::outage::MemberFault;
use crate::system::System;
use driftless_node::raft::NodeId;
use std::collections::BTreeSet;

/// Lets the current faults of the members last. Links that are cut stay so too.
pub(super) fn keep_faults(cluster: &mut Cluster<'_>) {
    cluster.network.slowness = 1;
    if !allows_partial_cuts(cluster) {
        cluster.allow(Allowance::ZoneCuts);
        cluster.reconnect_all();
    }

    for member in cluster.members.values() {
        let fault = match &member.running {
            None => MemberFault::Killed,
            Some(running) if running.paused => MemberFault::Hangs,
            Some(_) if member.disk_stalled_until > cluster.now => MemberFault::HungDisk,
            Some(_) if member.disk_is_full => MemberFault::FullDisk,
            Some(_) => continue,
        };
        cluster.lasting.failed.insert(member.id, fault);
    }
}

/// Ends the faults of `id`, and those of the links among the `healthy` members.
pub(super) fn heal(system: &mut System<'_>, id: NodeId, healthy: &BTreeSet<NodeId>) -> Check {
    let cluster = &mut system.cluster;
    cluster.announce(EventKind::Repair, || format!("member {id} is healed"));
    cluster.lasting.failed.remove(&id);
    for &other in healthy {
        // Several faults may have cut one link.
        while cluster.network.is_cut(id, other) || cluster.network.is_cut(other, id) {
            cluster.reconnect(&[(id, other), (other, id)]);
        }
    }

    repair(system, id)?;
    system.start(id)
}

/// Gives each other member a lasting fault, unless it has one.
pub(super) fn fail_all_but(system: &mut System<'_>, healthy: &BTreeSet<NodeId>) {
    for id in system.cluster.all_members() {
        let cluster = &mut system.cluster;
        if healthy.contains(&id) || cluster.lasting.failed.contains_key(&id) {
            continue;
        }
        let is_down = cluster.members[&id].running.is_none();
        let fault = if is_down { MemberFault::Killed } else { draw_fault(cluster) };
        fail(system, id, fault);
    }
}

fn draw_fault(cluster: &mut Cluster<'_>) -> MemberFault {
    match cluster.random.below(12) {
        0 => MemberFault::Killed,
        1 => MemberFault::PowerCut,
        2 => MemberFault::Hangs,
        3..6 => MemberFault::HungDisk,
        6 | 7 => MemberFault::HungMachine,
        8 | 9 => MemberFault::FullDisk,
        _ => {
            let to_all = cluster.random.chance(1, 2) || !allows_partial_cuts(cluster);
            let outbound = cluster.random.chance(2, 3);
            let inbound = !outbound || cluster.random.chance(1, 2);
            MemberFault::CutLinks { to_all, outbound, inbound }
        }
    }
}

fn allows_partial_cuts(cluster: &Cluster<'_>) -> bool {
    cluster.scenario.zones == 1
}
