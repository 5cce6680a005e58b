//! Items for our other crates. They may change in any version.

use crate::bbolt::{Database, Entry, ReadAt};
use crate::schema::{RevisionKey, SchemaError};
use crate::wal::{HardState, LogEntry};
use std::io;
use std::path::Path;

pub use crate::wal::requests::{Digest, TRANSLATED_END, digests};

/// Appends entries and a state to the log in `directory`, durably. etcd must not run.
pub fn append_to_log(directory: &Path, entries: &[LogEntry], state: HardState) -> io::Result<()> {
    crate::wal::writer::append(directory, entries, state)
}

/// The IDs of the members that etcd has removed.
pub fn removed_members(database: &Database<impl ReadAt>) -> Result<Vec<u64>, SchemaError> {
    crate::schema::removed_members(database)
}

/// See `schema::versions_with_offsets`.
pub fn versions_with_offsets<S: ReadAt>(
    database: &Database<S>,
) -> Result<impl Iterator<Item = Result<(RevisionKey, Entry, u64), SchemaError>>, SchemaError> {
    crate::schema::versions_with_offsets(database)
}
