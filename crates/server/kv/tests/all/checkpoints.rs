//! A checkpoint gives the state at which it was frozen, whatever happens during and after it.

use crate::eviction::{assert_complete, evicting, fill, transfer_all, used_bytes};
use crate::random::Random;
use crate::support::{apply, do_compact, do_put, range, snapshot};
use crate::value_disk::Disk;
use driftless_kv::{Command, CompactionRequest, Store};
use driftless_machine::internal::{Checkpoint, CheckpointFiles, Conversion, Release};
use driftless_machine::{RestoreError, Snapshot, StateMachine};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

pub struct Saved {
    pub bytes: Vec<u8>,
    pub release: Release,
}

pub fn freeze(store: &mut Store) -> Checkpoint {
    store.freeze()
}

pub fn save(store: &mut Store) -> Saved {
    try_save(store).unwrap()
}

fn try_save(store: &mut Store) -> std::io::Result<Saved> {
    read(freeze(store))
}

pub fn read(Checkpoint { mut content, release, .. }: Checkpoint) -> std::io::Result<Saved> {
    let mut bytes = Vec::new();
    loop {
        let before = bytes.len();
        if let Err(error) = content.read_chunk(1000, &mut bytes) {
            release();
            return Err(error);
        }
        if bytes.len() == before {
            return Ok(Saved { bytes, release });
        }
    }
}

pub fn load(store: &mut Store, mut bytes: &[u8]) -> Result<Release, RestoreError> {
    store.load(&mut bytes)
}

/// A member that does the steps of commands, checkpoints, readers and its values' thread in any order.
struct Member {
    store: Store,
    disk: Arc<Disk>,
    sizes: (usize, usize),
    /// The checkpoints that a restart may load, each with the snapshot of its state.
    saved: Vec<(Saved, Vec<u8>)>,
    saving: Option<(Box<dyn Snapshot>, Saved, Vec<u8>)>,
    /// A slow reader, and what it must still read.
    reading: Option<(Box<dyn Snapshot>, Vec<u8>)>,
    /// A snapshot that arrives, and the number of its converted bytes.
    receiving: Option<(Box<dyn Conversion>, Vec<u8>, usize)>,
    restarts: u64,
    conversions: u64,
}

impl Member {
    fn step(&mut self, random: &mut Random) {
        let reader = self.store.reader();
        match random.below(42) {
            0..10 => drop(apply(&mut self.store, random.command(reader.revision()))),
            10..18 => {
                let (key, value) = (format!("k{}", random.below(30)), random.below(1 << 40));
                do_put(&mut self.store, &key, &value.to_string().repeat(random.below(9) as usize));
            }
            18..20 => {
                let revision = reader.revision() - random.below(10) as i64;
                drop(apply(
                    &mut self.store,
                    Command::Compact(CompactionRequest { revision, physical: false }),
                ));
            }
            20..24 => drop(reader.transfer_values()),
            24 => drop(reader.return_spare_pages()),
            25 => self.disk.is_full.store(random.one_in(8), Relaxed),
            26 => self.read(random),
            27 if self.saved.len() > 1 => (self.saved.remove(0).0.release)(),
            28 if !self.saved.is_empty() && random.one_in(4) => self.restart(random),
            29 if random.one_in(8) => self.restore_snapshot(),
            30..33 => self.receive(random),
            _ => self.save(),
        }
    }

    /// Ends the work on a state that is replaced.
    fn abandon_state(&mut self) {
        self.saving.take().into_iter().for_each(|(_, saved, _)| (saved.release)());
        self.reading = None;
    }

    fn restore_snapshot(&mut self) {
        self.abandon_state();
        let bytes = snapshot(&mut self.store, 1 << 20);
        self.store.restore(&mut &bytes[..]).unwrap();
    }

