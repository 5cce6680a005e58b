//! Executes the steps of an outage.

use crate::cluster::Cluster;
use crate::faults::lasting::fail;
use crate::faults::lost_disks::{lose_disk, may_lose_disk};
use crate::faults::processes::crash;
use crate::observer::EventKind;
use crate::progress::working::{serves_without, works};
use crate::scenario::outage::{OutageStep, StepKind};
use crate::system::System;
use driftless_node::raft::NodeId;

/// On hosts, the operator makes this many requests in one step, each for some group.
const REQUESTS_ON_HOSTS: usize = 4;

pub(super) fn execute(system: &mut System<'_>, step: OutageStep) {
    let cluster = &mut system.cluster;
    let target = cluster.resolve_target(step.target);
    cluster.announce(EventKind::Fault, || format!("OUTAGE, at member {target}: {:?}", step.kind));
    let all = cluster.all_members();
    let affected = |on_all| all.iter().copied().filter(move |id| on_all || *id == target);
    let requests = if cluster.has_hosts() { REQUESTS_ON_HOSTS } else { 1 };
    match step.kind {
        StepKind::Fail { how, count } => {
            let others = all.iter().rev().copied().filter(|id| *id != target);
            for id in [target].into_iter().chain(others).take(count) {
                if can_spare(&system.cluster, id) {
                    fail(system, id, how);
                }
            }
        }
        StepKind::SlowDisk { on_all, delay_us } => {
            cluster.lasting.disk_us.extend(affected(on_all).map(|id| (id, delay_us)));
        }
        StepKind::SlowMachine { on_all, delay_us } => {
            cluster.lasting.machine_us.extend(affected(on_all).map(|id| (id, delay_us)));
        }
        StepKind::Loss { percent } => cluster.lasting.loss_percent = Some(percent),
        StepKind::Restart => {
            let mut members = [target].into_iter().chain(all);
            if let Some(id) = members.find(|id| !cluster.lasting.is_dead(*id)) {
                crash(system, id, true, 0);
            }
        }
        StepKind::ReplaceDisk => {
            let dead = all.into_iter().find(|id| cluster.lasting.is_dead(*id));
            if let Some(id) = dead.filter(|id| may_lose_disk(system, *id)) {
                system.cluster.lasting.failed.remove(&id);
                lose_disk(system, id, true);
            }
        }
        StepKind::Change(requested) => {
            for _ in 0..requests {
                let pick = cluster.random.draw();
                system.operator.request_planned_change(
                    cluster,
                    &mut system.clients,
                    requested,
                    pick,
                    0,
                );
            }
            system.operator.move_any_group(cluster);
        }
        StepKind::Transfer => {
            for _ in 0..requests {
                let pick = cluster.random.draw();
                system.operator.request_transfer(cluster, pick, false);
            }
        }
    }
}

/// Whether there is still something to check without `id`. Two hosts are enough for some of their groups.
fn can_spare(cluster: &Cluster<'_>, id: NodeId) -> bool {
    if !works(cluster, id) {
        false
    } else if cluster.has_hosts() {
        cluster.current_members().filter(|id| works(cluster, *id)).count() > 2
    } else {
        serves_without(cluster, cluster.main_group(), id)
    }
}
