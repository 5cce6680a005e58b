//! [`KeyDigests`]: compares the keys of two states without storing keys or values.

use crate::BackupError;
use crate::database::DatabaseFile;
use driftless_kv::{BuildError, Version};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

/// The last version of each key, by 96 bits of a hash of the key. A tree needs no second copy to grow.
pub(super) struct KeyDigests(BTreeMap<[u32; 3], LastVersion>);

/// It has no padding.
struct LastVersion {
    /// A hash of the create revision and the version that the next change of the key must have.
    successor: u32,
    digest: [u8; 8],
}

impl KeyDigests {
    /// The keys of a snapshot at a revision that it has not compacted.
    pub(super) fn of(file: &DatabaseFile, revision: i64) -> Result<Self, BackupError> {
        let mut keys = Self(BTreeMap::new());
        file.versions(revision, |version, _| {
            keys.replace(version);
            Ok(())
        })?;
        Ok(keys)
    }

    /// Adds changes, each of which must continue the last version of its key.
    pub(super) fn add(&mut self, changes: &[Version<'_>]) -> Result<(), BuildError> {
        for change in changes {
            let found = (change.create_revision, change.version);
            let is_continuous = match (self.replace(change), change.value) {
                (Some(last), Some(_)) => last.successor == hash(&found) as u32,
                (None, Some(_)) => found == (change.revision, 1),
                (last, None) => last.is_some() && found == (0, 0),
            };
            if !is_continuous {
                return Err(BuildError::NotContinuous { revision: change.revision });
            }
        }
        Ok(())
    }

    /// A digest of all keys with their values, revisions, versions and leases. Only for comparisons
    /// within this process.
    pub(super) fn digest(&self) -> u64 {
        self.0.values().fold(0, |sum, last| sum.wrapping_add(u64::from_le_bytes(last.digest)))
    }

    fn replace(&mut self, new: &Version<'_>) -> Option<LastVersion> {
        let Version { revision, key, value, create_revision, version, lease, .. } = *new;
        let [first, second] = [0_u8, 1].map(|half| hash(&(half, key)));
        let name = [(first >> 32) as u32, first as u32, second as u32];
        let Some(value) = value else { return self.0.remove(&name) };
        let digest = hash(&(key, value, revision, create_revision, version, lease)).to_le_bytes();
        let successor = hash(&(create_revision, version.wrapping_add(1))) as u32;
        self.0.insert(name, LastVersion { successor, digest })
    }
}

fn hash(content: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}
