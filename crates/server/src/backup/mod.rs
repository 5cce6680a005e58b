//! Backups in etcd's format, and moving between etcd and Driftless.
//!
//! `snapshot_stream.rs` writes the snapshots that `Maintenance.Snapshot` sends. [`Backup`] is the
//! content of a snapshot file, of the data directory of a stopped etcd, or of a moment in a
//! [continuous backup](continuous). [`Backup::create_member`] creates the data directory of a member
//! that starts with this content. `database.rs` reads a database, `loader.rs` builds the store from it,
//! and `replay.rs` applies etcd's log. `auth.rs` converts users and roles, and `supplement.rs` has the
//! state for which etcd's format has no place.

mod auth;
pub mod continuous;
mod create;
mod database;
mod load;
mod loader;
mod replay;
mod replay_members;
mod snapshot_stream;
mod supplement;
#[cfg(test)]
mod tests;

pub use create::NewCluster;
pub use load::{Backup, LoadOptions};
pub(crate) use snapshot_stream::{ClusterData, SnapshotPlan};

use crate::config::ConfigError;
use continuous::LogError;
use driftless::RestoreMemberError;
use driftless_etcd_files::schema::SchemaError;
use driftless_etcd_files::wal::WalError;
use driftless_kv::BuildError;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

/// Why a backup cannot be used.
#[derive(Debug)]
#[non_exhaustive]
pub enum BackupError {
    /// A file cannot be read.
    Io {
        /// The file.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
    /// The file does not match its checksum.
    Damaged(PathBuf),
    /// The file has no checksum.
    NoChecksum(PathBuf),
    /// etcd is still running.
    InUse(PathBuf),
    /// The database is damaged, or is not one of etcd.
    Database {
        /// The file.
        path: PathBuf,
        /// The error.
        error: SchemaError,
    },
    /// The database contains invalid versions or leases.
    Content {
        /// The file.
        path: PathBuf,
        /// The error.
        error: BuildError,
    },
    /// The write-ahead log is damaged or incomplete.
    Wal(WalError),
    /// An entry of the write-ahead log is invalid.
    Entry {
        /// Its index.
        index: u64,
    },
    /// The write-ahead log adds a further learner, which etcd may have refused.
    UndecidedLearner,
    /// Clients must authenticate, but no user has a password. So the members have no common secret
    /// from which they can derive the key for tokens.
    NoSecret,
    /// The members of the database have different data.
    Corrupt,
    /// The revision cannot be increased by this much.
    BumpTooLarge {
        /// The revision of the backup.
        revision: i64,
    },
    /// Another process writes to the directory of a continuous backup.
    Reserved(PathBuf),
    /// The directory of a continuous backup cannot be written.
    Write {
        /// The directory.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
    /// The log of a continuous backup cannot be read.
    Log(LogError),
    /// The log of a continuous backup lacks revisions.
    MissingRevisions {
        /// The first one that is missing.
        first: i64,
        /// The last one that is needed.
        last: i64,
        /// A damaged file, which may have contained them.
        damage: Option<Arc<LogError>>,
    },
    /// A continuous backup has no snapshot before the moment.
    NoSnapshot(PathBuf),
    /// A continuous backup lacks the users and roles of a moment.
    MissingUsers {
        /// The revision of the moment.
        revision: i64,
        /// The last revision before the users have changed.
        unchanged: i64,
    },
    /// A snapshot of a continuous backup does not have the state that its name and the log say.
    Contradiction(PathBuf),
    /// The cluster does not continue the history in a continuous backup.
    OtherHistory {
        /// The directory.
        path: PathBuf,
        /// The last revision in it.
        recorded: i64,
    },
    /// The options are invalid.
    Options(ConfigError),
    /// The cluster has no member with this name.
    NoMember {
        /// The name.
        name: String,
        /// The names of the members.
        members: Vec<String>,
    },
    /// The data directory was not created.
    Create(RestoreMemberError),
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { path, error } => write!(f, "cannot read {}: {error}", path.display()),
            Self::Damaged(path) => write!(
                f,
                "{} is damaged: it does not match its checksum. Use another snapshot. In a continuous \
                 backup, delete this one to use the one before",
                path.display()
            ),
            Self::NoChecksum(path) => write!(
                f,
                "{} has no checksum: it is truncated, or a copy of etcd's database. For a copy, use \
                 --skip-hash-check",
                path.display()
            ),
            Self::InUse(path) => {
                write!(f, "{} is in use by etcd: stop etcd first", path.display())
            }
            Self::Database { path, error } => write!(f, "{}: {error}", path.display()),
            Self::Content { path, error } => {
                write!(f, "{}: the database is damaged: {error}", path.display())
            }
            Self::Wal(error) => error.fmt(f),
            Self::Entry { index } => {
                write!(f, "entry {index} of the write-ahead log is invalid or not supported")
            }
            Self::UndecidedLearner => f.write_str(
                "the write-ahead log adds a further learner, and does not say whether etcd has \
                 accepted it: start etcd on this directory, stop it with SIGTERM, and import again",
            ),
            Self::NoSecret => f.write_str(
                "authentication is enabled in this backup, but no user has a password, and the \
                 members derive their key for tokens from the hashes of passwords: add any user with \
                 a password to etcd (`etcdctl user add NAME`), and make a new backup",
            ),
            Self::Corrupt => f.write_str(
                "etcd has the alarm CORRUPT: its members have different data. Find the correct one \
                 and disarm the alarm first",
            ),
            Self::BumpTooLarge { revision } => write!(
                f,
                "the revision {revision} cannot be increased by this much: choose a smaller \
                 --bump-revision"
            ),
            Self::Reserved(path) => {
                write!(f, "another process writes its backup to {}", path.display())
            }
            Self::Write { path, error } => write!(f, "cannot write to {}: {error}", path.display()),
            Self::Log(error) => error.fmt(f),
            Self::MissingRevisions { first, last, damage } => {
                if let Some(damage) = damage {
                    write!(f, "{damage}. ")?;
                }
                write!(
                    f,
                    "The backup lacks the revisions from {first}, so it cannot restore revision \
                     {last}: choose one before {first}, or after the next snapshot"
                )
            }
            Self::NoSnapshot(path) => {
                write!(f, "{} contains no snapshot before that moment", path.display())
            }
            Self::MissingUsers { revision, unchanged } => write!(
                f,
                "the users or roles have changed after revision {unchanged}, and the backup lacks \
                 those of revision {revision}. Choose an earlier or a later moment, or use \
                 --accept-older-users to restore its keys with the users from before the change"
            ),
            Self::Contradiction(path) => write!(
                f,
                "{} does not have the state that its name and the log before it say: the directory \
                 mixes two histories. Do not restore the moments between the previous snapshot and \
                 this one",
                path.display()
            ),
            Self::OtherHistory { path, recorded } => write!(
                f,
                "{} ends with revision {recorded}, and the cluster does not have that state: it was \
                 restored to an earlier one. Choose another directory for its new history",
                path.display()
            ),
            Self::Options(error) => error.fmt(f),
            Self::NoMember { name, members } => write!(
                f,
                "the cluster has no member `{name}`: choose one of {} with --name",
                members.join(", ")
            ),
            Self::Create(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for BackupError {}

impl From<ConfigError> for BackupError {
    fn from(error: ConfigError) -> Self {
        Self::Options(error)
    }
}

impl From<LogError> for BackupError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

impl From<WalError> for BackupError {
    fn from(error: WalError) -> Self {
        Self::Wal(error)
    }
}
