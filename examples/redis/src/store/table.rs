//! A map from names to values that can be scanned with a number as the cursor.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The names are ordered by their hashes. A cursor is a hash, so it is valid on every member, and a scan
/// returns each name once that exists throughout.
#[derive(Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Table<V>(BTreeMap<Key, V>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Bytes", into = "Bytes")]
struct Key {
    hash: u64,
    name: Bytes,
}

/// It has 52 bits, because JavaScript clients keep the cursor in a double. Scripts see the order, and
/// logs are replayed, so it can never change.
pub(super) fn hash(name: &[u8]) -> u64 {
    twox_hash::XxHash64::oneshot(0, name) >> 12
}

impl From<Bytes> for Key {
    fn from(name: Bytes) -> Self {
        Self { hash: hash(&name), name }
    }
}

impl From<Key> for Bytes {
    fn from(key: Key) -> Self {
        key.name
    }
}

/// A copy for the state. An argument shares its memory with a whole batch of requests.
pub(crate) fn owned(argument: &[u8]) -> Bytes {
    Bytes::copy_from_slice(argument)
}

impl<V> Default for Table<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V> Table<V> {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, name: &Bytes) -> Option<&V> {
        self.0.get(&name.clone().into())
    }

    pub(crate) fn get_mut(&mut self, name: &Bytes) -> Option<&mut V> {
        self.0.get_mut(&name.clone().into())
    }

    /// Returns the previous value.
    pub(crate) fn insert(&mut self, name: &[u8], value: V) -> Option<V> {
        self.0.insert(owned(name).into(), value)
    }

    pub(crate) fn remove(&mut self, name: &Bytes) -> Option<V> {
        self.0.remove(&name.clone().into())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &V)> {
        self.0.iter().map(|(key, value)| (&key.name, value))
    }

    /// All names, from a random place in their order on.
    pub(crate) fn rotated(&self, random: u64) -> impl Iterator<Item = &Bytes> {
        let from = Key { hash: random >> 12, name: Bytes::new() };
        self.0.range(&from..).chain(self.0.range(..&from)).map(|(key, _)| &key.name)
    }

    /// Visits about `count` names from `cursor` on. Returns the next cursor, or 0 at the end.
    pub(crate) fn scan(&self, cursor: u64, count: usize, mut visit: impl FnMut(&Bytes, &V)) -> u64 {
        let mut last = cursor;
        let from = Key { hash: cursor, name: Bytes::new() };
        for (visited, (key, value)) in self.0.range(from..).enumerate() {
            // A cursor cannot point between two names with the same hash.
            if visited >= count && key.hash != last {
                return key.hash;
            }
            visit(&key.name, value);
            last = key.hash;
        }
        0
    }
}
