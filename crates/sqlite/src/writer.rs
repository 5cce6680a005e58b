//! The connection that applies batches, each in one transaction.

use crate::authorizer::Author;
use crate::changes::{Changes, drop_triggers};
use crate::deferred::DeferredKeys;
use crate::files::{Aside, Durability, Files, use_only_memory};
use crate::full_disk;
use crate::program::Program;
use crate::reset::{reset, tables_with_largest_row_id};
use crate::schema::{self, CREATE_OWN_TABLES};
use crate::special::Upkeep;
use crate::sql::Sql;
use crate::trouble::{DataError, Trouble, UnclearError};
use crate::views::Views;
use crate::wal::Wal;
use driftless_typed::CommandError;
use driftless_typed::MemberError;
use driftless_typed::{Behaviour, Conditions};
use parking_lot::Mutex;
use rusqlite::OpenFlags;
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

const CACHE_KIB: i64 = 32 << 10;
/// A batch is repeated this often on a full disk. A copy that has filled the disk is removed by then.
const FULL_DISK_ATTEMPTS: u32 = 40;
const FULL_DISK_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Writer {
    /// `None` in a simulation, and while the writer is dropped.
    wal: Mutex<Option<Wal>>,
    pub(crate) sql: Sql,
    pub(crate) views: Arc<Views>,
    files: Arc<Files>,
    program: Program,
    has_virtual_tables: bool,
    /// Whether the connection was [`reset`] in a transaction that was not undone.
    is_reset: bool,
    /// Whether a command has asked for the free pages, and some remain.
    returns_free_pages: bool,
    /// The hash of the rows that the last successful command has written.
    pub(crate) hash_of_changes: u64,
    batch: Attempts,
}

/// What the attempts at one batch have found out.
#[derive(Default)]
struct Attempts {
    /// The step of the application that is running.
    step: Option<u64>,
    /// The steps that have ended the transaction with an error of the data. The next attempt skips them.
    doomed: BTreeMap<u64, DataError>,
    /// Whether this attempt writes to no disk before its commit. If SQLite is "full" then, a sequence has caused that.
    uses_only_memory: bool,
    on_full_disk: u32,
    has_new_statistics: bool,
}

impl Writer {
    /// Opens the database, or creates it. A damaged one is set aside.
    pub(crate) fn open(files: &Arc<Files>, program: Program) -> crate::error::Result<Self> {
        files.remove_leftovers()?;
        let is_damage = |error: &crate::error::Error| {
            error.downcast_ref().and_then(Trouble::of).is_some_and(|it| it.is_damage())
        };
        if !files.is_marked_as_damaged() {
            match Self::connect(files, program) {
                Err(error) if is_damage(&error) => {}
                opened => return opened,
            }
        }
        let aside = files.set_aside(Aside::Damaged)?;
        log::error!("the database is damaged, and is now in {}", aside.display());
        Self::connect(files, program)
    }

    fn connect(files: &Arc<Files>, program: Program) -> crate::error::Result<Self> {
        let mut connection =
            files.connect(OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE)?;
        if !schema::has_own_tables(&connection)? {
            if !schema::parts(&connection)?.is_empty() {
                return Err(
                    "no member has written it: move it out of the data directory, and use \
                            `Builder::start_from` to start a cluster from it"
                        .into(),
                );
            }
            // This lets `full_disk.rs` shrink the file.
            connection.pragma_update(None, "auto_vacuum", "INCREMENTAL")?;
        }
        connection.pragma_update(None, "journal_mode", "WAL")?;
        connection.pragma_update(None, "wal_autocheckpoint", 0)?;
        connection.pragma_update(None, "cache_size", -CACHE_KIB)?;
        connection.execute_batch(&format!("BEGIN; {CREATE_OWN_TABLES} COMMIT"))?;
        // This finds damage to the rows that a start needs.
        connection.query_row("SELECT max(value) FROM _driftless", [], |_| Ok(()))?;

        let views = Views::new(
            files.clone(),
            File::options().read(true).write(true).open(files.database())?,
            program,
        );
        let wal = match files.durability {
            Durability::Real | Durability::None => {
                Some(Wal::start(files.clone(), views.database.clone(), &mut connection)?)
            }
            Durability::Simulated(_) => None,
        };
        let mut writer = Self {
            wal: Mutex::new(wal),
            sql: Sql::writing(connection)?,
            views,
            files: files.clone(),
            program,
            has_virtual_tables: false,
            is_reset: false,
            returns_free_pages: false,
            hash_of_changes: 0,
            batch: Attempts::default(),
        };
        writer.read_schema()?;
        writer.find_largest_row_ids()?;
        Ok(writer)
    }

