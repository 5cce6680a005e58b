//! Foreign keys that SQLite would check only at the commit. That is too late, because each member has other commands in
//! its transaction. So a command checks them at its end, if its statements can have changed one of their tables.

use crate::catalogue::texts;
use rusqlite::hooks::AuthAction::{self, Delete, Insert, Update};
use rusqlite::{Connection, Result};
use std::collections::{BTreeSet, HashMap};

/// Beyond this number, all statements are forgotten.
const STATEMENTS_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct DeferredKeys {
    tables: Vec<Table>,
    /// For each prepared statement, the numbers of the `tables` whose keys it can break, also by triggers and actions.
    by_statement: HashMap<String, BTreeSet<usize>>,
    /// The same for the statement that is being prepared. It stays `None` if that comes from the cache.
    preparing: Option<BTreeSet<usize>>,
    /// The same for the command.
    touched: BTreeSet<usize>,
}

/// A table that may have a deferred key.
struct Table {
    name: String,
    /// Its own name, and those of the tables to which it refers.
    involved: Vec<String>,
}

impl DeferredKeys {
    /// Reads the schema. No statement of the application may be prepared yet.
    pub(crate) fn read(connection: &Connection) -> Result<Self> {
        let names = "SELECT name FROM sqlite_schema WHERE type = 'table' AND sql LIKE '%INITIALLY%DEFERRED%'";
        let mut involved = connection
            .prepare("SELECT ?1 UNION SELECT \"table\" FROM pragma_foreign_key_list(?1)")?;
        let mut tables = Vec::new();
        for name in texts(connection, names)? {
            let involved = involved.query_map([&name], |row| row.get(0))?.collect::<Result<_>>()?;
            tables.push(Table { name, involved });
        }
        Ok(Self { tables, ..Self::default() })
    }

    pub(crate) fn begin_statement(&mut self) {
        self.preparing = None;
    }

    /// The authorizer has seen a part of the statement.
    pub(crate) fn note(&mut self, action: AuthAction<'_>) {
        let preparing = self.preparing.get_or_insert_default();
        if let Insert { table_name } | Update { table_name, .. } | Delete { table_name } = action {
            let involves =
                |table: &Table| table.involved.iter().any(|it| it.eq_ignore_ascii_case(table_name));
            preparing
                .extend((0..self.tables.len()).filter(|number| involves(&self.tables[*number])));
        }
    }

    /// The statement with this text is prepared, and runs now.
    pub(crate) fn run_statement(&mut self, connection: &Connection, text: &str) {
        if self.tables.is_empty() {
            return;
        }
        if let Some(touched) = self.preparing.take() {
            if self.by_statement.len() >= STATEMENTS_MAX {
                self.by_statement.clear();
                connection.flush_prepared_statement_cache();
            }
            self.by_statement.insert(text.trim().to_owned(), touched);
        }
        match self.by_statement.get(text.trim()) {
            Some(touched) => self.touched.extend(touched),
            // It was running when the others were forgotten.
            None => self.touched.extend(0..self.tables.len()),
        }
    }

    /// The tables to check for the statements since the last call.
    pub(crate) fn take_touched(&mut self) -> Vec<String> {
        let touched = std::mem::take(&mut self.touched);
        touched.into_iter().map(|number| self.tables[number].name.clone()).collect()
    }
}
