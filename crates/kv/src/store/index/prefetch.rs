//! Loads what a batch of writes will read into the cache of the processor.
//!
//! A lookup waits for two cache misses in a row: the leaf, and the head of the record.
//! Here, each of these steps is done for all keys before the next, so that their misses overlap.

use super::{Entry, Index, Versioned, hash};
use std::hint::black_box;

/// The number of keys whose misses overlap. Processors track about as many.
const GROUP_KEYS: usize = 16;
const CACHE_LINE_BYTES: usize = 64;

impl Index {
    /// Prefetches the newest versions of these keys. It reads no values.
    pub(crate) fn prefetch<'k>(
        &self,
        versioned: &Versioned,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) {
        loop {
            let mut leaves: [(&[Entry], u64); GROUP_KEYS] = [(&[], 0); GROUP_KEYS];
            let mut count = 0;
            for key in keys.by_ref().take(GROUP_KEYS) {
                leaves[count] = (&self.leaf_of(key).entries, hash(key));
                count += 1;
            }
            if count > 1 {
                prefetch_group(versioned, &leaves[..count]);
            }
            if count < GROUP_KEYS {
                return;
            }
        }
    }
}

/// `leaves` has the leaf and the hash of each key. An entry with the same hash is rarely another key's.
fn prefetch_group(versioned: &Versioned, leaves: &[(&[Entry], u64)]) {
    touch(leaves.iter().map(|(leaf, _)| *leaf), Entry::hash);

    let mut entries = [None; GROUP_KEYS];
    for (found, (leaf, hash)) in entries.iter_mut().zip(leaves) {
        *found = leaf.iter().find(|entry| entry.hash() == *hash);
    }
    versioned.prefetch(entries.into_iter().flatten());
}

/// Reads an item in each cache line of the slices. No branch depends on the items.
#[inline]
fn touch<'a, T: Copy + 'a>(slices: impl Iterator<Item = &'a [T]>, read: impl Fn(T) -> u64) {
    let mut all = 0;
    for slice in slices {
        for line in slice.chunks(CACHE_LINE_BYTES / size_of::<T>()) {
            all ^= read(line[0]);
        }
        all ^= slice.last().map_or(0, |last| read(*last));
    }
    black_box(all);
}