    fn read_schema(&mut self) -> crate::error::Result<()> {
        let sql = &mut self.sql;
        sql.version = schema::version_of(&sql.own(schema::history)?, self.program.schema)?;
        sql.has_old_schema = sql.version() < self.program.version();
        sql.use_functions(self.program, sql.version())?;

        self.has_virtual_tables = sql.own(schema::has_virtual_tables)?;
        let in_schema = sql.own(schema::functions_in_schema)?;
        sql.inputs.lock().in_schema = in_schema;
        sql.own(|connection| {
            connection.flush_prepared_statement_cache();
            Ok(())
        })?;
        let deferred_keys = sql.own(DeferredKeys::read)?;
        sql.watch.lock().deferred_keys = deferred_keys;
        Ok(())
    }

    /// Gives the connection the state that it has on all members, whenever they have started.
    fn reset(&mut self) -> Result<(), MemberError> {
        self.checked(self.sql.use_release_03().and_then(|()| self.sql.own(reset)))?;
        self.is_reset = true;
        self.batch.has_new_statistics = true;
        self.follow_schema()
    }

    /// Reads a new schema. The triggers that hash the changes may alter plans, so members create them at the same entry.
    fn follow_schema(&mut self) -> Result<(), MemberError> {
        if self.sql.behaviour() == Behaviour::Release03 {
            *self.sql.changes.lock() = self.checked(self.sql.own(Changes::watch))?;
        }
        let read = self.read_schema();
        self.checked(read)
    }

