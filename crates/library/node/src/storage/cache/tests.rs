//! The cache: an example, and a comparison with a simple list of entries.

use super::*;
use driftless_codec::{Bytes, EntryKind};

fn record(term: u64, first: u64, sizes: &[usize]) -> Entries {
    let entry = |(index, &size): (u64, &usize)| Entry {
        position: Position::new(term, index),
        kind: EntryKind::Command,
        payload: Bytes::from(vec![0; size]),
    };
    (first..).zip(sizes).map(entry).collect()
}

fn one(term: u64, index: u64) -> Entries {
    record(term, index, &[36])
}

#[test]
fn the_cache_returns_entries_and_counts_unapplied_bytes() {
    let mut cache = EntryCache::new(250);
    cache.push(record(1, 5, &[36, 36]));
    cache.push(record(1, 7, &[]));
    for index in 7..=9 {
        cache.push(one(1, index));
    }
    let count = |cache: &EntryCache, first, last, bytes| {
        cache.range(Index(first), Index(last), bytes).map(|found| found.count())
    };
    assert_eq!(cache.unapplied_bytes(), 500);
    assert_eq!(count(&cache, 4, 9, 1000), None);
    assert_eq!(count(&cache, 6, 8, 1000), Some(3));
    assert_eq!(count(&cache, 6, 9, 1), Some(1));
    assert_eq!(count(&cache, 10, 12, 1), None);

    cache.truncate_from(Index(9));
    cache.push(one(2, 9));
    assert_eq!(cache.holds(Position::new(1, 9)), Some(false));
    assert_eq!(cache.holds(Position::new(2, 9)), Some(true));

    cache.mark_applied(Index(7));
    assert_eq!(cache.unapplied_bytes(), 200);
    cache.evict(Index(6));
    assert_eq!(count(&cache, 6, 6, 1), None);
    assert_eq!(count(&cache, 7, 7, 1), Some(1), "entry 7 may not be evicted yet");
    cache.truncate_from(Index(7));
    assert_eq!(cache.unapplied_bytes(), 0);
    cache.reset(Index(20));
    cache.push(one(3, 21));
    assert_eq!(cache.unapplied_bytes(), 100);
}

/// A simple model of the cache: a list of entries.
#[derive(Default)]
struct ModelCache {
    entries: Vec<Entry>,
    applied: Index,
}

impl ModelCache {
    fn range(&self, first: u64, last: u64, bytes_max: usize) -> Vec<Position> {
        let mut found = Vec::new();
        let mut bytes = 0;
        for entry in &self.entries {
            let index = entry.position.index.0;
            if index < first || index > last {
                continue;
            }
            bytes += entry.payload.len() + 64;
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push(entry.position);
        }
        if found.first().is_none_or(|found| found.index.0 != first) { Vec::new() } else { found }
    }

    fn unapplied(&self) -> usize {
        let waiting = self.entries.iter().filter(|entry| entry.position.index > self.applied);
        waiting.map(|entry| entry.payload.len() + 64).sum()
    }
}

#[test]
fn the_cache_agrees_with_a_list_of_entries() {
    let mut state = 1_u64;
    let mut below = |bound: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % bound
    };
    let (mut served, mut truncated, mut evicted, mut emptied) = (0, 0, 0, 0);
    for round in 0..200 {
        // An in-memory log evicts as many entries as it can.
        let bytes_max = if round % 4 == 0 { 0 } else { 2_000 };
        let mut cache = EntryCache::new(bytes_max);
        let mut model = ModelCache::default();
        let (mut term, mut next) = (1, below(3) + 1);
        for _ in 0..60 {
            match below(6) {
                0 | 1 => {
                    let sizes: Vec<usize> = (0..below(6)).map(|_| below(200) as usize).collect();
                    let record = record(term, next, &sizes);
                    model.entries.extend(record.iter().cloned());
                    cache.push(record);
                    next += sizes.len() as u64;
                }
                2 => {
                    let from = next.saturating_sub(below(5)).max(model.applied.0 + 1);
                    cache.truncate_from(Index(from));
                    let before = model.entries.len();
                    model.entries.retain(|entry| entry.position.index.0 < from);
                    truncated += before - model.entries.len();
                    next = next.min(from);
                    term += 1;
                }
                3 => {
                    let through = Index(model.applied.0 + below(4)).min(Index(next - 1));
                    cache.mark_applied(through);
                    model.applied = model.applied.max(through);
                }
                4 => {
                    cache.evict(model.applied);
                    // It evicts whole records: no unapplied entries, and nothing while all fit.
                    let first = cache.blocks.front().map_or(next, |block| first_of(block).0);
                    let gone = model.entries.iter().filter(|e| e.position.index.0 < first).count();
                    let all = cost(&model.entries);
                    assert!(gone == 0 || (all > bytes_max && Index(first - 1) <= model.applied));
                    model.entries.drain(..gone);
                    evicted += gone;
                    let first = cache.blocks.front().filter(|_| cost(&model.entries) > bytes_max);
                    assert!(first.is_none_or(|first| last_of(first) > model.applied), "it must go");
                    emptied += usize::from(gone > 0 && model.entries.is_empty());
                }
                _ => {}
            }
            assert_eq!(cache.bytes, cost(&model.entries));
            assert_eq!(cache.unapplied_bytes(), model.unapplied());
            let first = next.saturating_sub(below(12)).max(1);
            let (last, bytes_max) = (first + below(10), below(1_000));
            let expected = model.range(first, last, bytes_max as usize);
            let found = cache.range(Index(first), Index(last), bytes_max);
            let got: Vec<Position> =
                found.iter().flat_map(CachedEntries::iter).map(|entry| entry.position).collect();
            assert_eq!(got, expected, "{first} to {last}, {bytes_max} bytes");
            if let Some(found) = found {
                assert_eq!(found.count(), got.len());
                assert_eq!(found.bytes(), cost(found.iter()) as u64);
                served += 1;
            }
        }
    }
    assert!(served > 1_000 && truncated > 100, "{served} {truncated}");
    assert!(evicted > 100 && emptied > 10, "{evicted} {emptied}");
}
