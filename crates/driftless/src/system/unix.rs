//! Files, directories and locks on Linux and macOS.
//!
//! All syncs are those of the standard library. On macOS, it uses `F_FULLFSYNC`, because `fsync`
//! leaves the data in the cache of the drive there.

use driftless_node::log::OpenError;
use rustix::fs::{FlockOperation, flock, fstatvfs};
use rustix::process::{Resource, getrlimit};
use socket2::{Socket, TcpKeepalive};
use std::ffi::OsString;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use tokio::signal::ctrl_c;
use tokio::signal::unix::{SignalKind, signal};

/// The free space of a file system without a size. Sums with it do not overflow.
const UNLIMITED_BYTES: u64 = 1 << 60;

pub(crate) use std::os::unix::fs::FileExt;

/// Options for reading and writing a file. Other users cannot read a file that they create.
pub(crate) fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

/// Creates a directory that other users cannot read.
pub(crate) fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// The path that a file has recorded as these bytes.
pub(crate) fn path_from_bytes(bytes: Vec<u8>) -> PathBuf {
    OsString::from_vec(bytes).into()
}

/// How many files this process may have open.
pub(crate) fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Allows binding a port that still has connections in the state TIME_WAIT. With `is_shared`, other
/// sockets may listen on the port too.
pub(crate) fn reuse_port(socket: &Socket, is_shared: bool) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    if is_shared {
        socket.set_reuse_port(true)?;
    }
    Ok(())
}

/// Closes an idle connection after this number of unanswered probes.
pub(crate) fn keep_alive(socket: &Socket, times: TcpKeepalive, probes: u32) -> io::Result<()> {
    socket.set_tcp_keepalive(&times.with_retries(probes))
}

/// An open directory.
#[derive(Debug)]
pub(crate) struct Directory(File);

impl Directory {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        File::open(path).map(Self)
    }

    /// Makes creations, renames and removals in the directory durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    /// The free space of its file system.
    pub(crate) fn available_bytes(&self) -> io::Result<u64> {
        let stats = fstatvfs(&self.0)?;
        // A tmpfs without a limit reports no size, and so do some FUSE file systems.
        Ok(if stats.f_blocks == 0 {
            UNLIMITED_BYTES
        } else {
            stats.f_bavail.saturating_mul(stats.f_frsize)
        })
    }

    pub(crate) fn is_on_device_of(&self, other: &Self) -> io::Result<bool> {
        Ok(self.0.metadata()?.dev() == other.0.metadata()?.dev())
    }

    /// Locks the directory itself.
    pub(crate) fn lock(&self) -> Result<Lock, OpenError> {
        Lock::new(self.0.try_clone()?)
    }
}

/// An exclusive lock. The kernel releases it when the process ends, even if it is killed.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Lock {
    /// Locks the file at `path`, and creates it if necessary.
    pub(crate) fn of_file(path: &Path) -> Result<Self, OpenError> {
        Self::new(private_file().create(true).truncate(false).open(path)?)
    }

    fn new(file: File) -> Result<Self, OpenError> {
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Self(file)),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(OpenError::Locked),
            Err(error) => Err(io::Error::from(error).into()),
        }
    }
}

impl Drop for Lock {
    /// Closing is not enough: while another thread starts a program, the child process has a copy
    /// of every open file, which would keep the lock.
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// Waits for SIGTERM or SIGINT. From the first poll on, these signals do not end the process.
pub(crate) async fn stop_signal() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        interrupted = ctrl_c() => interrupted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::disk::RealDisk;
    use driftless_node::log::Disk;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_lock_is_released_although_a_child_process_has_a_copy_of_its_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let lock = Lock::of_file(&path).unwrap();
        let _copy = lock.0.try_clone().unwrap();
        drop(lock);
        Lock::of_file(&path).unwrap();
    }

    #[test]
    fn other_users_cannot_read_a_data_directory() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("member");
        RealDisk::open(&path).unwrap().create("identity").unwrap();
        let mode = |name| path.join(name).metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(["", "snapshots", "lock", "identity"].map(mode), [0o700, 0o700, 0o600, 0o600]);
    }
}
