//! The connection that applies batches, each in one transaction.

use crate::authorizer::Author;
use crate::files::{Durability, Files, remove};
use crate::full_disk;
use crate::schema::{self, CREATE_OWN_TABLES};
use crate::sql::{Sql, Trouble};
use crate::views::Views;
use crate::wal::Wal;
use driftless_typed::Conditions;
use parking_lot::Mutex;
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use rusqlite::{Connection, OpenFlags};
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
    schema: &'static [&'static str],
    tables_with_deferred_keys: Vec<String>,
    /// The step that is running.
    step: u64,
    /// The steps of this batch that have undone its transaction, with their errors. The next attempt skips them.
    doomed: BTreeMap<u64, String>,
    full_disk_attempts: u32,
}

impl Writer {
    /// Opens the database, or creates it. A damaged one is set aside.
    pub(crate) fn open(
        files: &Arc<Files>,
        schema: &'static [&'static str],
    ) -> crate::error::Result<Self> {
        remove(&files.received())?;
        let is_damage = |error: &crate::error::Error| {
            matches!(error.downcast_ref().and_then(Trouble::of), Some(Trouble::Damage(_)))
        };
        if !files.is_marked_as_damaged() {
            match Self::connect(files, schema) {
                Err(error) if is_damage(&error) => {}
                opened => return opened,
            }
        }
        let aside = files.set_aside()?;
        log::error!("the database is damaged, and is now in {}", aside.display());
        Self::connect(files, schema)
    }

    fn connect(files: &Arc<Files>, schema: &'static [&'static str]) -> crate::error::Result<Self> {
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
            schema,
            tables_with_deferred_keys: Vec::new(),
            step: 0,
            doomed: BTreeMap::new(),
            full_disk_attempts: 0,
        };
        writer.read_schema()?;
        Ok(writer)
    }

    fn read_schema(&mut self) -> crate::error::Result<()> {
        self.sql.version = schema::version_of(&self.sql.own(schema::history)?, self.schema)?;
        self.sql.has_old_schema = self.sql.version() as usize + 1 < self.schema.len();
        let in_schema = self.sql.own(schema::functions_in_schema)?;
        self.sql.inputs.lock().in_schema = in_schema;
        self.tables_with_deferred_keys = self.sql.own(schema::tables_with_deferred_keys)?;
        Ok(())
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

    pub(crate) fn begin(&mut self) -> Result<(), String> {
        self.files.check()?;
        self.sql.take_trouble();
        self.checked(self.sql.execute_own("/* own */ BEGIN IMMEDIATE", []))
    }

    pub(crate) fn migrate(&mut self, version: u32, conditions: Conditions) -> Result<(), String> {
        if self.sql.version >= Some(version) {
            return Ok(());
        }
        let migrated = schema::migrate(&mut self.sql, self.schema, version, conditions);
        self.checked(migrated)?;
        let read = self.read_schema();
        self.checked(read)
    }

    /// Runs a command. If it fails as it does on all members, the database stays as it was.
    pub(crate) fn execute<T>(
        &mut self,
        conditions: Conditions,
        command: impl FnOnce(&Sql) -> crate::error::Result<T>,
    ) -> Result<Result<T, String>, String> {
        if let Some(why) = self.doomed.get(&conditions.step) {
            return Ok(Err(why.clone()));
        }
        self.step = conditions.step;

        self.checked(self.sql.execute_own("/* own */ SAVEPOINT command", []))?;
        let outcome = self.sql.write(Author::Command, conditions, |connection| {
            let changes_before = connection.total_changes();
            let reply = command(&self.sql)?;
            self.check_deferred_keys(connection, changes_before).map(|()| reply)
        });
        self.checked(Ok::<_, String>(()))?;

        if outcome.is_err() {
            self.checked(self.sql.execute_own("/* own */ ROLLBACK TO command", []))?;
        }
        self.checked(self.sql.execute_own("/* own */ RELEASE command", []))?;
        Ok(outcome.map_err(|error| error.to_string()))
    }

    /// The commit would be too late, because each member has other commands in its transaction.
    fn check_deferred_keys(
        &self,
        connection: &Connection,
        changes_before: u64,
    ) -> crate::error::Result<()> {
        for table in self
            .tables_with_deferred_keys
            .iter()
            .filter(|_| connection.total_changes() > changes_before)
        {
            if let Some(why) = self.sql.own(|it| schema::broken_reference(it, Some(table)))? {
                return Err(why.into());
            }
        }
        Ok(())
    }

    pub(crate) fn put(&self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        self.checked(match value {
            Some(value) => self
                .sql
                .execute_own("/* own */ REPLACE INTO _driftless VALUES (?, ?)", [key, value]),
            None => self.sql.execute_own("/* own */ DELETE FROM _driftless WHERE key = ?", [key]),
        })
    }

    pub(crate) fn commit(&mut self) -> Result<(), String> {
        self.checked(self.sql.execute_own("/* own */ COMMIT", []))?;
        (self.doomed, self.full_disk_attempts) = Default::default();
        if let Some(wal) = self.wal.get_mut() {
            wal.after_commit(&self.sql);
        }
        if self.files.is_real() && full_disk::is_near(&self.files) {
            full_disk::give_space_back(&self.sql, &self.files);
        }
        Ok(())
    }

    /// Undoes the batch. Returns whether another attempt at it can succeed.
    pub(crate) fn abort(&mut self) -> bool {
        let trouble = self.sql.take_trouble();
        let undone = self
            .sql
            .own(|it| if it.is_autocommit() { Ok(()) } else { it.execute_batch("ROLLBACK") });
        if undone.is_err() || self.read_schema().is_err() {
            return false;
        }

        match trouble {
            Some(Trouble::RolledBack(why)) => self.doomed.insert(self.step, why).is_none(),
            Some(Trouble::FullDisk) if self.full_disk_attempts < FULL_DISK_ATTEMPTS => {
                self.full_disk_attempts += 1;
                full_disk::give_space_back(&self.sql, &self.files);
                std::thread::sleep(FULL_DISK_PAUSE);
                true
            }
            _ => false,
        }
    }

    /// Fails with the trouble that the connection has met, if any, and otherwise returns `result`.
    pub(crate) fn checked<T>(&self, result: Result<T, impl ToString>) -> Result<T, String> {
        check(&self.sql, &self.files)?;
        result.map_err(|error| error.to_string())
    }
}

impl Drop for Writer {
    /// The writer must be the last connection that closes.
    fn drop(&mut self) {
        *self.wal.get_mut() = None;
        self.views.close();
    }
}

/// Fails if `sql` has met trouble. Damage also ends the writer, and lets the next process replace the database.
pub(crate) fn check(sql: &Sql, files: &Files) -> Result<(), String> {
    let Some(trouble) = sql.trouble() else { return Ok(()) };
    if let Trouble::Damage(_) = trouble {
        files.mark_as_damaged();
        files.fail(&trouble);
    }
    Err(trouble.to_string())
}
