//! The content of an export: a copy of the database without free pages and deleted rows.

use crate::error::Result;
use crate::files::EXPORT_PREFIX;
use crate::views::View;
use crate::writer::check;
use rusqlite::{Connection, OpenFlags};
use std::fs::File;
use std::path::Path;

/// Copies the database of `view`, as it is by now. Returns the copy, and its value in the library's row with `key`.
/// Returns `None` if SQLite cannot create the schema again, because it needs a collation or a function of another program.
pub(crate) fn write(view: View, key: &[u8]) -> Result<Option<(File, Vec<u8>)>> {
    let copy =
        tempfile::Builder::new().prefix(EXPORT_PREFIX).tempfile_in(view.files().directory())?;

    if let Err(error) = copy_rows(&view, copy.path())? {
        log::warn!(
            "the export has the free pages of the database, because SQLite cannot rebuild it: {error}"
        );
        return Ok(None);
    }
    drop(view);

    let connection = Connection::open_with_flags(copy.path(), OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let select = "SELECT coalesce((SELECT value FROM _driftless WHERE key = ?), x'')";
    let value = connection.query_row(select, [key], |row| row.get(0))?;
    drop(connection);
    Ok(Some((copy.into_file(), value)))
}

/// Writes the database of `view`, as it is by now, to the empty file `copy`. The inner error says why SQLite cannot rebuild it.
pub(crate) fn copy_rows(view: &View, copy: &Path) -> Result<rusqlite::Result<()>> {
    // Unlike a plain `VACUUM`, this keeps the row IDs.
    let copied = view.sql().own(|connection| {
        connection.execute_batch("COMMIT; PRAGMA synchronous = OFF")?;
        connection.execute("VACUUM INTO CAST(? AS TEXT)", [copy.as_os_str().as_encoded_bytes()])
    });
    check(view.sql(), view.files())?;
    Ok(copied.map(drop))
}
