//! Keeps only the newest values in memory. Older ones are evicted to a storage of the host, about a
//! MiB at a time. Keys and revisions always stay in memory.
//!
//! The storage need not be durable: after a restart, the state is built from the snapshot and the
//! log. Eviction has no effect on replies, snapshots or hashes.

use crate::machine::LOCK_TIMEOUT;
use crate::reader::Reader;
use crate::store::State;
use crate::store::arena::Transfer;
use crate::store::value::Values;
use std::ops::Range;
use std::sync::Arc;

/// A place for evicted values. See [`Store::evict_values_to`](crate::Store::evict_values_to).
pub trait ValueStorage: Send + Sync {
    /// Stores `values` until the result is dropped. `None` if there is no space: the values then
    /// stay in memory.
    fn write(&self, values: &[u8]) -> Option<Arc<dyn StoredValues>>;

    /// Asks the host to call [`Reader::transfer_values`] on another thread. Must not block.
    fn request_transfer(&self);

    /// Asks the host to call [`Reader::load_values`] on another thread soon. Must not block.
    fn request_load(&self);

    /// Ends the process, because a snapshot became unreadable before its values were loaded.
    fn snapshot_lost(&self, error: std::io::Error) -> !;
}

/// The bytes of one [`ValueStorage::write`].
///
/// Reads cannot fail, because commands must have the same result on all members. A host that has
/// lost the bytes must end its process.
pub trait StoredValues: Send + Sync {
    /// Reads a part of the bytes.
    fn read(&self, range: Range<usize>) -> Vec<u8>;

    /// The same, if it does not have to wait for a disk.
    fn read_if_cached(&self, range: Range<usize>) -> Option<Vec<u8>>;
}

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

    /// Notifies the host if values must move.
    pub(crate) fn check(&self, state: &State) {
        if state.versioned.arena.next_transfer(self.resident_bytes_max).is_some() {
            self.storage.request_transfer();
        }
    }

    /// Evicts values while a snapshot is loaded: the last ones, which are still in the cache of the
    /// core. Returns false if the storage has no space.
    pub(crate) fn evict_now(&self, state: &mut State) -> bool {
        let arena = &mut state.versioned.arena;
        while let Some(transfer) = arena.evict_newest(self.resident_bytes_max) {
            let Some(moved) = transfer.execute(&*self.storage) else { return false };
            arena.complete_transfer(transfer, moved);
        }
        true
    }
}

impl Reader {
    /// Evicts some values, or reads back some that a compaction must move. Returns whether there may
    /// be more to do. Reads and commands continue while it waits for the storage.
    pub fn transfer_values(&self) -> bool {
        let shared = self.shared();
        let Some(eviction) = shared.eviction.get() else { return false };
        let (transfer, has_sparse) = {
            let arena = &shared.state.read().versioned.arena;
            (arena.next_transfer(eviction.resident_bytes_max), arena.has_sparse())
        };
        let moved = transfer.as_ref().and_then(|transfer| transfer.execute(&*eviction.storage));
        let Some((transfer, moved)) = transfer.zip(moved) else {
            // No more values are read back until the waiting segments are evacuated.
            return has_sparse && self.evacuate();
        };
        self.complete_transfer(transfer, moved);
        true
    }

    /// Loads some of the values that [`restore_file`](driftless_machine::StateMachine::restore_file)
    /// has left in its snapshot, where reads are slow. Returns whether there may be more to do.
    pub fn load_values(&self) -> bool {
        let transfer = self.shared().state.read().versioned.arena.next_deferred();
        let Some((transfer, eviction)) = transfer.zip(self.shared().eviction.get()) else {
            return false;
        };
        if let Some(moved) = transfer.execute(&*eviction.storage) {
            self.complete_transfer(transfer, moved);
        }
        true
    }

    fn complete_transfer(&self, transfer: Transfer, moved: Values) {
        // Outlives the lock: it may be the last user of a removed snapshot, which takes long to close.
        let _source = transfer.source();
        loop {
            if let Some(mut state) = self.shared().state.try_write_for(LOCK_TIMEOUT) {
                state.versioned.arena.complete_transfer(transfer, moved);
                return;
            }
            // A long read holds the lock, and a waiting writer would block all other reads.
            std::thread::park_timeout(10 * LOCK_TIMEOUT);
        }
    }

    /// Returns whether it has made progress.
    fn evacuate(&self) -> bool {
        self.sweep() || !self.shared().state.read().versioned.arena.has_sparse()
    }

    /// The size of the values that are in memory, in bytes.
    pub fn resident_value_bytes(&self) -> u64 {
        self.shared().state.read().versioned.arena.resident_bytes() as u64
    }
}
