//! The record that a restore or a recovery leaves for the first start, which must renew the cluster before it serves.

use super::disk::{remove, sync};
use super::{DataDir, checked};
use driftless::internal::RealDisk;
use driftless::{OpenError, RecoverError, Recovered, recover};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

pub(super) const RENEWAL: &str = "renewal";

/// A renewal that this member has not seen applied.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRenewal {
    /// Whether only the key for tokens is renewed.
    pub keeps_revisions: bool,
    /// `None` after a recovery, whose only member renews the state that it has.
    pub restored: Option<RestoredState>,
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

    /// Removes the record durably.
    pub fn remove(files: &Path) -> io::Result<()> {
        remove(&files.join(RENEWAL))?;
        sync(files)
    }
}

impl DataDir {
    /// Recovers the member in `directory` like [`recover`], and lets its next start renew the cluster.
    pub fn recover(directory: &Path, keeps_revisions: bool) -> Result<Recovered, RecoverError> {
        let files = RealDisk::locate(directory);
        if !RealDisk::is_at(&files) {
            return Err(RecoverError::Open {
                directory: directory.to_owned(),
                error: OpenError::NotFound,
            });
        }

        // The record comes first, because a repeated recovery ends at once if it finds the member alone.
        let earlier = PendingRenewal::read(&files).unwrap_or(None);
        PendingRenewal { keeps_revisions, restored: None }
            .write(&files)
            .map_err(RecoverError::Write)?;
        let recovered = recover(directory);
        if let Err(RecoverError::Open { .. } | RecoverError::NoSurvivor(_)) = recovered {
            let undone =
                earlier.map_or_else(|| PendingRenewal::remove(&files), |it| it.write(&files));
            undone.map_err(RecoverError::Write)?;
        }
        recovered
    }
}
