//! The schema and the SQL functions of an application.

use crate::catalogue::texts;
use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::types::Value;
use rusqlite::{Connection, Error, Result};
use std::ops::{Range, RangeInclusive};

/// For each table and view, statements that compile all of its triggers, constraints, defaults and indexes.
const EXPLAIN_EACH_USE: &str = "
    SELECT 'EXPLAIN ' || format(form, name, (SELECT group_concat(format('\"%w\" = NULL', c.name)) FROM pragma_table_info(s.name) c))
    FROM sqlite_schema s, (
        SELECT 'INSERT INTO \"%w\" DEFAULT VALUES' AS form UNION ALL SELECT 'UPDATE \"%w\" SET %s' UNION ALL SELECT 'DELETE FROM \"%w\"')
    WHERE type = 'table'
    UNION ALL
    SELECT format('EXPLAIN SELECT * FROM \"%w\"', name) FROM sqlite_schema WHERE type = 'view'";

/// A function that an application adds to SQL: see [`SqlApp::FUNCTIONS`](crate::SqlApp::FUNCTIONS).
#[derive(Clone, Copy, Debug)]
pub struct Function {
    /// Its name in statements.
    pub name: &'static str,
    /// The number of its arguments.
    pub arguments: u8,
    /// The entry of [`SqlApp::SCHEMA`](crate::SqlApp::SCHEMA) from which on commands and migrations can call it.
    pub since: u32,
    /// Computes its result, which may depend only on the arguments. An error fails the statement.
    pub call: fn(&Context<'_>) -> crate::error::Result<Value>,
}

#[derive(Clone, Copy)]
pub(crate) struct Program {
    pub(crate) schema: &'static [&'static str],
    pub(crate) functions: &'static [Function],
}

impl Program {
    pub(crate) fn version(self) -> u32 {
        self.schema.len() as u32 - 1
    }

    /// Adds the functions that these versions have introduced.
    pub(crate) fn add_functions(
        self,
        connection: &Connection,
        versions: RangeInclusive<u32>,
    ) -> Result<()> {
        let flags = FunctionFlags::SQLITE_UTF8
            | FunctionFlags::SQLITE_DETERMINISTIC
            | FunctionFlags::SQLITE_DIRECTONLY;
        for Function { name, arguments, call, .. } in
            self.functions.iter().filter(|it| versions.contains(&it.since))
        {
            connection.create_scalar_function(
                *name,
                i32::from(*arguments),
                flags,
                move |context| call(context).map_err(Error::UserFunctionError),
            )?;
        }
        Ok(())
    }

    pub(crate) fn remove_functions(
        self,
        connection: &Connection,
        versions: Range<u32>,
    ) -> Result<()> {
        let mut removed = self.functions.iter().filter(|it| versions.contains(&it.since));
        removed.try_for_each(|it| connection.remove_function(it.name, i32::from(it.arguments)))
    }

    /// Checks the functions with a connection that has none of them yet.
    pub(crate) fn check_functions(self, connection: &Connection) -> crate::error::Result<()> {
        let taken = texts(connection, "SELECT name FROM pragma_function_list")?;
        for Function { name, since, .. } in self.functions {
            if taken.iter().any(|it| it.eq_ignore_ascii_case(name)) {
                return Err(format!(
                    "SQLite already has a function {name}(): choose another name in `FUNCTIONS`"
                )
                .into());
            }
            if *since > self.version() {
                return Err(format!(
                    "{name}() exists since version {since}: append that entry to `SCHEMA`"
                )
                .into());
            }
        }
        Ok(())
    }

    /// Fails if the schema calls one of the functions. SQLite refuses that only in the statement that would cause the call.
    pub(crate) fn check_calls_in_schema(self, connection: &Connection) -> Result<()> {
        if self.functions.is_empty() {
            return Ok(());
        }
        let errors = texts(connection, EXPLAIN_EACH_USE)?
            .into_iter()
            .filter_map(|it| connection.prepare(&it).err());
        errors
            .filter(|error| is_call_in_schema(&error.to_string()))
            .map(Err)
            .next()
            .unwrap_or(Ok(()))
    }
}

/// Whether this is SQLite's message for a schema that calls a function of the application.
pub(crate) fn is_call_in_schema(message: &str) -> bool {
    message.contains("unsafe use of") && message.contains("()")
}
