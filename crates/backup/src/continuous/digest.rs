//! [`KeyDigests`]: compares the keys of two states without storing keys or values.

use crate::BackupError;
use crate::database::DatabaseFile;
use driftless_kv::{BuildError, Version};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// The last version of each key, by the hash of the key.
pub(super) struct KeyDigests(HashMap<[u64; 2], LastVersion>);

struct LastVersion {
    create_revision: i64,
    version: i64,
    digest: u64,
}

impl KeyDigests {
    /// The keys of a snapshot at a revision that it has not compacted.
    pub(super) fn of(file: &DatabaseFile, revision: i64) -> Result<Self, BackupError> {
        let mut keys = Self(HashMap::new());
        file.versions(revision, |version, _| {
            keys.replace(version);
            Ok(())
        })?;
        Ok(keys)
    }

    /// Adds changes, each of which must continue the last version of its key.
    pub(super) fn add(&mut self, changes: &[Version<'_>]) -> Result<(), BuildError> {
        for change in changes {
            let expected = match (self.replace(change), change.value) {
                (Some(last), Some(_)) => Some((last.create_revision, last.version.wrapping_add(1))),
                (None, Some(_)) => Some((change.revision, 1)),
                (last, None) => last.map(|_| (0, 0)),
            };
            if expected != Some((change.create_revision, change.version)) {
                return Err(BuildError::NotContinuous { revision: change.revision });
            }
        }
        Ok(())
    }

    /// A digest of all keys with their values, revisions, versions and leases. Only for comparisons
    /// within this process.
    pub(super) fn digest(&self) -> u64 {
        self.0.values().fold(0, |sum, last| sum.wrapping_add(last.digest))
    }

    fn replace(&mut self, new: &Version<'_>) -> Option<LastVersion> {
        let Version { revision, key, value, create_revision, version, lease, .. } = *new;
        let name = [0_u8, 1].map(|half| hash(&(half, key)));
        let Some(value) = value else { return self.0.remove(&name) };
        let digest = hash(&(key, value, revision, create_revision, version, lease));
        self.0.insert(name, LastVersion { create_revision, version, digest })
    }
}

fn hash(content: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}
