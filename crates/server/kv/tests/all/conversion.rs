//! Snapshots that become checkpoints while they arrive, and checkpoints for new members. `checkpoints.rs` interleaves
//! conversions with all other work.

use crate::checkpoints::{Saved, load, read, save};
use crate::eviction::{assert_complete, evicting, fill, used_bytes};
use crate::random::Random;
use crate::support::{do_compact, do_put, snapshot};
use crate::value_disk::Disk;
use driftless_kv::{Store, ValueStorage};
use driftless_machine::StateMachine;
use driftless_machine::internal::CheckpointFiles;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub fn convert(store: &Store, snapshot: &[u8], chunk_bytes: usize) -> io::Result<Saved> {
    let mut conversion = store.converter().begin();
    snapshot.chunks(chunk_bytes).try_for_each(|chunk| conversion.write(chunk))?;
    read(conversion.finish()?)
}

/// Fills a store with settled records and later ones, and returns its snapshot, which has several blocks.
fn fill_with_history(store: &mut Store) -> Vec<u8> {
    let revision = fill(store, 0..1000);
    do_compact(store, revision).unwrap();
    fill(store, 500..1000);
    snapshot(store, 1 << 16)
}

#[test]
fn received_values_are_written_once_and_not_read() {
    let bytes = fill_with_history(&mut Store::new());
    let (mut store, disk) = evicting(4096, 0);
    let converted = convert(&store, &bytes, 10_000).unwrap();
    assert_eq!(store.reader().key_count(), 0);
    let _release = load(&mut store, &converted.bytes).unwrap();
    let _next = save(&mut store);

    let written = disk.written_bytes.load(Relaxed);
    assert!((150_000..155_000).contains(&written), "{written} bytes");
    assert_eq!(disk.reads.load(Relaxed), 0);
    assert_complete(&store);
    assert!(load(&mut store, &converted.bytes).is_err(), "its pages have an owner");
}

#[test]
fn an_abandoned_conversion_is_worth_a_checkpoint_and_frees_its_pages() {
    let mut source = Store::new();
    fill(&mut source, 0..10_000);
    let bytes = snapshot(&mut source, 1 << 16);
    let (mut store, _) = evicting(4096, 0);
    do_put(&mut store, "key", "value");
    let _own = save(&mut store);

    let mut conversion = store.converter().begin();
    conversion.write(&bytes[..bytes.len() - 1]).unwrap();
    store.reader().collect_free_pages();
    assert!(store.reader().needs_checkpoint(true));
    assert!(conversion.finish().is_err());
    assert!(used_bytes(&store) < 100, "its pages are free again");
}

#[test]
fn a_changed_or_shortened_snapshot_gives_no_state() {
    let mut source = Store::new();
    let revision = fill(&mut source, 0..3);
    do_compact(&mut source, revision).unwrap();
    let bytes = snapshot(&mut source, 1 << 16);

    let (mut store, _) = evicting(128, 0);
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 0x10;
        for invalid in [&changed[..], &bytes[..at], &[&bytes[..], &bytes[at..]].concat()] {
            if let Ok(converted) = convert(&store, invalid, 50) {
                assert!(load(&mut store, &converted.bytes).is_err(), "byte {at}");
                (converted.release)();
            }
        }
    }
    let checkpoint = save(&mut evicting(128, 0).0).bytes;
    assert!(convert(&store, &checkpoint, 50).is_ok(), "without keys, it equals a snapshot");
    do_put(&mut store, "key", "value");
    let checkpoint = save(&mut store).bytes;
    assert!(convert(&store, &checkpoint, 50).is_err());
}

#[test]
fn an_unfinished_conversion_leaves_damaged_values_suspect() {
    let bytes = fill_with_history(&mut Store::new());
    let (mut store, disk) = evicting(4096, 0);
    disk.is_suspect.store(true, Relaxed);
    let converted = convert(&store, &bytes, 10_000).unwrap();
    assert!(disk.is_suspect.load(Relaxed));
    let _release = load(&mut store, &converted.bytes).unwrap();
    assert!(!disk.is_suspect.load(Relaxed));
}

#[test]
fn a_new_member_gets_the_values_wherever_they_are() {
    for (resident_bytes, is_in_own_file) in [(0, true), (0, false), (usize::MAX, false)] {
        let (mut store, own) = evicting(4096, resident_bytes);
        let bytes = fill_with_history(&mut store);
        while store.reader().transfer_values() {}
        let disk = if is_in_own_file { own } else { Arc::<Disk>::default() };
        let storage: Arc<dyn ValueStorage> = disk.clone();
        let saved = read(store.checkpoint_in(&storage)).unwrap();
        assert!(disk.written_bytes.load(Relaxed) < 155_000);

        let mut member = disk.after_power_cut(&mut Random(0)).store(4096, 0);
        let _release = load(&mut member, &saved.bytes).unwrap();
        assert!(snapshot(&mut member, 1 << 16) == bytes);
        assert_eq!(member.checksum(), store.checksum());
        let checksum = store.checksum();
        do_put(&mut member, "key", "one");
        do_put(&mut store, "key", "two");
        assert!(member.checksum() != store.checksum() && store.checksum() != checksum);
    }
}
