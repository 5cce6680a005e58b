//! The library's tables, and the migrations of the application's schema.

use crate::authorizer::Author;
use crate::catalogue::{OF_APPLICATION, texts};
use crate::functions::{Inputs, refuse_current_time};
use crate::math;
use crate::program::{Program, is_call_in_schema};
use crate::reset::{numbered_columns, rename_random_columns, reset};
use crate::sql::Sql;
use crate::tokens::is_same_sql;
use crate::trouble::{DataError, Trouble};
use driftless_typed::MemberError;
use driftless_typed::{Behaviour, Conditions, next_random};
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY;
use rusqlite::fallible_iterator::FallibleIterator;
use rusqlite::{Batch, Connection, OptionalExtension, Result};
use std::collections::BTreeSet;

/// `_driftless` has the rows of `driftless-typed`, and `_driftless_schema` the migrations that have run.
pub(crate) const CREATE_OWN_TABLES: &str = "
    CREATE TABLE IF NOT EXISTS _driftless (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS _driftless_schema (version INTEGER PRIMARY KEY, sql TEXT NOT NULL);";

/// Whether a member has created or adopted this database.
pub(crate) fn has_own_tables(connection: &Connection) -> Result<bool> {
    connection.table_exists(None, "_driftless_schema")
}

pub(crate) fn has_virtual_tables(connection: &Connection) -> Result<bool> {
    connection.prepare("SELECT 1 FROM sqlite_schema WHERE sql LIKE 'CREATE VIRTUAL%'")?.exists([])
}

pub(crate) fn record_migration(connection: &Connection, version: u32, text: &str) -> Result<()> {
    connection.execute("INSERT INTO _driftless_schema VALUES (?, ?)", (version, text)).map(drop)
}

/// The migrations that have run.
pub(crate) fn history(connection: &Connection) -> Result<Vec<String>> {
    texts(connection, "SELECT sql FROM _driftless_schema ORDER BY version")
}

/// Returns the version of a database with this history, unless `schema` would not have led to it.
pub(crate) fn version_of(history: &[String], schema: &[&str]) -> Result<Option<u32>, MemberError> {
    let version = history.len().checked_sub(1);
    if let Some(version) = version.filter(|version| *version >= schema.len()) {
        return Err(format!(
            "the database needs version {version} of the program, and this is version {}: upgrade this member",
            schema.len() - 1
        ).into());
    }

    if let Some(changed) =
        history.iter().zip(schema).position(|(stored, own)| !is_same_sql(stored, own))
    {
        return Err(format!(
            "entry {changed} of `SCHEMA` has changed since it ran, and it will not run again: append a new entry for \
             the change, and restore this text:\n{}",
            history[changed]
        ).into());
    }
    Ok(version.map(|version| version as u32))
}

/// Runs `texts` as the migrations to the next versions. The error names the entry and the cause.
pub(crate) fn migrate(
    sql: &mut Sql,
    program: Program,
    texts: &[&str],
    mut conditions: Conditions,
) -> Result<(), DataError> {
    for (next, text) in (sql.version.map_or(0, |done| done + 1)..).zip(texts) {
        conditions.seed = next_random(&mut conditions.seed);
        run_migration(sql, program, (next, text), conditions)
            .map_err(|why| DataError(failed_migration(next, &why.to_string())))?;
        sql.version = Some(next);
    }
    Ok(())
}

fn failed_migration(version: u32, why: &str) -> String {
    let hint = if is_call_in_schema(why) {
        "; only statements can call the functions of `FUNCTIONS`"
    } else {
        ""
    };
    format!("entry {version} of `SCHEMA` has failed ({why}{hint})")
}

/// The error of a member that cannot continue without the migration.
pub(crate) fn needs_correction(failure: &str) -> MemberError {
    MemberError(format!(
        "{failure}, and has changed nothing: correct it, and start the member again"
    ))
}

/// Foreign keys are checked only at the end. Otherwise, replacing a table would delete the rows that refer to it.
fn run_migration(
    sql: &Sql,
    program: Program,
    (version, text): (u32, &str),
    conditions: Conditions,
) -> crate::error::Result<()> {
    sql.use_functions(program, version)?;
    sql.own(|connection| record_migration(connection, version, text))?;
    if text.trim().is_empty() {
        return Ok(());
    }

    let numbered = sql.own(numbered_columns)?;
    // The migration may drop or create such an index, so it is judged at its end.
    *sql.inputs.lock() = Inputs::default();
    sql.own(|connection| connection.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, false))?;
    let migrated = sql
        .write(Author::Migration, conditions, |connection| run_statements(sql, connection, text));
    sql.own(|connection| connection.set_db_config(SQLITE_DBCONFIG_ENABLE_FKEY, true))?;
    migrated?;
    if sql.behaviour() == Behaviour::Release03 {
        sql.own(|connection| rename_random_columns(connection, &numbered, text))?;
        sql.own(reset)?;
    }

    let in_schema = sql.own(functions_in_schema)?;
    let inputs = sql.inputs.lock();
    if let Some(function) = inputs.with_current_time.iter().find(|it| in_schema.contains(**it)) {
        return Err(refuse_current_time(function).into());
    }
    drop(inputs);
    match sql.own(|connection| broken_reference(connection, None))? {
        Some(why) => Err(why.into()),
        None => Ok(()),
    }
}

