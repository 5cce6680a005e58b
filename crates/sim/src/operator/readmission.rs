//! The operator re-admits members that have lost their disks.

use crate::cluster::Cluster;
use crate::engine::event::OperatorEvent;
use crate::operator::ChangeReason;
use crate::operator::Operator;
use driftless_node::raft::{Change, NodeId};

/// How often the operator checks a member that lost its disk.
const READMISSION_CHECK_US: u64 = 400_000;

impl Operator {
    /// Re-admits a member that lost its disk, step by step, if leaders are configured not to
    /// do so themselves.
    pub(super) fn readmit(&mut self, cluster: &mut Cluster<'_>, id: NodeId) {
        let Some(member) = cluster.members.get(&id) else { return };
        let Some(lost) = member.lost.filter(|_| !cluster.scenario.readmits && !member.is_removed)
        else {
            return;
        };
        let membership = cluster.invariants.membership(&cluster.initial);
        let incarnation = member.incarnation;
        let is_back = membership.readmitted.get(&id) == Some(&incarnation);
        let change = if !membership.contains(id) {
            // It may have lost its disk while its addition was not committed yet.
            cluster.after(READMISSION_CHECK_US, OperatorEvent::Readmit(id));
            return;
        } else if !is_back {
            Change::Readmit { id, incarnation }
        } else if membership.returning.contains(&id)
            || lost.was_voter && !membership.voters.contains(&id)
        {
            Change::Promote(id)
        } else {
            return;
        };
        let pick = cluster.random.draw();
        if let Some(receiver) = cluster.any_member(pick, &[id]) {
            self.request_change(cluster, receiver, vec![change], ChangeReason::LostDisk, false);
        }
        cluster.after(READMISSION_CHECK_US, OperatorEvent::Readmit(id));
    }
}
