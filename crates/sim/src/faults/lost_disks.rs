//! Disks that are lost or restored from an old copy, if the cluster can tolerate it.

use crate::cluster::Cluster;
use crate::cluster::member::SimMember;
use crate::engine::event::{FaultEnd, Phase};
use crate::faults::processes::crash;
use crate::observer::EventKind;
use crate::operator::tolerates_loss;
use crate::situation::Situation;
use crate::system::System;
use driftless_node::StartMode;
use driftless_node::raft::{Membership, NodeId, NodeSet};

/// Whether `id` may lose its disk: in every membership that counts, a quorum keeps its
/// disks, and another member holds all committed entries.
pub(crate) fn may_lose_disk(system: &System<'_>, id: NodeId) -> bool {
    matches!(system.cluster.phase, Phase::Faults | Phase::Outage)
        && !system.cluster.members[&id].is_removed
        && system.cluster.lost_disk_count() == 0
        && tolerates_one_loss(system)
}

/// Whether every membership that is or may become committed tolerates the loss of one
/// member.
pub(super) fn tolerates_one_loss(system: &System<'_>) -> bool {
    let survives = |membership: Membership| {
        let Membership { voters, outgoing, witnesses, .. } = &membership;
        let survives =
            |set: &NodeSet| tolerates_loss(set.len(), set.intersection(witnesses).count());
        survives(voters) && (outgoing.is_empty() || survives(outgoing))
    };
    let survives_with_changes = |membership: Membership| {
        let mut changed = system.operator.open_changes().flat_map(|it| membership.changed(it));
        changed.all(survives) && survives(membership)
    };
    let mut possible = system.cluster.invariants.memberships_possible(&system.cluster.initial);

    // Recovery from one survivor creates another membership, which is not visible yet.
    !system.operator.is_recovering()
        && possible.all(survives_with_changes)
        && (!system.cluster.has_hosts() || hosted_groups_tolerate_loss(&system.cluster))
}

/// The operator gives each group three voters if the scenario loses disks. A second loss could hit a group that
/// has not re-admitted its member yet, and a host that loses its disk while it joins is never added.
fn hosted_groups_tolerate_loss(cluster: &Cluster<'_>) -> bool {
    cluster.scenario.loses_disks
        && cluster.scenario.members >= 3
        && cluster.members.values().all(|host| host.wiped.is_empty() && host.join.is_none())
}

/// Wipes a disk. If the member is not started as a replacement, its peers must know it: a
/// member that no peer knows counts as new and is accepted.
pub(crate) fn lose_disk(system: &mut System<'_>, id: NodeId, is_replacement: bool) {
    let member = &system.cluster.members[&id];
    let start_mode = member.start_mode;
    let knows = |peer: &SimMember| member.known_by.contains_key(&peer.id);
    let mut others =
        system.cluster.members.values().filter(|peer| peer.id != id && !peer.is_removed);
    if !may_lose_disk(system, id) || !is_replacement && !others.all(knows) {
        system
            .cluster
            .log(|| format!("member {id} keeps its disk: the cluster cannot tolerate its loss"));
        return;
    }
    system.cluster.count(Situation::WipedDisk);
    system.end_process(id, true);
    if is_replacement || start_mode == StartMode::ReplaceDisk {
        system.cluster.replace_disk(system.clients.workloads(), id);
    } else {
        system.cluster.mark_lost(id);
        system.cluster.wipe(system.clients.workloads(), id, start_mode);
        system.cluster.schedule_start(id, 10_000);
    }
}

/// Copies a disk, to restore the copy when its state is out of date.
pub(super) fn schedule_old_disk(system: &mut System<'_>, id: NodeId) {
    // A copy of a single-voter cluster would continue by itself. An empty disk is not
    // copied: a new disk gets its own incarnation.
    let member = &system.cluster.members[&id];
    let is_empty = member.boots == 0;
    if is_empty || member.is_damaged() || member.is_removed || !tolerates_one_loss(system) {
        return;
    }
    system.cluster.copy_disk(id);
    crash(system, id, false, 10_000);
    system.cluster.after(100_000, FaultEnd::RestoreOldDisk(id));
}

/// Restores the copy as soon as the peers can detect that it is old.
pub(super) fn restore_old_disk(system: &mut System<'_>, id: NodeId) {
    if system.cluster.members[&id].copy.is_none() || system.cluster.phase != Phase::Faults {
        return;
    }
    if !may_lose_disk(system, id) || !copy_is_known_to_be_old(&system.cluster, id) {
        system.cluster.after(100_000, FaultEnd::RestoreOldDisk(id));
        return;
    }
    system.cluster.count(Situation::OldDisk);
    system
        .cluster
        .announce(EventKind::Fault, || format!("member {id} gets an older copy of its disk"));
    system.end_process(id, true);
    system.cluster.mark_lost(id);
    system.cluster.restore_copy(system.clients.workloads(), id);
    system.cluster.schedule_start(id, 10_000);
}

/// Whether every other member would detect the old copy, because it has recorded a later start
/// of the disk.
fn copy_is_known_to_be_old(cluster: &Cluster<'_>, id: NodeId) -> bool {
    let member = &cluster.members[&id];
    let Some(copy) = &member.copy else { return false };
    let knows = |peer: &NodeId| {
        let known = member.known_by.get(peer);
        known.is_some_and(|known| known.incarnation == copy.incarnation && known.boots > copy.boots)
    };
    member.incarnation == copy.incarnation
        && cluster.members.values().all(|peer| peer.id == id || peer.is_removed || knows(&peer.id))
}