    /// Takes a step of a transfer, which may be abandoned, or be stored without being loaded.
    fn receive(&mut self, random: &mut Random) {
        let Some((mut conversion, state, from)) = self.receiving.take() else {
            let conversion = self.store.converter().begin();
            self.receiving = Some((conversion, snapshot(&mut self.store, 1 << 20), 0));
            return;
        };

        let until = state.len().min(from + random.below(state.len() as u64) as usize);
        if let Err(error) = conversion.write(&state[from..until]) {
            return assert!(self.disk.is_full.load(Relaxed), "{error}");
        }
        if until < state.len() {
            self.receiving = (!random.one_in(8)).then_some((conversion, state, until));
            return;
        }

        let mut saved = read(conversion.finish().unwrap()).unwrap();
        if random.one_in(3) {
            self.abandon_state();
            let release = load(&mut self.store, &saved.bytes).unwrap();
            std::mem::replace(&mut saved.release, release)();
            assert!(snapshot(&mut self.store, 1 << 20) == state, "the state is another one");
            self.conversions += 1;
        }
        self.saved.push((saved, state));
    }

    fn read(&mut self, random: &mut Random) {
        let Some((mut frozen, expected)) = self.reading.take() else {
            self.reading = Some((self.store.snapshot(), snapshot(&mut self.store, 1 << 20)));
            return;
        };
        let (mut bytes, bytes_max) = (Vec::new(), random.pick(&[1, usize::MAX]));
        frozen.read_chunk(bytes_max, &mut bytes).unwrap();
        let (read, rest) = expected.split_at(bytes_max.min(expected.len()));
        assert!(bytes == read, "a reader gets the state at which it began");
        self.reading = (!rest.is_empty()).then(|| (frozen, rest.to_vec()));
    }

    fn save(&mut self) {
        let Some((mut content, mut saved, state)) = self.saving.take() else {
            let Checkpoint { content, release, .. } = freeze(&mut self.store);
            let saved = Saved { bytes: Vec::new(), release };
            self.saving = Some((content, saved, snapshot(&mut self.store, 1 << 20)));
            return;
        };
        let before = saved.bytes.len();
        match content.read_chunk(1 << 20, &mut saved.bytes) {
            Ok(()) if saved.bytes.len() == before => self.saved.push((saved, state)),
            Ok(()) => self.saving = Some((content, saved, state)),
            Err(error) => {
                assert!(self.disk.is_full.load(Relaxed), "{error}");
                (saved.release)();
            }
        }
    }

    fn restart(&mut self, random: &mut Random) {
        // The old process ends first, and must not change the file then.
        let (Saved { bytes, release }, state) =
            self.saved.swap_remove(random.below(self.saved.len() as u64) as usize);
        drop(release);
        (self.saved, self.saving, self.reading) = (Vec::new(), None, None);
        self.receiving = None;
        while self.store.reader().transfer_values() | self.store.reader().return_spare_pages() {}

        self.disk = self.disk.after_power_cut(random);
        self.disk.is_suspect.store(random.one_in(2), Relaxed);
        self.store = self.disk.store(self.sizes.0, self.sizes.1);
        let release = load(&mut self.store, &bytes).unwrap();
        assert!(snapshot(&mut self.store, 1 << 20) == state, "the state is another one");
        self.saved.push((Saved { bytes, release }, state));
        self.restarts += 1;
    }
}

fn run_members(seeds: std::ops::Range<u64>) {
    let (mut restarts, mut conversions) = (0, 0);
    for seed in seeds.clone() {
        println!("seed {seed}");
        let mut random = Random(seed);
        let sizes = (random.pick(&[96, 512, 4096]), random.pick(&[0, 0, 600, usize::MAX]));
        let (store, disk) = evicting(sizes.0, sizes.1);
        let mut member = Member {
            store,
            disk,
            sizes,
            saved: Vec::new(),
            saving: None,
            reading: None,
            receiving: None,
            restarts: 0,
            conversions: 0,
        };
        for _ in 0..1500 {
            member.step(&mut random);
        }
        restarts += member.restarts;
        conversions += member.conversions;

        // No page is lost.
        member.disk.is_full.store(false, Relaxed);
        let unfinished = member.saving.take().map(|(_, saved, _)| saved);
        member
            .saved
            .drain(..)
            .map(|(saved, _)| saved)
            .chain(unfinished)
            .for_each(|it| (it.release)());
        (member.reading, member.receiving) = (None, None);
        member.store.restore(&mut &snapshot(&mut Store::new(), 100)[..]).unwrap();
        while member.store.reader().return_spare_pages() {}
        assert_eq!((used_bytes(&member.store), member.disk.file_bytes()), (0, 0));
    }
    let least = 3 * seeds.count() as u64;
    assert!(restarts > least, "{restarts} restarts");
    assert!(conversions > least, "{conversions} conversions");
}

