//! Decides whether some members suffice for a group, whatever the others do.

use crate::cluster::Cluster;
use crate::cluster::member::DiskDamage;
use crate::engine::network::Replica;
use crate::scenario::zone;
use driftless_host::host_of;
use driftless_node::raft::{GroupId, Membership, NodeId, Position};
use std::collections::{BTreeMap, BTreeSet};

/// A healthy member with intact data.
struct Voter {
    replica: Replica,
    last: Position,
    membership: Membership,
}

/// The data voters of `group` in the `healthy` processes. There are none unless these processes have a quorum and
/// the required zones of every membership that may be in force, and a data voter that this quorum can elect.
pub(super) fn healthy_voters(
    cluster: &mut Cluster<'_>,
    group: GroupId,
    healthy: &BTreeSet<NodeId>,
) -> Vec<Replica> {
    let intact = intact_members(cluster, group, healthy);
    let candidates = intact.iter().filter(|(id, voter)| voter.membership.may_lead(**id));
    let Some((_, newest)) = candidates.max_by_key(|(_, voter)| voter.last) else {
        return Vec::new();
    };

    let initial = if group == cluster.main_group() { &cluster.initial } else { &newest.membership };
    let initial = initial.clone();
    let mut possible: Vec<_> = cluster.checker(group).memberships_possible(&initial).collect();
    possible.push(newest.membership.clone());
    for membership in &possible {
        let can_elect = membership
            .is_quorum(|id| intact.get(&id).is_some_and(|voter| voter.last <= newest.last));
        let has_zones =
            covers_zones(membership, cluster.scenario.zones, |id| intact.contains_key(&id));
        if !can_elect || !has_zones {
            return Vec::new();
        }
    }

    let voters = intact.iter().filter(|(id, _)| newest.membership.may_lead(**id));
    voters.map(|(_, voter)| voter.replica).collect()
}

/// Whether a healthy witness of `group` has a newer log than each healthy data voter, and so refuses its vote.
pub(super) fn witness_is_ahead(
    cluster: &Cluster<'_>,
    group: GroupId,
    healthy: &BTreeSet<NodeId>,
) -> bool {
    let intact = intact_members(cluster, group, healthy);
    let newest = |has_role: fn(&Membership, NodeId) -> bool| {
        let voters = intact.iter().filter(|(id, voter)| has_role(&voter.membership, **id));
        voters.map(|(_, voter)| voter.last).max()
    };
    newest(Membership::may_lead).is_some_and(|last| newest(Membership::is_witness) > Some(last))
}

pub(super) fn leading_process(cluster: &Cluster<'_>, group: GroupId) -> Option<NodeId> {
    cluster.leader_of(group).map(|leader| host_of(leader.raft().id()))
}

fn intact_members(
    cluster: &Cluster<'_>,
    group: GroupId,
    healthy: &BTreeSet<NodeId>,
) -> BTreeMap<NodeId, Voter> {
    let mut intact = BTreeMap::new();
    for (replica, node) in cluster.replicas(group) {
        let member = &cluster.members[&replica.process.member];
        let raft = node.raft();
        if healthy.contains(&member.id)
            && member.damage != DiskDamage::Disk
            && !member.has_unnoticed_loss()
            && !node.is_damaged()
            && raft.may_vote()
        {
            let membership = raft.membership().clone();
            intact.insert(raft.id(), Voter { replica, last: raft.last(), membership });
        }
    }
    intact
}

/// Whether each zone that must store an entry has a working voter.
fn covers_zones(membership: &Membership, zones: u64, is_working: impl Fn(NodeId) -> bool) -> bool {
    let voters = || membership.voters.iter().copied().filter(|id| !membership.is_witness(*id));
    let covered =
        |id| voters().any(|other| is_working(other) && zone(other, zones) == zone(id, zones));
    let spans_zones =
        voters().any(|one| voters().any(|other| zone(one, zones) != zone(other, zones)));
    // A leader waits for a voter whose zone it has never learned, unless two other zones store the entry.
    zones == 1 || voters().all(&is_working) || spans_zones && voters().all(covered)
}
