//! The record that a restore, a recovery or an undo leaves for the first start, which must renew the cluster before it serves.

use super::disk::{remove, sync};
use super::{DataDir, checked};
use crate::read_only::{has_founded_alone, identity_of};
use driftless::internal::{RealDisk, has_moved};
use driftless::{OpenError, RecoverError, Recovered, recover_by_force};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::time::SystemTime;

pub(super) const RENEWAL: &str = "renewal";

/// A renewal that this member has not seen applied.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRenewal {
    /// Whether only the key for tokens is renewed.
    pub keeps_revisions: bool,
    /// `None` after a recovery, whose only member renews the state that it has.
    pub restored: Option<RestoredState>,
    /// After an undo: the time until which clients may have used another history.
    #[serde(default)]
    pub undone_at: Option<SystemTime>,
    /// Whether the recovered directory is a copy of a member of a cluster that serves.
    #[serde(default)]
    pub is_copy: bool,
}

/// The state with which all members of a restored cluster begin.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredState {
    /// Its revision.
    pub revision: i64,
    /// Its key for tokens, if authentication is enabled.
    pub token_key: Option<[u8; 32]>,
}

impl PendingRenewal {
    /// The record in a data directory, or in its folder of files.
    pub fn read(directory: &Path) -> io::Result<Option<Self>> {
        checked::read(&RealDisk::locate(directory).join(RENEWAL))
    }

    /// Stores the record durably.
    pub fn write(&self, files: &Path) -> io::Result<()> {
        checked::write(&files.join(RENEWAL), self)?;
        sync(files)
    }

    /// Whether a start of the directory `files` at the peer `address` would stop the cluster from which it was copied.
    pub fn would_stop_original(&self, files: &Path, address: Option<&str>) -> bool {
        let has_moved =
            |address| identity_of(files).is_some_and(|identity| has_moved(&identity, address));
        self.is_copy && !address.is_some_and(has_moved)
    }

    /// Removes the record durably.
    pub fn remove(files: &Path) -> io::Result<()> {
        remove(&files.join(RENEWAL))?;
        sync(files)
    }
}

/// To be called before an undo puts the data in `old` in the place of that in `current`. Lets the next start renew the
/// cluster if clients may have used another history meanwhile. `is_restored`: `current` has not begun as an empty directory.
pub(super) fn renew_after_undo(current: &Path, old: &Path, is_restored: bool) -> io::Result<()> {
    let (current, old) = (RealDisk::locate(current), RealDisk::locate(old));
    let (Some(current_identity), Some(old_identity)) = (identity_of(&current), identity_of(&old))
    else {
        return Ok(());
    };
    let has_other_history = current_identity.cluster_id != old_identity.cluster_id
        || current_identity.cluster.founding.differs_from(old_identity.cluster.founding);
    let is_wiped_member = !is_restored && has_founded_alone(&current);
    let has_served = PendingRenewal::read(&current).unwrap_or(None).is_none();
    let earlier = PendingRenewal::read(&old).unwrap_or(None).unwrap_or_default();
    if !has_other_history || is_wiped_member || !has_served {
        return Ok(());
    }

    // On a full disk the undo must still work. Watchers then list again because their revisions are far in the future.
    match (PendingRenewal { undone_at: Some(SystemTime::now()), ..earlier }).write(&old) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
            ) =>
        {
            Ok(())
        }
        written => written,
    }
}

impl DataDir {
    /// Recovers the member in `directory` like [`recover_by_force`], and lets its next start renew the cluster.
    pub fn recover(directory: &Path, renewal: PendingRenewal) -> Result<Recovered, RecoverError> {
        let files = RealDisk::locate(directory);
        if !RealDisk::is_at(&files) {
            return Err(RecoverError::Open {
                directory: directory.to_owned(),
                error: OpenError::NotFound,
            });
        }

        // The record comes first, because a repeated recovery ends at once if it finds the member alone.
        let earlier = PendingRenewal::read(&files).unwrap_or(None);
        renewal.write(&files).map_err(RecoverError::Write)?;
        let recovered = recover_by_force(directory);
        if let Err(RecoverError::Open { .. } | RecoverError::NoSurvivor(_)) = recovered {
            let undone =
                earlier.map_or_else(|| PendingRenewal::remove(&files), |it| it.write(&files));
            undone.map_err(RecoverError::Write)?;
        }
        recovered
    }
}
