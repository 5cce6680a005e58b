//! [`Refusal`]: why a command or a start leaves a member's folders as they are, and the remedy.

use std::io;
use std::path::PathBuf;

/// No message advises deleting anything: a folder that the member does not know may be the only copy of
/// other data.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// A path of the command does not exist.
    #[error(
        "{0} does not exist: check the path and its volume. If it is meant to be new, create it"
    )]
    NoDirectory(PathBuf),
    /// The data directory has only other files.
    #[error("this directory has other files, and no data of a member: check --data-dir")]
    NoMember,
    /// A member uses the data.
    #[error("a member still runs in this directory: stop it, and repeat the command")]
    Running,
    /// A program with another data directory uses the log.
    #[error("--wal-dir: a running program has its log in {0}: check --data-dir and --wal-dir")]
    LogInUse(PathBuf),
    /// The option `--wal-dir` is missing or wrong.
    #[error("the log of this member is in {0}, according to its data directory: use --wal-dir {0}")]
    WalDir(PathBuf),
    /// The option `--wal-dir` is missing, and only etcd knows its value.
    #[error(
        "the log of etcd is not in this directory: repeat the command with etcd's --wal-dir. If etcd has \
         no such option and its log is lost, use --wal-dir {0}"
    )]
    EtcdWalDir(PathBuf),
    /// The member needs its log, and the folder has none.
    #[error(
        "--wal-dir: {wanted} does not contain the log of this member{}: mount its volume, or correct the \
         option. A command on a copy of the data directory may have renamed the log there: move it back. \
         If the log is lost, wipe the member with `driftless data set-aside` (docs/operators/recovery.md)",
        if wanted == recorded { String::new() } else { format!(", which was last in {}", recorded.display()) }
    )]
    LogMissing {
        /// The folder according to the option.
        wanted: PathBuf,
        /// The folder according to the data directory.
        recorded: PathBuf,
    },
    /// A replacement must move the log with the data, and its volume may not be mounted.
    #[error(
        "the log of this member is missing: mount the volume of {0}, or correct --wal-dir. If that log is \
         lost for good, create the empty folder {0}, and repeat the command"
    )]
    VolumeMissing(PathBuf),
    /// A replacement has moved the log without the data.
    #[error(
        "--wal-dir: the log of this member was set aside without its data directory, which may not have \
         been mounted. Rename {folder} if it exists, and then move {found} there"
    )]
    LogSetAside {
        /// The folder with the log.
        found: PathBuf,
        /// The folder according to the data directory.
        folder: PathBuf,
    },
    /// The folder has a log that the data directory does not know.
    #[error(
        "--wal-dir: {0} contains a log that does not belong to the data directory: check \
         --data-dir, --wal-dir and their volumes. If the member was wiped or restored, rename {0}. It \
         may be the only log of the old data"
    )]
    UnknownLog(PathBuf),
    /// The log belongs to another data directory.
    #[error(
        "--wal-dir: the log in {folder} belongs to the member in {data_dir}: check the paths. A copy of a \
         data directory needs a copy of the log, and its own --wal-dir. Only if {data_dir} is an \
         outdated copy of this member, rename it"
    )]
    LogOfOther {
        /// The folder with the log.
        folder: PathBuf,
        /// The directory that has last used it.
        data_dir: PathBuf,
    },
    /// The option has changed, and the log in the new folder cannot be opened.
    #[error(
        "--wal-dir: the log in {wanted} is outdated, incomplete or of another member ({problem}); \
         the log of this member was last in {recorded}"
    )]
    LogUnusable {
        /// The folder according to the option.
        wanted: PathBuf,
        /// The folder according to the data directory.
        recorded: PathBuf,
        /// The problem with the log.
        problem: String,
    },
    /// The command would have to rename a mount point.
    #[error(
        "{0} is a mount point, and cannot be moved, so nothing was changed. Move the files on its volume \
         into a folder of the same name there, and mount the volume one level higher"
    )]
    MountPoint(PathBuf),
    /// Another replacement was interrupted.
    #[error(
        "the replacement {0} was interrupted: first repeat its command, or run `driftless data undo {0}`"
    )]
    Unfinished(String),
    /// A later replacement is in effect.
    #[error(
        "the data was replaced again later, under the label {0}. To return to earlier data, first run \
         `driftless data undo {0}`. To replace the data again, choose a new label"
    )]
    Superseded(String),
    /// The label was used for other data.
    #[error(
        "the label {label} was already used with another source or other options ({recorded}): repeat \
         that command, run `driftless data undo {label}`, or choose a new label"
    )]
    OtherSource {
        /// The label.
        label: String,
        /// The description of that data.
        recorded: String,
    },
    /// The directory of the log has a folder of this label, which the data directory does not know.
    #[error("{0} has a log from an earlier use of this label: choose a new label")]
    LabelHasLog(PathBuf),
    /// The label was used, and its undo has begun.
    #[error("the replacement {0} was undone: to begin again, choose a new label")]
    Undone(String),
    /// The old data is gone.
    #[error(
        "the old data is missing in {0}, so nothing was changed. Put it back, or keep the present data"
    )]
    OldDataMissing(PathBuf),
    /// The old data cannot be used without its log.
    #[error(
        "the log of the old data is missing in {0}, so nothing was changed. Mount its volume, put it back, \
         or keep the present data. etcd empties its --wal-dir when it starts without data"
    )]
    OldLogMissing(PathBuf),
    /// A file operation failed.
    #[error("{0}. Fix the cause, and repeat the command")]
    Io(#[from] io::Error),
}
