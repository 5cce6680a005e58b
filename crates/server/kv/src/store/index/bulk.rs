//! Builds an index from all records at once. To insert keys in a random order costs about ten cache
//! misses for each; to sort them first costs one or two.

use super::{Blocks, Entry, Index, LEAF_MAX, Leaf, Separator, Versioned, Versions, common_bytes};
use crate::store::arena::Location;
use crate::store::record::Record;
use std::collections::BTreeMap;

/// How many bytes of a key are compared in one pass.
const DIGIT_BYTES: usize = 7;

/// The records of a new arena, which are not in an index yet.
#[derive(Default)]
pub(crate) struct Unindexed {
    items: Vec<Item>,
    /// The common prefix of all keys.
    prefix: Option<Vec<u8>>,
}

#[derive(Clone, Copy)]
struct Item {
    /// The [`digit`] of its key in the current pass. After the sort, [`SAME_KEY`] if the previous item
    /// has the same key.
    digit: u64,
    entry: Entry,
}

/// No key has this digit.
const SAME_KEY: u64 = u64::MAX;

impl Unindexed {
    /// Adds a record. Those in settled segments come first. The others must be added oldest first.
    #[inline]
    pub(crate) fn push(&mut self, record: &Record<'_>, location: Location) {
        let entry = Entry::new(record.key, Versions::One(location), record.value.is_none());
        self.items.push(Item { digit: 0, entry });
        let prefix = self.prefix.get_or_insert_with(|| record.key.to_vec());
        prefix.truncate(common_bytes(prefix, record.key));
    }

    /// Builds the index, and the histories of keys with several versions.
    pub(crate) fn into_index(mut self, versioned: &mut Versioned, compact_revision: i64) -> Index {
        self.sort(versioned);
        let mut leaves = Vec::new();
        let (mut separator, mut leaf) = (Separator::new(&[]), Vec::with_capacity(LEAF_MAX));
        let (mut entries, mut latest_bytes) = (0, 0);
        for versions in self.items.chunk_by_mut(|_, next| next.digit == SAME_KEY) {
            let location = |item: &Item| versioned.newest(item.entry);
            if versions.get(1).is_some_and(|second| versioned.arena.is_settled(location(second))) {
                versions.sort_by_key(|item| {
                    let record = versioned.arena.record(location(item));
                    (record.main, record.sub)
                });
            }
            let entry = versions[1..].iter().fold(versions[0].entry, |entry, next| {
                versioned.push(entry, versioned.newest(next.entry), next.entry.is_deleted())
            });
            if let Some(last) = leaf.get(LEAF_MAX - 1) {
                let next = Separator::between(versioned.key(*last), versioned.key(entry));
                leaves.push((separator, Leaf::of(versioned, leaf)));
                (separator, leaf) = (next, Vec::with_capacity(LEAF_MAX));
            }
            leaf.push(entry);
            entries += 1;
            latest_bytes += versioned.latest_bytes(Some(entry));
        }
        leaves.push((separator, Leaf::of(versioned, leaf)));
        let blocks = Blocks::new(versioned.arena.segment_bytes(), compact_revision);
        let mut index =
            Index { leaves: BTreeMap::from_iter(leaves), entries, blocks, latest_bytes };
        index.recount(versioned, &Separator::new(&[]));
        index
    }

    /// Sorts by key, and the versions of a key by age. Each pass sorts a group by the first bytes in
    /// which its keys differ, and reads them in the order of their locations.
    fn sort(&mut self, versioned: &Versioned) {
        // The unsorted groups, and how many bytes the keys of each have in common.
        let mut groups = vec![(&mut self.items[..], self.prefix.as_ref().map_or(0, Vec::len))];
        while let Some((group, common)) = groups.pop() {
            let rest = |item: &Item| &versioned.key(item.entry)[common..];
            for item in &mut *group {
                item.digit = digit(rest(item));
            }
            // A stable sort, which is also fast for the sorted parts of a snapshot.
            group.sort_by_key(|item| item.digit);
            let equal_digits = group.chunk_by_mut(|one, next| one.digit == next.digit);
            for equal in equal_digits.filter(|equal| equal.len() > 1) {
                if usize::from(equal[0].digit.to_be_bytes()[DIGIT_BYTES]) > DIGIT_BYTES {
                    let keys = equal.iter().map(rest);
                    let prefix = keys.reduce(|all, key| &all[..common_bytes(all, key)]);
                    groups.push((equal, common + prefix.map_or(0, <[u8]>::len)));
                } else {
                    equal[1..].iter_mut().for_each(|item| item.digit = SAME_KEY);
                }
            }
        }
    }
}

impl Leaf {
    fn of(versioned: &Versioned, entries: Vec<Entry>) -> Self {
        let written = entries.iter().map(|entry| versioned.revision(*entry)).max().unwrap_or(0);
        Self { entries, written }
    }
}

/// The first bytes of `key`, followed by their number, which is one higher if the key has more bytes.
/// Different digits have the order of their keys.
fn digit(key: &[u8]) -> u64 {
    let bytes = key.iter().zip((1..=DIGIT_BYTES).rev());
    let length = key.len().min(DIGIT_BYTES + 1) as u64;
    bytes.fold(length, |digit, (byte, place)| digit | u64::from(*byte) << (8 * place))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::arena::Kind;
    use crate::store::index::RangeEnd;
    use std::ops::ControlFlow;

    #[test]
    fn keys_are_sorted_and_versions_keep_their_order() {
        // Keys of these parts share prefixes of all lengths, and end within and between digits.
        let parts: [&[u8]; 5] = [b"\0", b"\xff", b"a", &[0xff; 7], b"/registry/pods/"];
        for seed in 0..100 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (mut versioned, mut unindexed) = (Versioned::new(4096), Unindexed::default());
            let mut expected = BTreeMap::<Vec<u8>, Vec<Location>>::new();
            for main in 0..seed as i64 * 20 {
                let key = (0..random.usize(..9)).flat_map(|_| parts[random.usize(..parts.len())]);
                let key: Vec<u8> = key.copied().collect();
                let record = Record::tombstone(main, 0, &key);
                let location = versioned.arena.append(Kind::Log, &record);
                unindexed.push(&record, location);
                expected.entry(key).or_default().push(location);
            }
            let index = unindexed.into_index(&mut versioned, -1);
            let mut found = Vec::new();
            index.visit(&versioned, &[], RangeEnd::Open, |entries| {
                found.extend_from_slice(entries);
                ControlFlow::Continue(())
            });
            assert_eq!(found.len(), expected.len(), "seed {seed}");
            for (entry, (key, locations)) in found.into_iter().zip(expected) {
                assert_eq!(index.get(&versioned, &key), Some(entry), "seed {seed}");
                let versions = (0..versioned.len(entry)).map(|n| versioned.get(entry, n));
                assert!(versions.eq(locations), "seed {seed}");
            }
        }
    }
}
