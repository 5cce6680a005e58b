//! Gives the space of the WAL and of deleted rows back while the disk is nearly full. Otherwise the member would refuse
//! commands for ever. On other disks, SQLite reuses that space, which is faster, unless a command asks for it.

use crate::files::{Durability, Files};
use crate::sql::Sql;
use crate::wal::note_failure;
use rusqlite::{Connection, Result};
use std::time::Duration;

/// With less free space, the disk is nearly full. The log refuses commands only later.
const FREE_BYTES_MIN: u64 = 512 << 20;
/// Smaller amounts are not worth their syncs. It is also the most that one step writes to the WAL.
const STEP_BYTES: u64 = 4 << 20;
/// The most that one batch gives back on request.
const REQUESTED_STEP_BYTES: u64 = 64 << 20;
/// The default of `rusqlite`.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn is_near(files: &Files) -> bool {
    fs4::available_space(files.directory()).is_ok_and(|bytes| bytes < FREE_BYTES_MIN)
}

/// To be called between two transactions of `writer`. Commands wait meanwhile.
pub(crate) fn give_space_back(writer: &Sql, files: &Files) {
    let wal_bytes = files.wal_bytes();
    let _ = writer.own(|connection| {
        // A copy or a query may need the WAL for a long time.
        connection.busy_timeout(Duration::ZERO)?;
        let shrunk = shrink(connection, wal_bytes);
        connection.busy_timeout(BUSY_TIMEOUT).and(shrunk)
    });
    note_failure(files, writer.take_trouble());
}

/// Gives back some free pages, because a command has asked for that. Returns whether further ones remain.
pub(crate) fn return_free_pages(writer: &Sql, files: &Files) -> bool {
    let remain = writer.own(|connection| {
        let number =
            |pragma| connection.pragma_query_value(None, pragma, |row| row.get::<_, u64>(0));
        connection.pragma(
            None,
            "incremental_vacuum",
            REQUESTED_STEP_BYTES / number("page_size")?,
            |_| Ok(()),
        )?;
        if number("auto_vacuum")? == 0 {
            log::warn!(
                "VACUUM has no effect, because the starting database had no auto_vacuum: copy an export with \
                 `PRAGMA auto_vacuum = INCREMENTAL; VACUUM INTO 'copy'`, and restore that copy"
            );
        } else if number("freelist_count")? > 0 {
            return Ok(true);
        }
        // Only a checkpoint shortens the file. A simulated disk has none.
        if matches!(files.durability, Durability::Simulated(_)) {
            return Ok(false);
        }
        connection.busy_timeout(Duration::ZERO)?;
        let is_busy = connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
        connection.busy_timeout(BUSY_TIMEOUT).and(is_busy)
    });
    note_failure(files, writer.take_trouble());
    remain.unwrap_or(false)
}

fn shrink(connection: &Connection, wal_bytes: u64) -> Result<()> {
    let number = |pragma| connection.pragma_query_value(None, pragma, |row| row.get::<_, u64>(0));
    let step_pages = STEP_BYTES / number("page_size")?;
    let has_free_pages = || {
        Ok::<_, rusqlite::Error>(
            number("auto_vacuum")? > 0 && number("freelist_count")? >= step_pages,
        )
    };
    let empty_wal = || {
        connection
            .query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))
            .map(|is_busy: bool| !is_busy)
    };

    if wal_bytes >= STEP_BYTES || has_free_pages()? {
        while empty_wal()? && has_free_pages()? {
            // This moves the last pages of the file into its gaps.
            connection.pragma(None, "incremental_vacuum", step_pages, |_| Ok(()))?;
        }
    }
    Ok(())
}
