//! Finds the keys of a batch of writes, and thereby loads them into the cache of the processor.
//!
//! A lookup waits for two cache misses in a row: the leaf, and the head of the record.
//! Here, each of these steps is done for all keys before the next, so that their misses overlap.

use super::{Entry, Index, Leaf, Versioned, hash};
use std::hint::black_box;

/// The number of keys whose misses overlap. Processors track about as many.
const GROUP_KEYS: usize = 16;
const CACHE_LINE_BYTES: usize = 64;

impl Index {
    /// The result of [`Self::get`] for each key, and `None` for each gap. It reads no values.
    pub(crate) fn get_all(
        &self,
        versioned: &Versioned,
        keys: &[Option<&[u8]>],
    ) -> Vec<Option<Entry>> {
        let mut entries = Vec::with_capacity(keys.len());
        for group in keys.chunks(GROUP_KEYS) {
            let mut leaves = [None; GROUP_KEYS];
            for (leaf, key) in leaves.iter_mut().zip(group) {
                *leaf = key.map(|key| (self.leaf_of(key), key));
            }
            prefetch_group(versioned, &leaves);
            entries.extend(leaves[..group.len()].iter().map(|found| {
                let (leaf, key) = (*found)?;
                leaf.find(versioned, key).map(|at| leaf.entries[at])
            }));
        }
        entries
    }
}

/// `leaves` has each key with its leaf. An entry with the same hash is rarely another key's.
fn prefetch_group(versioned: &Versioned, leaves: &[Option<(&Leaf, &[u8])>]) {
    touch(leaves.iter().flatten().map(|(leaf, _)| &leaf.entries[..]), Entry::hash);

    let mut entries = [None; GROUP_KEYS];
    for (found, (leaf, key)) in entries.iter_mut().zip(leaves.iter().flatten()) {
        let hash = hash(key);
        *found = leaf.entries.iter().find(|entry| entry.hash() == hash);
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
