//! Opens and writes the file of a backup of hosts. The package `host` has its format.

use super::whole_file;
use driftless_host::BackupFile;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

/// Verifies the whole file.
pub(crate) fn open(path: &Path) -> io::Result<BackupFile> {
    BackupFile::verify(Box::new(BufReader::new(File::open(path)?)))
}

/// Lets `write` fill the file. Returns the new name of a file that was in the way.
pub(crate) fn write(
    path: &Path,
    write: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<Option<PathBuf>> {
    let supersedes = |new: &Path, old: &Path| {
        open(old).is_ok_and(|old| open(new).is_ok_and(|new| new.supersedes(&old)))
    };
    whole_file::write_backup(path, write, supersedes)
}
