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
mod separator;

pub(crate) use bulk::Unindexed;

use super::arena::{Arena, LOCATION_BITS, Location};
use super::record::Record;
use separator::{Separator, common_bytes};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Bound, ControlFlow, Range};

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

/// The entry of a key: the location of its versions, whether the newest is a deletion, and
/// some bits of its hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry(u64);

const MANY: u64 = 1 << 63;
const DELETED: u64 = 1 << 62;
const HASH_BITS: u32 = 15;
const HASH: u64 = ((1 << HASH_BITS) - 1) << LOCATION_BITS;
const LOCATION: u64 = (1 << LOCATION_BITS) - 1;

/// The location of a key's versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Versions {
    /// A single version.
    One(Location),
    /// Several versions, in the history with this number.
    Many(usize),
}

impl Entry {
    pub(crate) fn new(key: &[u8], versions: Versions, deleted: bool) -> Self {
        Self(hash(key)).with(versions, deleted)
    }

    /// The entry with other versions.
    pub(crate) fn with(self, versions: Versions, deleted: bool) -> Self {
        let location = match versions {
            Versions::One(location) => location.bits(),
            Versions::Many(history) => MANY | history as u64,
        };
        Self(self.0 & HASH | location | if deleted { DELETED } else { 0 })
    }

    pub(crate) fn versions(self) -> Versions {
        let location = self.0 & LOCATION;
        if self.0 & MANY == 0 {
            Versions::One(Location::from_bits(location))
        } else {
            Versions::Many(location as usize)
        }
    }

    /// Whether the newest version is a deletion.
    pub(crate) fn is_deleted(self) -> bool {
        self.0 & DELETED != 0
    }
}

/// The part of the key's hash that is in its entry.
fn hash(key: &[u8]) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let mut hash = key.len() as u64;
    let (words, rest) = key.as_chunks::<8>();
    for word in words {
        hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(ODD).rotate_left(32);
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    hash = (hash ^ u64::from_le_bytes(last)).wrapping_mul(ODD);
    hash = (hash ^ hash >> 32).wrapping_mul(ODD);
    hash >> (64 - HASH_BITS) << LOCATION_BITS
}

/// The versions of all keys: the records, and the histories of keys with several versions.
pub(crate) struct Versioned {
    pub(crate) arena: Arena,
    /// Locations of versions, oldest first.
    histories: Vec<VecDeque<Location>>,
    /// Numbers of unused histories.
    free: BTreeSet<usize>,
}

impl Versioned {
    pub(crate) fn new(segment_bytes: usize) -> Self {
        Self { arena: Arena::new(segment_bytes), histories: Vec::new(), free: BTreeSet::new() }
    }

    /// The newest version of a key.
    #[inline]
    pub(crate) fn newest(&self, entry: Entry) -> Location {
        match entry.versions() {
            Versions::One(location) => location,
            Versions::Many(history) => {
                *self.histories[history].back().expect("histories are never empty")
            }
        }
    }

    pub(crate) fn key(&self, entry: Entry) -> &[u8] {
        self.arena.key(self.newest(entry))
    }

