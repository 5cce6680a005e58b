//! The faults of an outage that are in effect. None of them ends before the outage does.

use crate::engine::clock::WorldTime;
use crate::engine::event::ToProcess;
use crate::scenario::outage::MemberFault;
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
    /// Whether any member has failed or is slow, or links lose packets.
    pub(crate) fn exist(&self) -> bool {
        !self.failed.is_empty() || self.delays_us() > 0 || self.loss_percent.is_some()
    }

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
