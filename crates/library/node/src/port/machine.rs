//! A state machine as the node and its environments use it: without its type, and with results that are complete.

use bytes::Bytes;
use driftless_machine::internal::{CheckpointFiles, Migrations, Replies, UnconfirmedState};
use driftless_machine::{Batch, Durable, Failure, RestoreError, Snapshot, StateMachine, SyncJob};
use std::any::Any;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// Any [`StateMachine`]. That trait describes the methods of the same names.
#[expect(missing_docs, reason = "see `StateMachine`")]
pub trait Machine: Any + Send {
    fn profile(&self) -> Profile;
    fn condition(&self) -> Condition;
    /// See [`Abilities::enable_checks`](driftless_machine::internal::Abilities::enable_checks).
    fn enable_checks(&mut self);
    fn open(&mut self) -> Durable;
    fn reader(&self) -> Box<dyn Any + Send + Sync>;

    fn apply(&mut self, batch: &Batch<'_>) -> Replies;
    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Replies>;

    fn snapshot(&mut self) -> Box<dyn Snapshot>;
    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>>;
    fn sync_job(&mut self) -> Option<SyncJob>;
    /// See [`Abilities::checkpoint_files`](driftless_machine::internal::Abilities::checkpoint_files).
    fn checkpoint_files(&mut self) -> Option<&mut dyn CheckpointFiles>;
    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError>;
}

/// Returns whether a command frees space.
pub type FreesSpace = fn(&Bytes) -> bool;

/// The properties of a state machine that never change.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "see `StateMachine` and `Abilities`")]
#[expect(clippy::struct_excessive_bools, reason = "the abilities are independent")]
pub struct Profile {
    pub newest_version: u32,
    pub frees_space: FreesSpace,
    pub takes_later_ticks: bool,
    pub confirms_outcomes: bool,
    pub hashes_changes: bool,
    pub needs_verified_snapshot: bool,
    pub may_repeat_sync: bool,
    pub digest_of_migrations: Option<u64>,
}

/// The properties of the current state. Each job that changes the state returns them.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "see `StateMachine` and `Abilities`")]
pub struct Condition {
    pub time_since: Option<u32>,
    pub next_timer: Option<Duration>,
    pub snapshot_bytes: u64,
    pub initial_command: Option<Bytes>,
    pub unconfirmed_state: Option<Box<dyn UnconfirmedState>>,
    pub migrations: Option<Arc<Migrations>>,
    pub failure: Option<Failure>,
}

impl<M: StateMachine> Machine for M {
    fn profile(&self) -> Profile {
        let abilities = M::abilities();
        Profile {
            newest_version: self.newest_version(),
            // The command is not in the log yet, so its panic must stop neither this member nor the others of its host.
            frees_space: |command| {
                catch_unwind(AssertUnwindSafe(|| M::frees_space(command))).unwrap_or(false)
            },
            takes_later_ticks: abilities.takes_later_ticks,
            confirms_outcomes: abilities.confirms_outcomes,
            hashes_changes: abilities.hashes_changes,
            needs_verified_snapshot: abilities.needs_verified_snapshot,
            may_repeat_sync: abilities.may_repeat_sync,
            digest_of_migrations: (abilities.digest_of_migrations)(self),
        }
    }

    fn condition(&self) -> Condition {
        Condition {
            time_since: self.time_since(),
            next_timer: self.next_timer(),
            snapshot_bytes: self.snapshot_bytes(),
            initial_command: (M::abilities().initial_command)(self),
            unconfirmed_state: (M::abilities().unconfirmed_state)(self),
            migrations: (M::abilities().migrations)(self),
            failure: self.failure(),
        }
    }

    fn enable_checks(&mut self) {
        (M::abilities().enable_checks)(self);
    }

    fn open(&mut self) -> Durable {
        StateMachine::open(self)
    }

    fn reader(&self) -> Box<dyn Any + Send + Sync> {
        Box::new(StateMachine::reader(self))
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Replies {
        (M::abilities().apply)(self, batch)
    }

    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Replies> {
        let replies = StateMachine::try_apply(self, batch)?;
        Some(Replies::hashed_by(self, replies))
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        StateMachine::snapshot(self)
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        StateMachine::state_to_compare(self)
    }

    fn sync_job(&mut self) -> Option<SyncJob> {
        StateMachine::sync_job(self)
    }

    fn checkpoint_files(&mut self) -> Option<&mut dyn CheckpointFiles> {
        (M::abilities().checkpoint_files)(self)
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        StateMachine::restore(self, snapshot)
    }
}