    /// Lets the writer leave a database without a WAL when it is dropped.
    pub(crate) fn tidy_up_at_close(&self) {
        if self.files.is_real() && self.files.check().is_ok() {
            let _ = self.sql.own(|it| it.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false));
        }
    }

    /// Whether reads should take turns with the batches, because their views never let the WAL begin again.
    pub(crate) fn is_starved_by_reads(&self) -> bool {
        self.wal.lock().as_ref().is_some_and(Wal::is_overgrown) && !self.views.has_frozen()
    }

    pub(crate) fn begin(&mut self, behaviour: Behaviour) -> Result<(), MemberError> {
        self.files.check()?;
        self.sql.take_trouble();
        self.checked(self.sql.recover_from_interrupt())?;
        self.checked(self.sql.execute_own("/* own */ BEGIN IMMEDIATE", []))?;
        if behaviour == Behaviour::Release03 && !self.is_reset {
            self.reset()?;
        }
        Ok(())
    }

    /// Runs the migrations of this program up to `version`. The member cannot continue if one of them fails.
    pub(crate) fn migrate(
        &mut self,
        version: u32,
        conditions: Conditions,
    ) -> Result<(), MemberError> {
        if self.sql.version >= Some(version) {
            return Ok(());
        }
        let next = self.sql.version.map_or(0, |done| done as usize + 1);
        let result =
            self.attempt_migrations(&self.program.schema[next..=version as usize], conditions)?;
        result.map_err(|CommandError(why)| schema::needs_correction(&why))
    }

    /// Runs `texts` as the migrations to the next versions. An error of the data aborts the batch, and is the result of its next attempt.
    pub(crate) fn attempt_migrations(
        &mut self,
        texts: &[&str],
        conditions: Conditions,
    ) -> Result<Result<(), CommandError>, MemberError> {
        if let Some(DataError(why)) = self.batch.doomed.get(&conditions.step) {
            return Ok(Err(CommandError(why.clone())));
        }

        self.update_largest_row_ids()?;
        *self.sql.changes.lock() = Changes::default();
        self.checked(self.sql.own(drop_triggers))?;
        self.batch.step = Some(conditions.step);
        if let Err(why) = schema::migrate(&mut self.sql, self.program, texts, conditions) {
            // An earlier trouble stays, so that a failure of this machine is no outcome.
            self.sql.remember(Trouble::Data(why));
        }
        check(&self.sql, &self.files)?;

        self.batch.step = None;
        self.batch.has_new_statistics = true;
        self.follow_schema().map(Ok)
    }

    /// Runs a command. If it fails as it does on all members, or if its reply `is_failure`, the database stays as it was.
    pub(crate) fn execute<T>(
        &mut self,
        conditions: Conditions,
        command: impl FnOnce(&Sql) -> crate::error::Result<T>,
        is_failure: fn(&T) -> bool,
    ) -> Result<Result<T, CommandError>, MemberError> {
        if let Some(DataError(why)) = self.batch.doomed.get(&conditions.step) {
            return Ok(Err(CommandError(why.clone())));
        }

        self.checked(self.sql.execute_own("/* own */ SAVEPOINT command", []))?;
        self.update_largest_row_ids()?;
        self.sql.changes.lock().clear();

        self.batch.step = Some(conditions.step);
        let outcome = self.sql.write(Author::Command, conditions, |connection| {
            let changes_before = connection.total_changes();
            let reply = command(&self.sql)?;
            if !is_failure(&reply) && connection.total_changes() > changes_before {
                self.check_deferred_keys()?;
            }
            Ok(reply)
        });
        // The application may have ignored an error of this machine. Only after this check is `outcome` the same on all members.
        check(&self.sql, &self.files)?;

        if outcome.as_ref().map_or(true, is_failure) {
            self.checked(self.sql.execute_own("/* own */ ROLLBACK TO command", []))?;
        } else {
            if self.has_virtual_tables {
                // A full-text index writes at the next savepoint, and an error there belongs to this command.
                self.checked(self.sql.execute_own("/* own */ SAVEPOINT flush", []))?;
            }
            let hash = self.sql.own(|connection| Changes::hash(&self.sql.changes, connection));
            self.hash_of_changes = self.checked(hash)?;
        }
        self.batch.step = None;
        self.checked(self.sql.execute_own("/* own */ RELEASE command", []))?;

        let mut watch = self.sql.watch.lock();
        let upkeep = std::mem::take(&mut watch.upkeep);
        watch.deferred_keys.take_touched();
        drop(watch);
        self.returns_free_pages |= upkeep.returns_free_pages;
        if upkeep.has_analyzed {
            self.reset()?;
        }
        Ok(outcome.map_err(|error| CommandError(error.to_string())))
    }

    fn find_largest_row_ids(&self) -> rusqlite::Result<()> {
        let tables = self.sql.own(tables_with_largest_row_id)?;
        self.sql.watch.lock().tables_with_largest_row_id = tables;
        Ok(())
    }

    /// The previous step may have deleted such a row, or renamed its table. No step can add one.
    fn update_largest_row_ids(&self) -> Result<(), MemberError> {
        if self.sql.watch.lock().tables_with_largest_row_id.is_empty() {
            return Ok(());
        }
        self.checked(self.find_largest_row_ids())
    }

    fn check_deferred_keys(&self) -> crate::error::Result<()> {
        let tables = self.sql.watch.lock().deferred_keys.take_touched();
        for table in tables {
            if let Some(why) = self.sql.own(|it| schema::broken_reference(it, Some(&table)))? {
                return Err(why.into());
            }
        }
        Ok(())
    }

    pub(crate) fn put(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), MemberError> {
        self.checked(match value {
            Some(value) => self
                .sql
                .execute_own("/* own */ REPLACE INTO _driftless VALUES (?, ?)", [key, value]),
            None => self.sql.execute_own("/* own */ DELETE FROM _driftless WHERE key = ?", [key]),
        })
    }

    pub(crate) fn commit(&mut self) -> Result<(), MemberError> {
        assert!(self.batch.step.is_none(), "a step that has not ended aborts its batch");
        self.checked(self.sql.execute_own("/* own */ COMMIT", []))?;
        let batch = std::mem::take(&mut self.batch);
        if batch.uses_only_memory {
            self.checked(self.sql.own(|connection| use_only_memory(connection, false)))?;
            // That has dropped the temporary triggers.
            self.is_reset = false;
        }
        if batch.has_new_statistics {
            self.views.renew_connections();
        }

        if self.returns_free_pages {
            self.returns_free_pages = full_disk::return_free_pages(&self.sql, &self.files);
        }
        if let Some(wal) = self.wal.get_mut() {
            wal.after_commit(&self.sql);
        }
        if self.files.is_real() && full_disk::is_near(&self.files) {
            full_disk::give_space_back(&self.sql, &self.files);
        }
        Ok(())
    }

    /// Undoes the batch that has failed with `why`. Returns the cause, unless another attempt can succeed.
    pub(crate) fn abort(&mut self, why: MemberError) -> Result<(), MemberError> {
        let trouble = self.sql.take_trouble();
        let undone = self
            .sql
            .own(|it| if it.is_autocommit() { Ok(()) } else { it.execute_batch("ROLLBACK") });
        self.is_reset = false;
        self.sql.watch.lock().upkeep = Upkeep::default();
        if undone.is_err() || self.read_schema().is_err() || self.find_largest_row_ids().is_err() {
            return Err(why);
        }

        let step = self.batch.step.take();
        let error = match trouble {
            Some(Trouble::Data(error)) => error,
            Some(Trouble::Unclear(UnclearError::VirtualTable(why))) => {
                self.judge_index_error(&why)?
            }
            Some(Trouble::Unclear(UnclearError::Full)) if step.is_none() => {
                return self.await_space(why);
            }
            Some(Trouble::Unclear(UnclearError::Full)) if self.batch.uses_only_memory => {
                DataError::of_sequence()
            }
            Some(Trouble::Unclear(UnclearError::Full)) => {
                self.batch.uses_only_memory = true;
                return self.checked(self.sql.own(|connection| use_only_memory(connection, true)));
            }
            Some(Trouble::Machine(_)) | None => return Err(why),
        };
        let is_new = step.is_some_and(|step| self.batch.doomed.insert(step, error).is_none());
        if is_new { Ok(()) } else { Err(why) }
    }

    fn judge_index_error(&self, why: &str) -> Result<DataError, MemberError> {
        self.sql.judge_index_error(why).map_err(|trouble| report(&trouble, &self.files))
    }

    fn await_space(&mut self, why: MemberError) -> Result<(), MemberError> {
        if self.batch.on_full_disk == FULL_DISK_ATTEMPTS {
            return Err(why);
        }
        self.batch.on_full_disk += 1;
        full_disk::give_space_back(&self.sql, &self.files);
        std::thread::sleep(FULL_DISK_PAUSE);
        Ok(())
    }

    /// Fails with the trouble that the connection has met, if any, and otherwise returns `result`.
    pub(crate) fn checked<T>(&self, result: Result<T, impl ToString>) -> Result<T, MemberError> {
        check(&self.sql, &self.files)?;
        result.map_err(|error| MemberError(error.to_string()))
    }
}

impl Drop for Writer {
    /// The writer must be the last connection that closes.
    fn drop(&mut self) {
        *self.wal.get_mut() = None;
        self.views.close();
    }
}

/// Fails if `sql` has met trouble.
pub(crate) fn check(sql: &Sql, files: &Files) -> Result<(), MemberError> {
    sql.trouble().map_or(Ok(()), |trouble| Err(report(&trouble, files)))
}

/// Damage also ends the writer, and lets the next process replace the database.
fn report(trouble: &Trouble, files: &Files) -> MemberError {
    if trouble.is_damage() {
        files.mark_as_damaged();
        files.fail(trouble);
    }
    MemberError(trouble.to_string())
}
