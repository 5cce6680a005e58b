//! Keeps only the newest values in memory. Older ones are evicted to the [value file](crate::value_file), about a
//! MiB at a time. Keys and revisions always stay in memory.
//!
//! Eviction has no effect on replies, snapshots or hashes.

use crate::store::StoreState;
use crate::store::arena::{Kept, Moved, Transfer, page_bytes};
use crate::value_file::ValueFile;
use crate::value_storage::ValueStorage;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The value file of a store, and its limit for the values in memory.
pub(crate) struct Eviction {
    pub(crate) file: Arc<ValueFile>,
    pub(crate) resident_bytes_max: usize,
    /// Whether the store has applied or restored anything. Until then, a checkpoint may refer to any page of the file.
    pub(crate) has_state: AtomicBool,
    /// The disk space that the member keeps free for a copy of the store, since this process last froze a checkpoint.
    /// `u64::MAX` if that is unknown.
    pub(crate) copy_bytes: AtomicU64,
    /// The result of [`Self::bytes_to_lend`] at that time.
    pub(crate) lent_bytes: AtomicU64,
    /// Whether the state was frozen or loaded as a checkpoint. Otherwise the member may still have a whole snapshot.
    pub(crate) is_in_checkpoint: AtomicBool,
}

impl Eviction {
    pub(crate) fn new(
        storage: Arc<dyn ValueStorage>,
        segment_bytes: usize,
        resident_bytes_max: usize,
    ) -> Self {
        Self {
            file: Arc::new(ValueFile::new(storage, page_bytes(segment_bytes))),
            resident_bytes_max,
            has_state: AtomicBool::new(false),
            copy_bytes: AtomicU64::new(u64::MAX),
            lent_bytes: AtomicU64::new(0),
            is_in_checkpoint: AtomicBool::new(false),
        }
    }

    /// The store has a state. So a checkpoint with suspect values was verified, or is not needed.
    pub(crate) fn note_state(&self) {
        if !self.has_state.swap(true, Relaxed) {
            self.file.storage.clear_suspicion();
        }
    }

    /// How much less disk space the member must keep free. A frozen state is a copy of the store, so its pages may use the
    /// space that is reserved for a copy. After its reader has ended, they count until the file reuses or returns them.
    pub(crate) fn bytes_to_lend(&self, state: &StoreState, kept: Kept) -> u64 {
        let file_bytes = self.file.used_bytes() + self.file.spare_bytes();
        let unneeded = file_bytes.saturating_sub(state.versioned.arena.stored_bytes() as u64);
        kept.disk_bytes.max(unneeded.min(self.lent_bytes.load(Relaxed)))
    }

    /// Notifies the application if values must move.
    pub(crate) fn check(&self, state: &StoreState) {
        if state.versioned.arena.needs_transfer(self.resident_bytes_max) {
            self.file.storage.request_transfer();
        }
    }

    /// Does the I/O of a transfer. `None` if the file has no space: the values then stay in memory.
    pub(crate) fn execute(&self, transfer: &Transfer) -> Option<Moved> {
        transfer.execute(&self.file).ok()
    }

    /// Evicts values while a snapshot is loaded: the last ones, which are still in the cache of the
    /// core. Returns false if the file has no space.
    pub(crate) fn evict_now(&self, state: &mut StoreState) -> bool {
        let arena = &mut state.versioned.arena;
        while let Some(transfer) = arena.evict_newest(self.resident_bytes_max) {
            let Some(moved) = self.execute(&transfer) else { return false };
            arena.complete_transfer(transfer, moved);
        }
        true
    }
}
