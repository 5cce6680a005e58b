//! Compaction frees memory in small steps that do not delay requests.

use crate::random::Random;
use crate::support::{do_compact, do_delete, do_put, range};
use driftless_kv::{PinnedRange, RangeRequest, Store};
use driftless_machine::StateMachine;
use std::any::Any;
use std::collections::VecDeque;

/// Enough commands to complete any compaction in these tests.
fn idle(store: &mut Store) {
    for _ in 0..2_000 {
        do_delete(store, "nope", "");
    }
}

#[test]
fn compaction_frees_overwritten_values() {
    let mut store = Store::with_segment_bytes(1024);
    for n in 0..5_000 {
        do_put(&mut store, &format!("key{:03}", n % 100), "a value of some length");
    }
    let reader = store.reader();
    let full = reader.size();
    let revision = reader.revision();
    do_compact(&mut store, revision).unwrap();
    let hash = reader.hash(0);
    assert!(reader.size().total_bytes > full.total_bytes / 2, "not at once");
    idle(&mut store);
    assert_eq!(reader.hash(0), hash, "the content is unchanged");
    let swept = reader.size();
    assert!(swept.total_bytes < full.total_bytes / 10, "{swept:?} of {full:?}");
}

#[test]
fn compaction_frees_all_deleted_keys() {
    let mut store = Store::with_segment_bytes(1024);
    let mut random = Random(1);
    for _ in 0..3_000 {
        do_put(&mut store, &format!("key{}", random.below(2_000)), "a value of some length");
    }
    let full = store.reader().size();
    do_delete(&mut store, "key", "kez");
    let last = do_put(&mut store, "one", "left");
    do_compact(&mut store, last).unwrap();
    idle(&mut store);
    let left = store.reader().size();
    assert_eq!(store.reader().key_count(), 1);
    // The last, open segment and some small lists remain.
    assert!(left.total_bytes < full.total_bytes / 8, "{left:?} of {full:?}");
}

/// Their deletions belong to the compacted revision, whose events are kept until the next
/// compaction; that one must free them.
#[test]
fn keys_deleted_in_the_compacted_revision_are_freed_by_the_next_compaction() {
    let mut store = Store::with_segment_bytes(1024);
    for n in 0..1_000 {
        do_put(&mut store, &format!("key{n}"), "a value of some length");
    }
    let full = store.reader().size();
    do_delete(&mut store, "key", "kez");
    let deleted_at = store.reader().revision();
    do_compact(&mut store, deleted_at).unwrap();
    idle(&mut store);
    do_put(&mut store, "one", "");
    let last = do_put(&mut store, "two", "");
    do_compact(&mut store, last).unwrap();
    idle(&mut store);
    let left = store.reader().size();
    assert!(left.total_bytes < full.total_bytes / 8, "{left:?} of {full:?}");
}

#[test]
fn a_long_history_of_one_key_is_compacted_in_steps() {
    let mut store = Store::with_segment_bytes(4096);
    for n in 0..20_000 {
        do_put(&mut store, "hot", &n.to_string());
    }
    let reader = store.reader();
    let full = reader.size().total_bytes;
    do_compact(&mut store, 20_001).unwrap();
    idle(&mut store);
    assert!(reader.size().total_bytes < full / 20);
    let at = RangeRequest { key: "hot".into(), revision: 20_001, ..RangeRequest::default() };
    assert_eq!(reader.range(&at).unwrap().kvs[0].version, 20_000);
}

/// An operator frees space in this way: deletes keys, and compacts at the current revision.
#[test]
fn values_that_the_compacted_revision_has_replaced_are_freed_also_after_an_earlier_compaction() {
    for has_earlier_compaction in [false, true] {
        let mut store = Store::with_segment_bytes(1024);
        for n in 0..1_000 {
            do_put(&mut store, &format!("key{n}"), &"v".repeat(500));
        }
        let (full, last) = (store.reader().size(), do_put(&mut store, "other", ""));
        if has_earlier_compaction {
            do_compact(&mut store, last).unwrap();
            idle(&mut store);
        }
        do_delete(&mut store, "key", "kez");
        do_compact(&mut store, last + 1).unwrap();
        idle(&mut store);
        let left = store.reader().size();
        assert!(left.total_bytes < full.total_bytes / 4, "{left:?} of {full:?}");
    }
}

/// Two stores get the same commands, and one of them begins and ends snapshots and backups.
#[test]
fn compacted_versions_are_not_in_use_because_of_a_snapshot() {
    let in_use = |store: &Store| {
        while store.reader().sweep() {}
        store.reader().size().in_use_bytes
    };
    for seed in 1..20 {
        let mut random = Random(seed);
        let mut stores = [(); 2].map(|()| Store::with_segment_bytes(8192));
        let mut snapshots = VecDeque::<Box<dyn Any>>::new();
        for round in 0..30 {
            match random.below(8) {
                0 => snapshots.push_back(Box::new(stores[0].snapshot())),
                1 => snapshots.push_back(Box::new(stores[0].reader().history())),
                2 | 3 => drop(snapshots.pop_front()),
                _ => {}
            }
            for _ in 0..40 {
                let (key, deletes) = (format!("key{}", random.below(50)), random.below(5) == 0);
                for store in &mut stores {
                    if deletes {
                        do_delete(store, &key, "");
                    } else {
                        do_put(store, &key, &"v".repeat(4000));
                    }
                }
            }
            let revision = stores[0].reader().revision() - random.below(10) as i64;
            for store in &mut stores {
                do_compact(store, revision).unwrap();
            }

            // The lists of versions are only estimated.
            let [saving, other] = [in_use(&stores[0]), in_use(&stores[1])];
            assert!(
                saving.abs_diff(other) < other / 8,
                "seed {seed}, round {round}: {saving}, {other}"
            );
        }
    }
}

/// The index and the lists of versions are most of such a store.
#[test]
fn a_snapshot_adds_nothing_to_the_use_of_small_keys_also_while_its_history_is_removed() {
    for has_new_keys in [false, true] {
        let mut stores = [(); 2].map(|()| Store::with_segment_bytes(8192));
        let readers = stores.each_ref().map(Store::reader);
        let assert_same_use = || {
            let [saving, other] = readers.each_ref().map(|reader| reader.size().in_use_bytes);
            assert!(saving.abs_diff(other) < other / 8, "{has_new_keys}: {saving}, {other}");
        };

        let backup = readers[0].history();
        for round in 0..5 {
            for store in &mut stores {
                let prefix = if has_new_keys { round } else { 0 };
                if has_new_keys {
                    do_delete(store, "0", "9");
                }
                let put = |_, key| do_put(store, &format!("{prefix}/{key}"), "v");
                let revision = (0..2000).fold(0, put);
                do_compact(store, revision).unwrap();
                while store.reader().sweep() {}
            }
            assert_same_use();
        }

        drop(backup);
        while readers[0].sweep() {
            assert_same_use();
        }
        assert_same_use();
    }
}

/// A client can take as long as it likes, so the quota must limit what it keeps.
#[test]
fn compacted_versions_are_in_use_while_a_client_reads_them() {
    let mut store = Store::new();
    let _readers = (store.snapshot(), PinnedRange::new(&store.reader(), range("k", "l")).unwrap());
    for _ in 0..100 {
        let revision = do_put(&mut store, "key", &"v".repeat(1000));
        do_compact(&mut store, revision).unwrap();
    }
    while store.reader().sweep() {}
    assert!(store.reader().size().in_use_bytes > 100_000);
}
