//! A leader must not hand over to a member that it can know to be worse off.

use crate::allowance::Allowance;
use crate::cluster::Cluster;
use crate::cluster::running::Running;
use crate::engine::network::Replica;
use crate::progress::deadline;
use crate::property::Check;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::Node;
use driftless_node::raft::NodeId;

/// Records since when each member cannot lead.
pub(crate) fn note_who_cannot_lead(cluster: &mut Cluster<'_>) {
    for &id in cluster.members.keys() {
        if cannot_lead(cluster, id) {
            cluster.lasting.cannot_lead_since.entry(id).or_insert(cluster.now);
        } else {
            cluster.lasting.cannot_lead_since.remove(&id);
        }
    }
}

/// Checks the target of the transfer that `replica` has begun, if any.
pub(crate) fn check_transfer_target(cluster: &Cluster<'_>, replica: Replica) -> Check {
    let lasting = &cluster.lasting;
    let Some(raft) = cluster.node(replica).map(Node::raft) else { return Ok(()) };
    let Some(target) = raft.transferring_to().map(host_of) else { return Ok(()) };
    let Some(since) = lasting.cannot_lead_since.get(&target) else { return Ok(()) };
    let notice_us = deadline::notice_us(cluster, raft.config().election_timeout_us);
    if cluster.now - since <= notice_us || !cannot_lead(cluster, target) {
        return Ok(());
    }

    // A full disk is better than one that does not respond. And if no quorum has space, a leader resigns so that
    // its successor drops the entries that do not fit.
    let leader = replica.process.member;
    let has_space = |id| !cluster.members[&host_of(id)].disk_is_full;
    let accepts_full_disk =
        lasting.disk_us.contains_key(&leader) || !raft.membership().is_quorum(has_space);
    if lasting.failed.contains_key(&leader) || accepts_full_disk && !lasting.is_dead(target) {
        cluster.allow(Allowance::NoBetterSuccessor);
        return Ok(());
    }

    let name = cluster.name(replica);
    Err(Stall::HandOver.because(format!("{name} has chosen member {target}.{lasting}")))
}

/// Whether `id` is dead, or knows that its disk is full. A compaction can end the latter at any time.
fn cannot_lead(cluster: &Cluster<'_>, id: NodeId) -> bool {
    let member = &cluster.members[&id];
    let knows_full_disk = member.running.as_ref().is_some_and(Running::is_low_on_space);
    cluster.lasting.is_dead(id) || member.disk_is_full && knows_full_disk
}
