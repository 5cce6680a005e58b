//! Work that can take long, and that the environment therefore runs on other threads.

use crate::calls::CallId;
use crate::files::GroupDisk;
use crate::metadata::Slot;
use crate::panics::catch_panic;
use driftless_node::log::SnapshotMeta;
use driftless_node::machine::Durable;
use driftless_node::raft::Index;
use driftless_node::{ApplyJob, BatchOutcome, Machine, SnapshotChunk, SnapshotFailure};
use driftless_node::{ComparisonDone, ComparisonJob, SnapshotDone, SnapshotPort};

/// Each kind has its own threads, so that commands do not wait for files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobKind {
    /// Applies commands.
    Apply,
    /// Opens state machines, and works on snapshots and comparisons.
    Files,
}

/// A job of one member. It owns all that it needs.
pub struct Job {
    /// Where it runs.
    pub kind: JobKind,
    /// Its member.
    pub slot: Slot,
    work: Work,
}

enum Work {
    Apply { machine: Box<dyn Machine>, job: Box<ApplyJob> },
    Files(Box<dyn FnOnce() -> Outcome + Send>),
}

/// The result of a [`Job`].
pub struct JobDone {
    pub(crate) slot: Slot,
    pub(crate) outcome: Outcome,
}

pub(crate) enum Outcome {
    /// The state machine of a placed member is open, so the member can start.
    Opened { machine: Box<dyn Machine>, durable: Durable },
    /// A job of a started member is done.
    Member(MemberOutcome),
    /// The member cannot start or continue, for this reason.
    Failed(String),
    /// The files of the member are gone.
    Erased,
}

/// Returns what the member has lent to the job, with the result.
pub(crate) enum MemberOutcome {
    Applied { machine: Box<dyn Machine>, outcome: BatchOutcome },
    Files { snapshots: Box<SnapshotPort<GroupDisk>>, outcome: FilesOutcome },
}

pub(crate) enum FilesOutcome {
    /// The node waits for no result.
    Nothing,
    Done(SnapshotDone),
    Loaded {
        machine: Box<dyn Machine>,
        last: Index,
        done: SnapshotDone,
    },
    /// A chunk was read for a backup.
    Exported {
        call: CallId,
        chunk: Result<SnapshotChunk, SnapshotFailure>,
    },
    /// An export was saved as the first snapshot.
    Imported(SnapshotMeta),
    /// One step of a comparison. Only the last step has a result.
    Compared {
        job: Box<ComparisonJob>,
        done: Option<ComparisonDone>,
    },
}

impl Job {
    pub(crate) fn apply(slot: Slot, machine: Box<dyn Machine>, job: Box<ApplyJob>) -> Self {
        Self { kind: JobKind::Apply, slot, work: Work::Apply { machine, job } }
    }

    pub(crate) fn files(slot: Slot, work: impl FnOnce() -> Outcome + Send + 'static) -> Self {
        Self { kind: JobKind::Files, slot, work: Work::Files(Box::new(work)) }
    }

    /// Does the work. A panic stops only the member.
    pub fn run(self) -> JobDone {
        let work = || match self.work {
            Work::Apply { mut machine, job } => {
                let outcome = job.run(machine.as_mut());
                Outcome::Member(MemberOutcome::Applied { machine, outcome })
            }
            Work::Files(work) => work(),
        };
        JobDone { slot: self.slot, outcome: catch_panic(work).unwrap_or_else(Outcome::Failed) }
    }
}

impl JobDone {
    /// Its member.
    pub fn slot(&self) -> Slot {
        self.slot
    }

    /// The number of commands that the job has applied.
    pub fn applied(&self) -> usize {
        match &self.outcome {
            Outcome::Member(MemberOutcome::Applied { outcome, .. }) => outcome.replies.bytes.len(),
            _ => 0,
        }
    }

    /// The last entry of the snapshot that the job has loaded into the state machine.
    pub fn loaded(&self) -> Option<Index> {
        let Outcome::Member(MemberOutcome::Files { outcome, .. }) = &self.outcome else {
            return None;
        };
        match outcome {
            FilesOutcome::Loaded {
                last, done: SnapshotDone::Loaded { result: Ok(_), .. }, ..
            } => Some(*last),
            _ => None,
        }
    }

    /// The result of a job for snapshots.
    pub fn snapshot_done(&self) -> Option<&SnapshotDone> {
        let Outcome::Member(MemberOutcome::Files { outcome, .. }) = &self.outcome else {
            return None;
        };
        match outcome {
            FilesOutcome::Done(done) | FilesOutcome::Loaded { done, .. } => Some(done),
            _ => None,
        }
    }
}
