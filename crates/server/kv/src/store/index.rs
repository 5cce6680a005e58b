//! The index from keys to versions, in the order of keys.
//!
//! The lower level consists of leaves with up to 64 entries of eight bytes. An entry does not
//! contain the key, but the location of a record with the key. The upper level is a `BTreeMap`
//! with the shortest key that separates a leaf from the previous one. So a key of any length
//! needs about eleven bytes here.
//!
//! An entry also has fifteen bits of the key's hash. A lookup compares these first, and so
//! rarely reads a record of another key, which would be a cache miss.

mod bulk;
mod counts;
mod prefetch;
mod separator;
mod versions;

pub(crate) use bulk::Unindexed;
pub(crate) use versions::{Entry, Packing, Versioned, Versions};

use crate::key_value::RangeEnd;
use counts::Blocks;
use separator::{Separator, common_bytes};
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use versions::hash;

/// Maximum number of entries in a leaf.
const LEAF_MAX: usize = 64;
/// A leaf with fewer entries is merged with the previous one, if they fit.
const LEAF_LOW: usize = 16;
/// Maximum size of a merged leaf, so that it is not split again soon.
const JOINED_MAX: usize = 48;
/// The capacity of a leaf grows by this many entries.
const LEAF_STEP: usize = 8;
/// A search in a leaf reads about this many keys at once.
const SEARCH_GROUP: usize = 8;

pub(crate) struct Index {
    /// By the shortest key that is greater than all keys in the previous leaf. The first leaf
    /// always exists and has the empty key.
    leaves: BTreeMap<Separator, Leaf>,
    entries: usize,
    blocks: Blocks,
    /// The size of the keys and values at the latest revision.
    pub(crate) latest_bytes: usize,
}

#[derive(Default)]
pub(crate) struct Leaf {
    entries: Vec<Entry>,
    /// None of its keys was written after this revision.
    written: i64,
}

impl Index {
    pub(crate) fn new(segment_bytes: usize) -> Self {
        let leaves = BTreeMap::from([(Separator::new(&[]), Leaf::default())]);
        Self { leaves, entries: 0, blocks: Blocks::new(segment_bytes, -1), latest_bytes: 0 }
    }

    /// The approximate size, and the share of at most `used_max` entries in it.
    pub(crate) fn bytes(&self, used_max: usize) -> (usize, usize) {
        let bytes = self.entries * 11 + self.leaves.len() * 128;
        let unused = self.entries.saturating_sub(used_max) as u128;
        (bytes, bytes - (bytes as u128 * unused / self.entries.max(1) as u128) as usize)
    }

    pub(crate) fn get(&self, versioned: &Versioned, key: &[u8]) -> Option<Entry> {
        let leaf = self.leaf_of(key);
        leaf.find(versioned, key).map(|at| leaf.entries[at])
    }

    /// The leaf that contains `key`, if any does.
    fn leaf_of(&self, key: &[u8]) -> &Leaf {
        let mut below = match Separator::short(key) {
            Some(short) => self.leaves.range(..=short),
            None => self.leaves.range::<[u8], _>(up_to(key)),
        };
        below.next_back().expect("the first leaf is before every key").1
    }

    /// Changes the entry of a key: `change` gets the current entry and returns the new one.
    pub(crate) fn update<R>(
        &mut self,
        versioned: &mut Versioned,
        key: &[u8],
        change: impl FnOnce(&mut Versioned, Option<Entry>) -> (Option<Entry>, R),
    ) -> R {
        let (old, new, old_bytes, result) = self.update_leaf(versioned, key, |versioned, old| {
            let old_bytes = versioned.latest_bytes(old);
            let (new, result) = change(versioned, old);
            (new, (old, new, old_bytes, result))
        });
        self.latest_bytes = self.latest_bytes + versioned.latest_bytes(new) - old_bytes;
        self.count_change(versioned, key, old, new);
        result
    }

    fn update_leaf<R>(
        &mut self,
        versioned: &mut Versioned,
        key: &[u8],
        change: impl FnOnce(&mut Versioned, Option<Entry>) -> (Option<Entry>, R),
    ) -> R {
        // Many applications add keys in order.
        let last = self.leaves.last_entry().expect("the first leaf always exists");
        let last_key = last.get().entries.last().map(|entry| versioned.key(*entry));
        let is_after_all = last_key.is_some_and(|last_key| last_key < key);
        let leaf = if is_after_all {
            last.into_mut()
        } else {
            let mut below = match Separator::short(key) {
                Some(short) => self.leaves.range_mut(..=short),
                None => self.leaves.range_mut::<[u8], _>(up_to(key)),
            };
            below.next_back().expect("the first leaf is before every key").1
        };
        let found = if is_after_all { None } else { leaf.find(versioned, key) };
        if let Some(at) = found {
            let (entry, result) = change(versioned, Some(leaf.entries[at]));
            if let Some(entry) = entry {
                leaf.entries[at] = entry;
                leaf.written = leaf.written.max(versioned.revision(entry));
            } else {
                leaf.entries.remove(at);
                self.entries -= 1;
                if leaf.entries.len() < LEAF_LOW {
                    self.join(key);
                }
            }
            return result;
        }
        let at = if is_after_all { leaf.entries.len() } else { leaf.lower_bound(versioned, key) };
        let (entry, result) = change(versioned, None);
        if let Some(entry) = entry {
            self.entries += 1;
            leaf.written = leaf.written.max(versioned.revision(entry));
            if leaf.entries.len() < LEAF_MAX {
                if is_after_all {
                    leaf.entries.reserve_exact(LEAF_MAX - leaf.entries.len());
                }
                leaf.insert(at, entry);
            } else {
                let (separator, right) = leaf.split(versioned, at, entry);
                self.leaves.insert(separator, right);
            }
        }
        result
    }

