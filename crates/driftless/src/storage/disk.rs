//! The real disk: files in a directory that is locked by one process.

use crate::system::{self, Directory, FileExt, Lock, private_file};
use driftless_node::log::error::is_full;
use driftless_node::log::{Disk, DiskFile, OpenError};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[cfg(test)]
mod tests;

pub(crate) const LOCK: &str = "lock";
/// The socket for `driftless app`. It stays if the process is killed.
pub(crate) const ADMIN_SOCKET: &str = "admin.sock";
/// Has the path of the file from which a new directory starts.
pub(crate) const START_FROM: &str = "start-from";
/// Begins the name of the mark with which a start has chosen its way into the cluster.
pub(crate) const INTENT_PREFIX: &str = "intends-to-";
/// Exists until a restore is complete.
pub(crate) const RESTORING: &str = "restoring";
/// Written by the log. A copy of a directory may lack the lock file, but has this file.
const IDENTITY: &str = "identity";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// The folder that a state machine may use.
pub(crate) const STATE: &str = "state";

/// A data directory. It is locked as long as a clone of this value exists.
#[derive(Clone, Debug)]
pub struct RealDisk {
    directory: Arc<LockedDirectory>,
    /// `None` if the segments are in the directory itself.
    log: Option<Arc<LogFolder>>,
}

/// The folder with the segments. It is locked too, because a copy of the directory also names it.
#[derive(Debug)]
struct LogFolder {
    path: PathBuf,
    directory: Directory,
    is_on_other_device: bool,
    _lock: Lock,
}

impl LogFolder {
    fn open(path: PathBuf, root: &Directory) -> Result<Self, OpenError> {
        let directory = Directory::open(&path).map_err(|error| {
            let text = format!("cannot open {}, which has the log: {error}", path.display());
            io::Error::new(error.kind(), text)
        })?;
        let lock = directory.lock()?;
        let is_on_other_device = !directory.is_on_device_of(root)?;
        Ok(Self { path, directory, is_on_other_device, _lock: lock })
    }
}

#[derive(Debug)]
struct LockedDirectory {
    path: PathBuf,
    /// The directory and its subdirectory for snapshots. They are kept open, so that they can
    /// be synced even if the process has reached its limit of open files.
    root: Directory,
    snapshots: Directory,
    _lock: Lock,
}

/// A file in a data directory.
#[derive(Debug)]
pub struct RealFile {
    file: File,
}

impl RealDisk {
    /// Where the server keeps these files in its data directory.
    pub const SERVER_FILES: &str = "member/driftless";

    /// The file with the path of the segments, if the server keeps them in another folder.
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
    pub fn log_folder(files: &Path) -> io::Result<Option<PathBuf>> {
        match fs::read(files.join(Self::LOG_FOLDER)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            path => Ok(Some(system::path_from_bytes(path?))),
        }
    }

    /// Whether the file with this name is, was or will be a segment.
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
        private_file().create(true).truncate(false).open(disk.at(RESTORING))?;
        disk.sync_directory("")?;
        Ok(disk)
    }

    /// The directory with the files: `path`, or a folder in it if it is a server's data directory.
    pub fn locate(path: &Path) -> PathBuf {
        Some(path.join(Self::SERVER_FILES)).filter(|files| files.is_dir()).unwrap_or(path.into())
    }

    fn lock(path: &Path) -> Result<Self, OpenError> {
        create_directory(path)?;
        let (lock, snapshots) = (path.join(LOCK), path.join(SNAPSHOTS));
        let lock = Lock::of_file(&lock).map_err(|error| match error {
            OpenError::Io(error) => naming(&lock)(error).into(),
            error => error,
        })?;
        create_directory(&snapshots).map_err(naming(&snapshots))?;
        let root = Directory::open(path).map_err(naming(path))?;
        let snapshots = Directory::open(&snapshots).map_err(naming(&snapshots))?;
        let directory = LockedDirectory { path: path.to_owned(), root, snapshots, _lock: lock };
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

/// Adds the path to an error. Those that the log waits out keep the code of the system.
fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| {
        if is_full(&error) {
            error
        } else {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        }
    }
}

fn files_in(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(naming(directory))? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            // The log's files all have valid text as names.
            names.extend(entry.file_name().into_string());
        }
    }
    Ok(names)
}

/// Creates a directory durably: its parent directories are synced.
pub fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    };
    create_directory(parent)?;
    match system::create_private_directory(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        other => other?,
    }
    Directory::open(parent).and_then(|parent| parent.sync()).map_err(|error| {
        // Otherwise the next start would take the directory for durable.
        let _ = fs::remove_dir(path);
        io::Error::new(error.kind(), format!("cannot sync {}: {error}", parent.display()))
    })
}

impl Disk for RealDisk {
    type File = RealFile;

    fn open(&self, name: &str) -> io::Result<RealFile> {
        let path = self.at(name);
        Ok(RealFile { file: private_file().open(&path).map_err(naming(&path))? })
    }

    fn create(&self, name: &str) -> io::Result<RealFile> {
        let path = self.at(name);
        Ok(RealFile { file: private_file().create_new(true).open(&path).map_err(naming(&path))? })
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
                self.log.iter().try_for_each(|log| log.directory.sync())?;
                self.directory.root.sync()
            }
            SNAPSHOTS => self.directory.snapshots.sync(),
            other => Directory::open(&self.at(other))?.sync(),
        }
    }

    fn available(&self) -> io::Result<u64> {
        self.log.as_ref().map_or(&self.directory.root, |log| &log.directory).available_bytes()
    }

    fn available_for_snapshots(&self) -> Option<u64> {
        let is_apart = self.log.as_ref().is_some_and(|log| log.is_on_other_device);
        is_apart.then(|| self.directory.root.available_bytes().unwrap_or(0))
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
        system::drop_cache(&self.file, offset);
    }
}
