//! However slow its reader is, a snapshot or a backup keeps at most the store at which it began.

use crate::checkpoints::{Saved, freeze, save};
use crate::eviction::{evicting, fill, transfer_all};
use crate::random::Random;
use crate::support::{do_compact, do_delete, do_put, snapshot};
use driftless_kv::{History, Kept, Store};
use driftless_machine::StateMachine;
use driftless_machine::internal::CheckpointFiles;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const KEYS: u64 = 1500;

/// Writes or deletes about each key, compacts, and frees the space like a member.
fn overwrite(store: &mut Store, saved: &mut Saved, random: &mut Random, value_bytes: u64) {
    for _ in 0..KEYS {
        let key = format!("k{:04}", random.below(KEYS));
        if random.one_in(10) {
            do_delete(store, &key, "");
        } else {
            let digits = 1 + random.below(2 * value_bytes) as usize;
            do_put(store, &key, &format!("{:0digits$}", random.below(1000)));
        }
    }
    let reader = store.reader();
    do_compact(store, reader.revision() - random.below(100) as i64).unwrap();
    while reader.sweep() | reader.transfer_values() {}
    (std::mem::replace(saved, save(store)).release)();
    reader.collect_free_pages();
}

/// Reads the next versions. Returns whether more follow.
fn read_step(history: &mut History, versions: &mut Vec<(i64, Vec<u8>)>) -> bool {
    let read = history.read(&mut |version| {
        versions.push((version.revision, [version.key, version.value.unwrap_or(b"-")].concat()));
    });
    read.unwrap()
}

