//! Injects the faults of members that stay.

use crate::faults::fill_disk;
use crate::faults::processes::crash;
use crate::scenario::outage::MemberFault;
use crate::system::System;
use driftless_node::raft::NodeId;

/// The ends that these faults schedule have no effect during an outage.
pub(crate) fn fail(system: &mut System<'_>, id: NodeId, how: MemberFault) {
    let cluster = &mut system.cluster;
    cluster.log(|| format!("member {id} fails for good: {how:?}"));
    cluster.lasting.failed.insert(id, how);
    match how {
        MemberFault::Killed => crash(system, id, false, 0),
        MemberFault::PowerCut => crash(system, id, true, 0),
        MemberFault::Hangs => {
            cluster.member(id).running.as_mut().expect("it has worked").paused = true;
        }
        MemberFault::FullDisk => fill_disk(cluster, id, 0, 0),
        MemberFault::CutLinks { to_all, outbound, inbound } => {
            let pick = cluster.random.draw();
            let chosen = cluster.any_member(pick, &[id]).map(|process| process.member);
            let is_peer = |other| to_all || Some(other) == chosen;
            cluster.disconnect(0, |from, to| {
                outbound && from == id && is_peer(to) || inbound && to == id && is_peer(from)
            });
        }
        MemberFault::HungDisk | MemberFault::HungMachine | MemberFault::SlowLinks { .. } => {}
    }
}
