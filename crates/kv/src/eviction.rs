//! Keeps only the newest values in memory. Older ones are evicted to a storage of the application, about a
//! MiB at a time. Keys and revisions always stay in memory.
//!
//! The storage need not be durable: after a restart, the state is built from the snapshot and the
//! log. Eviction has no effect on replies, snapshots or hashes.

use crate::store::StoreState;
use crate::value_storage::ValueStorage;
use std::sync::Arc;

/// The storage of a store, and its limit for the values in memory.
pub(crate) struct Eviction {
    pub(crate) storage: Arc<dyn ValueStorage>,
    pub(crate) resident_bytes_max: usize,
}

impl Eviction {
    /// How many bytes of the values in a snapshot are loaded with their keys.
    pub(crate) fn immediate_bytes(&self) -> usize {
        self.resident_bytes_max.min(4 << 20)
    }

    /// Notifies the application if values must move.
    pub(crate) fn check(&self, state: &StoreState) {
        if state.versioned.arena.next_transfer(self.resident_bytes_max).is_some() {
            self.storage.request_transfer();
        }
    }

    /// Evicts values while a snapshot is loaded: the last ones, which are still in the cache of the
    /// core. Returns false if the storage has no space.
    pub(crate) fn evict_now(&self, state: &mut StoreState) -> bool {
        let arena = &mut state.versioned.arena;
        while let Some(transfer) = arena.evict_newest(self.resident_bytes_max) {
            let Some(moved) = transfer.execute(&*self.storage) else { return false };
            arena.complete_transfer(transfer, moved);
        }
        true
    }
}
