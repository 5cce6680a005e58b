//! Errors of the log.

use driftless_raft::{Index, NodeId, Position};
use std::{fmt, io};

/// Why a data directory was not opened or created.
#[derive(Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// The directory contains no log.
    NotFound,
    /// The directory contains a log already.
    Exists,
    /// The log belongs to another cluster.
    AnotherCluster {
        /// The requested cluster.
        expected: u64,
        /// The cluster of the log.
        found: u64,
    },
    /// The log belongs to another member of the cluster.
    AnotherMember {
        /// The requested member.
        expected: NodeId,
        /// The member of the log.
        found: NodeId,
    },
    /// Another process uses the directory.
    Locked,
    /// A newer version of the program wrote `file`.
    NewerFormat {
        /// The file.
        file: String,
        /// The format of the file.
        found: u32,
        /// The newest format that this program can read.
        known: u32,
    },
    /// Durable data is damaged, so the member could break a promise.
    Damaged(Damage),
    /// A disk operation failed.
    Io(io::Error),
    /// A restore into this directory has begun, and was not completed.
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

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFound => f.write_str("the data directory contains no log"),
            Self::RestoreInterrupted => f.write_str(
                "a restore or an import into the data directory was interrupted: run it again",
            ),
            Self::Exists => {
                f.write_str("the data directory already contains a log: open it instead")
            }
            Self::AnotherCluster { expected, found } => write!(
                f,
                "the data directory belongs to cluster {found:x}, not {expected:x}: \
                 check the directory and the cluster token"
            ),
            Self::AnotherMember { expected, found } => write!(
                f,
                "the data directory belongs to member {found}, not {expected}: \
                 check the directory and the member's name",
            ),
            Self::Locked => f.write_str(
                "the data directory is in use by another process: stop it, or choose another one",
            ),
            Self::NewerFormat { file, found, known } => write!(
                f,
                "{file} has format {found}, but this version reads formats up to {known}: use a \
                 newer version"
            ),
            Self::Damaged(damage) => write!(
                f,
                "the log is damaged: {damage}; data that this member acknowledged is lost, so it \
                 must not vote with this directory: let it return with an empty one \
                 (docs/operators/recovery.md)"
            ),
            Self::Io(error) => write!(f, "disk error: {error}"),
        }
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        if let Self::Io(error) = self { Some(error) } else { None }
    }
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<Damage> for OpenError {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

/// Why records were not appended.
#[derive(Debug)]
#[non_exhaustive]
pub enum AppendError {
    /// The disk is full. None of the records was written. Votes and terms still fit, and
    /// entries will fit once there is space again.
    Full {
        /// Bytes that the records need.
        needed: u64,
        /// Bytes that are available for them.
        available: u64,
    },
    /// A record exceeds the maximum length. None of the records was written.
    TooLarge {
        /// The length of the record in bytes.
        bytes: usize,
    },
    /// A write or a sync failed earlier, so the log accepts no more records. Stop the member,
    /// and start it again when the disk works.
    Poisoned,
    /// A write or a sync failed now. The log accepts no more records.
    Io(io::Error),
}

impl fmt::Display for AppendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full { needed, available } => write!(
                f,
                "the disk is full: {needed} bytes are needed and {available} may be used; \
                 free space, or compact"
            ),
            Self::TooLarge { bytes } => write!(f, "a record of {bytes} bytes exceeds the limit"),
            Self::Poisoned => f.write_str("the log accepts no records after a disk error"),
            Self::Io(error) => write!(
                f,
                "disk error ({error}): stop this member, check the disk, and start it again"
            ),
        }
    }
}

impl std::error::Error for AppendError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        if let Self::Io(error) = self { Some(error) } else { None }
    }
}

/// Why entries could not be read.
#[derive(Debug)]
#[non_exhaustive]
pub enum ReadError {
    /// The entries are covered by a snapshot and were removed.
    Compacted {
        /// The first index that is left in the log.
        first: Index,
    },
    /// The entries are not in the log.
    Beyond {
        /// The last index in the log.
        last: Index,
    },
    /// The payload of this entry is damaged.
    Damaged {
        /// The entry.
        position: Position,
    },
    /// The record has been damaged since the log was opened.
    Unreadable(Damage),
    /// A read failed.
    Io(io::Error),
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Compacted { first } => {
                write!(f, "the entry was compacted: the log starts at {first}")
            }
            Self::Beyond { last } => write!(f, "the log ends at {last}"),
            Self::Damaged { position } => write!(f, "the payload of entry {position} is damaged"),
            Self::Unreadable(damage) => write!(f, "the log is damaged: {damage}"),
            Self::Io(error) => write!(f, "disk error: {error}"),
        }
    }
}

impl std::error::Error for ReadError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        if let Self::Io(error) = self { Some(error) } else { None }
    }
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Whether the error means that space is missing, after which the member continues, and not
/// that the device failed. Too many open files, in the process or the system, count as missing
/// space.
pub fn is_full(error: &io::Error) -> bool {
    const TOO_MANY_FILES: [i32; 2] = [23, 24];
    let is_out_of_files = error.raw_os_error().is_some_and(|code| TOO_MANY_FILES.contains(&code));
    is_out_of_files
        || matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
