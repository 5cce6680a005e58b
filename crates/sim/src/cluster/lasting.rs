//! The faults of an outage that are in effect. None of them ends before the outage does.

use crate::cluster::Cluster;
use crate::cluster::running::Running;
use crate::engine::clock::WorldTime;
use crate::engine::event::ToProcess;
use crate::engine::network::Replica;
use crate::property::Check;
use crate::scenario::outage::MemberFault;
use crate::stall::Stall;
use driftless_host::host_of;
use driftless_node::Node;
use driftless_node::raft::{GroupId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Debug, Default)]
pub(crate) struct LastingFaults {
    pub(crate) failed: BTreeMap<NodeId, MemberFault>,
    /// Since when each member is dead, or knows that its disk is full.
    pub(crate) cannot_lead_since: BTreeMap<NodeId, WorldTime>,
    /// The longest time of a batch.
    pub(crate) disk_us: BTreeMap<NodeId, u64>,
    pub(crate) machine_us: BTreeMap<NodeId, u64>,
    pub(crate) loss_percent: Option<u64>,
    /// The groups whose applications run, such as lessors. Until the last step, all groups may become idle.
    pub(crate) busy_groups: BTreeSet<GroupId>,
    /// Whether the clients continue beside the probes.
    pub(crate) has_load: bool,
    /// The hosted group whose learners need many seconds for a batch.
    pub(crate) slow_learners_of: Option<GroupId>,
}

impl LastingFaults {
    pub(crate) fn is_dead(&self, id: NodeId) -> bool {
        self.failed.get(&id).is_some_and(|fault| fault.is_death())
    }

    /// Whether a fault keeps `id` from completing this work.
    pub(super) fn blocks(&self, id: NodeId, work: &ToProcess) -> bool {
        match self.failed.get(&id) {
            Some(MemberFault::HungDisk) => work.needs_disk(),
            Some(MemberFault::HungMachine) => work.is_batch(),
            _ => false,
        }
    }

    /// The additional travel time of the frames from and to `id`.
    pub(crate) fn link_us(&self, id: NodeId) -> u64 {
        match self.failed.get(&id) {
            Some(&MemberFault::SlowLinks { delay_us }) => delay_us,
            _ => 0,
        }
    }

    /// The time for the slowest sync, the slowest batch and the slowest round trip together.
    pub(crate) fn delays_us(&self) -> u64 {
        let longest = |delays: &BTreeMap<NodeId, u64>| delays.values().copied().max().unwrap_or(0);
        let link_us = self.failed.keys().map(|id| self.link_us(*id)).max().unwrap_or(0);
        longest(&self.disk_us) + longest(&self.machine_us) + 2 * link_us
    }
}

/// Each fault is a sentence on a line of its own.
impl fmt::Display for LastingFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, fault) in &self.failed {
            write!(f, "\n  Fault: member {id} ")?;
            match fault {
                MemberFault::Killed | MemberFault::PowerCut => write!(f, "is down.")?,
                MemberFault::Hangs => write!(f, "hangs.")?,
                MemberFault::HungDisk => write!(f, "has a disk that hangs.")?,
                MemberFault::HungMachine => write!(f, "has a state machine that hangs.")?,
                MemberFault::FullDisk => write!(f, "has a full disk.")?,
                MemberFault::CutLinks { to_all: true, .. } => {
                    write!(f, "is cut off from all others.")?;
                }
                MemberFault::CutLinks { .. } => write!(f, "is cut off from another member.")?,
                MemberFault::SlowLinks { delay_us } => {
                    write!(f, "has links that take {} ms.", delay_us / 1_000)?;
                }
            }
        }
        for (work, delays) in [("sync", &self.disk_us), ("batch", &self.machine_us)] {
            for (id, delay_us) in delays {
                write!(
                    f,
                    "\n  Fault: a {work} of member {id} takes up to {} ms.",
                    delay_us / 1_000
                )?;
            }
        }
        if let Some(percent) = self.loss_percent {
            write!(f, "\n  Fault: {percent}% of the packets are lost.")?;
        }
        Ok(())
    }
}

impl Cluster<'_> {
    /// Whether `id` is dead, or knows that its disk is full. A compaction can end the latter at any time.
    pub(crate) fn cannot_lead(&self, id: NodeId) -> bool {
        let member = &self.members[&id];
        let knows_full_disk = member.running.as_ref().is_some_and(Running::is_low_on_space);
        self.lasting.is_dead(id) || member.disk_is_full && knows_full_disk
    }

    /// A leader must not hand over to a member that it can know to be worse off.
    pub(crate) fn check_transfer_target(&self, replica: Replica) -> Check {
        let Some(raft) = self.node(replica).map(Node::raft) else { return Ok(()) };
        let Some(target) = raft.transferring_to().map(host_of) else { return Ok(()) };
        let Some(since) = self.lasting.cannot_lead_since.get(&target) else { return Ok(()) };
        // An answer counts for an election timeout, and the transfer may last as long.
        let is_known =
            self.now - since > 3 * raft.config().election_timeout_us + self.lasting.delays_us();
        let leader = replica.process.member;
        // A full disk is better than one that does not respond. And if no quorum has space, a leader resigns so that
        // its successor drops the entries that do not fit.
        let has_space = |id| !self.members[&host_of(id)].disk_is_full;
        let accepts_full_disk =
            self.lasting.disk_us.contains_key(&leader) || !raft.membership().is_quorum(has_space);
        let is_worse_off = self.lasting.failed.contains_key(&leader)
            || accepts_full_disk && !self.lasting.is_dead(target);
        Stall::HandOver.unless(!is_known || is_worse_off || !self.cannot_lead(target), || {
            format!("{} has chosen member {target}.{}", self.name(replica), self.lasting)
        })?;
        Ok(())
    }
}
