//! The hash of the rows that a command writes, by which the members confirm its outcome (ADR 20).
//!
//! SQLite's update hook names the rows of tables with row IDs, and they are read at the end of the command. For the other
//! tables, temporary triggers pass each row to a function. The preupdate hook would cover both, but `rusqlite` offers it
//! only with `bindgen`, so each application would need libclang.
//!
//! The hashes of the rows are added up, because two programs may write them in another order. SQLite reports no row that
//! `REPLACE` deletes, but the new row counts.

use crate::catalogue::texts;
use crate::compared::{COMPARED_TABLES, put};
use parking_lot::Mutex;
use rusqlite::functions::FunctionFlags;
use rusqlite::hooks::Action;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result};
use std::collections::BTreeMap;
use std::hash::Hasher as _;
use std::sync::Arc;
use twox_hash::XxHash64;

#[cfg(test)]
mod tests;

/// The function that the triggers call, with 1 for a new row or -1 for an old one, the name of the table, and the values.
const FUNCTION: &str = "_driftless_row";

/// The stored columns of a table, in groups that fit into a result and into the arguments of a function. Each name begins
/// with the second parameter.
const SELECT_COLUMNS: &str = "
    SELECT group_concat(format('%s\"%w\"', ?2, name) ORDER BY cid) FROM pragma_table_xinfo(?1)
    WHERE hidden <> 2 GROUP BY cid / 500 ORDER BY cid / 500";

/// The changes of the running command.
#[derive(Default)]
pub(crate) struct Changes {
    /// The compared tables with row IDs, by name. They are unknown before protocol 5.
    tables: BTreeMap<String, Table>,
    /// The sum of the hashes of the rows that need not be read.
    sum: u64,
    /// The number of rows that the hook and the triggers have reported.
    pub(crate) reported: u64,
}

struct Table {
    /// The statements that read one row.
    selects: Arc<[String]>,
    /// The IDs of the written rows, each with whether it was inserted.
    written: Vec<(i64, bool)>,
}

/// The written rows of one table.
struct WrittenRows {
    seed: u64,
    selects: Arc<[String]>,
    rows: Vec<(i64, bool)>,
}

impl Changes {
    /// Adds the function for the triggers to a new connection.
    pub(crate) fn add_function(changes: Arc<Mutex<Self>>, connection: &Connection) -> Result<()> {
        connection.create_scalar_function(FUNCTION, -1, FunctionFlags::SQLITE_UTF8, move |call| {
            let sign: i64 = call.get(0)?;
            let hash = hash_of(0, (1..call.len()).map(|argument| call.get_raw(argument)));

            let mut changes = changes.lock();
            changes.sum = changes.sum.wrapping_add(hash.wrapping_mul(sign.cast_unsigned()));
            changes.reported += 1;
            Ok(0)
        })
    }

    /// Reads the schema, and replaces the triggers.
    pub(crate) fn watch(connection: &Connection) -> Result<Self> {
        drop_triggers(connection)?;

        let all = format!(
            "SELECT name, wr FROM pragma_table_list WHERE {COMPARED_TABLES} AND (type = 'table' OR NOT wr)"
        );
        let mut all = connection.prepare(&all)?;
        let all: Vec<(String, bool)> =
            all.query_map([], |row| row.try_into())?.collect::<Result<_>>()?;

        let mut tables = BTreeMap::new();
        for (number, (name, is_without_row_id)) in all.into_iter().enumerate() {
            if is_without_row_id {
                create_triggers(connection, number, &name)?;
                continue;
            }
            let select = |columns| {
                format!("/* own */ SELECT {columns} FROM {} WHERE _rowid_ = ?", quoted(&name, '"'))
            };
            let selects = columns_of(connection, &name, "")?.into_iter().map(select).collect();
            tables.insert(name, Table { selects, written: Vec::new() });
        }
        Ok(Self { tables, ..Self::default() })
    }

    /// A command begins.
    pub(crate) fn clear(&mut self) {
        self.take_written();
        self.sum = 0;
    }

    /// The update hook has reported a row.
    pub(crate) fn note(&mut self, action: Action, table: &str, row_id: i64) {
        if let Some(table) = self.tables.get_mut(table) {
            table.written.push((row_id, action == Action::SQLITE_INSERT));
            self.reported += 1;
        }
    }

