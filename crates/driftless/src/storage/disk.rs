//! The real disk: files in a directory that is locked by one process.

use driftless_node::log::{Disk, DiskFile, OpenError};
use rustix::fs::{Advice, FlockOperation, fadvise, flock, fstatvfs};
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[cfg(test)]
mod tests;

pub(crate) const LOCK: &str = "lock";
/// The socket for `driftless app`. It stays if the process is killed.
pub(crate) const ADMIN_SOCKET: &str = "admin.sock";
/// Exists until a restore is complete.
pub(crate) const RESTORING: &str = "restoring";
/// Written by the log. A copy of a directory may lack the lock file, but has this file.
const IDENTITY: &str = "identity";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// Other users must not read the data.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// A data directory. It is locked as long as a clone of this value exists.
#[derive(Clone, Debug)]
pub struct RealDisk {
    directory: Arc<Directory>,
    /// `None` if the segments are in the directory itself.
    log: Option<Arc<LogFolder>>,
}

/// The folder with the segments. It is locked too, because a copy of the directory also names it.
#[derive(Debug)]
struct LogFolder {
    path: PathBuf,
    file: File,
    is_on_other_device: bool,
}

impl LogFolder {
    fn open(path: PathBuf, root: &File) -> Result<Self, OpenError> {
        let file = File::open(&path).map_err(|error| {
            let text = format!("cannot open {}, which has the log: {error}", path.display());
            io::Error::new(error.kind(), text)
        })?;
        lock_exclusively(&file)?;
        let is_on_other_device = file.metadata()?.dev() != root.metadata()?.dev();
        Ok(Self { path, file, is_on_other_device })
    }
}

impl Drop for LogFolder {
    fn drop(&mut self) {
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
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

    /// The file with the path of the segments, if the server keeps them in another folder.
    #[doc(hidden)]
    pub const LOG_FOLDER: &str = "log-folder";

    /// Locks the directory at `path`, and creates it if necessary. Returns
    /// [`OpenError::Locked`] if another process uses it.
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        let mut disk = Self::open_without_log(path)?;
        if let Some(folder) = Self::log_folder(disk.path())? {
            disk.log = Some(Arc::new(LogFolder::open(folder, &disk.directory.root)?));
        }
        Ok(disk)
    }

    /// The folder with the segments of the directory `files`, if they are stored outside that
    /// directory.
    #[doc(hidden)]
    pub fn log_folder(files: &Path) -> io::Result<Option<PathBuf>> {
        match fs::read(files.join(Self::LOG_FOLDER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            path => Ok(Some(OsString::from_vec(path?).into())),
        }
    }

    /// Whether the file with this name is, was or will be a segment.
    #[doc(hidden)]
    pub fn is_segment(name: &str) -> bool {
        name == "filling" || name.starts_with("segment-") || name.starts_with("free-")
    }

    /// Sufficient for reading the identity.
    pub(crate) fn open_without_log(path: &Path) -> Result<Self, OpenError> {
        let disk = Self::lock(&Self::locate(path))?;
        if disk.at(RESTORING).exists() { Err(OpenError::RestoreInterrupted) } else { Ok(disk) }
    }

    /// Opens the directory for a restore. [`RealDisk::open`] fails until the file `RESTORING` is
    /// removed.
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
        lock_exclusively(&lock)?;
        create_directory(&path.join(SNAPSHOTS))?;
        let (root, snapshots) = (File::open(path)?, File::open(path.join(SNAPSHOTS))?);
        let directory = Directory { path: path.to_owned(), lock, root, snapshots };
        Ok(Self { directory: Arc::new(directory), log: None })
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
        match &self.log {
            Some(log) if Self::is_segment(name) => log.path.join(name),
            _ => self.directory.path.join(name),
        }
    }
}

fn lock_exclusively(file: &File) -> Result<(), OpenError> {
    match flock(file, FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => Err(OpenError::Locked),
        other => Ok(other.map_err(io::Error::from)?),
    }
}

fn files_in(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            // The log's files all have valid text as names.
            names.extend(entry.file_name().into_string());
        }
    }
    Ok(names)
}

fn available_in(directory: &File) -> io::Result<u64> {
    let stats = fstatvfs(directory)?;
    Ok(stats.f_bavail.saturating_mul(stats.f_frsize))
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
        let mut names = files_in(&self.at(directory))?;
        if let Some(log) = self.log.as_ref().filter(|_| directory.is_empty()) {
            names.retain(|name| !Self::is_segment(name));
            names.extend(files_in(&log.path)?.into_iter().filter(|name| Self::is_segment(name)));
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
            "" => {
                self.log.iter().try_for_each(|log| log.file.sync_all())?;
                self.directory.root.sync_all()
            }
            SNAPSHOTS => self.directory.snapshots.sync_all(),
            other => File::open(self.at(other))?.sync_all(),
        }
    }

    fn available(&self) -> io::Result<u64> {
        available_in(self.log.as_ref().map_or(&self.directory.root, |log| &log.file))
    }

    fn available_for_snapshots(&self) -> Option<u64> {
        let is_apart = self.log.as_ref().is_some_and(|log| log.is_on_other_device);
        is_apart.then(|| available_in(&self.directory.root).unwrap_or(0))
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

    fn drop_cache(&self, offset: u64) {
        let _ = fadvise(&self.file, offset, None, Advice::DontNeed);
    }
}
