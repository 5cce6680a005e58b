//! Errors of `serve`.

use crate::config::{ConfigError, Url};
use driftless::{LookupError, NodeFailure, OpenError, StartError, StopReason};
use driftless_backup::BackupError;
use driftless_etcd_files::wal::WalError;
use driftless_server_data::data_dir::DataDirError;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

/// Why a member did not start, or stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// Listening on a URL failed.
    #[error(fmt = listen_error)]
    Listen {
        /// The option with the URL.
        option: &'static str,
        /// The URL.
        url: Url,
        /// The cause.
        error: io::Error,
    },
    /// Listening on a Unix socket failed.
    #[error("--{option}: cannot listen on the Unix socket {path}: {error}")]
    ListenUnix {
        /// The option with the path.
        option: &'static str,
        /// Its path.
        path: String,
        /// The cause.
        error: io::Error,
    },
    /// The access log could not be opened.
    #[error("--access-log: cannot write to {path}: {error}")]
    AccessLog {
        /// Its path.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// An option is invalid.
    #[error("{0}")]
    Config(ConfigError),
    /// The identity of this member could not be determined.
    #[error("{0}")]
    Origin(OriginError),
    /// The node did not start.
    #[error(fmt = start_error)]
    Start(StartError),
    /// The node stopped.
    #[error("{0}{hint}", hint = recovery_hint(.0))]
    Node(NodeFailure),
    /// A system call failed.
    #[error("system error: {0}")]
    System(io::Error),
}

impl ServeError {
    /// The error for a data directory in which the member cannot start.
    pub(crate) fn of_data_dir(directory: &Path, error: DataDirError) -> Self {
        let directory = directory.to_owned();
        Self::from(match error {
            DataDirError::EtcdData => OriginError::EtcdData { directory },
            DataDirError::MixedData => OriginError::MixedData { directory },
            DataDirError::MemberFolderChanged => OriginError::MemberFolderChanged { directory },
            DataDirError::FilesMissing => OriginError::FilesMissing { directory },
            DataDirError::HandingBack => OriginError::HandingBack { directory },
            DataDirError::Open(error) => return Self::Start(StartError::Data { directory, error }),
        })
    }

    /// Whether the log is damaged beyond what other members can repair: see
    /// [`DATA_LOST`](crate::DATA_LOST).
    pub(crate) fn is_data_lost(&self) -> bool {
        match self {
            Self::Start(StartError::Data { error, .. }) => matches!(error, OpenError::Damaged(_)),
            Self::Start(StartError::Node(error)) => {
                matches!(error, driftless::NodeStartError::EntryDamaged(_))
            }
            _ => false,
        }
    }

    /// Whether the options or the data directory must be changed before this member can start:
    /// see [`WRONG_CONFIGURATION`](crate::WRONG_CONFIGURATION). Errors that may disappear without
    /// that, because of another process or member, are not included.
    pub(crate) fn is_wrong_configuration(&self) -> bool {
        let is_forbidden = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
        match self {
            Self::Config(_) => true,
            Self::Listen { error, .. } | Self::AccessLog { error, .. } => is_forbidden(error),
            Self::Origin(OriginError::NoAnswer { error }) => {
                matches!(error, LookupError::NoAddress)
            }
            Self::Origin(OriginError::NotInDns { .. } | OriginError::DnsLookup { .. }) => false,
            Self::Origin(OriginError::Takeover { error, .. }) => !matches!(
                **error,
                BackupError::InUse(_) | BackupError::Write { .. } | BackupError::Create(_)
            ),
            Self::Origin(error) => !matches!(error, OriginError::NotAdded { .. }),
            Self::Start(error) => match error {
                StartError::NotAMember { .. } | StartError::SecondCluster { .. } => true,
                StartError::Listen { error, .. } | StartError::Directory { error, .. } => {
                    is_forbidden(error)
                }
                StartError::Data { error, .. } => {
                    !matches!(error, OpenError::Locked | OpenError::Damaged(_) | OpenError::Io(_))
                }
                _ => false,
            },
            Self::Node(NodeFailure::Stopped(reason)) => matches!(
                reason,
                StopReason::UnknownIncarnation { .. }
                    | StopReason::OlderDisk { .. }
                    | StopReason::LeaderLacksCommitted { .. }
                    | StopReason::SecondCluster { .. }
                    | StopReason::OlderProgram { .. }
                    | StopReason::RefusedAsOlder { .. }
            ),
            _ => false,
        }
    }
}

