//! Values that are evicted from memory. `against_model.rs` checks that all replies stay the same.

use crate::support::{do_compact, do_put, range, snapshot};
use crate::value_disk::Disk;
use driftless_kv::Store;
use driftless_machine::StateMachine;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A store that keeps `resident_bytes` of values in memory.
pub fn evicting(segment_bytes: usize, resident_bytes: usize) -> (Store, Arc<Disk>) {
    let disk = Arc::<Disk>::default();
    (disk.store(segment_bytes, resident_bytes), disk)
}

/// The size of the pages that are not free.
pub fn used_bytes(store: &Store) -> usize {
    store.reader().collect_free_pages();
    let size = store.reader().value_file_size();
    (size.needed + size.obsolete) as usize
}

pub fn transfer_all(store: &Store) {
    while store.reader().transfer_values() {}
}

/// Writes values of 100 bytes.
pub fn fill(store: &mut Store, keys: impl Iterator<Item = usize>) -> i64 {
    keys.fold(0, |_, key| do_put(store, &format!("k{key:04}"), &format!("{key:0100}")))
}

pub fn assert_complete(store: &Store) {
    let kvs = store.reader().range(&range("k", "l")).unwrap().kvs;
    assert!(kvs.into_iter().map(|kv| kv.value).eq((0..1000).map(|key| format!("{key:0100}"))));
}

#[test]
fn only_the_newest_values_stay_in_memory() {
    let (mut store, disk) = evicting(4096, 10_000);
    let reader = store.reader();
    fill(&mut store, 0..100);
    assert_eq!(disk.requests.load(Relaxed), 0);
    fill(&mut store, 100..1000);
    assert!(disk.requests.load(Relaxed) > 0);
    let size = reader.size();
    transfer_all(&store);
    assert!((5_000..=10_000).contains(&reader.resident_value_bytes()));
    assert_eq!(reader.size(), size, "the quota counts evicted values");
    assert_complete(&store);
    assert!(disk.reads.load(Relaxed) < 40, "neighbours share a read");

    disk.is_uncached.store(true, Relaxed);
    assert!(reader.range_if_short(&range("k0950", "")).is_some());
    for request in [range("k0000", ""), range("k0000", "k0001")] {
        assert!(reader.range_if_short(&request).is_none());
        assert_eq!(reader.range(&request).unwrap().kvs[0].value, "0".repeat(100));
    }

    let (mut restored, _) = evicting(4096, 10_000);
    restored.restore(&mut &snapshot(&mut store, 1000)[..]).unwrap();
    assert!(restored.reader().resident_value_bytes() <= 10_000);
    assert_complete(&restored);
}

#[test]
fn values_stay_in_memory_while_the_storage_is_full() {
    let (mut store, disk) = evicting(4096, 10_000);
    disk.is_full.store(true, Relaxed);
    fill(&mut store, 0..1000);
    transfer_all(&store);
    assert_eq!(store.reader().resident_value_bytes(), 100_000);
    disk.is_full.store(false, Relaxed);
    transfer_all(&store);
    assert!(store.reader().resident_value_bytes() <= 10_000);
    assert_complete(&store);
}

#[test]
fn a_compaction_releases_the_storage_without_reads_by_the_writer() {
    let (mut store, disk) = evicting(4096, 0);
    let reader = store.reader();
    fill(&mut store, 0..1000);
    for _ in 0..3 {
        fill(&mut store, (0..1000).filter(|key| key % 10 > 0));
    }
    transfer_all(&store);
    assert!(used_bytes(&store) > 350_000);
    do_compact(&mut store, reader.revision()).unwrap();
    while reader.sweep() {}
    assert_eq!(disk.reads.load(Relaxed), 0);
    while reader.sweep() | reader.transfer_values() {}
    let bytes = used_bytes(&store) + reader.resident_value_bytes() as usize;
    assert!((100_000..110_000).contains(&bytes), "{bytes} bytes");
    assert_complete(&store);
}

#[test]
fn transfers_run_concurrently_with_writes_and_restores() {
    let (mut store, _) = evicting(4096, 0);
    let reader = store.reader();
    fill(&mut store, 0..1000);
    std::thread::scope(|scope| {
        let writer = Arc::new(scope.spawn(|| {
            for round in 0..40 {
                let revision = fill(&mut store, (0..1000).filter(|key| (key + round) % 3 > 0));
                do_compact(&mut store, revision).unwrap();
                assert_complete(&store);
                if round % 10 == 0 {
                    let bytes = snapshot(&mut store, 1000);
                    store.restore(&mut &bytes[..]).unwrap();
                }
            }
        }));
        for _ in 0..2 {
            let (writer, reader) = (Arc::clone(&writer), &reader);
            scope.spawn(move || {
                while !writer.is_finished() {
                    reader.transfer_values();
                    std::thread::yield_now();
                }
            });
        }
    });
    while reader.sweep() || reader.transfer_values() {}
    assert!(reader.resident_value_bytes() <= 2 * 4096);
    assert!(used_bytes(&store) <= 210_000);
}
