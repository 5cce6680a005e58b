//! 64-bit fingerprints, and the collections that use them as keys.

use std::collections;
use std::hash::{BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::mem;
use std::sync::Arc;

/// A part that many states share, with its hash.
#[derive(Clone, Debug)]
pub(crate) struct Shared<T> {
    pub(crate) value: Arc<T>,
    pub(crate) hash: u64,
}

impl<T: Hash> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        let hash = hash_of(&value);
        Self { value: Arc::new(value), hash }
    }
}

pub(crate) fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A map from fingerprints. It is never iterated, so its order does not matter.
#[expect(clippy::disallowed_types, reason = "it is never iterated")]
pub(crate) type ByFingerprint<V> = collections::HashMap<u64, V, BuildHasherDefault<IdentityHasher>>;

/// A fingerprint is its own hash.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("the keys are fingerprints")
    }

    fn write_u64(&mut self, fingerprint: u64) {
        self.0 = fingerprint;
    }
}

/// Combines two fingerprints. Their order matters.
pub(crate) fn both(one: u64, other: u64) -> u64 {
    mix(one.wrapping_mul(3) ^ mix(other ^ 0x9e37_79b9_7f4a_7c15))
}

/// Makes every bit of the result depend on every bit of `word` (SplitMix64's finalizer).
pub(crate) fn mix(mut word: u64) -> u64 {
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// The fingerprints of visited states: a hash table with open addressing that is at most seven
/// eighths full. Zero marks a free slot.
pub(crate) struct VisitedSet {
    slots: Vec<u64>,
    count: usize,
}

impl Default for VisitedSet {
    fn default() -> Self {
        Self { slots: vec![0; 1 << 12], count: 0 }
    }
}

impl VisitedSet {
    /// Adds a fingerprint. Returns whether it is new.
    pub(crate) fn insert(&mut self, fingerprint: u64) -> bool {
        if self.count >= self.slots.len() / 8 * 7 {
            let doubled = vec![0; self.slots.len() * 2];
            for old in mem::replace(&mut self.slots, doubled) {
                if old != 0 {
                    let at = self.slot_of(old);
                    self.slots[at] = old;
                }
            }
        }
        let fingerprint = fingerprint.max(1);
        let at = self.slot_of(fingerprint);
        if self.slots[at] == fingerprint {
            return false;
        }
        self.slots[at] = fingerprint;
        self.count += 1;
        true
    }

    pub(crate) fn bytes(&self) -> usize {
        self.slots.len() * 8
    }

    /// The slot of a fingerprint, or the free slot for it.
    fn slot_of(&self, fingerprint: u64) -> usize {
        let mask = self.slots.len() - 1;
        let mut at = fingerprint as usize & mask;
        while self.slots[at] != 0 && self.slots[at] != fingerprint {
            at = (at + 1) & mask;
        }
        at
    }
}