/// Like `execute_batch`, which runs each statement up to its first row. But an error names its statement.
fn run_statements(sql: &Sql, connection: &Connection, text: &str) -> crate::error::Result<()> {
    let mut statements = Batch::new(connection, text);
    while let Some(mut statement) = statements.next().map_err(|error| sql.note(error))? {
        let result = statement.raw_query().next().map(drop);
        if let Err(error) = result {
            let error = sql.note(error);
            let statement = statement.expanded_sql().unwrap_or_default();
            let words = Vec::from_iter(statement.split_whitespace()).join(" ");
            return Err(format!("{error}, in `{words:.300}`").into());
        }
    }
    Ok(())
}

/// A database in memory with the whole schema. So a member with a wrong migration never reports its version.
pub(crate) fn rehearse(program: Program) -> Result<Sql, MemberError> {
    let create = || -> crate::error::Result<Sql> {
        let sql = Sql::writing(Connection::open_in_memory()?)?;
        sql.use_release_03()?;
        sql.own(|connection| connection.execute_batch(CREATE_OWN_TABLES))?;
        sql.own(|connection| Ok(program.check_functions(connection)))??;
        Ok(sql)
    };
    let mut sql = create().map_err(|error| error.to_string())?;

    for (version, text) in (0..).zip(program.schema) {
        migrate(&mut sql, program, &[text], Conditions::default())
            .map_err(|DataError(why)| needs_correction(&why))?;
        let check = |connection: &Connection| {
            program.check_calls_in_schema(connection)?;
            Ok(math::check_indexes(connection))
        };
        sql.own(check)
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| needs_correction(&failed_migration(version, &error.to_string())))?;
    }
    Ok(sql)
}

/// Describes a row of `table`, or of any table, that violates a foreign key.
pub(crate) fn broken_reference(
    connection: &Connection,
    table: Option<&str>,
) -> Result<Option<String>> {
    let statement = "/* own */ SELECT format('FOREIGN KEY constraint failed: a row of %s refers to no row of %s', \
                     \"table\", parent) FROM pragma_foreign_key_check(?)";
    connection.prepare_cached(statement)?.query_row([table], |row| row.get(0)).optional()
}

/// The functions that indexes and generated columns call. SQLite compiles these calls, and those of `CHECK`, to an
/// instruction of their own.
pub(crate) fn functions_in_schema(connection: &Connection) -> Result<BTreeSet<String>> {
    const IS_OF_CHECK: u32 = 4;

    let explain_each_table =
        "SELECT format('EXPLAIN INSERT INTO \"%w\" DEFAULT VALUES', name) FROM pragma_table_list
        WHERE schema = 'main' AND type = 'table' AND name NOT GLOB 'sqlite_*'";
    let mut functions = BTreeSet::new();
    for explain in texts(connection, explain_each_table)? {
        // No command can insert into such a table either, for example because of a wrong trigger.
        let mut statement = match connection.prepare(&explain) {
            Err(error) if Trouble::of(&error).is_none() => continue,
            prepared => prepared?,
        };
        let mut instructions = statement.query([])?;
        while let Some(row) = instructions.next()? {
            if row.get::<_, String>("opcode")? == "PureFunc"
                && row.get::<_, u32>("p5")? & IS_OF_CHECK == 0
            {
                functions.extend(row.get::<_, String>("p4")?.split('(').next().map(str::to_owned));
            }
        }
    }
    Ok(functions)
}

/// The tables, columns, indexes, views and triggers of the application.
pub(crate) fn parts(connection: &Connection) -> Result<BTreeSet<String>> {
    let statement = format!(
        "SELECT lower(type || ' ' || name) FROM sqlite_schema s WHERE {OF_APPLICATION}
         UNION ALL
         SELECT lower('column ' || s.name || '.' || c.name) FROM sqlite_schema s, pragma_table_xinfo(s.name) c
         WHERE s.type = 'table' AND {OF_APPLICATION}"
    );
    texts(connection, &statement).map(BTreeSet::from_iter)
}
