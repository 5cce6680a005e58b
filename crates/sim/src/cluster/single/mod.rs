//! A process that runs a single member: one node, with a log and a state machine of its own.

mod comparison;
mod log_work;
mod machine_work;
mod start;
mod step;

use crate::cluster::disk::SimDisk;
use crate::engine::clock::WorldTime;
use driftless_node::log::Log;
use driftless_node::raft::{GroupId, Index};
use driftless_node::{
    ApplyJob, ComparisonJob, LogDone, LogJob, Node, SnapshotDone, SnapshotPort, run_log_jobs,
};
use driftless_node::{Machine, SnapshotTask};
use std::collections::VecDeque;

/// The group of single members.
pub(crate) const GROUP: GroupId = GroupId(1);

/// The node of a single member, and the work that it has requested.
pub(crate) struct SingleMember {
    pub(crate) node: Node,
    pub(crate) log: Log<SimDisk>,
    pub(crate) machine: Box<dyn Machine>,
    snapshots: SnapshotPort<SimDisk>,
    /// Number of commands that the machine has applied.
    applied: usize,
    /// The last entry that it applied.
    applied_through: Index,
    log_queue: VecDeque<LogJob>,
    /// When the idle log next checks a full disk.
    space_check_at: WorldTime,
    /// The batch that the log executes; complete when its time is over.
    log_batch: VecDeque<LogJob>,
    apply: Option<Box<ApplyJob>>,
    snapshot_queue: VecDeque<SnapshotTask>,
    snapshot_busy: bool,
    comparing: Option<ComparisonJob>,
}

impl SingleMember {
    pub(super) fn has_disk_work(&self) -> bool {
        !(self.snapshot_queue.is_empty() && self.log_queue.is_empty() && self.log_batch.is_empty())
    }

    /// Executes the batch. Jobs that must wait for disk space remain in it.
    pub(crate) fn run_log_batch(&mut self, done: &mut Vec<LogDone>) {
        run_log_jobs(&mut self.log, GROUP, &mut self.log_batch, done);
    }

    /// Executes the next snapshot job and returns its result, if any.
    pub(crate) fn run_snapshot_job(&mut self) -> Option<SnapshotDone> {
        if !std::mem::take(&mut self.snapshot_busy) {
            return None;
        }
        let task = self.snapshot_queue.pop_front()?;
        // A file that cannot be removed now is removed by a later job, or at the next start.
        self.snapshots.run(task, Some(self.machine.as_mut())).ok()?
    }
}
