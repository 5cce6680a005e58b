//! The state machine of a hosted member. A host owns its machines and hides their types, so the simulator
//! gives it a wrapper through which the checks still see the machine and its batches.

use crate::random::hash_bytes;
use driftless_node::machine::internal::{CheckpointFiles, Replies};
use driftless_node::machine::{Batch, Durable, Failure, RestoreError, Snapshot, SyncJob};
use driftless_node::raft::Index;
use driftless_node::{Condition, Machine, Profile};
use std::any::Any;
use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The reason with which a machine fails on purpose.
pub(crate) const INJECTED_FAILURE: &str = "the simulator has made it fail";

/// The machine that the factory of a host returns next. A factory must be `Send`, so it cannot call the
/// workload.
pub(super) type NextMachine = Arc<Mutex<Option<SharedMachine>>>;

/// A state machine whose clones share it. It is its own reader.
#[derive(Clone)]
pub(crate) struct SharedMachine(Arc<Mutex<Inspected>>);

pub(crate) struct Inspected {
    pub(crate) machine: Box<dyn Machine>,
    /// Whether it reports a failure after its next batch.
    pub(crate) fails: bool,
    /// An upgraded program has one more version, which behaves like the one before it.
    is_upgraded: bool,
    /// The batch that was applied last, until it is checked.
    pub(super) unchecked: Option<AppliedBatch>,
}

pub(super) struct AppliedBatch {
    /// The hashes of the commands.
    pub(super) commands: Vec<u64>,
    /// The last entry, unless the batch has ended early.
    pub(super) through: Option<Index>,
}

impl SharedMachine {
    pub(super) fn new(machine: Box<dyn Machine>, is_upgraded: bool) -> Self {
        Self(Arc::new(Mutex::new(Inspected {
            machine,
            fails: false,
            is_upgraded,
            unchecked: None,
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inspected> {
        // The host reports a panic of the machine.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Machine for SharedMachine {
    fn reader(&self) -> Box<dyn Any + Send + Sync> {
        Box::new(self.clone())
    }

    fn profile(&self) -> Profile {
        let inspected = self.lock();
        let mut profile = inspected.machine.profile();
        profile.newest_version += u32::from(inspected.is_upgraded);
        profile
    }

    fn condition(&self) -> Condition {
        let inspected = self.lock();
        let mut condition = inspected.machine.condition();
        if inspected.fails && condition.failure.is_none() {
            condition.failure = Some(Failure { command: None, why: INJECTED_FAILURE.into() });
        }
        condition
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Replies {
        let mut inspected = self.lock();
        let mut context = batch.context.clone();
        context.version = context.version.min(inspected.machine.profile().newest_version);
        let replies = inspected.machine.apply(&Batch { context: &context, ..*batch });

        let applied = batch.commands.iter().take(replies.bytes.len());
        let is_complete = replies.bytes.len() == batch.commands.len();
        inspected.unchecked = Some(AppliedBatch {
            commands: applied.map(|command| hash_bytes(command)).collect(),
            through: is_complete.then_some(Index(batch.through.index)),
        });
        replies
    }

    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Replies> {
        None
    }

    fn enable_checks(&mut self) {
        self.lock().machine.enable_checks();
    }

    fn open(&mut self) -> Durable {
        self.lock().machine.open()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.lock().machine.snapshot()
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        self.lock().machine.state_to_compare()
    }

    fn sync_job(&mut self) -> Option<SyncJob> {
        None
    }

    fn checkpoint_files(&mut self) -> Option<&mut dyn CheckpointFiles> {
        None
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        self.lock().machine.restore(snapshot)
    }
}
