//! The store has one current revision, whether a reader takes the lock or not.

use crate::support::{apply_all, do_compact, do_put, put, range, snapshot};
use driftless_kv::{Command, Reader, Store};
use driftless_machine::StateMachine;
use std::thread;

/// Compares the two under the read lock, where neither can change.
fn current(reader: &Reader) -> i64 {
    let request = range("k", "");
    let both = reader.point_if_cached(&request, |point| (point.revision, reader.revision()));
    let (of_read, of_store) = both.expect("nothing is evicted").expect("a readable key");
    assert_eq!(of_read, of_store);
    of_read
}

/// Batches are applied until the reader has had the lock in the middle of some.
#[test]
fn the_revision_is_that_of_reads_in_the_middle_of_a_batch() {
    const BATCH: i64 = 2_000;
    let mut store = Store::new();
    let reader = store.reader();
    let batch = vec![Command::Put(put("k", &"v".repeat(1_000))); BATCH as usize];
    let reading = thread::spawn(move || {
        let mut in_the_middle = 0;
        while in_the_middle < 3 {
            let revision = current(&reader);
            if (revision - 1) % BATCH != 0 {
                in_the_middle += 1;
                let events = reader.events(revision, 1, 1);
                assert!(events.is_err() || events.is_ok_and(|it| it.next_revision > revision));
            }
        }
    });
    while !reading.is_finished() {
        apply_all(&mut store, &batch);
        let revision = store.reader().revision();
        do_compact(&mut store, revision).unwrap();
    }
    reading.join().unwrap();
}

/// Each snapshot is compacted, so a follower that is behind it must be told.
#[test]
fn a_follower_misses_no_event_silently_while_snapshots_are_installed() {
    let mut source = Store::new();
    let mut store = Store::new();
    let reader = store.reader();
    let reading = thread::spawn(move || {
        let mut follower = reader.follow();
        while current(&reader) < 2_000 {
            let before = current(&reader);
            follower.skip();
            let next = follower.next_revision();
            assert!(next > before, "it has skipped to {next}, after a read at {before}");
            if let Ok(events) = follower.read(1, 1) {
                assert!(events.revisions.iter().all(|first| first.revision == next));
            }
        }
    });
    while !reading.is_finished() {
        apply_all(&mut source, &vec![Command::Put(put("k", "v")); 9]);
        let revision = do_put(&mut source, "k", "v");
        do_compact(&mut source, revision).unwrap();
        store.restore(&mut &snapshot(&mut source, 1 << 20)[..]).unwrap();
    }
    reading.join().unwrap();
}