impl From<OriginError> for ServeError {
    fn from(error: OriginError) -> Self {
        Self::Origin(error)
    }
}

fn listen_error(
    option: &str,
    url: &Url,
    error: &io::Error,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    match error.kind() {
        io::ErrorKind::AddrInUse => write!(
            f,
            "--{option}: {url} is in use: stop the program that listens there, or choose another \
             port"
        ),
        io::ErrorKind::AddrNotAvailable => write!(
            f,
            "--{option}: {url} is not an address of this machine: choose one that is, or 0.0.0.0 \
             for all of them"
        ),
        io::ErrorKind::PermissionDenied => {
            write!(f, "--{option}: listening on {url} is not permitted: choose a port above 1023")
        }
        _ => write!(f, "--{option}: cannot listen on {url}: {error}"),
    }
}

/// The remedy for lost data that needs no option on the other members.
const REPLACE: &str = "keep the others running and replace this one: run `driftless member replace`, then \
     `driftless data set-aside` here, and start it with the options that the first command prints; see \
     docs/guides/replace-member.md";

fn recovery_hint(failure: &NodeFailure) -> String {
    let NodeFailure::Stopped(reason) = failure else { return String::new() };
    match reason {
        StopReason::UnknownIncarnation { .. } | StopReason::OlderDisk { .. } => format!(
            " (if all members were restored, see docs/guides/backup.md#copies-of-all-volumes. If the \
             others have their current data, and no other process runs as this member, {REPLACE})"
        ),
        StopReason::SecondCluster { .. } => format!(" (to return, {REPLACE})"),
        StopReason::SnapshotUnusable(_) => format!(
            " (if this is the only member, restore a backup: see docs/guides/backup.md. If the others \
             have a leader, {REPLACE})"
        ),
        StopReason::LeaderLacksCommitted { .. } => {
            " (stop all members, and see docs/guides/backup.md#copies-of-all-volumes)".to_owned()
        }
        _ => String::new(),
    }
}

/// Adds the option that solves the problem, if there is one.
fn start_error(error: &StartError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match error {
        StartError::Data { directory, error: OpenError::Locked } => write!(
            f,
            "the data directory {} is in use by another process, perhaps by this member: stop \
             it, or choose another --data-dir",
            directory.display()
        ),
        StartError::SecondCluster { .. } => write!(f, "{error} (to return, {REPLACE})"),
        StartError::Data { error: OpenError::Damaged(_), .. } => {
            write!(f, "{error}. If the others have a leader, {REPLACE}")
        }
        error => write!(f, "{error}"),
    }
}