    /// A statement has changed `count` rows, and `reported` had this value before it. SQLite reports no row if it empties a table
    /// at once, so only their number counts then.
    pub(crate) fn note_statement(&mut self, count: u64, reported_before: u64) {
        if count > 0 && self.reported == reported_before {
            self.sum = self.sum.wrapping_add(XxHash64::oneshot(0, &count.to_le_bytes()));
        }
    }

    fn take_written(&mut self) -> Vec<WrittenRows> {
        let tables = self.tables.iter_mut().filter(|(_, table)| !table.written.is_empty());
        let written = tables.map(|(name, table)| WrittenRows {
            seed: XxHash64::oneshot(0, name.as_bytes()),
            selects: table.selects.clone(),
            rows: std::mem::take(&mut table.written),
        });
        written.collect()
    }

    /// The hash of the changes of the command that has just ended.
    pub(crate) fn hash(changes: &Mutex<Self>, connection: &Connection) -> Result<u64> {
        let (written, mut sum) = {
            let mut changes = changes.lock();
            (changes.take_written(), changes.sum)
        };
        for mut table in written {
            // The first change of each row remains.
            table.rows.sort_by_key(|(row_id, _)| *row_id);
            table.rows.dedup_by_key(|(row_id, _)| *row_id);
            sum = sum.wrapping_add(table.hash(connection)?);
        }
        Ok(sum)
    }
}

impl WrittenRows {
    fn hash(&self, connection: &Connection) -> Result<u64> {
        let mut sum = 0_u64;
        for select in &*self.selects {
            let mut statement = connection.prepare_cached(select)?;
            let columns = statement.column_count();
            for &(row_id, is_new) in &self.rows {
                let seed = self.seed.wrapping_add(row_id.cast_unsigned());
                let hash = match statement.query([row_id])?.next()? {
                    Some(row) => {
                        hash_of(seed, (0..columns).map(|column| row.get_ref_unwrap(column)))
                    }
                    // The command has undone its insert.
                    None if is_new => 0,
                    None => hash_of(seed, std::iter::empty()),
                };
                sum = sum.wrapping_add(hash);
            }
        }
        Ok(sum)
    }
}

fn hash_of<'a>(seed: u64, values: impl Iterator<Item = ValueRef<'a>>) -> u64 {
    let mut hasher = XxHash64::with_seed(seed);
    for value in values {
        put(value, |bytes| hasher.write(bytes));
    }
    hasher.finish()
}

fn columns_of(connection: &Connection, table: &str, prefix: &str) -> Result<Vec<String>> {
    connection.prepare(SELECT_COLUMNS)?.query_map([table, prefix], |row| row.get(0))?.collect()
}

fn create_triggers(connection: &Connection, number: usize, table: &str) -> Result<()> {
    let calls = |sign: i64, prefix: &str| -> Result<String> {
        let call =
            |columns| format!("SELECT {FUNCTION}({sign}, {}, {columns});", quoted(table, '\''));
        Ok(columns_of(connection, table, prefix)?.into_iter().map(call).collect())
    };
    let (old, new) = (calls(-1, "old.")?, calls(1, "new.")?);

    for (event, body) in [("INSERT", new.clone()), ("DELETE", old.clone()), ("UPDATE", old + &new)]
    {
        connection.execute_batch(&format!(
            "CREATE TEMP TRIGGER _driftless_{event}_{number} AFTER {event} ON main.{} BEGIN {body} END",
            quoted(table, '"')
        ))?;
    }
    Ok(())
}

/// A migration could not drop a column that a trigger names.
pub(crate) fn drop_triggers(connection: &Connection) -> Result<()> {
    // Reading the temporary database would open it, and each transaction would then include it.
    if texts(connection, "SELECT name FROM pragma_database_list WHERE name = 'temp'")?.is_empty() {
        return Ok(());
    }
    for name in texts(connection, "SELECT name FROM temp.sqlite_schema WHERE type = 'trigger'")? {
        connection.execute_batch(&format!("DROP TRIGGER temp.{name}"))?;
    }
    Ok(())
}

fn quoted(text: &str, quote: char) -> String {
    format!("{quote}{}{quote}", text.replace(quote, &format!("{quote}{quote}")))
}
