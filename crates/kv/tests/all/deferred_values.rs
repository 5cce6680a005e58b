//! Values that stay in a snapshot file after its keys are restored. `against_model.rs` checks that all
//! replies stay the same.

use crate::eviction::{assert_complete, evicting, fill, transfer_all, used_bytes};
use crate::support::{do_compact, range, snapshot};
use driftless_kv::Store;
use driftless_machine::StateMachine;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A snapshot after other data, as in the file of a node.
struct File {
    bytes: Cursor<Vec<u8>>,
    is_damaged: Arc<AtomicBool>,
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.is_damaged.load(Relaxed) {
            return Err(io::Error::other("a block is damaged"));
        }
        self.bytes.read(buffer)
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.bytes.seek(to)
    }
}

/// Returns the flag that damages the file. The file owns a clone of it while it is open.
pub fn restore_file(store: &mut Store, snapshot: &[u8]) -> Arc<AtomicBool> {
    let mut bytes = Cursor::new([b"other data", snapshot].concat());
    bytes.set_position(10);
    let is_damaged = Arc::default();
    store.restore_file(Box::new(File { bytes, is_damaged: Arc::clone(&is_damaged) })).unwrap();
    is_damaged
}

/// A snapshot of several blocks, with settled records and later ones.
fn large_snapshot() -> Vec<u8> {
    let mut store = Store::new();
    let revision = fill(&mut store, 0..1000);
    do_compact(&mut store, revision).unwrap();
    for _ in 0..8 {
        fill(&mut store, 500..1000);
    }
    snapshot(&mut store, 1 << 16)
}

#[test]
fn values_are_readable_before_they_are_loaded() {
    let bytes = large_snapshot();
    let (mut store, disk) = evicting(4096, 10_000);
    let reader = store.reader();
    let file = restore_file(&mut store, &bytes);
    assert_eq!(disk.load_requests.load(Relaxed), 1);
    assert!(reader.range_if_short(&range("k0999", "")).is_none(), "the read waits for the file");
    assert_complete(&store);
    assert_eq!(snapshot(&mut store, 1 << 16), bytes);

    while reader.load_values() {
        transfer_all(&store);
        assert!(reader.resident_value_bytes() <= 10_000);
    }
    assert_eq!(Arc::strong_count(&file), 1, "the file is closed");
    assert!(reader.range_if_short(&range("k0999", "")).is_some());
    assert_eq!(snapshot(&mut store, 1 << 16), bytes);
}

#[test]
fn values_can_be_compacted_before_they_are_loaded() {
    let (mut store, _) = evicting(4096, 0);
    let reader = store.reader();
    let file = restore_file(&mut store, &large_snapshot());
    let revision = fill(&mut store, (0..1000).filter(|key| key % 10 > 0));
    do_compact(&mut store, revision).unwrap();
    while reader.sweep() || reader.transfer_values() || reader.load_values() {}
    assert_eq!(Arc::strong_count(&file), 1, "the file is closed");
    let bytes = used_bytes(&store) + reader.resident_value_bytes() as usize;
    assert!((100_000..110_000).contains(&bytes), "{bytes} bytes");
    assert_complete(&store);
}

#[test]
fn the_next_snapshot_closes_the_file() {
    let bytes = large_snapshot();
    let (mut store, _) = evicting(4096, 0);
    let first = restore_file(&mut store, &bytes);
    assert!(store.reader().load_values());
    let second = restore_file(&mut store, &bytes);
    assert_eq!((Arc::strong_count(&first), Arc::strong_count(&second)), (1, 2));
    assert_complete(&store);
}

#[test]
#[should_panic(expected = "its snapshot: a block is damaged")]
fn the_application_learns_that_the_file_has_become_unreadable() {
    let (mut store, _) = evicting(4096, 0);
    restore_file(&mut store, &large_snapshot()).store(true, Relaxed);
    store.reader().load_values();
}
