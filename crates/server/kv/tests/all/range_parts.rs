//! Ranges that are read in parts must have the same content as those that are read at once.

use crate::random::Random;
use crate::support::{apply, do_compact, do_delete, do_put, range};
use driftless_kv::{
    RangePart, RangeParts, RangeRequest, RangeResponse, ReadError, Reader, SortOrder, SortTarget,
    Store,
};
use driftless_machine::StateMachine;

/// Reads all parts, and calls `between` after each but the last.
fn read(
    reader: &Reader,
    request: &RangeRequest,
    part_bytes: usize,
    mut between: impl FnMut(),
) -> Result<RangeResponse, ReadError> {
    let mut parts = reader.range_parts(request, part_bytes);
    let mut all = Vec::new();
    loop {
        match parts.next_part()? {
            RangePart::Keys(mut kvs) => {
                let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
                let last = kvs.last().map_or(0, |kv| kv.key.len() + kv.value.len());
                assert!(bytes - last <= part_bytes, "{bytes} bytes in a part of {part_bytes}");
                all.append(&mut kvs);
            }
            RangePart::End(mut end) => {
                all.append(&mut end.kvs);
                end.kvs = all;
                return Ok(end);
            }
        }
        between();
    }
}

#[test]
fn the_parts_have_the_content_of_the_range() {
    let mut parts = 0;
    for seed in 0..300 {
        let mut random = Random(seed);
        let mut store = Store::new();
        let reader = store.reader();
        for _ in 0..60 {
            let command = random.command(reader.revision());
            let _ = apply(&mut store, command);
        }
        for _ in 0..40 {
            let mut request = random.range(reader.revision());
            request.sort_target = SortTarget::Key;
            request.sort_order = random.pick(&[SortOrder::None, SortOrder::Ascend]);
            assert!(RangeParts::supports(&request));
            let part_bytes = random.pick(&[1, 10, 1000]);
            let found = read(&reader, &request, part_bytes, || parts += 1);
            assert_eq!(found, reader.range(&request), "seed {seed}, {request:?}");
        }
    }
    assert!(parts > 1_000, "only {parts} parts");
}

#[test]
fn all_parts_have_one_revision() {
    let mut store = Store::new();
    let reader = store.reader();
    for n in 0..2_000 {
        do_put(&mut store, &format!("k{n:04}"), "old");
    }
    for request in [range("k", "l"), RangeRequest { limit: 700, ..range("k", "l") }] {
        let expected = reader.range(&request).unwrap();
        let mut n = 0;
        let found = read(&reader, &request, 500, || {
            do_put(&mut store, &format!("k{n:04}"), "new");
            do_put(&mut store, &format!("k{n:04}-{n}"), "new");
            do_delete(&mut store, &format!("k{:04}", 1_999 - n), "");
            n += 1;
        });
        assert_eq!(found, Ok(expected));
        assert!(n > 10, "only {n} parts");
        for n in 0..2_000 {
            do_put(&mut store, &format!("k{n:04}"), "old");
        }
    }
}

#[test]
fn a_compaction_between_two_parts_is_reported() {
    let mut store = Store::new();
    let reader = store.reader();
    for n in 0..2_000 {
        do_put(&mut store, &format!("k{n:04}"), "");
    }
    let request = range("k", "l");
    let found = read(&reader, &request, 500, || {
        let revision = do_put(&mut store, "k", "");
        do_compact(&mut store, revision).unwrap();
    });
    assert_eq!(found, Err(ReadError::Compacted));
}

#[test]
fn invalid_revisions_and_orders_are_refused() {
    let mut store = Store::new();
    do_put(&mut store, "k", "");
    let reader = store.reader();
    for end in ["", "l"] {
        let future = RangeRequest { revision: 3, ..range("k", end) };
        assert_eq!(read(&reader, &future, 1, || ()), Err(ReadError::FutureRev));
    }
    for (sort_target, sort_order) in
        [(SortTarget::Key, SortOrder::Descend), (SortTarget::Mod, SortOrder::None)]
    {
        let request = RangeRequest { sort_target, sort_order, ..range("k", "l") };
        assert!(!RangeParts::supports(&request));
    }
}
