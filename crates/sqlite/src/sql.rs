//! The statements of an application. This wrapper of a connection remembers the errors that only this member may have
//! met, so that none of them can become a reply.

use crate::authorizer::{Author, judge};
use crate::functions::{self, Inputs};
use driftless_typed::Conditions;
use parking_lot::{Mutex, ReentrantMutex};
use rusqlite::config::DbConfig;
use rusqlite::hooks::{Action, AuthContext, Authorization};
use rusqlite::{CachedStatement, Connection, Error, ErrorCode, Params, Result, Row, ffi};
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
    watch: Arc<Mutex<Watch>>,
    pub(crate) inputs: Arc<Mutex<Inputs>>,
    /// The version of the schema; `None` before the first migration.
    pub(crate) version: Option<u32>,
    /// Whether this program has a newer version.
    pub(crate) has_old_schema: bool,
}

#[derive(Default)]
struct Watch {
    author: Author,
    /// Why the authorizer has refused the statement that is being prepared.
    refusal: Option<&'static str>,
    trouble: Option<Trouble>,
    /// SQLite chooses further row IDs of that table at random.
    has_used_largest_row_id: bool,
}

/// Why the transaction or the read cannot continue.
#[derive(Clone, Debug)]
pub(crate) enum Trouble {
    /// A conflict has undone the whole transaction, as it does on all members. This is its message.
    RolledBack(String),
    /// The program expects a schema that the members have not agreed on yet.
    OldSchema(String),
    FullDisk,
    Damage(String),
    /// An index does not fit its table. Either the disk or the application has caused that.
    WrongIndex(String),
    Other(String),
}

impl Sql {
    /// Runs a statement, and returns the number of rows that it has changed.
    pub fn execute(&self, statement: &str, parameters: impl Params) -> Result<usize> {
        self.run(statement, |statement| {
            // After a statement that writes nothing, SQLite has the number of an earlier one.
            statement
                .execute(parameters)
                .map(|changed| if statement.readonly() { 0 } else { changed })
        })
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

    fn run<T>(
        &self,
        text: &str,
        run: impl FnOnce(&mut CachedStatement<'_>) -> Result<T>,
    ) -> Result<T> {
        let connection = self.connection()?.lock();
        let may_write = match &*self.watch.lock() {
            Watch { trouble: Some(trouble), .. } => return Err(refused(trouble)),
            Watch { author, .. } => *author == Author::Command,
        };

        let mut is_prepared = false;
        let result = connection.prepare_cached(text).and_then(|mut statement| {
            is_prepared = true;
            if may_write || statement.readonly() {
                run(&mut statement)
            } else {
                Err(refused("a query cannot write: use a command"))
            }
        });

        result.map_err(|error| {
            let lacks_column =
                matches!(error, Error::InvalidColumnIndex(_) | Error::InvalidColumnName(_));
            let error = self.note(error);
            let is_refused =
                error.sqlite_error_code() == Some(ErrorCode::AuthorizationForStatementDenied);
            if may_write && connection.is_autocommit() {
                self.remember(Trouble::RolledBack(error.to_string()));
            } else if may_write
                && self.has_old_schema
                && (lacks_column || !is_prepared && !is_refused)
            {
                // The members that run the previous program may succeed.
                self.remember(Trouble::OldSchema(error.to_string()));
            }
            error
        })
    }

    pub(crate) fn closed() -> Self {
        let (watch, inputs) = Default::default();
        Self { connection: None, watch, inputs, version: None, has_old_schema: false }
    }

    /// Wraps a connection for reads.
    pub(crate) fn reading(mut connection: Connection) -> Result<Self> {
        let closed = Self::closed();
        let watch = closed.watch.clone();
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        connection.authorizer(Some(move |context: AuthContext<'_>| {
            let mut watch = watch.lock();
            judge(watch.author, &context).unwrap_or_else(|why| {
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
        let connection = sql.connection.as_mut().expect("it was opened above").get_mut();
        connection.update_hook(Some(move |action, _: &str, _: &str, row_id| {
            if row_id == i64::MAX && action != Action::SQLITE_DELETE {
                watch.lock().has_used_largest_row_id = true;
            }
        }))?;

        sql.own(|connection| {
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
            // The plan of a statement must not depend on the parameters with which it has first run.
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
            functions::replace(connection, &sql.inputs)
        })?;
        Ok(sql)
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
        let Some(trouble) = Trouble::of(&error) else { return refusal.map_or(error, refused) };
        self.remember(trouble);
        error
    }

    fn remember(&self, trouble: Trouble) {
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

impl Trouble {
    /// `None` if the statement and the data have caused the error, so that all members have it.
    pub(crate) fn of(error: &Error) -> Option<Self> {
        let (Error::SqliteFailure(code, _) | Error::SqlInputError { error: code, .. }) = error
        else {
            return None;
        };
        match code.extended_code.get() & 0xff {
            ffi::SQLITE_ERROR
            | ffi::SQLITE_CONSTRAINT
            | ffi::SQLITE_MISMATCH
            | ffi::SQLITE_TOOBIG
            | ffi::SQLITE_RANGE
            | ffi::SQLITE_AUTH
            | ffi::SQLITE_MISUSE => None,
            ffi::SQLITE_FULL => Some(Self::FullDisk),
            ffi::SQLITE_CORRUPT if code.extended_code.get() != ffi::SQLITE_CORRUPT => {
                Some(Self::WrongIndex(error.to_string()))
            }
            ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => Some(Self::Damage(error.to_string())),
            _ => Some(Self::Other(error.to_string())),
        }
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RolledBack(why) => f.write_str(why),
            Self::OldSchema(why) => write!(
                f,
                "a statement does not fit the schema of an earlier version ({why}): let `apply` choose its \
                 statements by `sql.version()`, and restart the member"
            ),
            Self::FullDisk => {
                f.write_str("the disk of the database, or that of its temporary files, is full: free space, and restart the member")
            }
            Self::Damage(why) => write!(
                f,
                "the database is damaged ({why}): restart the member, which then sets it aside and gets the data \
                 from the others"
            ),
            Self::WrongIndex(why) => write!(
                f,
                "an index does not fit its table ({why}). If all members report this, the application has caused it, \
                 for example by deleting a row that a full-text index never had: correct `apply`, so that it rebuilds \
                 the index or returns an error. If only this member does, stop it, and move its folder `state` away"
            ),
            Self::Other(why) => {
                write!(f, "the database fails ({why}): check the disk, and restart the member")
            }
        }
    }
}