    /// Loads the keys of `entries` into the cache of the processor, which overlaps independent loads.
    fn prefetch<'a>(&self, entries: impl Iterator<Item = &'a Entry>) {
        let bytes = entries.map(|entry| self.arena.first_byte(self.newest(*entry)));
        std::hint::black_box(bytes.fold(0, |all, byte| all ^ byte));
    }

    /// The number of versions.
    pub(crate) fn len(&self, entry: Entry) -> usize {
        match entry.versions() {
            Versions::One(_) => 1,
            Versions::Many(history) => self.histories[history].len(),
        }
    }

    /// The n-th version, from the oldest.
    pub(crate) fn get(&self, entry: Entry, n: usize) -> Location {
        match entry.versions() {
            Versions::One(location) => location,
            Versions::Many(history) => self.histories[history][n],
        }
    }

    /// The number of versions up to the first for which `holds` returns false.
    pub(crate) fn partition_point(
        &self,
        entry: Entry,
        mut holds: impl FnMut(&Record<'_>) -> bool,
    ) -> usize {
        match entry.versions() {
            Versions::One(location) => usize::from(holds(&self.arena.record(location))),
            Versions::Many(history) => self.histories[history]
                .partition_point(|location| holds(&self.arena.record(*location))),
        }
    }

    /// The versions of a key that belong to the state with these compacted and newest
    /// revisions, regardless of which obsolete versions have been removed.
    ///
    /// These are all versions from the compacted revision on, because their events may be
    /// watched, and the one before if it is readable at the compacted revision.
    pub(crate) fn retained(
        &self,
        entry: Entry,
        compact_revision: i64,
        revision: i64,
    ) -> Range<usize> {
        let mut from = self.partition_point(entry, |r| r.main < compact_revision);
        let until = match revision {
            i64::MAX => self.len(entry),
            _ => self.partition_point(entry, |r| r.main <= revision),
        };
        if from > 0 {
            let at_compaction = from < self.len(entry) && {
                let next = self.get(entry, from);
                self.arena.record(next).main == compact_revision
            };
            let before = self.arena.record(self.get(entry, from - 1));
            if !at_compaction && before.value.is_some() {
                from -= 1;
            }
        }
        from..until.max(from)
    }

    /// Adds a version.
    pub(crate) fn push(&mut self, entry: Entry, location: Location, deleted: bool) -> Entry {
        match entry.versions() {
            Versions::One(first) => {
                let list = VecDeque::from([first, location]);
                let history = if let Some(history) = self.free.pop_first() {
                    self.histories[history] = list;
                    history
                } else {
                    self.histories.push(list);
                    self.histories.len() - 1
                };
                entry.with(Versions::Many(history), deleted)
            }
            Versions::Many(history) => {
                self.histories[history].push_back(location);
                entry.with(Versions::Many(history), deleted)
            }
        }
    }

    /// Removes the `count` oldest versions. `None` if there are no others.
    pub(crate) fn drop_oldest(&mut self, entry: Entry, count: usize) -> Option<Entry> {
        match entry.versions() {
            Versions::One(location) => {
                if count == 0 {
                    return Some(entry);
                }
                self.arena.mark_obsolete(location);
                None
            }
            Versions::Many(history) => {
                let list = &mut self.histories[history];
                for location in list.drain(..count) {
                    self.arena.mark_obsolete(location);
                }
                if list.len() > 1 {
                    if list.capacity() > 32 && list.len() * 4 < list.capacity() {
                        list.shrink_to(list.len() * 2);
                    }
                    return Some(entry);
                }
                let last = std::mem::take(list).pop_front();
                self.free.insert(history);
                last.map(|last| entry.with(Versions::One(last), entry.is_deleted()))
            }
        }
    }

    /// Changes the location of the n-th version.
    pub(crate) fn relocate(&mut self, entry: Entry, n: usize, location: Location) -> Entry {
        match entry.versions() {
            Versions::One(_) => entry.with(Versions::One(location), entry.is_deleted()),
            Versions::Many(history) => {
                self.histories[history][n] = location;
                entry
            }
        }
    }

    /// Releases an unused history at the end of the list, if enough are unused. If the last
    /// one is in use, returns its key, whose entry must then be updated with
    /// [`Versioned::move_history`].
    pub(crate) fn pack(&mut self) -> Packing {
        if self.free.len() * 2 <= self.histories.len() {
            return Packing::Done;
        }
        let last = self.histories.len() - 1;
        if !self.free.remove(&last) {
            let newest = *self.histories[last].back().expect("a used history is not empty");
            return Packing::Move(self.arena.record(newest).key.to_vec());
        }
        self.histories.pop();
        if self.histories.len() * 4 < self.histories.capacity() {
            self.histories.shrink_to(self.histories.len() * 2);
        }
        Packing::More
    }

    /// Moves the history of a key to an unused number nearer to the start.
    pub(crate) fn move_history(&mut self, entry: Entry) -> Entry {
        let Versions::Many(history) = entry.versions() else { return entry };
        let Some(to) = self.free.pop_first() else { return entry };
        self.histories.swap(history, to);
        self.free.insert(history);
        entry.with(Versions::Many(to), entry.is_deleted())
    }

    /// The approximate size of the histories, and of those in use.
    pub(crate) fn histories_bytes(&self) -> (usize, usize) {
        let used = self.histories.len() - self.free.len();
        let size = size_of::<VecDeque<Location>>() + 4 * size_of::<Location>();
        (self.histories.len() * size, used * size)
    }
}

/// The result of [`Versioned::pack`].
pub(crate) enum Packing {
    /// There is nothing to do.
    Done,
    /// There may be more to do.
    More,
    /// The history of this key must be moved first.
    Move(Vec<u8>),
}

/// The end of a range of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeEnd<'a> {
    /// The range is a single key.
    Point,
    /// The range ends before this key.
    Before(&'a [u8]),
    /// The range has no end.
    Open,
}

impl<'a> RangeEnd<'a> {
    /// Interprets etcd's `range_end`.
    pub(crate) fn from_range_end(range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::Point,
            [0] => Self::Open,
            _ => Self::Before(range_end),
        }
    }
}

pub(crate) struct Index {
    /// By the shortest key that is greater than all keys in the previous leaf. The first leaf
    /// always exists and has the empty key.
    leaves: BTreeMap<Separator, Leaf>,
    entries: usize,
}

#[derive(Default)]
pub(crate) struct Leaf(Vec<Entry>);

impl Index {
    pub(crate) fn new() -> Self {
        Self { leaves: BTreeMap::from([(Separator::new(&[]), Leaf::default())]), entries: 0 }
    }

