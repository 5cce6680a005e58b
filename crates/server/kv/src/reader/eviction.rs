//! Moves values between memory and the value file, and returns the space of that file, on a thread of the application.

use super::Reader;
use crate::eviction::Eviction;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

/// A further checkpoint must free at least this much.
const WORTH_BYTES: u64 = 16 << 20;
const WORTH_BYTES_ON_FULL_DISK: u64 = 256 << 10;

/// The result of [`Reader::value_file_size`], in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueFileSize {
    /// The pages with values that the store needs.
    pub needed: u64,
    /// The pages that a further checkpoint would free.
    pub obsolete: u64,
    /// The free pages that have disk space.
    pub spare: u64,
}

impl Reader {
    /// Evicts some values, or reads back some that a compaction must move. Returns whether there may
    /// be more to do. Reads and commands continue while it waits for the file.
    pub fn transfer_values(&self) -> bool {
        let shared = self.shared();
        let Some(eviction) = shared.eviction.get() else { return false };
        let next = shared.state.read().versioned.arena.next_transfer(eviction.resident_bytes_max);
        let Some(transfer) = next else { return false };
        let Some(moved) = eviction.execute(&transfer) else { return false };
        shared.complete_transfer(transfer, moved);
        true
    }

    /// Makes the values in the file durable, so that the next checkpoint has less to sync. After an error, the member
    /// must stop.
    pub fn sync_values(&self) -> io::Result<()> {
        self.shared().eviction.get().map_or(Ok(()), |eviction| eviction.file.sync())
    }

    /// Finds the pages that have become free, for [`Self::value_file_size`]. It may wait for the file.
    pub fn collect_free_pages(&self) {
        self.eviction_with_state().inspect(|eviction| eviction.file.collect());
    }

    /// Returns the disk space of some spare pages. Returns whether there may be more.
    pub fn return_spare_pages(&self) -> bool {
        self.eviction_with_state().is_some_and(|eviction| eviction.file.return_spare())
    }

    /// The use of the value file.
    pub fn value_file_size(&self) -> ValueFileSize {
        let Some(Eviction { file, .. }) = self.eviction_with_state() else {
            return ValueFileSize::default();
        };
        let state = self.shared().state.read();
        let needed = state.versioned.arena.stored_bytes() as u64;
        ValueFileSize {
            needed,
            obsolete: file
                .used_bytes()
                .saturating_sub(needed + self.shared().kept(&state).disk_bytes),
            spare: file.spare_bytes(),
        }
    }

    /// The free space on the disk of the value file, besides that for a copy of the store. `None` if it has no known limit.
    pub fn free_disk_bytes(&self) -> Option<u64> {
        let available = self.shared().eviction.get()?.file.storage.available_bytes()?;
        Some(available.saturating_sub(self.shared().state.read().used_record_bytes() as u64))
    }

    /// Whether a further checkpoint frees enough disk space to be worth its writes.
    pub fn needs_checkpoint(&self, is_disk_full: bool) -> bool {
        let Some(eviction) = self.eviction_with_state() else { return false };
        let ValueFileSize { needed, obsolete, .. } = self.value_file_size();
        let state = self.shared().state.read();
        let arena = &state.versioned.arena;
        let live = state.used_record_bytes() as u64;

        let frees_snapshot = !eviction.is_in_checkpoint.load(Relaxed);
        if frees_snapshot && live >= WORTH_BYTES_ON_FULL_DISK {
            return true;
        }
        if is_disk_full {
            let lent = eviction.bytes_to_lend(&state, self.shared().kept(&state));
            let shrunk =
                eviction.copy_bytes.load(Relaxed).saturating_sub(live.saturating_sub(lent));
            return obsolete.max(shrunk) >= WORTH_BYTES_ON_FULL_DISK;
        }
        obsolete >= (needed / 8).max(4 * arena.checkpoint_bytes() as u64).max(WORTH_BYTES)
    }

    fn eviction_with_state(&self) -> Option<&Eviction> {
        self.shared().eviction.get().filter(|eviction| eviction.has_state.load(Relaxed))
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
