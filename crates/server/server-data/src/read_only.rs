//! Checks the log in a data directory without changing it, while the member is stopped.

use crate::value_file;
use driftless::internal::RealDisk;
use driftless::raft::Membership;
use driftless_kv::Store;
use driftless_node::SnapshotPort;
use driftless_node::codec::BootstrapId;
use driftless_node::log::{
    Disk, DiskFile, Identity, Log, OpenError, Recovered, SnapshotReader, SnapshotStore,
    VerifyReport, verify,
};
use rustix::fs::{FlockOperation, flock};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why a data directory cannot be checked.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// It cannot be read.
    #[error("cannot read {path}: {1}", path = .0.display())]
    Io(PathBuf, io::Error),
    /// The folder of its log cannot be read.
    #[error("cannot read {path}: {1}. If the log has moved, use --wal-dir", path = .0.display())]
    LogMissing(PathBuf, io::Error),
    /// It is a file.
    #[error("{} is not a directory: specify the data directory of a member", .0.display())]
    NotADirectory(PathBuf),
    /// A restore into it was interrupted.
    #[error("{}: {}", .0.display(), OpenError::RestoreInterrupted)]
    RestoreInterrupted(PathBuf),
    /// The member runs.
    #[error(
        "{path} cannot be locked ({1}): the member seems to be running. Stop it first: a directory \
         cannot be verified while it changes.",
        path = .0.display()
    )]
    Locked(PathBuf, io::Error),
}

/// The content of a data directory, and any damage. `wal_dir` replaces the `--wal-dir` that the directory has recorded.
pub fn verify_log(directory: &Path, wal_dir: Option<&Path>) -> Result<VerifyReport, VerifyError> {
    let disk = ReadOnly::open(directory, wal_dir)?;
    let mut report = verify(&disk);
    if report.is_whole() {
        report
            .problems
            .extend(report.groups.iter().find_map(|group| problem_of_values(&disk, group)));
    }
    Ok(report)
}

/// Reads all values that the checkpoint of a server refers to. It needs memory for the keys.
fn problem_of_values(disk: &ReadOnly, group: &Recovered) -> Option<String> {
    let (snapshots, meta) = (SnapshotStore::opened(disk.clone()), group.snapshot.as_ref()?);
    snapshots.read(group.group, meta.last).ok().filter(SnapshotReader::is_checkpoint)?;

    let mut store = Store::new();
    store.keep_values_in(value_file::to_verify(&disk.directory), 0);
    let loaded = SnapshotPort::new(snapshots, group.group).load(meta, &mut store);
    loaded.err().map(|failure| failure.to_string())
}

/// Why the segments in `folder` cannot be opened as the log of the locked directory `files`.
pub(crate) fn problem_of_log_in(files: &Path, folder: &Path) -> Option<String> {
    let disk = ReadOnly { directory: files.to_owned(), log: folder.to_owned(), _lock: None };
    let VerifyReport { end, problems, .. } = verify(&disk);
    // The advice after the cause is for a log that is lost.
    let cause = problems.first()?.split(';').next()?;
    end.is_none().then(|| cause.to_owned())
}

/// The cluster of the node with these files, unless its identity is missing or damaged.
pub(crate) fn cluster_of(files: &Path) -> Option<u64> {
    let disk = ReadOnly { directory: files.to_owned(), log: files.to_owned(), _lock: None };
    Some(Log::owner(&disk).ok()??.cluster_id)
}

/// The identity of the node with these files, unless it is missing or damaged.
pub(crate) fn identity_of(files: &Path) -> Option<Identity> {
    let disk = ReadOnly { directory: files.to_owned(), log: files.to_owned(), _lock: None };
    Log::identity(&disk).ok()
}

/// Whether the node with these files was the only member when its cluster was bootstrapped or recovered.
pub(crate) fn has_founded_alone(files: &Path) -> bool {
    identity_of(files).is_some_and(|Identity { node_id, cluster, .. }| {
        cluster.founding.is_complete()
            && !cluster.founding.differs_from(BootstrapId::by(&Membership::of([node_id])))
    })
}

/// A data directory that is only read.
#[derive(Clone)]
struct ReadOnly {
    directory: PathBuf,
    /// The folder with the segments.
    log: PathBuf,
    /// Prevents the member from starting meanwhile.
    _lock: Option<Arc<File>>,
}

impl ReadOnly {
    fn open(root: &Path, wal_dir: Option<&Path>) -> Result<Self, VerifyError> {
        if !root.metadata().map_err(|error| VerifyError::Io(root.to_owned(), error))?.is_dir() {
            return Err(VerifyError::NotADirectory(root.to_owned()));
        }
        let directory = RealDisk::locate(root);
        if directory.join("restoring").exists() {
            return Err(VerifyError::RestoreInterrupted(root.to_owned()));
        }
        let lock = File::open(directory.join("lock")).ok();
        if let Some(lock) = &lock {
            flock(lock, FlockOperation::NonBlockingLockShared)
                .map_err(|error| VerifyError::Locked(root.to_owned(), error.into()))?;
        }
        let log = RealDisk::log_folder(&directory);
        let log = log.map_err(|error| VerifyError::Io(root.to_owned(), error))?;
        let moved = log.as_ref().and_then(|recorded| Some(wal_dir?.join(recorded.file_name()?)));
        let log = moved.or(log).unwrap_or_else(|| directory.clone());
        log.metadata().map_err(|error| VerifyError::LogMissing(log.clone(), error))?;
        Ok(Self { directory, log, _lock: lock.map(Arc::new) })
    }
}

fn files_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        // Other programs' files may have names that are not valid text.
        if let (true, Ok(name)) = (entry.file_type()?.is_file(), entry.file_name().into_string()) {
            names.push(name);
        }
    }
    Ok(names)
}

fn refused<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "the directory is only read"))
}

impl Disk for ReadOnly {
    type File = ReadOnlyFile;

    fn open(&self, name: &str) -> io::Result<ReadOnlyFile> {
        let folder = if RealDisk::is_segment(name) { &self.log } else { &self.directory };
        File::open(folder.join(name)).map(ReadOnlyFile)
    }

    fn create(&self, _name: &str) -> io::Result<ReadOnlyFile> {
        refused()
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let mut names = files_in(&self.directory.join(directory))?;
        if directory.is_empty() {
            names.retain(|name| !RealDisk::is_segment(name));
            names.extend(files_in(&self.log)?.into_iter().filter(|it| RealDisk::is_segment(it)));
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        refused()
    }

    /// The files are synced before they are read. This does not change them.
    fn sync_directory(&self, directory: &str) -> io::Result<()> {
        File::open(self.directory.join(directory))?.sync_all()
    }

    fn available(&self) -> io::Result<u64> {
        Ok(0)
    }
}

struct ReadOnlyFile(File);

impl DiskFile for ReadOnlyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&mut self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        refused()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&mut self, _len: u64) -> io::Result<()> {
        refused()
    }
}
