//! Why a backup cannot be used.

use driftless::RestoreMemberError;
use driftless_etcd_files::schema::SchemaError;
use driftless_etcd_files::wal::WalError;
use driftless_kv::BuildError;
use driftless_server_data::ConfigError;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Why a backup cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
    /// The file does not match its checksum.
    #[error(
        "{} is damaged: it does not match its checksum. Use another snapshot. In a continuous backup, \
         move this one away to use the one before",
        .0.display()
    )]
    Damaged(PathBuf),
    /// The file has no checksum.
    #[error(
        "{} has no checksum: it is truncated, or a copy of etcd's database. For a copy, use \
         --skip-hash-check",
        .0.display()
    )]
    NoChecksum(PathBuf),
    /// etcd is still running.
    #[error("{} is in use by etcd: stop etcd first", .0.display())]
    InUse(PathBuf),
    /// The database is damaged, or is not one of etcd.
    #[error("{}: {error}", path.display())]
    Database {
        /// The file.
        path: PathBuf,
        /// The error.
        error: SchemaError,
    },
    /// The database contains invalid versions or leases.
    #[error("{}: the database is damaged: {error}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The error.
        error: BuildError,
    },
    /// The write-ahead log is damaged or incomplete.
    #[error("{0}")]
    Wal(WalError),
    /// An entry of the write-ahead log is invalid.
    #[error("entry {index} of the write-ahead log is invalid or not supported")]
    Entry {
        /// Its index.
        index: u64,
    },
    /// The files of etcd cannot be taken over without a loss. The text has the remedy.
    #[error("{0}")]
    Unsupported(String),
    /// The write-ahead log adds a further learner, which etcd may have refused.
    #[error(
        "the write-ahead log adds a further learner, and does not say whether etcd has accepted it: \
         start etcd on this directory, stop it with SIGTERM, and try again"
    )]
    UndecidedLearner,
    /// Clients must authenticate, but no user has a password. So the members have no common secret
    /// from which they can derive the key for tokens.
    #[error(
        "authentication is enabled in this backup, but no user has a password, and the members derive \
         their key for tokens from the hashes of passwords: add any user with a password to etcd \
         (`etcdctl user add NAME`), and make a new backup"
    )]
    NoSecret,
    /// The members of the database have different data.
    #[error(
        "etcd has the alarm CORRUPT: its members have different data. Find the correct one and disarm \
         the alarm first"
    )]
    Corrupt,
    /// The revision cannot be increased by this much.
    #[error(
        "the revision {revision} cannot be increased by this much: choose a smaller --bump-revision"
    )]
    BumpTooLarge {
        /// The revision of the backup.
        revision: i64,
    },
    /// Another process writes to the directory of a continuous backup.
    #[error("another process writes its backup to {}", .0.display())]
    Reserved(PathBuf),
    /// The directory of a continuous backup cannot be written.
    #[error("cannot write to {}: {error}", path.display())]
    Write {
        /// The directory.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
    /// The log of a continuous backup cannot be read.
    #[error("{0}")]
    Log(LogError),
    /// The log of a continuous backup lacks revisions.
    #[error(
        "{}The backup lacks the revisions from {first}, so it cannot restore revision {last}: choose \
         one before {first}, or after the next snapshot",
        damage.as_ref().map_or_default(|damage| format!("{damage}. "))
    )]
    MissingRevisions {
        /// The first one that is missing.
        first: i64,
        /// The last one that is needed.
        last: i64,
        /// A damaged file, which may have contained them.
        damage: Option<Arc<LogError>>,
    },
    /// A continuous backup has no snapshot before the moment.
    #[error("{} contains no snapshot before that moment", .0.display())]
    NoSnapshot(PathBuf),
    /// A continuous backup lacks the users and roles of a moment.
    #[error(
        "the users or roles have changed after revision {unchanged}, and the backup lacks those of \
         revision {revision}. Choose an earlier or a later moment, or use --accept-older-users to \
         restore its keys with the users from before the change"
    )]
    MissingUsers {
        /// The revision of the moment.
        revision: i64,
        /// The last revision before the users have changed.
        unchanged: i64,
    },
    /// A snapshot of a continuous backup does not have the state that its name and the log say.
    #[error(
        "{} does not have the state that its name and the log before it say: the directory mixes two \
         histories. Do not restore the moments between the previous snapshot and this one",
        .0.display()
    )]
    Contradiction(PathBuf),
    /// The cluster does not continue the history in a continuous backup.
    #[error(
        "{} ends with revision {recorded}, and the cluster does not have that state: it was restored \
         to an earlier one. Choose another directory for its new history, or rename this one with \
         `driftless backup set-aside`",
        path.display()
    )]
    OtherHistory {
        /// The directory.
        path: PathBuf,
        /// The last revision in it.
        recorded: i64,
    },
    /// The options are invalid.
    #[error("{0}")]
    Options(ConfigError),
    /// The cluster has no member with this name.
    #[error("the cluster has no member `{name}`: choose one of {} with --name", members.join(", "))]
    NoMember {
        /// The name.
        name: String,
        /// The names of the members.
        members: Vec<String>,
    },
    /// The data directory was not created.
    #[error("{0}")]
    Create(RestoreMemberError),
}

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

/// The format of the log of a continuous backup. Newer ones are refused.
pub(crate) const LOG_FORMAT: u32 = 1;

/// Why a log file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// The file is something else.
    #[error("{} is not a log of `driftless backup`, or is damaged", .0.display())]
    NotALog(PathBuf),
    /// A newer version has written the file.
    #[error(
        "{} has format {version} of the backup log, and this program reads formats up to \
         {LOG_FORMAT}: use the version of driftless that has written it, or a newer one",
        path.display()
    )]
    NewerVersion {
        /// The file.
        path: PathBuf,
        /// The version of its format.
        version: u32,
    },
    /// The file ends within a record, because its last write was interrupted. That is no damage.
    #[error("{} is truncated: the record at byte {offset} is incomplete", path.display())]
    Truncated {
        /// The file.
        path: PathBuf,
        /// The offset of the record.
        offset: u64,
    },
    /// A record does not match its checksum.
    #[error("{} is damaged: the record at byte {offset} does not match its checksum", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The offset of the record.
        offset: u64,
    },
    /// A read failed.
    #[error("cannot read {}: {error}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error.
        #[source]
        error: io::Error,
    },
}
