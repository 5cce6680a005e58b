//! Helps the library's statements to read `sqlite_schema`.

use rusqlite::{Connection, Result};

/// The condition for the objects of the application in `sqlite_schema`, which must have the alias `s`.
pub(crate) const OF_APPLICATION: &str =
    "tbl_name NOT GLOB '_driftless*' AND s.name NOT GLOB 'sqlite_*'";

/// The first column of all rows.
pub(crate) fn texts(connection: &Connection, statement: &str) -> Result<Vec<String>> {
    connection.prepare(statement)?.query_map([], |row| row.get(0))?.collect()
}