    /// Merges the leaf of `key` with the previous one if both are small.
    fn join(&mut self, key: &[u8]) {
        let mut below = self.leaves.range_mut::<[u8], _>(up_to(key));
        let (separator, small) = below.next_back().expect("the first leaf is before every key");
        if let Some((_, before)) = below.next_back()
            && before.entries.len() + small.entries.len() <= JOINED_MAX
        {
            before.entries.reserve_exact(small.entries.len());
            before.written = before.written.max(small.written);
            before.entries.append(&mut small.entries);
            let separator = separator.clone();
            self.leaves.remove(&separator);
            return;
        }
        small.entries.shrink_to(small.entries.len() + LEAF_STEP);
    }

    /// Calls `visitor` with the entries from `from` to `end` in order, one leaf at a time.
    pub(crate) fn visit(
        &self,
        versioned: &Versioned,
        from: &[u8],
        end: RangeEnd<'_>,
        visitor: impl FnMut(&[Entry]) -> ControlFlow<()>,
    ) {
        self.visit_written(versioned, from, end, 0, visitor);
    }

    /// Visits entries like [`Self::visit`], but may skip keys that were last written before `revision`.
    pub(crate) fn visit_written(
        &self,
        versioned: &Versioned,
        from: &[u8],
        end: RangeEnd<'_>,
        revision: i64,
        mut visitor: impl FnMut(&[Entry]) -> ControlFlow<()>,
    ) {
        if end == RangeEnd::Point {
            if let Some(entry) = self.get(versioned, from) {
                let _ = visitor(&[entry]);
            }
            return;
        }
        if matches!(end, RangeEnd::Before(end) if end <= from) {
            return;
        }
        let (first, _) = self
            .leaves
            .range::<[u8], _>(up_to(from))
            .next_back()
            .expect("the first leaf is before every key");
        let bounds = (Bound::Included(first.bytes()), Bound::Unbounded);
        let mut leaves = self.leaves.range::<[u8], _>(bounds).peekable();
        let mut skip = true;
        while let Some((_, leaf)) = leaves.next() {
            let start = if skip { leaf.lower_bound(versioned, from) } else { 0 };
            skip = false;
            // If a leaf is completely in the range, its keys need not be read.
            let (until, last) = match (end, leaves.peek()) {
                (RangeEnd::Before(end), Some((next, _))) if next.bytes() < end => {
                    (leaf.entries.len(), false)
                }
                (RangeEnd::Before(end), _) => (leaf.lower_bound(versioned, end), true),
                (RangeEnd::Open | RangeEnd::Point, next) => (leaf.entries.len(), next.is_none()),
            };
            let slice = &leaf.entries[start..until.max(start)];
            if !slice.is_empty() && leaf.written >= revision && visitor(slice).is_break() || last {
                return;
            }
        }
    }
}

fn up_to(key: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(key))
}

impl Leaf {
    fn find(&self, versioned: &Versioned, key: &[u8]) -> Option<usize> {
        let hash = hash(key);
        self.entries
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.hash() == hash)
            .find(|(_, entry)| versioned.key(**entry) == key)
            .map(|(at, _)| at)
    }

    /// The number of keys before `key`.
    fn lower_bound(&self, versioned: &Versioned, key: &[u8]) -> usize {
        // Each step of a binary search would wait for a cache miss. This waits once for the last key of
        // every group, and once for the keys of one group.
        let is_before = |entry: &Entry| versioned.key(*entry) < key;
        let lasts = || self.entries.iter().skip(SEARCH_GROUP - 1).step_by(SEARCH_GROUP);
        versioned.prefetch(lasts());
        let from = lasts().take_while(|last| is_before(last)).count() * SEARCH_GROUP;
        let group = &self.entries[from..self.entries.len().min(from + SEARCH_GROUP - 1)];
        versioned.prefetch(group.iter());
        from + group.partition_point(is_before)
    }

    fn insert(&mut self, at: usize, entry: Entry) {
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(LEAF_STEP);
        }
        self.entries.insert(at, entry);
    }

    /// Inserts an entry into a full leaf. Returns the new leaf after it, and the key that
    /// separates them.
    fn split(&mut self, versioned: &Versioned, at: usize, entry: Entry) -> (Separator, Self) {
        let mut right = Self { entries: Vec::new(), written: self.written };
        if at == self.entries.len() {
            // Keys that are added in order result in full leaves.
            right.insert(0, entry);
        } else {
            let half = self.entries.len() / 2;
            right.entries.reserve_exact(half + LEAF_STEP);
            right.entries.extend(self.entries.drain(half..));
            self.entries.shrink_to(half + LEAF_STEP);
            if at <= half {
                self.insert(at, entry);
            } else {
                right.insert(at - half, entry);
            }
        }
        let below = versioned.key(*self.entries.last().expect("half of a full leaf"));
        let above = versioned.key(*right.entries.first().expect("half of a full leaf"));
        (Separator::between(below, above), right)
    }
}