    /// The approximate size.
    pub(crate) fn bytes(&self) -> usize {
        self.entries * 11 + self.leaves.len() * 64
    }

    pub(crate) fn get(&self, versioned: &Versioned, key: &[u8]) -> Option<Entry> {
        let (_, leaf) = self.leaves.range::<[u8], _>(up_to(key)).next_back()?;
        leaf.find(versioned, key).map(|at| leaf.0[at])
    }

    /// Changes the entry of a key: `change` gets the current entry and returns the new one.
    pub(crate) fn update<R>(
        &mut self,
        versioned: &mut Versioned,
        key: &[u8],
        change: impl FnOnce(&mut Versioned, Option<Entry>) -> (Option<Entry>, R),
    ) -> R {
        // Many applications add keys in order.
        let last = self.leaves.last_entry().expect("the first leaf always exists");
        let last_key = last.get().0.last().map(|entry| versioned.key(*entry));
        let is_after_all = last_key.is_some_and(|last_key| last_key < key);
        let leaf = if is_after_all {
            last.into_mut()
        } else {
            let below = self.leaves.range_mut::<[u8], _>(up_to(key)).next_back();
            below.expect("the first leaf is before every key").1
        };
        let found = if is_after_all { None } else { leaf.find(versioned, key) };
        if let Some(at) = found {
            let (entry, result) = change(versioned, Some(leaf.0[at]));
            if let Some(entry) = entry {
                leaf.0[at] = entry;
            } else {
                leaf.0.remove(at);
                self.entries -= 1;
                if leaf.0.len() < LEAF_LOW {
                    self.join(key);
                }
            }
            return result;
        }
        let at = if is_after_all { leaf.0.len() } else { leaf.lower_bound(versioned, key) };
        let (entry, result) = change(versioned, None);
        if let Some(entry) = entry {
            self.entries += 1;
            if leaf.0.len() < LEAF_MAX {
                if is_after_all {
                    leaf.0.reserve_exact(LEAF_MAX - leaf.0.len());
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
            && before.0.len() + small.0.len() <= JOINED_MAX
        {
            before.0.reserve_exact(small.0.len());
            before.0.append(&mut small.0);
            let separator = separator.clone();
            self.leaves.remove(&separator);
            return;
        }
        small.0.shrink_to(small.0.len() + LEAF_STEP);
    }

    /// Calls `visitor` with the entries from `from` to `end` in order, one leaf at a time.
    pub(crate) fn visit(
        &self,
        versioned: &Versioned,
        from: &[u8],
        end: RangeEnd<'_>,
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
                    (leaf.0.len(), false)
                }
                (RangeEnd::Before(end), _) => (leaf.lower_bound(versioned, end), true),
                (RangeEnd::Open | RangeEnd::Point, next) => (leaf.0.len(), next.is_none()),
            };
            let slice = &leaf.0[start..until.max(start)];
            if !slice.is_empty() && visitor(slice).is_break() || last {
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
        self.0
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.0 & HASH == hash)
            .find(|(_, entry)| versioned.key(**entry) == key)
            .map(|(at, _)| at)
    }

    /// The number of keys before `key`.
    fn lower_bound(&self, versioned: &Versioned, key: &[u8]) -> usize {
        // Each step of a binary search would wait for a cache miss. This waits once for the last key of
        // every group, and once for the keys of one group.
        let is_before = |entry: &Entry| versioned.key(*entry) < key;
        let lasts = || self.0.iter().skip(SEARCH_GROUP - 1).step_by(SEARCH_GROUP);
        versioned.prefetch(lasts());
        let from = lasts().take_while(|last| is_before(last)).count() * SEARCH_GROUP;
        let group = &self.0[from..self.0.len().min(from + SEARCH_GROUP - 1)];
        versioned.prefetch(group.iter());
        from + group.partition_point(is_before)
    }

    fn insert(&mut self, at: usize, entry: Entry) {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(LEAF_STEP);
        }
        self.0.insert(at, entry);
    }

    /// Inserts an entry into a full leaf. Returns the new leaf after it, and the key that
    /// separates them.
    fn split(&mut self, versioned: &Versioned, at: usize, entry: Entry) -> (Separator, Self) {
        let mut right = Self::default();
        if at == self.0.len() {
            // Keys that are added in order result in full leaves.
            right.insert(0, entry);
        } else {
            let half = self.0.len() / 2;
            right.0.reserve_exact(half + LEAF_STEP);
            right.0.extend(self.0.drain(half..));
            self.0.shrink_to(half + LEAF_STEP);
            if at <= half {
                self.insert(at, entry);
            } else {
                right.insert(at - half, entry);
            }
        }
        let below = versioned.key(*self.0.last().expect("half of a full leaf"));
        let above = versioned.key(*right.0.first().expect("half of a full leaf"));
        (Separator::between(below, above), right)
    }
}
