//! The first half of a snapshot job: it freezes the state between two batches. `snapshot_port.rs` does the rest on any thread.
//!
//! | | whole files | synced disk | value file |
//! |---|---|---|---|
//! | checkpoint | writes a snapshot file | syncs the state machine | writes a checkpoint file |
//! | open a transfer | uses the checkpoint | writes a snapshot file | encodes the frozen state while it is sent |
//! | receive | writes a snapshot file | writes a snapshot file | converts it to a checkpoint file |
//! | load | `restore` | `restore` | loads the checkpoint file |

use crate::port::machine::Machine;
use crate::port::{Keeping, SnapshotJob};
use driftless_machine::internal::{Checkpoint, CheckpointFiles, Forkable};
use driftless_machine::{Snapshot, SyncJob};
use driftless_raft::Position;
use std::io;

/// How an environment reaches its state machine while no batch is applied.
pub trait MachineAccess {
    /// The state machine. Only jobs that freeze the state ask for it.
    fn machine(&mut self) -> &mut dyn Machine;

    /// Freezes the whole state. An environment may do that on another thread.
    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.machine().snapshot()
    }
}

impl MachineAccess for &mut dyn Machine {
    fn machine(&mut self) -> &mut dyn Machine {
        *self
    }
}

/// A job with the frozen state that it needs.
pub struct SnapshotTask {
    pub(super) job: SnapshotJob,
    /// Set for exactly the jobs that [save the state](SnapshotJob::saves_state).
    pub(super) frozen: Option<Frozen>,
}

/// A frozen state, by what becomes of it.
pub(super) enum Frozen {
    /// A file that a restart loads, and that followers and exports read.
    SnapshotFile(Box<dyn Snapshot>),
    /// A file only for followers and exports.
    CopyFile(Box<dyn Snapshot>),
    CheckpointFile(Checkpoint),
    Sync {
        job: SyncJob,
        may_repeat: bool,
    },
    /// A copy without a file.
    Stream(Box<dyn Forkable>),
}

impl Keeping {
    /// The cheapest way that `machine` supports.
    pub(crate) fn best_for(machine: &mut dyn Machine) -> Self {
        if machine.checkpoint_files().is_some() {
            Self::ValueFile
        } else if machine.sync_job().is_some() {
            Self::SyncedDisk
        } else {
            Self::WholeFiles
        }
    }

    fn checkpoint(self, access: &mut impl MachineAccess) -> Frozen {
        match self {
            Self::WholeFiles => Frozen::SnapshotFile(access.snapshot()),
            Self::SyncedDisk => {
                let machine = access.machine();
                let missing = || Err(io::Error::other("it must return a job always or never"));
                Frozen::Sync {
                    job: machine.sync_job().unwrap_or(Box::new(missing)),
                    may_repeat: machine.profile().may_repeat_sync,
                }
            }
            Self::ValueFile => Frozen::CheckpointFile(files_of(access).freeze()),
        }
    }

    fn open_transfer(self, access: &mut impl MachineAccess) -> Frozen {
        match self {
            Self::WholeFiles | Self::SyncedDisk => Frozen::CopyFile(access.snapshot()),
            Self::ValueFile => Frozen::Stream(files_of(access).freeze_copy()),
        }
    }
}

fn files_of(access: &mut impl MachineAccess) -> &mut dyn CheckpointFiles {
    access.machine().checkpoint_files().expect("a state machine offers them always or never")
}

impl SnapshotJob {
    /// Whether this job freezes the state.
    pub fn saves_state(&self) -> bool {
        matches!(self, Self::Checkpoint(_) | Self::OpenTransfer(_))
    }

    /// Freezes the state if the job saves it. To be called before any later action of the node applies a batch.
    pub fn begin(self, access: &mut impl MachineAccess) -> SnapshotTask {
        let frozen = match &self {
            Self::Checkpoint(state) => Some(state.keeping.checkpoint(access)),
            Self::OpenTransfer(state) => Some(state.keeping.open_transfer(access)),
            _ => None,
        };
        SnapshotTask { job: self, frozen }
    }
}

impl SnapshotTask {
    /// The snapshot that this task loads. Such a task needs the state machine itself, and ends any comparison.
    pub fn loads(&self) -> Option<Position> {
        match &self.job {
            SnapshotJob::Load { meta } => Some(meta.last),
            _ => None,
        }
    }

    /// The state that this task writes to a file.
    pub fn content(&mut self) -> Option<&mut Box<dyn Snapshot>> {
        match self.frozen.as_mut()? {
            Frozen::SnapshotFile(content)
            | Frozen::CopyFile(content)
            | Frozen::CheckpointFile(Checkpoint { content, .. }) => Some(content),
            Frozen::Sync { .. } | Frozen::Stream(_) => None,
        }
    }

    /// Wraps the [content](Self::content), so that an environment can pace the writes.
    pub fn pace(&mut self, wrap: impl FnOnce(Box<dyn Snapshot>) -> Box<dyn Snapshot>) {
        if let Some(content) = self.content() {
            let empty = Box::new(io::Cursor::new(Vec::new()));
            *content = wrap(std::mem::replace(content, empty));
        }
    }
}
