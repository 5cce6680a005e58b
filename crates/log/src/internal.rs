//! The items for the other packages of Driftless. They may change in any version.

pub use crate::notes::{Notes, replay_notes};
pub use crate::rewrite::Copier;
pub use crate::shared::{Compaction, Pin, SharedLog};

use crate::api::KnownCluster;
use crate::cluster::ClusterFile;
use crate::disk::Disk;
use crate::log::Log;
use crate::snapshot::{FileName, SnapshotStore};
use driftless_raft::GroupId;
use std::io;

/// Replaces the information about the cluster durably. Unlike [`Log::know_cluster`], it fails on a full disk.
pub fn write_cluster<D: Disk>(log: &mut Log<D>, known: KnownCluster) -> io::Result<()> {
    log.cluster = ClusterFile::create(&log.disk, known)?;
    Ok(())
}

/// The snapshots on `disk`, which [`SnapshotStore::open`] has checked already.
pub fn opened_store<D>(disk: D) -> SnapshotStore<D> {
    SnapshotStore { disk }
}

/// The facts in the name of a snapshot file.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotFile {
    /// The group of the snapshot.
    pub group: GroupId,
    /// Whether the file is incomplete.
    pub is_part: bool,
}

/// Parses the name of a snapshot file. `None` for any other file.
pub fn snapshot_file(name: &str) -> Option<SnapshotFile> {
    let FileName { group, is_part, .. } = FileName::parse(name)?;
    Some(SnapshotFile { group, is_part })
}
