//! Recovery from one survivor, after the quorum of a cluster is lost for good.

use crate::cluster_id::GROUP;
use crate::net::former_members::serving_members;
use crate::net::security::Security;
use crate::storage::disk::RealDisk;
use driftless_node::log::Identity;
use driftless_node::log::{Log, OpenError, Opened, Options};
use driftless_node::raft::NodeId;
use driftless_node::{NoSurvivor, Recovered, cluster_after_recovery, recovery};
use driftless_url::share_address;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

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
    /// These former members still run as a cluster, which the recovery would end.
    #[error(
        "the members {} still run as a cluster, and a recovery would discard their later writes: start this member \
         without a recovery. If its data must replace theirs, stop them first",
        .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    )]
    ClusterServes(BTreeSet<NodeId>),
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
///
/// The call first asks the other members, which can take some seconds. It is refused if they have a leader, or if a
/// majority listens that cannot be asked, as with TLS. A copy of a member that still runs is not refused.
/// Start it at another address: at that of its original, it would stop the other members.
pub fn recover(directory: impl AsRef<Path>) -> Result<Recovered, RecoverError> {
    ask_former_members(directory.as_ref(), None, None)?;
    recover_by_force(directory)
}

/// Fails if a recovery of the member in `directory` would end a cluster that serves. `address` is the peer address at
/// which the member will run, if that is known. Returns whether the directory is a copy of a member of such a cluster.
#[cfg(feature = "tls")]
pub fn check_cluster_is_lost(
    directory: &Path,
    address: Option<&str>,
    tls: Option<&driftless_tls::Tls>,
) -> Result<bool, RecoverError> {
    ask_former_members(directory, address, tls.map(|tls| Arc::new(tls.clone()) as _))
}

fn ask_former_members(
    directory: &Path,
    address: Option<&str>,
    security: Option<Arc<dyn Security>>,
) -> Result<bool, RecoverError> {
    let opening = |error| RecoverError::Open { directory: directory.to_owned(), error };
    if !RealDisk::is_at(directory) {
        return Err(opening(OpenError::NotFound));
    }
    let identity = Log::identity(&RealDisk::open(directory).map_err(opening)?).map_err(opening)?;
    let own = identity.node_id;
    if address.is_some_and(|address| has_moved(&identity, address)) {
        return Ok(false);
    }

    // The caller may be a task of another runtime.
    let ask = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let serving = runtime.block_on(serving_members(&identity, security));
        runtime.shutdown_background();
        Ok(serving)
    };
    let serving: io::Result<_> = std::thread::spawn(ask).join().expect("it does not panic");
    let serving = serving.map_err(|error| opening(error.into()))?;
    // A recovered member reaches no former member, and these keep reaching the original of a copy.
    if serving.is_empty() || serving.contains(&own) {
        return Ok(serving.contains(&own));
    }
    Err(RecoverError::ClusterServes(serving))
}

/// Whether `address` is not the one at which the other members know the member `identity`.
pub fn has_moved(identity: &Identity, address: &str) -> bool {
    let stored = identity.cluster.addresses.get(&identity.node_id);
    stored.is_some_and(|stored| !share_address(address.split(','), stored.split(',')))
}

/// Like [`recover`], but does not ask the other members. Those that still run stop when they reach this member.
pub fn recover_by_force(directory: impl AsRef<Path>) -> Result<Recovered, RecoverError> {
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
