//! Moves values between memory and the storage of the application, on a thread of the application.

use super::Reader;
use crate::shared::LOCK_TIMEOUT;
use crate::store::arena::Transfer;
use crate::store::value::Values;

impl Reader {
    /// Evicts some values, or reads back some that a compaction must move. Returns whether there may
    /// be more to do. Reads and commands continue while it waits for the storage.
    pub fn transfer_values(&self) -> bool {
        let shared = self.shared();
        let Some(eviction) = shared.eviction.get() else { return false };
        let limit = eviction.resident_bytes_max;
        let transfer = shared.state.read().versioned.arena.next_transfer(limit);
        let moved = transfer.as_ref().and_then(|transfer| transfer.execute(&*eviction.storage));
        let Some((transfer, moved)) = transfer.zip(moved) else { return false };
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

    /// Whether [`Self::sweep`] can release segments, possibly after [`Self::transfer_values`].
    pub fn is_evacuating(&self) -> bool {
        let shared = self.shared();
        !shared.has_location_pins() && shared.state.read().versioned.arena.has_sparse()
    }

    /// The size of the values that are in memory, in bytes.
    pub fn resident_value_bytes(&self) -> u64 {
        self.shared().state.read().versioned.arena.resident_bytes() as u64
    }
}
