//! The bytes by which members compare their stores. `against_model.rs` checks that equal states have equal ones.

use crate::checkpoints::{load, read};
use crate::eviction::{evicting, fill, transfer_all, used_bytes};
use crate::random::Random;
use crate::support::{do_compact, do_put};
use crate::value_disk::Disk;
use driftless_kv::{Store, StoreBuilder, StoredValues, ValueSource, ValueStorage, Version};
use driftless_machine::{Snapshot, StateMachine};
use std::io::ErrorKind;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

/// Reads the next bytes, as a member does. Returns false at the end.
fn step(frozen: &mut dyn Snapshot, bytes: &mut Vec<u8>) -> bool {
    let before = bytes.len();
    match frozen.read_chunk(1000, bytes) {
        Err(error) if error.kind() == ErrorKind::Interrupted => true,
        result => result.map(|()| bytes.len() > before).unwrap(),
    }
}

pub fn compared(store: &mut Store) -> Vec<u8> {
    let (mut frozen, mut bytes) = (store.state_to_compare().unwrap(), Vec::new());
    while step(&mut *frozen, &mut bytes) {}
    bytes
}

#[test]
fn a_comparison_keeps_no_history_while_it_reads_values() {
    for seed in 0..5 {
        let mut random = Random(seed);
        let (mut store, disk) = evicting(4096, 0);
        let reader = store.reader();
        fill(&mut store, 0..1000);
        do_compact(&mut store, 1 + random.below(1000) as i64).unwrap();
        transfer_all(&store);
        let expected = compared(&mut store);

        let (mut frozen, mut bytes) = (store.state_to_compare().unwrap(), Vec::new());
        disk.reads.store(0, Relaxed);
        while disk.reads.load(Relaxed) == 0 {
            assert!(step(&mut *frozen, &mut bytes));
        }

        // The disk is so slow that a quarter of the store is overwritten during each step.
        let mut steps = 0;
        while step(&mut *frozen, &mut bytes) {
            let revision = fill(&mut store, (0..250).map(|_| random.below(1000) as usize));
            do_compact(&mut store, revision).unwrap();
            while reader.sweep() | reader.transfer_values() {}
            assert!(used_bytes(&store) < 150_000, "seed {seed}: {} bytes", used_bytes(&store));
            steps += 1;
        }
        assert!(steps > 10, "seed {seed}: the values were read in {steps} steps");
        assert!(bytes == expected, "seed {seed}: later commands have changed the result");
    }
}

#[test]
fn stores_differ_if_one_byte_of_a_value_does() {
    for length in [1, 7, 100, 5000] {
        let with_bytes_before = |count| {
            let (mut store, _) = evicting(4096, 0);
            let (before, after) = ("a".repeat(count), "a".repeat(length - count - 1));
            do_put(&mut store, "key", &format!("{before}b{after}"));
            transfer_all(&store);
            compared(&mut store)
        };
        let mut store = Store::new();
        do_put(&mut store, "key", &"a".repeat(length));
        for count in [0, length / 2, length - 1] {
            assert_ne!(with_bytes_before(count), compared(&mut store), "{count} of {length}");
        }
    }
}

#[test]
#[should_panic(expected = "a page is damaged")]
fn a_comparison_finds_a_damaged_page_that_no_client_reads() {
    let (mut store, disk) = evicting(4096, 0);
    fill(&mut store, 0..1000);
    transfer_all(&store);
    disk.content.lock().unwrap()[70_000] ^= 1;
    compared(&mut store);
}

/// Keeps evicted values without checksums, like memory.
#[derive(Default)]
struct Memory(Mutex<Vec<Arc<Unchecked>>>);

struct Unchecked(Mutex<Vec<u8>>);

impl ValueSource for Memory {
    fn evict(&self, values: &[u8]) -> Arc<dyn StoredValues> {
        let values = Arc::new(Unchecked(values.to_vec().into()));
        self.0.lock().unwrap().push(Arc::clone(&values));
        values
    }
}

impl StoredValues for Unchecked {
    fn read(&self, range: Range<usize>) -> Vec<u8> {
        self.0.lock().unwrap()[range].to_vec()
    }

    fn read_if_cached(&self, range: Range<usize>) -> Option<Vec<u8>> {
        Some(self.read(range))
    }
}

/// A store whose keys `k2` to `k399` have these revisions, and values of 10 kB.
fn store_in_memory() -> (Store, Arc<Memory>) {
    let (memory, mut builder) = (Arc::new(Memory::default()), StoreBuilder::new());
    builder.keep_values_in(evicting(4096, 0).1, 0);
    builder.leave_values_in(Some(Arc::<Memory>::clone(&memory)));
    for revision in 2..400 {
        let (key, value) = (format!("k{revision}"), vec![revision as u8; 10_000]);
        let (key, value, create_revision) = (key.as_bytes(), Some(&value[..]), revision);
        let version = Version {
            revision,
            sub_revision: 0,
            key,
            value,
            create_revision,
            version: 1,
            lease: 0,
        };
        builder.add_version(&version).unwrap();
    }
    (builder.finish(0, 0), memory)
}

#[test]
#[should_panic(expected = "revision 2 has changed in memory")]
fn a_value_that_has_changed_in_memory_is_also_lost_after_its_segment_was_moved() {
    let (mut store, memory) = store_in_memory();
    memory.0.lock().unwrap()[0].0.lock().unwrap()[0] ^= 1;
    let revision = (3..200).fold(0, |_, key| do_put(&mut store, &format!("k{key}"), ""));
    do_compact(&mut store, revision).unwrap();
    while store.reader().sweep() | store.reader().transfer_values() {}
    assert_eq!(Arc::strong_count(&memory.0.lock().unwrap()[0]), 1, "the segment is released");
    compared(&mut store);
}

#[test]
fn a_value_that_changes_in_memory_is_lost_unless_it_is_obsolete() {
    let (mut store, memory) = store_in_memory();
    let revision = do_put(&mut store, "k2", "the first value is obsolete");
    do_compact(&mut store, revision).unwrap();
    while store.reader().sweep() {}
    let expected = compared(&mut store);

    let segments = memory.0.lock().unwrap();
    let flip = |segment: usize, offset: usize| segments[segment].0.lock().unwrap()[offset] ^= 1;
    flip(0, 9_999);
    assert!(compared(&mut store) == expected);
    for (segment, offset, revision) in [(0, 10_000, 3), (1, 0, 106), (2, 1_000_000, 310)] {
        flip(segment, offset);
        let cause = format!("values: revision {revision} has changed in memory");
        let lost = catch_unwind(AssertUnwindSafe(|| compared(&mut store))).unwrap_err();
        assert_eq!(lost.downcast_ref(), Some(&format!("a value is lost: {cause}")));

        // The pages of a checkpoint then have valid checksums, but the next start must not accept them.
        let disk = Arc::<Disk>::default();
        disk.is_suspect.store(true, Relaxed);
        let storage: Arc<dyn ValueStorage> = Arc::<Disk>::clone(&disk);
        let saved = read(store.checkpoint_in(&storage)).unwrap();
        let mut restarted = Store::new();
        restarted.keep_values_in(storage, 0);
        let error = load(&mut restarted, &saved.bytes).err().unwrap().to_string();
        assert!(error.contains(&cause), "{error}");
        flip(segment, offset);
    }
}
