//! etcd's `HashKV`, computed from its database. Members with equal keys have equal hashes for one [`HashRange`], however
//! far they have applied the log, and whichever obsolete versions they have removed.

use crate::bbolt::{Database, ReadAt};
use crate::schema::{KEY, KeyValue, RevisionKey, SchemaError, versions};
use std::collections::{BTreeMap, BTreeSet};

/// The versions that a hash covers: all of them after `compacted` up to `last`, and the older ones that are current at `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashRange {
    /// The revision of a compaction; 0: none.
    pub compacted: i64,
    /// The last revision.
    pub last: i64,
}

impl HashRange {
    /// Whether a store with this range has all versions of `other`.
    pub fn covers(self, other: Self) -> bool {
        self.compacted <= other.compacted && (other.compacted..=self.last).contains(&other.last)
    }
}

/// `None` for a compacted store without keys, whose hash in etcd depends on the progress of the compaction.
pub fn hash_kv(
    database: &Database<impl ReadAt>,
    range: HashRange,
) -> Result<Option<u32>, SchemaError> {
    let mut current = BTreeSet::new();
    if range.compacted > 0 {
        current = current_versions(database, range.last)?;
        if current.is_empty() {
            return Ok(None);
        }
    }

    let mut hash = crc32c::crc32c(KEY.as_bytes());
    for version in versions(database)? {
        let (revision, entry) = version?;
        if revision.main > range.last {
            break;
        }
        if revision.main > range.compacted || current.contains(&revision) {
            hash = crc32c::crc32c_append(hash, &entry.key);
            hash = crc32c::crc32c_append(hash, &entry.value);
        }
    }
    Ok(Some(hash))
}

/// The version of each key that exists at the revision `last`.
fn current_versions(
    database: &Database<impl ReadAt>,
    last: i64,
) -> Result<BTreeSet<RevisionKey>, SchemaError> {
    let mut by_key = BTreeMap::new();
    for version in versions(database)? {
        let (revision, entry) = version?;
        if revision.main > last {
            break;
        }
        let invalid = SchemaError::Invalid { bucket: KEY, what: "a version" };
        by_key.insert(KeyValue::decode(&entry.value).ok_or(invalid)?.key.to_vec(), revision);
    }
    Ok(by_key.into_values().filter(|revision| !revision.is_deletion).collect())
}
