//! Databases that arrive from elsewhere: the copy of another member, an export, or a database from before the cluster.

use crate::catalogue::texts;
use crate::error::Result;
use crate::files::{Files, remove, with_suffix};
use crate::math;
use crate::program::Program;
use crate::reset::tables_with_largest_row_id;
use crate::schema::{self, CREATE_OWN_TABLES};
use crate::trouble::Trouble;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rusqlite::{Connection, OpenFlags};
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::Path;

const MAGIC: &[u8; 16] = b"SQLite format 3\0";
/// The file is synced after this many bytes. One large sync would delay those of the log.
const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// Checks a database from before the cluster, and changes nothing in its directory.
pub(crate) fn check_existing(file: &Path, program: Program) -> Result<()> {
    let file = file.canonicalize()?;
    for journal in ["-wal", "-journal"].map(|suffix| with_suffix(&file, suffix)) {
        if journal.metadata().is_ok_and(|journal| journal.len() > 0) {
            return Err(format!(
                "some of its changes may be in {}: stop the program that uses it, make a copy with \
                 `sqlite3 FILE '.backup COPY'`, and start from that copy",
                journal.display()
            )
            .into());
        }
    }

    let uri = format!(
        "file:{}?immutable=1",
        percent_encode(file.as_os_str().as_encoded_bytes(), NON_ALPHANUMERIC)
    );
    let connection = Connection::open_with_flags(
        uri,
        OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI,
    )?;
    math::add(&connection)?;
    math::check_indexes(&connection)?;
    // The full check also reads the indexes, which may need a collation or a function of another program.
    let findings = match texts(&connection, "PRAGMA integrity_check(1000)") {
        Err(error) if Trouble::of(&error).is_none() => texts(&connection, "PRAGMA quick_check(1)"),
        findings => findings,
    };
    // SQLite itself corrects the last bits of a number that another version has put into an index.
    let is_problem =
        |finding: &String| finding != "ok" && !finding.contains("imprecise floating-point");
    let problem = findings.map(|findings| findings.into_iter().find(is_problem));
    if let Some(problem) = problem.unwrap_or_else(|error| Some(error.to_string())) {
        return Err(format!("it is damaged or incomplete ({problem}): use another copy").into());
    }
    if let Some(why) = schema::broken_reference(&connection, None)? {
        return Err(format!(
            "its rows do not fit together ({why}): find them with `PRAGMA foreign_key_check`"
        )
        .into());
    }
    if let Some(table) = tables_with_largest_row_id(&connection)?.pop() {
        let why =
            "so each member would choose other IDs for further rows: change the ID of that row";
        return Err(format!("its table {table} has the largest possible row ID, {why}").into());
    }
    check_schema(&connection, program)
}

/// A database without a history of migrations must have the newest schema of this program.
fn check_schema(connection: &Connection, program: Program) -> Result<()> {
    if schema::has_own_tables(connection)? {
        return Ok(schema::version_of(&schema::history(connection)?, program.schema).map(drop)?);
    }
    let (needed, found) =
        (schema::rehearse(program)?.own(schema::parts)?, schema::parts(connection)?);
    // In this order, a table comes before its columns.
    match needed.difference(&found).last() {
        Some(part) => {
            Err(format!("it lacks the {part}, which `SCHEMA` creates: give both the same schema")
                .into())
        }
        None => Ok(()),
    }
}

/// Stores `snapshot` durably beside the database, with an empty value in the library's row `emptied`.
pub(crate) fn receive(
    files: &Files,
    snapshot: &mut dyn Read,
    emptied: &[u8],
    program: Program,
) -> Result<()> {
    let received = store(files, snapshot).and_then(|file| {
        adopt(&files.received(), emptied, program)?;
        if files.is_real() {
            file.sync_all()?;
        }
        Ok(())
    });
    // On a full disk, the partial file would take up space that the log needs.
    received.inspect_err(|_| drop(remove(&files.received())))
}

fn store(files: &Files, snapshot: &mut dyn Read) -> Result<File> {
    let mut start = Vec::new();
    snapshot.take(MAGIC.len() as u64).read_to_end(&mut start)?;
    if start != MAGIC {
        return Err("it is not an SQLite database: run the program that wrote it".into());
    }

    let file = File::create(files.received())?;
    let mut out = BufWriter::with_capacity(256 << 10, &file);
    out.write_all(&start)?;
    while io::copy(&mut snapshot.take(SYNC_EVERY_BYTES), &mut out)? == SYNC_EVERY_BYTES {
        if files.is_real() {
            file.sync_data()?;
        }
    }
    out.flush()?;
    drop(out);
    Ok(file)
}

/// After a crash, the file is received again, so it needs no journal.
fn adopt(file: &Path, emptied: &[u8], program: Program) -> Result<()> {
    let connection = Connection::open(file)?;
    connection.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = OFF; BEGIN")?;
    check_schema(&connection, program)?;
    if !schema::has_own_tables(&connection)? {
        connection.execute_batch(CREATE_OWN_TABLES)?;
        for (version, text) in (0..).zip(program.schema) {
            schema::record_migration(&connection, version, text)?;
        }
    }
    connection.execute("REPLACE INTO _driftless VALUES (?, x'')", [emptied])?;
    Ok(connection.execute_batch("COMMIT")?)
}
