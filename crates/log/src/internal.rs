//! The items for the other packages of Driftless. They may change in any version.

pub use crate::notes::Notes;
pub use crate::rewrite::Copier;
pub use crate::shared::{Pin, SharedLog};

use crate::snapshot::{FileName, SnapshotStore};
use driftless_raft::GroupId;

/// The snapshots on `disk`, which [`SnapshotStore::open`] has checked already.
pub fn opened_store<D>(disk: D) -> SnapshotStore<D> {
    SnapshotStore { disk }
}

/// The group of the snapshot file with this name, and whether the file is incomplete.
pub fn snapshot_file(name: &str) -> Option<(GroupId, bool)> {
    FileName::parse(name).map(|file| (file.group, file.is_part))
}
