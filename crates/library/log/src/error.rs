//! Errors of the log.

use driftless_raft::{Index, NodeId, Position};
use std::{fmt, io};

/// Why a data directory was not opened or created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The directory contains no log.
    #[error("the data directory contains no log")]
    NotFound,
    /// The directory contains a log already.
    #[error("the data directory already contains a log: open it instead")]
    Exists,
    /// The log belongs to another cluster.
    #[error(
        "the data directory belongs to cluster {found:x}, not {expected:x}: check the directory \
         and the cluster token"
    )]
    AnotherCluster {
        /// The requested cluster.
        expected: u64,
        /// The cluster of the log.
        found: u64,
    },
    /// The log belongs to another member of the cluster.
    #[error(
        "the data directory belongs to member {found}, not {expected}: check the directory and \
         the member's name"
    )]
    AnotherMember {
        /// The requested member.
        expected: NodeId,
        /// The member of the log.
        found: NodeId,
    },
    /// Another process uses the directory.
    #[error("the data directory is in use by another process: stop it, or choose another one")]
    Locked,
    /// A newer version of the program wrote `file`.
    #[error(
        "{file} has format {found}, but this version reads formats up to {known}: use a newer \
         version"
    )]
    NewerFormat {
        /// The file.
        file: String,
        /// The format of the file.
        found: u32,
        /// The newest format that this program can read.
        known: u32,
    },
    /// Durable data is damaged, so the member could break a promise.
    #[error(
        "the log is damaged: {0}; data that this member acknowledged is lost, so it must not \
         vote with this directory. Keep it, and check the path of a separate log; only if the other \
         members have a leader, let this one return with an empty directory (docs/operators/recovery.md; \
         for an application, `driftless app replace-disk`)"
    )]
    Damaged(Damage),
    /// A disk operation failed.
    #[error("disk error: {0}")]
    Io(#[from] io::Error),
    /// A restore into this directory has begun, and was not completed.
    #[error("a restore or an import into the data directory was interrupted: run it again")]
    RestoreInterrupted,
}

/// Damage to durable data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub file: String,
    /// The offset in bytes.
    pub offset: u64,
    /// A description of the damage.
    pub what: &'static str,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}: {}", self.file, self.offset, self.what)
    }
}

impl From<Damage> for OpenError {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

/// Why records were not appended.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AppendError {
    /// The disk is full. None of the records was written. Votes and terms usually still fit, and
    /// entries will fit once there is space again.
    #[error(
        "the disk is full: {needed} bytes are needed and {available} may be used; free space, or \
         compact"
    )]
    Full {
        /// Bytes that the records need.
        needed: u64,
        /// Bytes that are available for them.
        available: u64,
    },
    /// A record exceeds the maximum length. None of the records was written.
    #[error("a record of {bytes} bytes exceeds the limit")]
    TooLarge {
        /// The length of the record in bytes.
        bytes: usize,
    },
    /// A write or a sync failed earlier, so the log accepts no more records. Stop the member,
    /// and start it again when the disk works.
    #[error("the log accepts no records after a disk error")]
    Poisoned,
    /// A write or a sync failed now. The log accepts no more records.
    #[error("disk error ({0}): stop this member, check the disk, and start it again")]
    Io(#[source] io::Error),
}

/// Why entries could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The entries are covered by a snapshot and were removed.
    #[error("the entry was compacted: the log starts at {first}")]
    Compacted {
        /// The first index that is left in the log.
        first: Index,
    },
    /// The entries are not in the log.
    #[error("the log ends at {last}")]
    Beyond {
        /// The last index in the log.
        last: Index,
    },
    /// The payload of this entry is damaged.
    #[error("the payload of entry {position} is damaged")]
    Damaged {
        /// The entry.
        position: Position,
    },
    /// The record has been damaged since the log was opened.
    #[error("the log is damaged: {0}")]
    Unreadable(Damage),
    /// A read failed.
    #[error("disk error: {0}")]
    Io(#[from] io::Error),
}

/// Whether the error means that space is missing, after which the member continues, and not
/// that the device failed. Too many open files, in the process or the system, count as missing
/// space.
pub fn is_full(error: &io::Error) -> bool {
    // Windows has no such limit, and its error 23 is a failure of the device.
    const TOO_MANY_FILES: &[i32] = if cfg!(unix) { &[23, 24] } else { &[] };
    let is_out_of_files = error.raw_os_error().is_some_and(|code| TOO_MANY_FILES.contains(&code));
    is_out_of_files
        || matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