/// Why the identity could not be determined.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OriginError {
    /// No other member answered.
    #[error(fmt = no_answer)]
    NoAnswer {
        /// The error of the last one.
        error: LookupError,
    },
    /// The members that answered know no member with this one's URLs.
    #[error(
        "cluster {cluster_id:x} has no member with the peer URL {peer_urls}: first run \
         `driftless member add {name} --peer-urls {peer_urls}` there (or the same with \
         etcdctl), then start this member again"
    )]
    NotAdded {
        /// This member's name.
        name: String,
        /// Its peer URLs.
        peer_urls: String,
        /// Their cluster.
        cluster_id: u64,
    },
    /// No SRV record of `--discovery-srv` leads to this member.
    #[error(
        "--discovery-srv: no SRV record leads to this member's peer URL {peer_urls}: {details}"
    )]
    NotInDns {
        /// Its peer URLs.
        peer_urls: String,
        /// The results of the lookups.
        details: String,
    },
    /// A lookup for `--discovery-srv` failed, so the list of members may be incomplete.
    #[error(
        "--discovery-srv: cannot look up {name}: {error}. A part of the members would bootstrap a \
         second cluster: start this member again when DNS has all records, or remove the SRV record \
         of a host that does not exist"
    )]
    DnsLookup {
        /// The service or the host name.
        name: String,
        /// Why the lookup failed.
        error: io::Error,
    },
    /// The options describe a new cluster, but this member belongs to a running one.
    #[error(
        "the members in --initial-cluster already run, as cluster {cluster_id:x}, in \
         which {peer_urls} is member {member:x}. To bootstrap that cluster with them, use \
         their --initial-cluster-token and --initial-cluster-id. To join them later, start \
         this member with --initial-cluster-state existing. To replace them by a new \
         cluster, stop them first"
    )]
    Exists {
        /// Its peer URLs.
        peer_urls: String,
        /// The ID of the member with these URLs there.
        member: u64,
        /// The cluster.
        cluster_id: u64,
    },
    /// This member has no data, and the options describe a new cluster, but another member has etcd's.
    #[error(
        "the data directory is empty, but the cluster exists: the member at {peer_urls} runs etcd, or \
         has its data. Use the same --data-dir and the same volume as etcd. If the data of this member \
         is lost, replace the member while it runs etcd, and migrate it then"
    )]
    EtcdExists {
        /// The peer URLs of that member.
        peer_urls: String,
    },
    /// The data of etcd cannot be taken over.
    #[error(fmt = takeover_error)]
    Takeover {
        /// The data directory.
        directory: PathBuf,
        /// The cause.
        error: Box<BackupError>,
    },
    /// The data directory belongs to a new member of etcd that has received nothing.
    #[error(
        "{directory} belongs to a member of etcd that does not know its cluster yet: run etcd there \
         until it has caught up, and migrate it then"
    )]
    EtcdNotJoined {
        /// The data directory.
        directory: PathBuf,
    },
    /// etcd has written to the data directory during the start.
    #[error(
        "the data directory {directory} belongs to etcd: stop etcd, and start this member again"
    )]
    EtcdData {
        /// The directory.
        directory: PathBuf,
    },
    /// The folder `member` contains data of etcd and of Driftless.
    #[error(
        "{directory}/member contains data of Driftless (driftless) and of etcd (snap, wal): move \
         the one that is outdated out of {directory}"
    )]
    MixedData {
        /// The data directory.
        directory: PathBuf,
    },
    /// The files are where an earlier release has put them, and the folder `member` was deleted,
    /// replaced, or written by etcd.
    #[error(
        "{directory}/member was deleted, replaced or written by etcd, but an earlier release has \
         put the files of this member into {directory} itself. To wipe or restore the member, move \
         everything except `member` out of {directory}. To keep its data, move {directory}/member and \
         {directory}/upgraded away"
    )]
    MemberFolderChanged {
        /// The data directory.
        directory: PathBuf,
    },
    /// The data directory is partly that of etcd.
    #[error("`driftless hand-back {directory}` was interrupted: repeat it, and then start etcd")]
    HandingBack {
        /// The data directory.
        directory: PathBuf,
    },
    /// The folder `member` is there without the files of an earlier release that belong to it.
    #[error(
        "{directory}/member belongs to a member whose files were in {directory} itself, and they are \
         missing: restore the whole directory, or run `driftless data set-aside` to start without data"
    )]
    FilesMissing {
        /// The data directory.
        directory: PathBuf,
    },
    /// This member has no data, but it ran etcd before its cluster was taken over.
    #[error(
        "the data directory is empty, but this member has run etcd in its cluster. Use the same \
         --data-dir and the same volume as etcd. If its data is lost, see \"A member that lost its \
         disk\" in docs/operators/recovery.md"
    )]
    EtcdDataLost,
}

fn takeover_error(
    directory: &Path,
    error: &BackupError,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    write!(f, "cannot take over the data of etcd in {}: {error}", directory.display())?;
    match error {
        BackupError::Wal(WalError::NotFound(_) | WalError::Io { .. }) => {
            f.write_str(". Use the same --data-dir and --wal-dir as etcd")
        }
        _ => Ok(()),
    }
}

fn no_answer(error: &LookupError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match error {
        LookupError::NoAddress => f.write_str(
            "with --initial-cluster-state existing, --initial-cluster must contain running \
             members, but it contains only this one. To start a new cluster, omit \
             --initial-cluster-state",
        ),
        error => write!(
            f,
            "cannot join the existing cluster (--initial-cluster-state), because no other \
             member in --initial-cluster answers: {error}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_data_directory_is_explained() {
        for (error, words) in [
            (DataDirError::EtcdData, "belongs to etcd"),
            (DataDirError::MixedData, "data of Driftless (driftless) and of etcd"),
            (DataDirError::MemberFolderChanged, "member was deleted, replaced or written by etcd"),
            (DataDirError::FilesMissing, "they are missing"),
        ] {
            let text = ServeError::of_data_dir(Path::new("data"), error).to_string();
            assert!(text.contains(words), "{text}");
        }
    }
}
