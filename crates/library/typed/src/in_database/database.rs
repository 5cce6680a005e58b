//! The boundary between the library and a database.

use crate::backend::TestDisk;
use crate::backend_types::{BackendTypes, Outcome};
use crate::context::Context;
use crate::failures::{CommandError, MemberError};
use driftless_machine::Snapshot;
use driftless_machine::internal::Trial;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Makes all commits so far durable, on any thread.
pub type Syncer = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

/// Gets the key and the value of a row of the library.
pub type VisitRow<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), MemberError> + 'a;

/// Writes a copy of the database without its free space, on any thread. Returns it, and its value in the library's row with the
/// given key. `None`: only a snapshot can copy this schema.
pub type ExportJob = Box<dyn FnOnce(&[u8]) -> Result<Option<(File, Vec<u8>)>, MemberError> + Send>;

/// Runs the pending migrations on a copy of the database, on any thread.
pub type TrialJob = Box<dyn FnOnce() -> Result<Trial, MemberError> + Send>;

/// The release whose SQL the members have agreed on. Each entry of a log keeps the behaviour that it had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Behaviour {
    /// Before protocol 5.
    #[default]
    Release02,
    /// Since protocol 5.
    Release03,
}

/// The inputs of a command or a migration that are the same on all members.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// The number of the call of `apply`.
    pub step: u64,
    /// The start of its random numbers: see [`next_random`](crate::next_random).
    pub seed: u64,
    /// The agreed wall clock.
    pub since_epoch: Duration,
}

/// A [`Backend`](crate::Backend) in a database with transactions, and with one table for the rows of the library.
///
/// After an error in a transaction, [`Database::abort`] follows.
pub trait Database: BackendTypes {
    /// The disk of a member in a simulation.
    type TestDisk: TestDisk<Self>;

    /// For each version, the text that creates its schema from that of the previous version.
    const MIGRATIONS: &[&str];

    /// A hash of such texts, apart from their layout.
    fn digest_of(texts: &[&str]) -> u64;

    /// A value without files. Its reads fail.
    fn closed() -> Self;

    /// Opens or creates the files. Without a directory, they are temporary, and cannot be synced.
    fn open(&mut self, directory: Option<&Path>) -> Result<Option<Syncer>, MemberError>;

    /// Sets the database aside until a snapshot replaces it, and opens an empty one.
    fn clear(&mut self) -> Result<(), MemberError>;

    /// The content is damaged. The next [`Database::open`] sets it aside.
    fn mark_as_damaged(&self);

    /// Visits the rows of the library, ordered by their keys.
    fn rows(&self, visit: &mut VisitRow<'_>) -> Result<(), MemberError>;

    /// `None` until the first migration has run.
    fn schema_version(&self) -> Option<u32>;

    /// Begins the transaction of a batch.
    fn begin(&mut self, behaviour: Behaviour) -> Result<(), MemberError>;

    /// Runs the migrations up to `version` that have not run yet.
    fn migrate(&mut self, version: u32, conditions: Conditions) -> Result<(), MemberError>;

    /// Runs these migrations for the next versions, or none of them if one fails as it does on all members.
    fn attempt_migrations(
        &mut self,
        texts: &[&str],
        conditions: Conditions,
    ) -> Result<Result<(), CommandError>, MemberError>;

    /// Whether the command with this reply has failed, although `apply` has returned no error.
    fn is_failure(reply: &Self::Reply) -> bool;

    /// Calls the application. A command that fails leaves the database as it was.
    fn execute(
        &mut self,
        command: Self::Command,
        context: &mut Context<'_, Self>,
        conditions: Conditions,
    ) -> Result<Outcome<Self>, MemberError>;

    /// A hash of the rows that the last successful command has written; 0 if there are none.
    fn hash_of_changes(&self) -> u64;

    /// Writes a row of the library, or deletes it if it has no value.
    fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), MemberError>;

    /// Commits the batch, without a sync.
    fn commit(&mut self) -> Result<(), MemberError>;

    /// Undoes the batch that has failed with `why`. Returns the cause, unless another attempt can succeed.
    fn abort(&mut self, why: MemberError) -> Result<(), MemberError>;

    /// The size of the database.
    fn bytes(&self) -> Result<u64, MemberError>;

    /// Prepares an export of the current state, or of a later one.
    fn export(&self) -> Result<ExportJob, MemberError>;

    /// Prepares a trial of the migrations that have not run yet.
    fn try_migrations(&self, conditions: Conditions) -> Result<TrialJob, MemberError>;

    /// The state as of now, for reads while further batches are applied. `None`: they must use `self`.
    fn view(&self) -> Option<Self>;

    /// Fails if a read has met a failure of this machine.
    fn check_read(&self) -> Result<(), MemberError>;

    /// Freezes all of the database.
    fn snapshot(&self) -> Result<Box<dyn Snapshot>, MemberError>;

    /// Freezes the application's data, as bytes that are equal if the data is.
    fn data_to_compare(&self) -> Result<Box<dyn Snapshot>, MemberError>;

    /// A hash of the application's data, also within a transaction.
    fn fingerprint(&self) -> Result<u64, MemberError>;

    /// Stores a snapshot beside the database, with an empty value in the library's row `emptied`.
    fn receive(&self, snapshot: &mut dyn Read, emptied: &[u8]) -> Result<(), MemberError>;

    /// Replaces the database with the received one. After a crash in between, it may be empty.
    fn install(&mut self) -> Result<(), MemberError>;

    /// Checks that [`Database::receive`] accepts the content of `file`.
    fn check_file(file: &Path) -> Result<(), MemberError>;
}
