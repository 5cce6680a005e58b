//! The statements of an application. This wrapper of a connection remembers the errors that only this member may have
//! met, so that none of them can become a reply.

use crate::authorizer::{Author, judge};
use crate::changes::Changes;
use crate::deferred::DeferredKeys;
use crate::functions::{self, Inputs};
use crate::math;
use crate::program::Program;
use crate::reset::forget_schema;
use crate::special::{Special, Upkeep};
use crate::trouble::INSTRUCTIONS_PER_LOOK;
use crate::trouble::{DataError, IndexCheck, MachineFailure, Trouble, UnclearError};
use driftless_typed::{Behaviour, Conditions, is_interrupted};
use parking_lot::{Mutex, ReentrantMutex};
use rusqlite::config::DbConfig;
use rusqlite::hooks::{Action, AuthContext, Authorization};
use rusqlite::{Connection, Error, ErrorCode, Params, Result, Row, Statement, ffi};
use std::fmt;
use std::sync::Arc;

const CACHED_STATEMENTS: usize = 256;

/// Runs statements on the database: within the transaction of a command, or on one state for a read.
///
/// The methods take the [parameters](rusqlite::Params) and give the [rows](Row) of `rusqlite`, and prepare each text only
/// once. After a failure of the machine, such as of its disk, the result of the command or the read is dropped, even if
/// the application has ignored the error.
pub struct Sql {
    /// `None` until the member has opened its database.
    connection: Option<ReentrantMutex<Connection>>,
    /// It is shared with the hooks of the connection.
    pub(crate) watch: Arc<Mutex<Watch>>,
    index_check: Mutex<IndexCheck>,
    pub(crate) inputs: Arc<Mutex<Inputs>>,
    pub(crate) changes: Arc<Mutex<Changes>>,
    /// The version of the schema; `None` before the first migration.
    pub(crate) version: Option<u32>,
    /// Whether this program has a newer version.
    pub(crate) has_old_schema: bool,
}

#[derive(Default)]
pub(crate) struct Watch {
    author: Author,
    behaviour: Behaviour,
    /// The connection has the functions of all earlier versions of the program.
    next_function_version: u32,
    /// Why the authorizer has last refused a statement, which may be that of a virtual table.
    refusal: Option<&'static str>,
    trouble: Option<Trouble>,
    /// SQLite chooses further row IDs of these tables at random.
    pub(crate) tables_with_largest_row_id: Vec<String>,
    /// Whether a table has got that ID, or a further one.
    has_used_largest_row_id: bool,
    pub(crate) deferred_keys: DeferredKeys,
    pub(crate) upkeep: Upkeep,
    /// An R-tree that is interrupted in its first use can give wrong rows from then on.
    was_interrupted: bool,
}

impl Sql {
    /// Runs a statement, and returns the number of rows that it has changed.
    pub fn execute(&self, statement: &str, parameters: impl Params) -> Result<usize> {
        let total = || self.connection().map(|connection| connection.lock().total_changes());
        let before = total()?;
        let changed = self.run(statement, |statement| {
            statement
                .execute(parameters)
                .map(|changed| if statement.readonly() { 0 } else { changed })
        })?;
        // After a statement that writes nothing, SQLite has the number of an earlier one.
        let is_stale = total()? == before && self.behaviour() == Behaviour::Release03;
        Ok(if is_stale { 0 } else { changed })
    }

