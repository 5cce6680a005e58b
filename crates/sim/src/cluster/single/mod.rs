//! A process that runs a single member: one node, with a log and a state machine of its own.

mod comparison;
mod log_work;
mod machine_work;
mod start;
pub(crate) mod step;

use crate::cluster::disk::SimDisk;
use crate::engine::clock::WorldTime;
use crate::erased::AnyMachine;
use bytes::Bytes;
use driftless_node::log::{Log, SnapshotMeta};
use driftless_node::machine::{Checkpoint, Forkable, Snapshot, SyncJob};
use driftless_node::raft::{GroupId, Index};
use driftless_node::{
    ApplyJob, ComparisonJob, LogDone, LogJob, Node, SnapshotDone, SnapshotJob, SnapshotPort,
    run_log_jobs,
};
use std::collections::VecDeque;

/// The group of single members.
pub(crate) const GROUP: GroupId = GroupId(1);

/// The node of a single member, and the work that it has requested.
pub(crate) struct SingleMember {
    pub(crate) node: Node,
    pub(crate) log: Log<SimDisk>,
    pub(crate) machine: AnyMachine,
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
    apply: Option<ApplyJob>,
    snapshot_queue: VecDeque<SnapshotWork>,
    snapshot_busy: bool,
    comparing: Option<ComparisonJob>,
}

/// A snapshot job. The machine's state is frozen when the job is queued.
enum SnapshotWork {
    Save { meta: SnapshotMeta, sidecar: Bytes, maker: u64, frozen: Box<dyn Snapshot> },
    Copy { meta: SnapshotMeta, sidecar: Bytes, maker: u64, frozen: Box<dyn Snapshot> },
    Stream { meta: SnapshotMeta, sidecar: Bytes, maker: u64, frozen: Box<dyn Forkable> },
    Checkpoint { meta: SnapshotMeta, sidecar: Bytes, checkpoint: Checkpoint },
    Sync { meta: SnapshotMeta, job: SyncJob },
    Other(SnapshotJob),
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
        let job = match self.snapshot_queue.pop_front()? {
            SnapshotWork::Save { meta, sidecar, maker, mut frozen } => {
                return Some(self.snapshots.save(&meta, &sidecar, maker, frozen.as_mut()));
            }
            SnapshotWork::Copy { meta, sidecar, maker, mut frozen } => {
                return Some(self.snapshots.save_copy(&meta, &sidecar, maker, frozen.as_mut()));
            }
            SnapshotWork::Stream { meta, sidecar, maker, frozen } => {
                return Some(self.snapshots.stream_copy(meta, &sidecar, maker, frozen));
            }
            SnapshotWork::Checkpoint { meta, sidecar, checkpoint } => {
                return Some(self.snapshots.save_checkpoint(&meta, &sidecar, checkpoint));
            }
            SnapshotWork::Sync { meta, job } => {
                return Some(self.snapshots.sync(meta, job));
            }
            SnapshotWork::Other(job) => job,
        };
        match job {
            SnapshotJob::Save { .. }
            | SnapshotJob::Copy { .. }
            | SnapshotJob::Checkpoint { .. }
            | SnapshotJob::Sync { .. } => {
                unreachable!("the state was frozen when the job was queued")
            }
            SnapshotJob::Load { meta } => Some(self.snapshots.load(&meta, &mut self.machine)),
            SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max } => {
                Some(self.snapshots.read_chunk(to, snapshot, offset, bytes_max))
            }
            SnapshotJob::WriteChunk { meta, maker, offset, bytes, done } => {
                Some(self.snapshots.write_chunk(meta, maker, offset, &bytes, done))
            }
            SnapshotJob::RemoveCopy => {
                // The next copy or the next start removes a file that remains.
                let _ = self.snapshots.remove_copy();
                None
            }
            SnapshotJob::EndTransfers => {
                self.snapshots.end_transfers();
                None
            }
            SnapshotJob::RemoveOlder { keep } => {
                // Files that remain are removed with the next job.
                let _ = self.snapshots.remove_older(keep);
                None
            }
        }
    }
}
