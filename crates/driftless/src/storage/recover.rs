//! Recovery from one survivor, after the quorum of a cluster is lost for good.

use crate::cluster_id::GROUP;
use crate::storage::disk::RealDisk;
use driftless_node::log::{Log, OpenError, Opened, Options};
use driftless_node::{NoSurvivor, Recovered, cluster_after_recovery, recovery};
use std::io;
use std::path::{Path, PathBuf};

/// Why a recovery failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The data directory does not exist, is invalid, or is in use.
    #[error("{}: {error}", directory.display())]
    Open {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        error: OpenError,
    },
    /// This member cannot be the survivor.
    #[error("{0}")]
    NoSurvivor(NoSurvivor),
    /// Writing the new membership failed.
    #[error("the log cannot be written: {0}")]
    Write(io::Error),
}

/// Makes the member with the data in `directory` the only member of its cluster, after a quorum
/// is lost for good. The member must not be running. The change takes effect at its next
/// start. If this call fails or is interrupted, repeat it.
///
/// This breaks Raft's guarantees: acknowledged entries that are missing in this log are lost, and
/// entries in it that were never acknowledged become committed. So recover only *one* survivor: the
/// member whose last entry has the highest term and, among these, the highest index. Never start
/// the other members again. They are removed: add new members with new IDs and empty directories.
pub fn recover(directory: impl AsRef<Path>) -> Result<Recovered, RecoverError> {
    let directory = directory.as_ref();
    let opening = |error| RecoverError::Open { directory: directory.to_owned(), error };
    if !RealDisk::is_at(directory) {
        return Err(opening(OpenError::NotFound));
    }
    let disk = RealDisk::open(directory).map_err(opening)?;
    // Two recoveries of the same copy must get different bootstrap IDs.
    let drawn = getrandom::u64().map_err(|error| RecoverError::Write(error.into()))?;
    let Opened { mut log, identity, groups } =
        Log::open(disk, None, Options { drawn, ..Options::default() }).map_err(opening)?;
    let group = groups.into_iter().find(|recovered| recovered.group == GROUP);
    let group = group.ok_or_else(|| opening(OpenError::NotFound))?;
    let (record, recovered) = recovery(&identity, &group).map_err(RecoverError::NoSurvivor)?;

    // The record comes last, because a repeated recovery stops at once if it finds this member alone.
    log.write_cluster(cluster_after_recovery(&identity)).map_err(RecoverError::Write)?;
    log.append(&[record]).map_err(|error| RecoverError::Write(io::Error::other(error)))?;
    Ok(recovered)
}
