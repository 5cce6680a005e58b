//! Removes what makes a connection that lives on compute differently from one that was just opened.

use crate::catalogue::{OF_APPLICATION, texts};
use crate::trouble::Trouble;
use rusqlite::{Connection, Result};

/// The columns whose names end as those do that SQLite makes up. From the sixth column of one name on, it appends a random number.
const COLUMNS_WITH_NUMBERS: &str = "
    SELECT s.name, c.name, c.cid FROM sqlite_schema s, pragma_table_info(s.name) c
    WHERE s.sql GLOB 'CREATE TABLE*:[0-9][0-9][0-9]*' AND c.name GLOB '*:[0-9][0-9][0-9]*'
    ORDER BY s.name, c.cid";

/// Makes the connection read the schema and the statistics again, and prepare all statements again. It may be in a transaction.
///
/// With the samples of `sqlite_stat4`, the planner would call functions such as `unixepoch()`, and a cached statement would
/// keep the plan for that moment. They only help statements without parameters, so they are deleted.
pub(crate) fn reset(connection: &Connection) -> Result<()> {
    if connection.table_exists(None, "sqlite_stat4")? {
        connection.execute_batch("DELETE FROM sqlite_stat4")?;
    }
    // The savepoint makes full-text indexes write what they have in memory.
    connection.execute_batch("SAVEPOINT reset; RELEASE reset")?;
    forget_schema(connection)
}

/// Also connects to each virtual table again.
pub(crate) fn forget_schema(connection: &Connection) -> Result<()> {
    connection.execute_batch("PRAGMA writable_schema = RESET")?;
    connection.flush_prepared_statement_cache();
    Ok(())
}

/// A column whose name ends in a large number.
pub(crate) struct NumberedColumn {
    table: String,
    name: String,
    place: u32,
}

pub(crate) fn numbered_columns(connection: &Connection) -> Result<Vec<NumberedColumn>> {
    let mut statement = connection.prepare(COLUMNS_WITH_NUMBERS)?;
    let columns = statement.query_map([], |row| {
        Ok(NumberedColumn { table: row.get(0)?, name: row.get(1)?, place: row.get(2)? })
    })?;
    columns.collect()
}

/// Gives each column that SQLite has named at random during `migration` the number of its place.
pub(crate) fn rename_random_columns(
    connection: &Connection,
    before: &[NumberedColumn],
    migration: &str,
) -> Result<()> {
    for NumberedColumn { table, name, place } in numbered_columns(connection)? {
        let (stem, number) = name.rsplit_once(':').expect("the pattern has a colon");
        if migration.contains(number) || before.iter().any(|column| column.name == name) {
            continue;
        }
        let format = "SELECT format('ALTER TABLE \"%w\" RENAME \"%w\" TO \"%w:%d\"', ?, ?, ?, ?)";
        let rename: String =
            connection.query_row(format, (&table, &name, stem, place), |row| row.get(0))?;
        connection.execute_batch(&rename)?;
    }
    Ok(())
}

/// The tables for whose further rows SQLite would choose random IDs. Only a database from before the cluster can have one.
pub(crate) fn tables_with_largest_row_id(connection: &Connection) -> Result<Vec<String>> {
    let all = format!(
        "SELECT s.name FROM sqlite_schema s JOIN pragma_table_list t ON t.name = s.name
         WHERE {OF_APPLICATION} AND t.type IN ('table', 'shadow') AND NOT t.wr"
    );
    let mut found = Vec::new();
    for table in texts(connection, &all)? {
        let select = format!("SELECT 1 FROM \"{}\" WHERE _rowid_ = ?", table.replace('"', "\"\""));
        match connection.prepare(&select)?.exists([i64::MAX]) {
            // An insert would meet the same damage, and a comparison repairs it without a restart.
            Err(error) if Trouble::of(&error).is_some_and(|it| it.is_damage()) => {}
            has_row => found.extend(has_row?.then_some(table)),
        }
    }
    Ok(found)
}
