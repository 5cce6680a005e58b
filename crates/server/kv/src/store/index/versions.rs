//! The entries of the index, and the versions of a key that an entry refers to.

use crate::store::At;
use crate::store::arena::{Arena, LOCATION_BITS, Location};
use crate::store::record::Record;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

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
        Self(self.hash() | location | if deleted { DELETED } else { 0 })
    }

    pub(crate) fn versions(self) -> Versions {
        let location = self.0 & LOCATION;
        if self.0 & MANY == 0 {
            Versions::One(Location::from_bits(location))
        } else {
            Versions::Many(location as usize)
        }
    }

    /// The [`hash`] of its key.
    #[inline]
    pub(super) fn hash(self) -> u64 {
        self.0 & HASH
    }

    /// Whether the newest version is a deletion.
    pub(crate) fn is_deleted(self) -> bool {
        self.0 & DELETED != 0
    }
}

/// The part of the key's hash that is in its entry.
pub(super) fn hash(key: &[u8]) -> u64 {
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

    /// The size of its key and value, unless it is a deletion.
    pub(super) fn latest_bytes(&self, entry: Option<Entry>) -> usize {
        let newest = entry.and_then(|entry| self.visible(entry, At::Latest));
        newest.map_or(0, |location| self.arena.record(location).payload_bytes())
    }

    /// The revision of that version.
    pub(crate) fn revision(&self, entry: Entry) -> i64 {
        self.arena.record(self.newest(entry)).main
    }

    pub(crate) fn key(&self, entry: Entry) -> &[u8] {
        self.arena.key(self.newest(entry))
    }

    /// Loads the keys of `entries` into the cache of the processor, which overlaps independent loads.
    pub(super) fn prefetch<'a>(&self, entries: impl Iterator<Item = &'a Entry>) {
        let bytes = entries.map(|entry| self.arena.first_byte(self.newest(*entry)));
        std::hint::black_box(bytes.fold(0, |all, byte| all ^ byte));
    }

    /// The readable version of a key, unless it is a deletion.
    #[inline]
    pub(crate) fn visible(&self, entry: Entry, at: At) -> Option<Location> {
        match at {
            At::Latest => (!entry.is_deleted()).then(|| self.newest(entry)),
            At::Revision(revision) => {
                let seen = self.partition_point(entry, |r| r.main <= revision);
                let location = self.get(entry, seen.checked_sub(1)?);
                self.arena.record(location).value.is_some().then_some(location)
            }
        }
    }

    /// Whether a key has such a version.
    #[inline]
    pub(crate) fn exists(&self, entry: Entry, at: At) -> bool {
        if at == At::Latest { !entry.is_deleted() } else { self.visible(entry, at).is_some() }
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

    /// The approximate size of the histories, and of at most `used_max` of those in use.
    pub(crate) fn histories_bytes(&self, used_max: usize) -> (usize, usize) {
        let used = used_max.min(self.histories.len() - self.free.len());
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
