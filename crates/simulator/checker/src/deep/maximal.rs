//! The maximal states that a deep search has found.

use std::mem;

/// The messages and the remaining bounds of a state. They decide which of several states with the
/// same members and history is greater.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The messages in flight.
    pub(crate) network: u32,
    /// The number of the remaining bounds in the low bits, and the kinds of messages in flight
    /// above it.
    rest: u32,
}

/// The number of message kinds that are distinguished.
pub(crate) const KINDS: u32 = 24;

impl Extent {
    /// `kinds` has a bit for each kind of message in flight.
    pub(crate) fn new(network: u32, budget: u32, kinds: u32) -> Self {
        assert!(budget < 1 << (u32::BITS - KINDS), "there are more than 256 different budgets");
        Self { network, rest: kinds << (u32::BITS - KINDS) | budget }
    }

    pub(crate) fn budget(self) -> u32 {
        self.rest & ((1 << (u32::BITS - KINDS)) - 1)
    }

    /// Whether `other` may have all messages of this state. The kinds alone rule out most cases.
    pub(crate) fn may_be_within(self, other: Self) -> bool {
        let kinds = |extent: Self| extent.rest >> (u32::BITS - KINDS);
        kinds(self) & !kinds(other) == 0
    }
}

/// The result of adding a state.
pub(crate) enum Added {
    /// It was not added: a greater state is known.
    Not,
    /// It was added, and is the first with these members and this history.
    First,
    /// It was added to others with these members and this history.
    Beside,
}

/// The maximal states: the fingerprint of members and history, and the extent. A hash table with
/// open addressing, in shards so that growing is cheap. It is at most five eighths full, because
/// all states with one fingerprint are next to each other, and other lookups must pass them. Zero
/// marks a free slot.
pub(crate) struct MaximalStates {
    shards: Vec<Vec<(u64, Extent)>>,
    taken: Vec<usize>,
    pub(crate) count: usize,
}

const SHARDS: usize = 256;
const FREE: (u64, Extent) = (0, Extent { network: 0, rest: 0 });

impl Default for MaximalStates {
    fn default() -> Self {
        Self { shards: vec![vec![FREE; 64]; SHARDS], taken: vec![0; SHARDS], count: 0 }
    }
}

impl MaximalStates {
    /// Adds a state unless a greater state is known. It may replace a lesser state.
    pub(crate) fn add(
        &mut self,
        fingerprint: u64,
        extent: Extent,
        is_within: impl Fn(Extent, Extent) -> bool,
    ) -> Added {
        let (fingerprint, shard) = Self::shard(fingerprint);
        let slots = &mut self.shards[shard];
        let mut at = Self::home(fingerprint, slots.len());
        let (mut lesser, mut is_known) = (None, false);
        while slots[at].0 != 0 {
            if slots[at].0 == fingerprint {
                is_known = true;
                let other = slots[at].1;
                if other == extent || is_within(extent, other) {
                    return Added::Not;
                }
                if lesser.is_none() && is_within(other, extent) {
                    lesser = Some(at);
                }
            }
            at += 1;
            if at == slots.len() {
                at = 0;
            }
        }
        slots[lesser.unwrap_or(at)] = (fingerprint, extent);
        if lesser.is_none() {
            self.count += 1;
            self.taken[shard] += 1;
            if self.taken[shard] > slots.len() / 8 * 5 {
                self.grow(shard);
            }
        }
        if is_known { Added::Beside } else { Added::First }
    }

    /// Whether this state is still maximal.
    pub(crate) fn contains(&self, fingerprint: u64, extent: Extent) -> bool {
        let (fingerprint, shard) = Self::shard(fingerprint);
        let slots = &self.shards[shard];
        let mut at = Self::home(fingerprint, slots.len());
        while slots[at].0 != 0 {
            if slots[at] == (fingerprint, extent) {
                return true;
            }
            at += 1;
            if at == slots.len() {
                at = 0;
            }
        }
        false
    }

    /// All fingerprints of members and histories.
    #[cfg(test)]
    pub(crate) fn fingerprints(self) -> std::collections::BTreeSet<u64> {
        let slots = self.shards.into_iter().flatten();
        slots.map(|(fingerprint, _)| fingerprint).filter(|&fingerprint| fingerprint != 0).collect()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.len() * size_of::<(u64, Extent)>()).sum()
    }

    fn grow(&mut self, shard: usize) {
        let larger = vec![FREE; self.shards[shard].len() / 2 * 3 + 8];
        for taken in mem::replace(&mut self.shards[shard], larger) {
            if taken.0 != 0 {
                let slots = &mut self.shards[shard];
                let mut at = Self::home(taken.0, slots.len());
                while slots[at].0 != 0 {
                    at = (at + 1) % slots.len();
                }
                slots[at] = taken;
            }
        }
    }

    fn shard(fingerprint: u64) -> (u64, usize) {
        (fingerprint.max(1), (fingerprint >> 56) as usize % SHARDS)
    }

    /// The first slot for a fingerprint.
    fn home(fingerprint: u64, slots: usize) -> usize {
        (((fingerprint & 0xffff_ffff) * (slots as u64)) >> 32) as usize
    }
}
