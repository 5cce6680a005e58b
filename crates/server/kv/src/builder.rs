//! [`StoreBuilder`]: a store from the content of another database.

use crate::apply::Pinned;
use crate::auth::AuthTable;
use crate::eviction::Eviction;
use crate::machine::Store;
use crate::store::arena::{Moved, SEGMENT_BYTES, Transfer};
use crate::store::record::{REVISION_MAX, Record};
use crate::store::value::Value;
use crate::store::{At, StoreState};
use crate::value_storage::{StoredValues, ValueStorage};
use crate::version::Version;
use driftless_machine::StateMachine as _;
use std::fmt;
use std::sync::Arc;

/// Builds a store from the versions and leases of another database.
///
/// Add the leases and versions, then call [`StoreBuilder::finish`].
pub struct StoreBuilder {
    state: StoreState,
    /// Revision and position of the last version.
    last: (i64, i64),
    eviction: Option<Eviction>,
    source: Option<Arc<dyn ValueSource>>,
}

/// A database that keeps the values that it has given to a builder.
pub trait ValueSource: Send + Sync {
    /// Finds `values` again, which are the oldest ones that were not evicted yet.
    fn evict(&self, values: &[u8]) -> Arc<dyn StoredValues>;
}

/// Why a version or a lease cannot be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    /// A version is not after the previous one.
    #[error("the versions are not in the order of their revisions at {revision}")]
    NotSorted {
        /// Its revision.
        revision: i64,
    },
    /// A version has impossible values.
    #[error("the version of revision {revision} has invalid values")]
    InvalidVersion {
        /// Its revision.
        revision: i64,
    },
    /// A change does not continue the last version of its key.
    #[error("the change at revision {revision} does not continue the last version of its key")]
    NotContinuous {
        /// Its revision.
        revision: i64,
    },
    /// A lease has the ID 0, or that of another lease.
    #[error("the lease {id:x} is invalid or repeated")]
    InvalidLease {
        /// Its ID.
        id: i64,
    },
}

impl StoreBuilder {
    /// An empty store.
    pub fn new() -> Self {
        Self { state: StoreState::new(SEGMENT_BYTES), last: (1, 0), eviction: None, source: None }
    }

    /// Like [`Store::keep_values_in`], for the builder and its store. The builder moves the values
    /// itself.
    pub fn keep_values_in(&mut self, storage: Arc<dyn ValueStorage>, resident_bytes_max: usize) {
        self.eviction = Some(Eviction::new(storage, SEGMENT_BYTES, resident_bytes_max));
    }

    /// From now on, evicted values are not written, but read from `source`. A checkpoint of such a store needs
    /// [another file](Store::checkpoint_in).
    pub fn leave_values_in(&mut self, source: Option<Arc<dyn ValueSource>>) {
        self.source = source;
    }

    /// Sets the users and roles.
    pub fn set_auth(&mut self, table: AuthTable) {
        self.state.auth.table = Arc::new(table);
        self.state.auth.publish();
    }

    /// Adds a lease. `remaining` is the time until it expires, if that is recorded. Otherwise it has its
    /// whole TTL again. Both are in seconds.
    pub fn add_lease(
        &mut self,
        id: i64,
        ttl: i64,
        remaining: Option<i64>,
    ) -> Result<(), BuildError> {
        let is_new = self.state.leases.load(id, ttl, remaining);
        if is_new { Ok(()) } else { Err(BuildError::InvalidLease { id }) }
    }

    /// Adds a version. They must be in the order of their revisions.
    pub fn add_version(&mut self, version: &Version<'_>) -> Result<(), BuildError> {
        let Version { revision, sub_revision, key, value, create_revision, version, lease } =
            *version;
        let at = (revision, sub_revision);
        if at <= self.last {
            return Err(BuildError::NotSorted { revision });
        }
        let record = match value {
            Some(value) => {
                let ((main, sub), value) = (at, Some(Value::Resident(value)));
                Record { main, sub, create_revision, version, lease, key, value }
            }
            None => Record::tombstone(revision, sub_revision, key),
        };
        if !record.is_possible_at(REVISION_MAX) {
            return Err(BuildError::InvalidVersion { revision });
        }
        self.last = at;
        let is_later = self.state.load(&record);
        assert!(is_later, "all versions before this one have lower revisions");
        while self.transfer_values() {}
        Ok(())
    }

