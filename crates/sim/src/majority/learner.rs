//! A learner that falls behind under load must not become a voter.
//!
//! In a single group, the disk of a new learner hangs, and the operator requests its promotion again and again. On
//! hosts, the operator moves a group whose learners need many seconds for each batch.

use crate::cluster::Cluster;
use crate::engine::clock::WorldTime;
use crate::progress::deadline::LEARNER_LAG_US;
use crate::property::{Breach, Check};
use crate::scenario::RequestedChange;
use crate::scenario::outage::MemberFault;
use crate::stall::Stall;
use crate::system::System;
use driftless_host::host_of;
use driftless_node::raft::{Change, GroupId, Index, NodeId};
use std::collections::{BTreeSet, VecDeque};

/// A new member has usually started and caught up after this time.
const JOIN_US: u64 = 2_500_000;
/// A move is watched for this time, in which a learner finishes two batches.
const MOVE_US: u64 = 28_000_000;

pub(super) struct LaggingLearner {
    group: GroupId,
    began_at: WorldTime,
    /// The members before the check. Their promotions may have other causes, such as a forced change.
    earlier: BTreeSet<NodeId>,
    /// The new learners, until they are promoted.
    learners: BTreeSet<NodeId>,
    /// The commit indexes of the last [`LEARNER_LAG_US`], oldest first.
    commits: VecDeque<(WorldTime, Index)>,
}

impl LaggingLearner {
    /// Begins this check in a quarter of the runs.
    pub(super) fn draw(system: &mut System<'_>) -> Option<Self> {
        let System { cluster, clients, operator } = system;
        if !cluster.random.chance(1, 4) {
            return None;
        }
        let group = operator.groups.pick(&mut cluster.random).unwrap_or(cluster.main_group());
        let mut earlier: BTreeSet<_> =
            cluster.leader_of(group)?.raft().membership().iter().collect();

        if !cluster.has_hosts() {
            earlier.extend(cluster.all_members());
            let pick = cluster.random.draw();
            operator.request_planned_change(cluster, clients, RequestedChange::AddLearner, pick, 0);
        } else if group == cluster.main_group() {
            return None;
        } else {
            cluster.lasting.slow_learners_of = Some(group);
            operator.repeat_move(cluster, group, cluster.committed.iter().collect());
        }
        cluster.lasting.has_load = false;
        Some(Self {
            group,
            began_at: cluster.now,
            earlier,
            learners: BTreeSet::new(),
            commits: VecDeque::new(),
        })
    }

    /// Writes to the group, and checks its promotions. Returns whether the check has ended.
    pub(super) fn advance(&mut self, system: &mut System<'_>) -> Result<bool, Breach> {
        let System { cluster, clients, operator } = system;
        let lasted_us = cluster.now - self.began_at;
        self.commits.push_back((cluster.now, cluster.checker(self.group).commit_index()));
        self.commits.retain(|(at, _)| cluster.now - at <= LEARNER_LAG_US);
        self.check_promotions(cluster)?;

        let leader = cluster.leader_of(self.group).map(|node| host_of(node.raft().id()));
        if let Some(leader) = leader.and_then(|id| cluster.replica_on(id, self.group)) {
            clients.probe(cluster, leader, cluster.now, cluster.scenario.patience_us);
            for &id in self.learners.iter().filter(|_| lasted_us > JOIN_US) {
                if !cluster.has_hosts() {
                    cluster.lasting.failed.insert(id, MemberFault::HungDisk);
                    if lasted_us > JOIN_US + LEARNER_LAG_US * 4 / 3 {
                        operator.repeat_change(cluster, leader, Change::Promote(id));
                    }
                }
            }
        }

        // The leader first waits two election timeouts for a write of the learner.
        let decided_us =
            JOIN_US + LEARNER_LAG_US * 5 / 3 + 2 * cluster.scenario.election_timeout_us;
        let limit_us = if cluster.has_hosts() { MOVE_US } else { decided_us };
        Ok(lasted_us > limit_us || lasted_us > JOIN_US && self.learners.is_empty())
    }

    fn check_promotions(&mut self, cluster: &Cluster<'_>) -> Check {
        let Some(leader) = cluster.leader_of(self.group) else { return Ok(()) };
        let membership = leader.raft().membership();
        self.learners.extend(membership.learners.iter().filter(|id| !self.earlier.contains(id)));

        let (_, needed) = self.commits[0];
        for (replica, node) in cluster.replicas(self.group) {
            let id = node.raft().id();
            if membership.is_voter(id) && self.learners.remove(&id) {
                let applied = node.applied_position().index;
                Stall::Promotion.unless(applied >= needed, || {
                    format!(
                        "{} has applied entry {applied}, but entry {needed} was committed seconds ago.",
                        cluster.name(replica)
                    )
                })?;
            }
        }
        Ok(())
    }
}