#[test]
fn every_checkpoint_that_is_not_released_survives_a_power_cut() {
    run_members(0..60);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn checkpoints_survive_in_many_histories() {
    run_members(60..2000);
}

#[test]
fn values_are_written_once_and_a_start_reads_none() {
    let (mut store, disk) = evicting(4096, 10_000);
    fill(&mut store, 0..1000);
    transfer_all(&store);
    let first = save(&mut store);
    let written = disk.written_bytes.load(Relaxed);
    assert!((100_000..101_000).contains(&written), "{written} bytes");
    let second = save(&mut store);
    transfer_all(&store);
    assert_eq!(disk.written_bytes.load(Relaxed), written);
    assert!(first.bytes == second.bytes);

    let disk = disk.after_power_cut(&mut Random(0));
    let mut restarted = disk.store(4096, 10_000);
    let _release = load(&mut restarted, &second.bytes).unwrap();
    assert_eq!(disk.reads.load(Relaxed), 0);
    assert_complete(&restarted);
}

#[test]
fn a_store_that_fits_into_the_cache_needs_no_reads_after_its_start() {
    let (mut store, disk) = evicting(4096, 100_000);
    fill(&mut store, 0..1000);
    let saved = save(&mut store);
    let mut restarted = disk.store(4096, 100_000);
    let _release = load(&mut restarted, &saved.bytes).unwrap();
    let reads = disk.reads.load(Relaxed);
    assert_complete(&restarted);
    assert_eq!(disk.reads.load(Relaxed), reads);
}

/// Values of 0.5 to 2.5 pages are overwritten at random, which is the worst case for segments.
#[test]
fn overwrites_cost_few_further_writes_and_level_space() {
    let (mut store, disk) = evicting(1 << 16, 1 << 16);
    let (reader, mut random) = (store.reader(), Random(1));
    let mut saved = save(&mut store);
    let mut value_bytes = 0;
    for _ in 0..100 {
        for _ in 0..400 {
            let value = "v".repeat(128 + random.below(512) as usize);
            do_put(&mut store, &format!("{:04}", random.below(4000)), &value);
            value_bytes += value.len();
            transfer_all(&store);
        }
        do_compact(&mut store, reader.revision()).unwrap();
        while reader.sweep() | reader.transfer_values() {}
        (std::mem::replace(&mut saved, save(&mut store)).release)();
    }
    let (written, space) = (disk.written_bytes.load(Relaxed), disk.file_bytes());
    assert!(written < value_bytes * 130 / 100, "{written} bytes for {value_bytes}");
    assert!(space < 4000 * 384 * 145 / 100, "{space} bytes");
}

#[test]
fn a_further_checkpoint_frees_the_space_of_compacted_values() {
    let (mut store, disk) = evicting(4096, 0);
    let reader = store.reader();
    fill(&mut store, 0..10_000);
    let first = save(&mut store);
    for key in 0..10_000 {
        do_put(&mut store, &format!("k{key:04}"), "");
    }
    assert!(!reader.needs_checkpoint(true));

    do_compact(&mut store, reader.revision()).unwrap();
    while reader.sweep() | reader.transfer_values() | reader.return_spare_pages() {}
    assert!(disk.file_bytes() >= 1_000_000);
    assert!(reader.needs_checkpoint(true));
    assert!(!reader.needs_checkpoint(false), "a megabyte is not worth it");

    let _second = save(&mut store);
    (first.release)();
    while reader.return_spare_pages() {}
    assert_eq!(disk.file_bytes(), 0);
    assert!(!reader.needs_checkpoint(true));
}

#[test]
fn a_checkpoint_right_after_a_compaction_is_repeated_on_a_full_disk() {
    let (mut store, _) = evicting(4096, 0);
    let reader = store.reader();
    for _ in 0..10 {
        fill(&mut store, 0..1000);
    }
    do_compact(&mut store, reader.revision()).unwrap();

    // The member keeps the space for a copy of all history free.
    (save(&mut store).release)();
    reader.collect_free_pages();
    assert_eq!(reader.value_file_size().obsolete, 0);
    assert!(reader.needs_checkpoint(true) && !reader.needs_checkpoint(false));
    assert!(freeze(&mut store).copy_bytes < 200_000);
    assert!(!reader.needs_checkpoint(true));
}

#[test]
fn a_whole_snapshot_is_replaced_by_a_checkpoint() {
    let (mut store, disk) = evicting(4096, 0);
    let reader = store.reader();
    fill(&mut store, 0..10_000);
    let bytes = snapshot(&mut store, 1 << 20);
    store.restore(&mut &bytes[..]).unwrap();
    assert!(reader.needs_checkpoint(false));

    let saved = save(&mut store);
    assert!(!reader.needs_checkpoint(false));
    let mut restarted = disk.store(4096, 0);
    let _release = load(&mut restarted, &saved.bytes).unwrap();
    assert!(!restarted.reader().needs_checkpoint(false));
}

#[test]
fn damage_is_never_returned_and_fails_a_suspicious_start() {
    let (mut store, disk) = evicting(4096, 0);
    fill(&mut store, 0..1000);
    let saved = save(&mut store);
    disk.content.lock().unwrap()[50] ^= 1;

    let mut restarted = disk.store(4096, 0);
    let _release = load(&mut restarted, &saved.bytes).unwrap();
    let reader = restarted.reader();
    assert!(reader.range(&range("k0001", "")).is_ok());
    assert!(reader.range_if_short(&range("k0000", "")).is_none());
    let read = std::panic::AssertUnwindSafe(|| reader.range(&range("k0000", "")));
    assert!(std::panic::catch_unwind(read).is_err());

    disk.is_suspect.store(true, Relaxed);
    let mut suspicious = disk.store(4096, 0);
    let error = load(&mut suspicious, &saved.bytes).err().unwrap().to_string();
    assert!(error.contains("values at byte 48: a page is damaged"), "{error}");
    assert!(!suspicious.reader().return_spare_pages() && disk.file_bytes() >= 100_000);

    // The cause was not in the file.
    disk.content.lock().unwrap()[50] ^= 1;
    let _release = load(&mut suspicious, &saved.bytes).unwrap();
    assert!(!disk.is_suspect.load(Relaxed));
    assert_complete(&suspicious);
}

#[test]
fn a_checkpoint_is_refused_without_its_file_and_as_a_snapshot() {
    let (mut store, _) = evicting(4096, 0);
    fill(&mut store, 0..100);
    let saved = save(&mut store);
    let error = load(&mut evicting(4096, 0).0, &saved.bytes).err().unwrap().to_string();
    assert!(error.contains("values at byte 0: the file is missing or too short"), "{error}");
    assert!(Store::new().restore(&mut &saved.bytes[..]).is_err());
    assert!(load(&mut store, &saved.bytes).is_err(), "its file is in use");
}

#[test]
fn no_checkpoint_follows_a_failed_sync() {
    let (mut store, disk) = evicting(4096, 0);
    fill(&mut store, 0..100);
    disk.fails_sync.store(true, Relaxed);
    assert!(try_save(&mut store).is_err());
    assert!(try_save(&mut store).is_err());
}

/// The log keeps that much disk space free, so compacted history would otherwise count twice.
#[test]
fn the_size_of_a_copy_excludes_the_history_that_a_follower_or_a_backup_keeps() {
    let (mut store, _) = evicting(4096, 0);
    let overwrite = |store: &mut Store| {
        let revision = fill(store, 0..1000);
        do_compact(store, revision).unwrap();
        while store.reader().sweep() {}
        freeze(store).copy_bytes
    };
    let alone = overwrite(&mut store);

    let readers = (store.freeze_copy(), store.reader().history());
    for _ in 0..3 {
        assert!(overwrite(&mut store).abs_diff(alone) < alone / 20);
    }

    drop(readers);
    while store.reader().sweep() {
        assert!(freeze(&mut store).copy_bytes.abs_diff(alone) < alone / 20, "during the removal");
    }
}

#[test]
fn the_size_of_a_checkpoint_is_known_in_advance() {
    for value_bytes in [0, 10, 6000] {
        let (mut store, _) = evicting(1 << 19, 0);
        for key in 0..1000 {
            do_put(&mut store, &format!("k{key}"), &"v".repeat(value_bytes));
        }
        let (expected, bytes) = (store.snapshot_bytes(), save(&mut store).bytes.len() as u64);
        assert!(expected.abs_diff(bytes) < bytes / 10, "{value_bytes}: {expected}, not {bytes}");
    }
}
