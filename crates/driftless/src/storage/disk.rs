//! The real disk: files in a directory that is locked by one process.

use driftless_node::log::{Disk, DiskFile, OpenError};
use rustix::fs::{FlockOperation, flock, fstatvfs};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[cfg(test)]
#[path = "disk_tests.rs"]
mod tests;

pub(crate) const LOCK: &str = "lock";
/// Exists until a restore is complete.
pub(crate) const RESTORING: &str = "restoring";
/// Written by the log. A copy of a directory may lack the lock file, but has this one.
const IDENTITY: &str = "identity";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// Other users must not read the data.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// A data directory. It is locked as long as a clone of this value exists.
#[derive(Clone, Debug)]
pub struct RealDisk {
    directory: Arc<Directory>,
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    /// The kernel releases the lock when the process ends, even if it is killed.
    lock: File,
    /// The directory and its subdirectory for snapshots. They are kept open, so that they can
    /// be synced even if the process has reached its limit of open files.
    root: File,
    snapshots: File,
}

impl Drop for Directory {
    /// Closing is not enough: while another thread starts a program, the child process has a copy
    /// of every open file, which would keep the lock.
    fn drop(&mut self) {
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

/// A file in a data directory.
#[derive(Debug)]
pub struct RealFile {
    file: File,
}

impl RealDisk {
    /// Where the server keeps these files in its data directory.
    #[doc(hidden)]
    pub const SERVER_FILES: &str = "member/driftless";

    /// Locks the directory at `path`, and creates it if necessary. Returns
    /// [`OpenError::Locked`] if another process uses it.
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        let disk = Self::lock(&Self::locate(path))?;
        if disk.at(RESTORING).exists() { Err(OpenError::RestoreInterrupted) } else { Ok(disk) }
    }

    /// The same for a restore. [`RealDisk::open`] fails until the file `RESTORING` is removed.
    pub(crate) fn open_to_restore(path: &Path) -> Result<Self, OpenError> {
        let disk = Self::lock(path)?;
        file_options().create(true).truncate(false).open(disk.at(RESTORING))?;
        disk.sync_directory("")?;
        Ok(disk)
    }

    /// The directory with the files: `path`, or a folder in it if it is a server's data directory.
    #[doc(hidden)]
    pub fn locate(path: &Path) -> PathBuf {
        Some(path.join(Self::SERVER_FILES)).filter(|files| files.is_dir()).unwrap_or(path.into())
    }

    fn lock(path: &Path) -> Result<Self, OpenError> {
        create_directory(path)?;
        let lock_path = path.join(LOCK);
        let lock = file_options().create(true).truncate(false).open(lock_path)?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(OpenError::Locked),
            other => other.map_err(io::Error::from)?,
        }
        create_directory(&path.join(SNAPSHOTS))?;
        let (root, snapshots) = (File::open(path)?, File::open(path.join(SNAPSHOTS))?);
        let directory = Directory { path: path.to_owned(), lock, root, snapshots };
        Ok(Self { directory: Arc::new(directory) })
    }

    /// Whether the directory at `path` has been used by a member. Opening any other directory
    /// would add a member's files to it.
    pub fn is_at(path: &Path) -> bool {
        let path = Self::locate(path);
        [LOCK, IDENTITY].iter().any(|name| path.join(name).exists())
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.directory.path
    }

    fn at(&self, name: &str) -> PathBuf {
        self.directory.path.join(name)
    }
}

fn file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(FILE_MODE);
    options
}

/// Creates a directory durably: its parent directories are synced.
fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    };
    create_directory(parent)?;
    match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => other?,
    }
    File::open(parent)?.sync_all()
}

impl Disk for RealDisk {
    type File = RealFile;

    fn open(&self, name: &str) -> io::Result<RealFile> {
        Ok(RealFile { file: file_options().open(self.at(name))? })
    }

    fn create(&self, name: &str) -> io::Result<RealFile> {
        Ok(RealFile { file: file_options().create_new(true).open(self.at(name))? })
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.at(directory))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                // The log's files all have valid text as names.
                names.extend(entry.file_name().into_string());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.at(from), self.at(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.at(name))
    }

    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        match directory {
            "" => self.directory.root.sync_all(),
            SNAPSHOTS => self.directory.snapshots.sync_all(),
            other => File::open(self.at(other))?.sync_all(),
        }
    }

    fn available(&self) -> io::Result<u64> {
        let stats = fstatvfs(&self.directory.root)?;
        Ok(stats.f_bavail.saturating_mul(stats.f_frsize))
    }
}

impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
}