    /// Returns whether any values have moved.
    fn transfer_values(&mut self) -> bool {
        let Some(eviction) = &self.eviction else { return false };
        let arena = &mut self.state.versioned.arena;
        let Some(transfer) = arena.next_transfer(eviction.resident_bytes_max) else { return false };
        let moved = match (&transfer, &self.source) {
            (Transfer::Store { values, .. }, Some(source)) => {
                Some(Moved::Elsewhere(source.evict(values)))
            }
            _ => eviction.execute(&transfer),
        };
        let Some(moved) = moved else { return false };
        arena.complete_transfer(transfer, moved);
        true
    }

    /// Adds a version like [`StoreBuilder::add_version`], if all versions before it have been added. So
    /// it must continue the last version of its key.
    pub fn add_change(&mut self, change: &Version<'_>) -> Result<(), BuildError> {
        let last = self.state.get(change.key, At::Latest);
        let expected = match (last, change.value) {
            (Some(last), Some(_)) => Some((last.create_revision, last.version + 1)),
            (None, Some(_)) => Some((change.revision, 1)),
            (Some(_), None) => Some((0, 0)),
            (None, None) => None,
        };
        if expected != Some((change.create_revision, change.version)) {
            return Err(BuildError::NotContinuous { revision: change.revision });
        }
        self.add_version(change)
    }

    /// Whether keys are attached to this lease.
    pub fn is_lease_attached(&self, id: i64) -> bool {
        self.state.leases.keys(id).next().is_some()
    }

    /// Compacts all revisions before the last one, and releases their memory.
    pub fn compact(&mut self) {
        const STEP_RECORDS: usize = 1 << 16;
        self.state.revision = self.last.0;
        if self.state.compact(self.last.0).is_ok() {
            let pinned = Pinned {
                oldest_revision: i64::MAX,
                oldest_of_clients: i64::MAX,
                has_locations: false,
            };
            while self.state.sweep(STEP_RECORDS, pinned) | self.transfer_values() {}
        }
    }

    /// Returns the store. Its revision is at least `revision_min`, and it is compacted at
    /// `compact_revision`, if that is positive.
    pub fn finish(mut self, revision_min: i64, compact_revision: i64) -> Store {
        // In etcd, a key can be attached to a lease that does not exist, and then never expires.
        for id in self.state.leases.missing() {
            self.state.leases.load(id, i64::MAX, None);
        }
        let revision = self.last.0.max(revision_min).max(compact_revision);
        if revision > self.last.0 {
            // Each revision from the compacted one on has a change. This one concerns no key that
            // clients can use.
            self.state.load(&Record::tombstone(revision, 0, &[]));
        }
        self.state.revision = revision;
        if compact_revision > self.state.compact_revision.max(0) {
            self.state.compact(compact_revision).expect("the revision exists and is not compacted");
        }
        Store::from_state(self.state, self.eviction)
    }

    /// Removes the order in which leases were granted and users were changed from a store that is not
    /// replicated yet. It then equals a store that was built with the same content.
    pub fn normalize(store: &mut Store) {
        let reader = store.reader();
        let mut state = reader.shared().state.write();
        state.leases.records.renumber();
        Arc::make_mut(&mut state.auth.table).invalidate_credentials();
    }
}

