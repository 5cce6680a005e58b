//! Work that can take long, and that the environment therefore runs on other threads.

use crate::directory::Slot;
use crate::files::GroupDisk;
use crate::machine::Machine;
use driftless_node::machine::Durable;
use driftless_node::{ComparisonDone, ComparisonJob, Event, SnapshotDone, SnapshotPort};
use std::panic::{AssertUnwindSafe, catch_unwind};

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
    work: Box<dyn FnOnce() -> Outcome + Send>,
}

/// The result of a [`Job`].
pub struct JobDone {
    pub(crate) slot: Slot,
    pub(crate) outcome: Outcome,
}

pub(crate) enum Outcome {
    Opened(Box<dyn Machine>, Durable),
    Applied(Box<dyn Machine>, Event),
    Files(Box<SnapshotPort<GroupDisk>>, FilesOutcome),
    /// The member cannot continue, for this reason.
    Failed(String),
    Erased,
}

pub(crate) enum FilesOutcome {
    Done(Option<SnapshotDone>),
    Loaded(Box<dyn Machine>, SnapshotDone),
    Compared(Box<ComparisonJob>, Option<ComparisonDone>),
}

impl Job {
    pub(crate) fn new(
        kind: JobKind,
        slot: Slot,
        work: impl FnOnce() -> Outcome + Send + 'static,
    ) -> Self {
        Self { kind, slot, work: Box::new(work) }
    }

    /// Does the work. A panic stops only the member.
    pub fn run(self) -> JobDone {
        JobDone { slot: self.slot, outcome: catching(self.work).unwrap_or_else(Outcome::Failed) }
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
            Outcome::Applied(_, Event::Applied { replies }) => replies.len(),
            _ => 0,
        }
    }

    /// The result of a job for snapshots.
    pub fn snapshot_done(&self) -> Option<&SnapshotDone> {
        match &self.outcome {
            Outcome::Files(_, FilesOutcome::Done(done)) => done.as_ref(),
            Outcome::Files(_, FilesOutcome::Loaded(_, done)) => Some(done),
            _ => None,
        }
    }
}

/// Calls code of the application, and turns its panic into an error.
pub(crate) fn catching<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        format!("it has panicked ({text}): fix the program, and restart the host")
    })
}
