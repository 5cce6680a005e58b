//! The errors that end a transaction or a read. Only those that all members have may become a reply.

use crate::catalogue::texts;
use driftless_typed::is_interrupted;
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use rusqlite::{Connection, Error, OpenFlags, Result, ffi};
use std::fmt;
use std::time::Instant;

/// A read looks for its interrupt after this many instructions of SQLite.
pub(crate) const INSTRUCTIONS_PER_LOOK: i32 = 1000;
/// After a check has found the indexes intact, they are trusted for this many times its duration. Otherwise, a caller
/// who repeats a failing request would use up the member's time.
const TRUST_FACTOR: u32 = 20;

/// The virtual tables whose check fails only for damage. That of FTS4 also depends on an external content and on compression.
const CHECK_EACH_INDEX: &str = "
    SELECT format('PRAGMA quick_check(%Q)', name)
    FROM (SELECT name, replace(sql, ' ', '') AS text FROM sqlite_schema WHERE sql LIKE 'CREATE VIRTUAL%')
    WHERE NOT (text LIKE '%fts4%' AND (text LIKE '%content=%' OR text LIKE '%compress=%'))";

/// Why the transaction or the read cannot continue.
#[derive(Clone, Debug)]
pub(crate) enum Trouble {
    Data(DataError),
    Unclear(UnclearError),
    Machine(MachineFailure),
}

/// The command and the rows have caused this error, so all members have it. The command fails with this message, even if
/// the application has ignored the error.
#[derive(Clone, Debug)]
pub(crate) struct DataError(pub(crate) String);

/// SQLite has one code for an error of the data and for a failure of the machine.
#[derive(Clone, Debug)]
pub(crate) enum UnclearError {
    /// An `AUTOINCREMENT` column has no further number, or a disk is full.
    Full,
    /// A full-text index or an R-tree does not fit the rows of the application, or it is damaged.
    VirtualTable(String),
}

/// Other members may not have this error, so it never becomes a reply.
#[derive(Clone, Debug)]
pub(crate) enum MachineFailure {
    /// The program expects a schema that the members have not agreed on yet.
    OldSchema(String),
    Damage(String),
    /// An ordinary index does not fit its table. The database from which the cluster has started may have had that too.
    WrongIndex(String),
    Other(String),
}

impl Trouble {
    /// `None` if only the statement has failed, as it does on all members.
    pub(crate) fn of(error: &Error) -> Option<Self> {
        let (Error::SqliteFailure(code, _) | Error::SqlInputError { error: code, .. }) = error
        else {
            return None;
        };
        let code = code.extended_code.get();
        let failure = match code & 0xff {
            ffi::SQLITE_ERROR
            | ffi::SQLITE_CONSTRAINT
            | ffi::SQLITE_MISMATCH
            | ffi::SQLITE_TOOBIG
            | ffi::SQLITE_RANGE
            | ffi::SQLITE_AUTH
            | ffi::SQLITE_MISUSE
            // A statement has written an R-tree that it also reads.
            | ffi::SQLITE_LOCKED
            // Only reads are interrupted, and their result is dropped.
            | ffi::SQLITE_INTERRUPT => return None,
            ffi::SQLITE_FULL => return Some(Self::Unclear(UnclearError::Full)),
            _ if code == ffi::SQLITE_CORRUPT_VTAB => {
                return Some(Self::Unclear(UnclearError::VirtualTable(error.to_string())));
            }
            _ if code == ffi::SQLITE_CORRUPT_INDEX => MachineFailure::WrongIndex,
            ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => MachineFailure::Damage,
            _ => MachineFailure::Other,
        };
        Some(Self::Machine(failure(error.to_string())))
    }

    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Machine(MachineFailure::Damage(_)))
    }
}

impl DataError {
    pub(crate) fn of_sequence() -> Self {
        Self(
            "an AUTOINCREMENT column has used its largest number: lower it in sqlite_sequence; or a full-text \
             index has too many segments: run its command 'optimize'"
                .into(),
        )
    }

    pub(crate) fn of_index(why: &str) -> Self {
        Self(format!(
            "a full-text index does not fit its rows: run its command 'rebuild', and check the triggers that update it \
             (SQLite says: {why})"
        ))
    }
}

/// Finds out whether the virtual tables are damaged in themselves, which no statement can cause.
#[derive(Default)]
pub(crate) struct IndexCheck {
    trusted_until: Option<Instant>,
}

impl IndexCheck {
    /// Describes the first damage in the committed state of the database `file`.
    pub(crate) fn find_damage(&mut self, file: &str) -> Result<Option<String>> {
        let began = Instant::now();
        if self.trusted_until.is_some_and(|until| began < until) {
            return Ok(None);
        }

        // FTS5 checks against the structure that its connection remembers, which may be outdated.
        let connection = &mut Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        connection.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
        connection.progress_handler(INSTRUCTIONS_PER_LOOK, Some(is_interrupted))?;
        for check in texts(connection, CHECK_EACH_INDEX)? {
            match texts(connection, &check) {
                Ok(findings) if findings == ["ok"] => {}
                Ok(findings) if findings.iter().any(|it| it.starts_with("unable to")) => {
                    return Err(Error::SqliteFailure(
                        ffi::Error::new(ffi::SQLITE_IOERR),
                        Some(findings.concat()),
                    ));
                }
                Ok(findings) => return Ok(Some(findings.join("; "))),
                Err(error) => match Trouble::of(&error) {
                    // This program lacks the module of that table, so no statement has used it.
                    None if !is_interrupted() => {}
                    Some(Trouble::Unclear(UnclearError::VirtualTable(why))) => {
                        return Ok(Some(why));
                    }
                    _ => return Err(error),
                },
            }
        }
        self.trusted_until = Some(Instant::now() + TRUST_FACTOR * began.elapsed());
        Ok(None)
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Data(DataError(why)) => f.write_str(why),
            Self::Unclear(UnclearError::Full) => f.write_str(
                "the disk of the database, or that of its temporary files, is full: free space, and restart the member",
            ),
            Self::Unclear(UnclearError::VirtualTable(why)) => {
                write!(f, "a virtual table fails ({why}): stop the member, and move its folder `state` away")
            }
            Self::Machine(failure) => failure.fmt(f),
        }
    }
}

impl fmt::Display for MachineFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OldSchema(why) => write!(
                f,
                "a statement does not fit the schema of an earlier version ({why}): let `apply` choose its \
                 statements by `sql.version()`, and restart the member"
            ),
            Self::Damage(why) => write!(
                f,
                "the database is damaged ({why}): restart the member, which then sets it aside and gets the data \
                 from the others"
            ),
            Self::WrongIndex(why) => write!(
                f,
                "an index does not fit its table ({why}). If only this member reports this, stop it, and move its \
                 folder `state` away. Otherwise, run REINDEX on a copy of the database, and restore that copy"
            ),
            Self::Other(why) => {
                write!(f, "the database fails ({why}): check the disk, and restart the member")
            }
        }
    }
}
