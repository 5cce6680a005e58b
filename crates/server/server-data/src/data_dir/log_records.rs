//! Reads the records that tie a data directory to its [`--wal-dir`](super::log_dir).

use super::checked;
use super::disk::{is_missing, names_in, naming};
use driftless::internal::RealDisk;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// The folder in `--wal-dir`, which may also contain files of etcd.
pub(super) const FOLDER: &str = "driftless";
/// The name of the log's folder while the segments are copied into it.
pub(super) const STAGED: &str = "driftless.new";
pub(super) const DATA_SIDE: &str = "log-id";
pub(super) const LOG_SIDE: &str = "owner";

/// The file [`DATA_SIDE`].
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(super) struct DataSide {
    pub(super) log_id: Option<u64>,
    /// A `--wal-dir` relative to the folder `member`. Only etcd uses it, after a hand-back.
    pub(super) wal_dir_inside: Option<PathBuf>,
}

/// The file [`LOG_SIDE`].
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct LogSide {
    pub(super) log_id: u64,
    pub(super) data_dir: String,
}

impl DataSide {
    pub(super) fn read(files: &Path) -> Option<Self> {
        read_or_warn(&files.join(DATA_SIDE))
    }
}

impl LogSide {
    pub(super) fn read(folder: &Path) -> Option<Self> {
        read_or_warn(&folder.join(LOG_SIDE))
    }
}

/// Without such a record, the path and the log's own checks decide, as in release 0.1.4.
fn read_or_warn<T: DeserializeOwned>(path: &Path) -> Option<T> {
    checked::read(path).inspect_err(|error| log::warn!("{error}")).ok()?
}

/// The `--wal-dir` that the records in this folder name.
pub(super) fn named_in(files: &Path) -> io::Result<Option<PathBuf>> {
    match RealDisk::log_folder(files) {
        // A damaged record names a folder that does not exist.
        Ok(Some(folder)) if !folder.is_absolute() || folder.as_os_str().as_bytes().contains(&0) => {
            Ok(Some(files.join(format!("{} (this file is damaged)", RealDisk::LOG_FOLDER))))
        }
        Ok(folder) => Ok(folder.map(|it| it.parent().unwrap_or(&it).to_owned())),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(naming(&files.join(RealDisk::LOG_FOLDER))(error)),
    }
}

pub(super) fn segments_in(folder: &Path) -> io::Result<Vec<String>> {
    Ok(names_in(folder)?.into_iter().filter(|name| RealDisk::is_segment(name)).collect())
}