    /// Runs a statement, and converts its first row with `read`. Without a row, it fails with
    /// [`Error::QueryReturnedNoRows`], which [`optional`](rusqlite::OptionalExtension::optional) turns into `None`.
    pub fn query_row<T>(
        &self,
        statement: &str,
        parameters: impl Params,
        read: impl FnOnce(&Row<'_>) -> Result<T>,
    ) -> Result<T> {
        self.run(statement, |statement| statement.query_row(parameters, read))
    }

    /// Runs a statement, and converts each of its rows with `read`. If their order matters, use `ORDER BY`.
    pub fn query_all<T>(
        &self,
        statement: &str,
        parameters: impl Params,
        read: impl FnMut(&Row<'_>) -> Result<T>,
    ) -> Result<Vec<T>> {
        self.run(statement, |statement| statement.query_map(parameters, read)?.collect())
    }

    /// The last entry of [`SCHEMA`](crate::SqlApp::SCHEMA) that has run, counted from 0. It is lower than that of this
    /// program during a rolling upgrade, and while a new member applies old commands.
    pub fn version(&self) -> u32 {
        self.version.unwrap_or(0)
    }

    fn run<T>(&self, text: &str, run: impl FnOnce(&mut Statement<'_>) -> Result<T>) -> Result<T> {
        let connection = self.connection()?.lock();
        self.recover_from_interrupt()?;

        let mut watch = self.watch.lock();
        if let Some(trouble) = &watch.trouble {
            return Err(refused(trouble));
        }
        if is_interrupted() {
            return Err(Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_INTERRUPT), None));
        }
        let may_write = watch.author == Author::Command;
        let has_special = may_write && watch.behaviour == Behaviour::Release03;
        watch.deferred_keys.begin_statement();
        drop(watch);

        if has_special && let Some(special) = Special::of(text) {
            self.run_special(&connection, special, text).map_err(|error| self.note(error))?;
            return self.run("SELECT 1 WHERE 0", run);
        }

        let mut is_prepared = false;
        let result = connection.prepare_cached(text).and_then(|mut statement| {
            is_prepared = true;
            self.watch.lock().deferred_keys.run_statement(&connection, text);
            if statement.readonly() {
                return run(&mut statement);
            }
            if !may_write {
                return Err(refused("a query cannot write: use a command"));
            }

            let reported = self.changes.lock().reported;
            let total = connection.total_changes();
            let result = run(&mut statement)?;
            if connection.total_changes() > total {
                self.changes.lock().note_statement(connection.changes(), reported);
            }
            Ok(result)
        });
        result.map_err(|error| {
            if may_write {
                self.note_in_command(&connection, error, is_prepared)
            } else {
                self.note_in_read(error)
            }
        })
    }

    pub(crate) fn recover_from_interrupt(&self) -> Result<()> {
        if !is_interrupted() && std::mem::take(&mut self.watch.lock().was_interrupted) {
            self.own(forget_schema)?;
        }
        Ok(())
    }

    fn run_special(&self, connection: &Connection, special: Special, text: &str) -> Result<()> {
        match special {
            Special::Analyze => {
                self.watch.lock().upkeep.has_analyzed = true;
                let _turn = Turn::begin(self, Author::Migration);
                connection.execute(text, [])?;
            }
            Special::ReturnFreePages => self.watch.lock().upkeep.returns_free_pages = true,
            Special::Refused(why) => return Err(refused(why)),
        }
        Ok(())
    }

    fn note_in_command(&self, connection: &Connection, error: Error, is_prepared: bool) -> Error {
        let lacks_column =
            matches!(error, Error::InvalidColumnIndex(_) | Error::InvalidColumnName(_));
        let error = self.note(error);
        if connection.is_autocommit() {
            // A conflict has undone the whole transaction.
            self.remember(Trouble::Data(DataError(error.to_string())));
        } else if self.has_old_schema && (lacks_column || !is_prepared && !is_refusal(&error)) {
            // The members that run the previous program may succeed.
            self.remember(Trouble::Machine(MachineFailure::OldSchema(error.to_string())));
        }
        error
    }

    fn note_in_read(&self, error: Error) -> Error {
        let Some(Trouble::Unclear(UnclearError::VirtualTable(why))) = Trouble::of(&error) else {
            return self.note(error);
        };
        match self.judge_index_error(&why) {
            Ok(DataError(why)) => {
                Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), Some(why))
            }
            // The interrupt may have caused the error, or ended the check.
            Err(_) if is_interrupted() => error,
            Err(trouble) => {
                self.remember(trouble);
                error
            }
        }
    }

    /// Finds out whether the rows or the machine have caused the error `why` of a virtual table.
    pub(crate) fn judge_index_error(&self, why: &str) -> Result<DataError, Trouble> {
        let found = self.connection().and_then(|connection| {
            let file = connection.lock().path().unwrap_or_default().to_owned();
            self.index_check.lock().find_damage(&file)
        });
        match found {
            Ok(None) => Ok(DataError::of_index(why)),
            Ok(Some(damage)) => Err(Trouble::Machine(MachineFailure::Damage(damage))),
            Err(error) => Err(Trouble::of(&error)
                .unwrap_or(Trouble::Machine(MachineFailure::Other(error.to_string())))),
        }
    }

    pub(crate) fn closed() -> Self {
        let (watch, index_check, inputs, changes) = Default::default();
        Self {
            connection: None,
            watch,
            index_check,
            inputs,
            changes,
            version: None,
            has_old_schema: false,
        }
    }

    /// Wraps a connection for reads.
    pub(crate) fn reading(mut connection: Connection) -> Result<Self> {
        let closed = Self::closed();
        let watch = closed.watch.clone();
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        let of_progress = watch.clone();
        let look = move || {
            let is_interrupted = is_interrupted();
            if is_interrupted {
                of_progress.lock().was_interrupted = true;
            }
            is_interrupted
        };
        connection.progress_handler(INSTRUCTIONS_PER_LOOK, Some(look))?;
        connection.authorizer(Some(move |context: AuthContext<'_>| {
            let mut watch = watch.lock();
            watch.deferred_keys.note(context.action);
            judge(watch.author, watch.behaviour, &context).unwrap_or_else(|why| {
                watch.refusal = Some(why);
                Authorization::Deny
            })
        }))?;
        Ok(Self { connection: Some(ReentrantMutex::new(connection)), ..closed })
    }

    /// Wraps a connection for commands and migrations.
    pub(crate) fn writing(connection: Connection) -> Result<Self> {
        let mut sql = Self::reading(connection)?;
        let watch = sql.watch.clone();
        let changes = sql.changes.clone();
        let connection = sql.connection.as_mut().expect("it was opened above").get_mut();
        connection.update_hook(Some(move |action, _: &str, table: &str, row_id| {
            changes.lock().note(action, table, row_id);
            let mut watch = watch.lock();
            let is_after_largest = action == Action::SQLITE_INSERT
                && watch.behaviour == Behaviour::Release03
                && watch.tables_with_largest_row_id.iter().any(|it| it == table);
            watch.has_used_largest_row_id |=
                is_after_largest || row_id == i64::MAX && action != Action::SQLITE_DELETE;
        }))?;

        sql.own(|connection| {
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
            // The plan of a statement must not depend on the parameters with which it has first run.
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
            Changes::add_function(sql.changes.clone(), connection)?;
            functions::replace(connection, &sql.inputs)
        })?;
        Ok(sql)
    }

    pub(crate) fn behaviour(&self) -> Behaviour {
        self.watch.lock().behaviour
    }

    /// Lets further commands and migrations use the SQL of release 0.3.0.
    pub(crate) fn use_release_03(&self) -> Result<()> {
        let earlier = std::mem::replace(&mut self.watch.lock().behaviour, Behaviour::Release03);
        if earlier == Behaviour::Release03 { Ok(()) } else { self.own(math::add) }
    }

    /// Gives the connection the functions that `version` of the program has. SQLite cannot replace one while an R-tree is being written.
    pub(crate) fn use_functions(&self, program: Program, version: u32) -> Result<()> {
        let next = self.watch.lock().next_function_version;
        self.own(|connection| {
            // A failed migration leaves its functions behind, which a restarted member would not have.
            program.remove_functions(connection, version + 1..next)?;
            program.add_functions(connection, next..=version)
        })?;
        self.watch.lock().next_function_version = version + 1;
        Ok(())
    }

    /// Runs statements of the library.
    pub(crate) fn own<T>(&self, work: impl FnOnce(&Connection) -> Result<T>) -> Result<T> {
        let connection = self.connection()?.lock();
        let _turn = Turn::begin(self, Author::Library);
        work(&connection).map_err(|error| self.note(error))
    }

    /// Runs a frequent statement of the library. Its text must begin with `/* own */`, or else an application could
    /// take it from the cache, without the authorizer.
    pub(crate) fn execute_own(&self, statement: &str, parameters: impl Params) -> Result<()> {
        debug_assert!(statement.starts_with("/* own */"));
        self.own(|connection| connection.prepare_cached(statement)?.execute(parameters).map(drop))
    }

    /// Lets `work` write, as a command or a migration. Fails if it has used the largest row ID.
    pub(crate) fn write<T>(
        &self,
        author: Author,
        conditions: Conditions,
        work: impl FnOnce(&Connection) -> crate::error::Result<T>,
    ) -> crate::error::Result<T> {
        let connection = self.connection()?.lock();
        let _turn = Turn::begin(self, author);
        self.inputs.lock().conditions = Some(conditions);
        let result = work(&connection);
        self.inputs.lock().conditions = None;

        if std::mem::take(&mut self.watch.lock().has_used_largest_row_id) {
            return Err(
                "after the largest row ID, SQLite would choose random ones: use a smaller ID"
                    .into(),
            );
        }
        result
    }

    /// Remembers an error if other members may not have it. Explains a refusal of the authorizer.
    pub(crate) fn note(&self, error: Error) -> Error {
        let refusal = self.watch.lock().refusal.take();
        if let Some(trouble) = Trouble::of(&error) {
            self.remember(trouble);
        }
        refusal.filter(|_| is_refusal(&error)).map_or(error, refused)
    }

    pub(crate) fn remember(&self, trouble: Trouble) {
        self.watch.lock().trouble.get_or_insert(trouble);
    }

    pub(crate) fn trouble(&self) -> Option<Trouble> {
        self.watch.lock().trouble.clone()
    }

    pub(crate) fn take_trouble(&self) -> Option<Trouble> {
        self.watch.lock().trouble.take()
    }

    fn connection(&self) -> Result<&ReentrantMutex<Connection>> {
        self.connection.as_ref().ok_or_else(|| refused("the member has not opened its database"))
    }
}

impl fmt::Debug for Sql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sql").field("version", &self.version).finish_non_exhaustive()
    }
}

/// Restores the previous author, also after a panic.
struct Turn<'a>(&'a Sql, Author);

impl<'a> Turn<'a> {
    fn begin(sql: &'a Sql, author: Author) -> Self {
        Self(sql, std::mem::replace(&mut sql.watch.lock().author, author))
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.watch.lock().author = self.1;
    }
}

fn refused(why: impl fmt::Display) -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_AUTH), Some(why.to_string()))
}

/// SQLite has no code of its own for a refused function.
fn is_refusal(error: &Error) -> bool {
    match error {
        Error::SqliteFailure(code, message) => {
            code.code == ErrorCode::AuthorizationForStatementDenied
                || message.as_ref().is_some_and(|it| it.starts_with("not authorized"))
        }
        Error::SqlInputError { error, msg, .. } => {
            error.code == ErrorCode::AuthorizationForStatementDenied
                || msg.starts_with("not authorized")
        }
        _ => false,
    }
}
