//! A hosted group loses all members but one, and the operator recovers it while the survivor's host crashes.
//!
//! A recovery may lose commands in general. So this happens once all members agree, and all invariants still apply.

use crate::cluster::Cluster;
use crate::engine::event::{FaultEnd, HostWork, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::operator::Operator;
use crate::situation::Situation;
use driftless_host::{HostEvent, MemberEvent, host_of};
use driftless_node::raft::GroupId;

/// A recovery in progress.
pub(crate) struct GroupRecovery {
    group: GroupId,
    /// The process that crashes.
    survivor: Process,
}

impl GroupRecovery {
    /// Stops the other members of some group, if they are needed for its quorum.
    pub(crate) fn begin(cluster: &mut Cluster<'_>, operator: &mut Operator) -> Option<Self> {
        let group = operator.groups.pick(&mut cluster.random)?;
        let mut members = cluster.data_replicas(group);
        let survivor = *cluster.random.pick(&members)?;
        let raft = cluster.node(survivor)?.raft();
        if raft.membership().is_quorum(|id| id == raft.id()) {
            return None;
        }
        cluster.log(|| {
            format!(
                "group {} loses all members but that on host {}",
                group.0, survivor.process.member
            )
        });
        members.retain(|member| *member != survivor);
        for Replica { process, .. } in members {
            let stop = Box::new(HostEvent::Member(group, MemberEvent::Stop));
            cluster.after(0, SimEvent::host(process, HostWork::Operator(stop)));
        }
        operator.groups.moves.insert(group, None);
        Some(Self { group, survivor: survivor.process })
    }

    /// Orders the recovery, again if necessary. Returns whether the metadata group has it, and the crash is over.
    pub(crate) fn advance(&mut self, cluster: &mut Cluster<'_>, operator: &mut Operator) -> bool {
        let is_ordered = cluster
            .group_records()
            .get(&self.group)
            .is_some_and(|record| record.recoveries.count > 0);
        if is_ordered && !cluster.is_running(self.survivor) {
            cluster.count(Situation::GroupRecovered);
            return true;
        }
        if operator.is_idle()
            && let Some(Ok(plan)) =
                cluster.survey().plan_recoveries(Some(self.group)).remove(&self.group)
        {
            let leader = cluster.leader_of(self.group).map(|node| host_of(node.raft().id()));
            assert!(
                is_ordered || leader.is_none_or(|host| host == self.survivor.member),
                "the checks take a stopped leader for a running one"
            );
            operator.change_metadata(cluster, plan.command);
            let crash_us = cluster.random.below(cluster.scenario.election_timeout_us);
            cluster.after(crash_us, FaultEnd::Restart(self.survivor));
        }
        false
    }
}
