//! The disk space that a takeover needs, which is reserved while etcd can still start.

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The space that the log needs to accept writes: its first segment, and the space that it keeps free.
const LOG_BYTES: u64 = 128 << 20;

/// The bytes that are needed on each file system, with a folder there.
pub struct Room(Vec<(PathBuf, u64)>);

/// Disk space that is free again when this is dropped, or when the process ends.
pub struct Reserved {
    _files: Vec<File>,
}

impl Room {
    /// For a state in the folder `member`, and a log there or in `wal_dir`.
    pub fn new(member: &Path, wal_dir: Option<&Path>, state_bytes: u64) -> io::Result<Self> {
        let (log, device) = (wal_dir.unwrap_or(member), member.metadata()?.dev());
        Ok(Self(if log.metadata()?.dev() == device {
            vec![(member.to_owned(), state_bytes + LOG_BYTES), (log.to_owned(), 0)]
        } else {
            vec![(member.to_owned(), state_bytes), (log.to_owned(), LOG_BYTES)]
        }))
    }

    /// Fails unless the space is free now.
    pub fn check(&self) -> io::Result<()> {
        for (folder, bytes) in &self.0 {
            let disk = statvfs(folder)?;
            let free = disk.f_bavail.saturating_mul(disk.f_frsize);
            // A file system that reports no size has no known limit.
            if disk.f_blocks > 0 && free < *bytes {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    format!(
                        "the disk of {} has {} MiB free, and Driftless needs {} MiB beside etcd's \
                         files: free space there, or compact and defragment etcd",
                        folder.display(),
                        free >> 20,
                        bytes.div_ceil(1 << 20)
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Takes the space with files that have no name. This also shows that the folders can be written.
    pub fn reserve(&self) -> io::Result<Reserved> {
        self.check()?;
        let reserve = |(folder, bytes): &(PathBuf, u64)| {
            let file = tempfile::tempfile_in(folder)?;
            match fallocate(&file, FallocateFlags::empty(), 0, (*bytes).max(1)) {
                // Some file systems, such as ZFS, cannot reserve space.
                Ok(()) | Err(Errno::NOTSUP | Errno::NOSYS | Errno::INVAL) => Ok(file),
                Err(error) => Err(error.into()),
            }
        };
        Ok(Reserved { _files: self.0.iter().map(reserve).collect::<io::Result<_>>()? })
    }
}
