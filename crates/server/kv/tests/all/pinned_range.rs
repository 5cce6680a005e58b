//! A pinned range has the content that it had when it began, whatever is written and compacted meanwhile.

use crate::eviction::{evicting, transfer_all};
use crate::random::Random;
use crate::support::{apply, do_compact, do_put, range, snapshot};
use driftless_kv::{
    Interrupted, PinnedRange, RangeResponse, SortOrder, SortTarget, Store, release_ranges,
};
use driftless_machine::StateMachine;

/// Reads the whole range, and calls `between` after each part and each byte of an omitted value.
fn read(mut range: PinnedRange, bytes: usize, mut between: impl FnMut()) -> RangeResponse {
    let mut kvs = Vec::new();
    while !range.has_ended() {
        let mut part = range.next_part(bytes, bytes).unwrap().load();
        between();
        if let Some(kv) = part.kvs.last_mut().filter(|_| part.omitted_bytes > 0) {
            let byte = |at| range.value(&kv.key, at..at + 1).unwrap().load()[0];
            kv.value = (0..part.omitted_bytes).map(byte).inspect(|_| between()).collect();
        }
        kvs.append(&mut part.kvs);
    }
    RangeResponse { kvs, ..range.summary().unwrap() }
}

fn compact_all(store: &mut Store) {
    let reader = store.reader();
    let _ = do_compact(store, reader.revision());
    while reader.sweep() {}
}

#[test]
fn writes_compactions_and_evictions_do_not_change_a_range() {
    let mut keys = 0;
    for seed in 0..300 {
        let (mut random, (mut store, _disk)) = (Random(seed), evicting(200, 0));
        let reader = store.reader();
        for _ in 0..10 {
            for _ in 0..30 {
                let _ = apply(&mut store, random.command(reader.revision()));
            }
            let mut request = random.range(reader.revision());
            (request.sort_target, request.sort_order) = (SortTarget::Key, SortOrder::None);
            let (expected, bytes) = (reader.range(&request), random.pick(&[1, 10, 1000]));
            let found = PinnedRange::new(&reader, request.clone()).map(|range| {
                let (mut skipped, mut lengths) = (range.clone(), Vec::new());
                let found = read(range, bytes, || {
                    let _ = apply(&mut store, random.command(reader.revision()));
                    compact_all(&mut store);
                    transfer_all(&store);
                });
                while !skipped.has_ended() {
                    skipped.skip(&mut |_, value_bytes| lengths.push(value_bytes)).unwrap();
                }
                assert!(found.kvs.iter().map(|kv| kv.value.len()).eq(lengths));
                keys += found.kvs.len();
                found
            });
            assert_eq!(found, expected, "seed {seed}, {request:?}");
        }
    }
    assert!(keys > 1_000, "only {keys} keys");
}

#[test]
fn a_pin_is_released_only_if_it_keeps_too_much_from_being_compacted() {
    let mut store = Store::with_segment_bytes(1_000);
    let reader = store.reader();
    let write = |store: &mut Store| (0..100).for_each(|_| _ = do_put(store, "k", &"v".repeat(100)));
    write(&mut store);
    let old = PinnedRange::new(&reader, range("k", "l")).unwrap();
    write(&mut store);
    release_ranges(&reader, 0);
    let newer = PinnedRange::new(&reader, range("k", "l")).unwrap();
    write(&mut store);
    compact_all(&mut store);
    let newest = PinnedRange::new(&reader, range("k", "l")).unwrap();
    for (bytes_max, expected) in
        [(30_000, [true; 3]), (15_000, [false, true, true]), (0, [false, false, true])]
    {
        release_ranges(&reader, bytes_max);
        assert_eq!([&old, &newer, &newest].map(|it| it.value(b"k", 0..1).is_ok()), expected);
    }
    while reader.sweep() {}
    assert!(reader.history_bytes() < 1_000);

    let bytes = snapshot(&mut store, 1_000);
    store.restore(&mut &bytes[..]).unwrap();
    assert_eq!(newest.value(b"k", 0..1).unwrap_err(), Interrupted::Unpinned);
}