impl Default for StoreBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for StoreBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreBuilder").field("last", &self.last).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RangeRequest, ReadError};
    use driftless_machine::StateMachine;

    fn version(revision: i64, key: &'static [u8], lease: i64) -> Version<'static> {
        let (create_revision, value) = (revision, Some(&b"value"[..]));
        Version { revision, sub_revision: 0, key, value, create_revision, version: 1, lease }
    }

    #[test]
    fn a_store_can_have_a_higher_revision_than_its_last_version() {
        let mut builder = StoreBuilder::new();
        builder.add_lease(7, 60, Some(5)).unwrap();
        builder.add_version(&version(5, b"a", 7)).unwrap();
        builder.add_version(&version(6, b"b", 8)).unwrap();
        let mut store = builder.finish(1000, 1000);
        assert!(store.snapshot_bytes() > 2 * "value".len() as u64, "before the first command");
        let reader = store.reader();
        assert_eq!((reader.revision(), reader.compact_revision()), (1000, 1000));
        let range = RangeRequest { key: "a".into(), range_end: "\0".into(), ..Default::default() };
        let kvs = reader.range(&range).unwrap().kvs;
        assert_eq!(kvs.iter().map(|kv| kv.mod_revision).collect::<Vec<_>>(), [5, 6]);
        let old = RangeRequest { revision: 999, ..range };
        assert_eq!(reader.range(&old), Err(ReadError::Compacted));
        assert_eq!(
            reader.lease(7).map(|lease| (lease.ttl, lease.expiry_ms)),
            Some((60, Some(5000)))
        );
        assert!(reader.lease(8).is_some(), "attached leases exist");
        let mut bytes = Vec::new();
        store.snapshot().read_chunk(usize::MAX, &mut bytes).unwrap();
        let mut restored = Store::new();
        restored.restore(&mut &bytes[..]).unwrap();
        assert_eq!(restored.reader().hash_all(), reader.hash_all());
    }

    #[test]
    fn changes_continue_the_versions_before_them() {
        let mut builder = StoreBuilder::new();
        let put = |revision, create_revision, version| {
            let (sub_revision, key, value, lease) = (0, &b"a"[..], Some(&b"value"[..]), 0);
            Version { revision, sub_revision, key, value, create_revision, version, lease }
        };
        let delete = |revision| Version { value: None, ..put(revision, 0, 0) };
        builder.add_version(&put(5, 3, 3)).unwrap();
        let refused = |builder: &mut StoreBuilder, change: Version<'_>| {
            let BuildError::NotContinuous { revision } = builder.add_change(&change).unwrap_err()
            else {
                panic!()
            };
            assert_eq!(revision, change.revision);
        };
        refused(&mut builder, put(6, 3, 5));
        refused(&mut builder, put(6, 6, 1));
        builder.add_change(&put(6, 3, 4)).unwrap();
        builder.add_change(&delete(7)).unwrap();
        refused(&mut builder, delete(8));
        refused(&mut builder, put(8, 3, 5));
        builder.add_change(&put(8, 8, 1)).unwrap();
        builder.compact();
        builder.add_change(&put(9, 8, 2)).unwrap();
        let reader = builder.finish(0, 4).reader();
        assert_eq!((reader.revision(), reader.compact_revision()), (9, 8));
    }

    #[test]
    fn invalid_content_is_refused() {
        let mut builder = StoreBuilder::new();
        builder.add_version(&version(5, b"a", 0)).unwrap();
        let repeated = builder.add_version(&version(5, b"b", 0));
        assert_eq!(repeated, Err(BuildError::NotSorted { revision: 5 }));
        let valid = version(6, b"b", 0);
        for invalid in [
            Version { version: 0, ..valid },
            Version { create_revision: 7, ..valid },
            Version { sub_revision: -1, ..valid },
            Version { revision: i64::MAX, ..valid },
        ] {
            let revision = invalid.revision;
            let refused = builder.add_version(&invalid);
            assert_eq!(refused, Err(BuildError::InvalidVersion { revision }), "{invalid:?}");
        }
        assert_eq!(builder.add_lease(0, 1, None), Err(BuildError::InvalidLease { id: 0 }));
        let empty = StoreBuilder::new().finish(1, -1);
        assert_eq!(empty.reader().hash_all(), Store::new().reader().hash_all());
    }
}
