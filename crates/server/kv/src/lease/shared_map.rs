//! A map that is cloned in constant time, so that a snapshot can freeze it.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The first change of a shard after a clone copies this fraction of the map.
const SHARDS: usize = 256;

/// A map from IDs to values. Its order depends only on the IDs.
#[derive(Clone)]
pub(super) struct SharedMap<V> {
    /// Empty before the first insertion.
    shards: Vec<Arc<BTreeMap<i64, V>>>,
    len: usize,
}

impl<V> Default for SharedMap<V> {
    fn default() -> Self {
        Self { shards: Vec::new(), len: 0 }
    }
}

impl<V: Clone> SharedMap<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, id: i64) -> Option<&V> {
        self.shards.get(shard_of(id))?.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: i64) -> Option<&mut V> {
        let shard = self.shards.get_mut(shard_of(id))?;
        if shard.contains_key(&id) { Arc::make_mut(shard).get_mut(&id) } else { None }
    }

    pub(super) fn insert(&mut self, id: i64, value: V) -> Option<V> {
        if self.shards.is_empty() {
            self.shards.resize_with(SHARDS, Arc::default);
        }
        let previous = Arc::make_mut(&mut self.shards[shard_of(id)]).insert(id, value);
        self.len += usize::from(previous.is_none());
        previous
    }

    pub(super) fn remove(&mut self, id: i64) -> Option<V> {
        let shard = self.shards.get_mut(shard_of(id))?;
        if !shard.contains_key(&id) {
            return None;
        }
        self.len -= 1;
        Arc::make_mut(shard).remove(&id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &V)> {
        (0..self.shards.len()).filter_map(|shard| self.shard(shard)).flatten()
    }

    /// A part of the map. `None` after the last one.
    pub(super) fn shard(&self, number: usize) -> Option<impl Iterator<Item = (i64, &V)>> {
        self.shards.get(number).map(|shard| shard.iter().map(|(id, value)| (*id, value)))
    }
}

/// Spreads IDs with any pattern over the shards.
fn shard_of(id: i64) -> usize {
    (id.cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 56) as usize
}

#[cfg(test)]
mod tests {
    use super::SharedMap;

    #[test]
    fn a_clone_does_not_change() {
        let mut map = SharedMap::default();
        for id in -500..500 {
            assert_eq!(map.insert(id, id), None);
        }
        let frozen = map.clone();
        assert_eq!(map.insert(7, 70), Some(7));
        assert_eq!(map.remove(8), Some(8));
        assert_eq!(map.remove(8), None);
        *map.get_mut(9).unwrap() = 90;
        assert!(map.get_mut(8).is_none());
        assert_eq!(
            (map.len(), map.get(7), map.get(8), map.get(9)),
            (999, Some(&70), None, Some(&90))
        );
        assert_eq!((frozen.len(), frozen.get(7), frozen.get(8)), (1000, Some(&7), Some(&8)));
        let mut ids: Vec<i64> = frozen.iter().map(|(id, _)| id).collect();
        ids.sort_unstable();
        assert_eq!(ids, (-500..500).collect::<Vec<_>>());
    }
}