/// Two stores get the same commands, and one of them has slow readers.
#[test]
fn slow_readers_get_their_state_and_keep_no_later_history() {
    for seed in 1..7 {
        println!("seed {seed}");
        let mut random = Random(seed);
        let (value_bytes, cache) = (random.pick(&[5, 100, 400]), random.pick(&[0, 20_000]));
        let mut members = [(); 2].map(|()| {
            let (mut store, disk) = evicting(4096, cache);
            (save(&mut store), store, disk, Random(seed))
        });
        let mut write = |then: &mut dyn FnMut(&mut Store)| {
            for (saved, store, _, random) in &mut members {
                overwrite(store, saved, random, value_bytes);
            }
            then(&mut members[0].1);
            members.each_ref().map(|(_, store, disk, _)| (store.reader(), disk.file_bytes()))
        };

        let mut begun = None;
        write(&mut |_| {});
        let [(reader, file_at_start), _] = write(&mut |store| {
            let (mut history, mut versions) = (store.reader().history(), Vec::new());
            while read_step(&mut history, &mut versions) {}
            history.restart();
            let (mut copy, mut bytes) = (store.freeze_copy(), Vec::new());
            copy.read_chunk(1, &mut bytes).unwrap();
            begun = Some((history, versions, copy, bytes, snapshot(store, 1 << 20)));
        });
        let (mut history, expected_versions, mut copy, mut bytes, expected) = begun.unwrap();
        let (size_at_start, mut versions) = (reader.size().total_bytes, Vec::new());

        for _ in 0..8 {
            let [(read, file_bytes), (alone, alone_bytes)] = write(&mut |_| {});
            assert_eq!(read.size(), alone.size());
            assert!((1..=size_at_start).contains(&read.kept().bytes));
            assert!(file_bytes <= alone_bytes + file_at_start, "{file_bytes}, {alone_bytes}");
            assert_eq!(read.value_file_size().obsolete, 0, "a checkpoint would free nothing");

            read_step(&mut history, &mut versions);
            copy.read_chunk(expected.len() / 10, &mut bytes).unwrap();
        }

        while read_step(&mut history, &mut versions) {}
        copy.read_chunk(usize::MAX, &mut bytes).unwrap();
        assert!(versions == expected_versions && bytes == expected);
        drop((history, copy));
        assert_eq!(reader.kept(), Kept::default());
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the pause spreads the moves over several snapshots")]
fn a_snapshot_is_complete_while_another_thread_moves_its_records() {
    let (mut store, mut random) = (Store::with_segment_bytes(4096), Random(1));
    let revision = fill(&mut store, (0..30_000).map(|_| random.below(5000) as usize));
    do_compact(&mut store, revision).unwrap();
    let (reader, expected) = (store.reader(), snapshot(&mut store, 1 << 20));

    std::thread::scope(|scope| {
        let sweeping = scope.spawn(|| {
            while reader.try_sweep() != Some(false) || reader.is_evacuating() {
                std::thread::sleep(Duration::from_millis(1));
            }
        });
        while !sweeping.is_finished() {
            assert!(snapshot(&mut store, 1 << 20) == expected);
        }
    });
}

/// Otherwise a member would need the space for two copies while it sends one.
#[test]
fn a_slow_reader_takes_the_space_that_is_kept_free_for_a_copy() {
    let (mut store, _) = evicting(4096, 0);
    let (reader, mut saved, mut random) = (store.reader(), save(&mut store), Random(1));
    let mut reserve_after = |store: &mut Store, rounds| {
        (0..rounds).for_each(|_| overwrite(store, &mut saved, &mut random, 200));
        freeze(store).copy_bytes
    };
    let alone = reserve_after(&mut store, 4);

    let mut copy = store.freeze_copy();
    copy.read_chunk(1, &mut Vec::new()).unwrap();
    assert!((alone / 5..alone / 2).contains(&reserve_after(&mut store, 1)));
    assert!(reserve_after(&mut store, 4) < alone / 10);

    drop(copy);
    assert!(reserve_after(&mut store, 0) < alone / 10, "the file still has that space");
    while reader.return_spare_pages() {}
    assert!(reserve_after(&mut store, 0).abs_diff(alone) < alone / 10);
}

#[test]
fn a_reader_is_known_to_keep_evicted_values_and_a_replaced_state() {
    let (mut store, _) = evicting(4096, 50_000);
    fill(&mut store, 0..1000);
    transfer_all(&store);
    let mut history = store.reader().history();
    read_step(&mut history, &mut Vec::new());
    assert_eq!(store.reader().kept(), Kept::default());

    fill(&mut store, 1000..2000);
    transfer_all(&store);
    let kept = store.reader().kept();
    assert!((45_000..=50_000).contains(&kept.bytes) && kept.disk_bytes == 0, "{kept:?}");

    let bytes = snapshot(&mut store, 1 << 20);
    store.restore(&mut &bytes[..]).unwrap();
    let kept = store.reader().kept();
    assert!(kept.bytes > 100_000 && kept.disk_bytes >= 50_000, "{kept:?}");
}

#[test]
fn a_reader_that_begins_right_after_a_compaction_does_not_keep_that_history() {
    let (mut store, _) = evicting(4096, 0);
    let revision = fill(&mut store, (0..1000).cycle().take(5000));
    transfer_all(&store);
    do_compact(&mut store, revision).unwrap();

    let reader = store.reader();
    let mut history = reader.history();
    read_step(&mut history, &mut Vec::new());
    while reader.sweep() | reader.transfer_values() {}
    assert!(reader.kept().disk_bytes < 4096, "{:?}", reader.kept());
}

#[test]
fn values_that_are_not_cached_are_requested_in_advance() {
    let (mut store, disk) = evicting(4096, 0);
    let (mut saved, mut random) = (save(&mut store), Random(1));
    overwrite(&mut store, &mut saved, &mut random, 1000);
    let cached = snapshot(&mut store, 1 << 20);
    assert_eq!(disk.unannounced_reads.swap(0, Relaxed), disk.reads.swap(0, Relaxed));

    disk.is_uncached.store(true, Relaxed);
    assert!(snapshot(&mut store, 1 << 20) == cached);
    let (reads, unannounced) = (disk.reads.load(Relaxed), disk.unannounced_reads.load(Relaxed));
    assert!(unannounced < reads / 10, "{unannounced} of {reads}");
}
