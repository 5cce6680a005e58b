//! Entries that are written again in batches, between the records of their own group and of others.

use super::basics::{GROUP, create, entry, identity, members, open, options, record};
use super::model::{GROUPS, Model, ModelGroup, Step, random_step, read_all};
use crate::memory::{MemoryDisk, SplitMix64};
use crate::{
    AppendError, Copier, Log, Notes, Options, Record, SharedLog, SnapshotMeta, replay_notes,
};
use driftless_raft::{GroupId, Index, Position};

/// Does one step towards a log without its oldest segment.
fn clean(copier: &mut Copier, log: &mut SharedLog<MemoryDisk>) -> Result<(), AppendError> {
    if !copier.proceed(log, 0)? {
        log.recycle()?;
        if let Some(pin) = log.pins().first() {
            log.release(pin.group, Index(u64::MAX));
            copier.begin(log, pin.group);
        }
    }
    Ok(())
}

fn has_snapshot(step: &Step) -> bool {
    match step {
        Step::Append(records) => records.iter().any(|record| record.snapshot.is_some()),
        step => matches!(step, Step::Compact { .. }),
    }
}

#[test]
fn rewriting_changes_no_content_whenever_the_power_fails() {
    for seed in 0..40 {
        let disk = MemoryDisk::new();
        let mut random = SplitMix64::new(seed);
        let mut model = Model::new();
        let groups = GROUPS.map(|group| (group, members()));
        let mut opened = Log::create(disk.clone(), &identity(), &groups, options()).unwrap();
        for _ in 0..20 {
            let mut log = SharedLog { inner: opened.log };
            let mut copier = Copier::default();
            disk.power_cut_after(random.below(400));
            let allowed = loop {
                let step = random_step(&mut random, &model);
                if has_snapshot(&step) && random.chance(50 + seed) {
                    continue;
                }
                let mut outcomes = step.outcomes(&model);
                if step.run(&mut log.inner).is_err() {
                    break outcomes;
                }
                model = outcomes.pop().unwrap();
                let uncovered = |(group, held): (_, &ModelGroup)| -> u64 {
                    let ranges =
                        log.inner.groups[group].entry_ranges_from(held.base.last.index.next());
                    ranges.map(|range| range.place.bytes()).sum()
                };
                let expected: u64 = model.groups.iter().map(uncovered).sum();
                assert_eq!(log.inner.totals().uncovered_bytes, expected, "seed {seed}");
                if (0..random.below(3)).try_for_each(|_| clean(&mut copier, &mut log)).is_err() {
                    break vec![model];
                }
            };
            disk.crash(random.next_u64());
            opened = open(&disk);
            model = Model::of(&opened);
            assert!(allowed.contains(&model), "seed {seed}");
        }
        assert!(opened.log.first_segment > 5, "seed {seed}: nothing was recycled");
    }
}

/// A log with 200 entries of 1,000 bytes, each in a record of its own.
fn long_log(disk: &MemoryDisk) -> SharedLog<MemoryDisk> {
    let mut log = create(disk);
    for index in 1..=200 {
        log.append(&[record(1, index..=index, 1_000)]).unwrap();
    }
    SharedLog { inner: log }
}

#[test]
fn a_growing_group_is_rewritten_in_small_batches_each_time() {
    let disk = MemoryDisk::new();
    let mut log = long_log(&disk);
    let mut copier = Copier::default();
    let mut expected: Vec<_> = (1..=200).map(|index| entry(1, index, 1_000)).collect();
    for (count, length) in [(5, 1_000), (2, 10), (2, 10), (2, 10)] {
        let newest = log.inner.active().id;
        assert!(log.rewrite_record(GROUP).is_none() && copier.begin(&log, GROUP));
        while copier.proceed(&mut log, count * length as u64).unwrap() {
            assert!(
                log.inner.places.iter().all(|place| place.body_len < 8_000),
                "{:?}",
                log.inner.places
            );
            assert!(expected.len() < 20_000, "the copy does not end");
            for _ in 0..count {
                let index = expected.len() as u64 + 1;
                log.inner.append(&[record(1, index..=index, length)]).unwrap();
                expected.push(entry(1, index, length));
            }
        }
        log.recycle().unwrap();
        assert!(log.inner.first_segment >= newest);
    }
    assert_eq!(read_all(&open(&disk).log, GROUP, Index(1), Index(expected.len() as u64)), expected);
}

#[test]
fn a_copied_group_keeps_its_note_and_its_damaged_entries_are_repaired() {
    let disk = MemoryDisk::new();
    let mut log = long_log(&disk);
    let mut copier = Copier::default();
    let mut notes = Notes::default();
    notes.set(GROUP, b"peers");
    log.append(&[], &notes).unwrap();
    assert!(copier.begin(&log, GROUP));
    while copier.proceed(&mut log, 0).unwrap() {}
    log.recycle().unwrap();
    assert!(!log.is_oversized(false), "it would be copied again at once");

    let range = *log.inner.groups[&GROUP].entry_ranges_from(Index(100)).next().unwrap();
    let name = crate::segment::segment_name(range.place.segment);
    assert!(disk.flip_byte(&name, range.place.offset + u64::from(range.place.head_len), 1));
    let mut opened = open(&disk);
    let damaged = entry(1, range.first.0, 1_000);
    assert_eq!(opened.groups[0].damaged, [damaged.position]);
    opened.log.repair_entries(GROUP, &[damaged]).unwrap();

    let opened = open(&disk);
    assert_eq!(opened.groups[0].damaged, []);
    assert_eq!(SharedLog { inner: opened.log }.note(GROUP), b"peers");
}

#[test]
fn a_copy_that_cannot_succeed_does_not_use_up_the_disk() {
    let disk = MemoryDisk::new();
    let mut log = long_log(&disk);
    let mut copier = Copier::default();
    disk.limit_bytes(Some(disk.used_bytes() + 100_000));
    assert!(!copier.begin(&log, GROUP));
    disk.limit_bytes(None);

    let place = log.inner.groups[&GROUP].entry_ranges_from(Index(100)).next().unwrap().place;
    let name = crate::segment::segment_name(place.segment);
    let flip = || disk.flip_byte(&name, place.offset + u64::from(place.head_len), 1);
    assert!(flip() && copier.begin(&log, GROUP));
    while copier.proceed(&mut log, 0).unwrap() {}
    assert_eq!(log.inner.groups.len(), 1);
    assert!(!copier.begin(&log, GROUP));
    assert!(flip() && copier.begin(&log, GROUP));
}

#[test]
fn a_quiet_group_does_not_make_the_log_keep_space_for_snapshots_that_others_have_taken() {
    let disk = MemoryDisk::new();
    let options = Options { keep_free_bytes: 1, ..options() };
    let groups = [GROUP, GroupId(8)].map(|group| (group, members()));
    let mut log = Log::create(disk.clone(), &identity(), &groups, options).unwrap().log;
    disk.limit_bytes(Some(1_000_000));
    log.append(&[Record { group: GroupId(8), ..record(1, 1..=100, 1_000) }]).unwrap();
    for index in 1..=90 {
        log.append(&[record(1, index..=index, 3_000)]).unwrap();
        let snapshot = SnapshotMeta { last: Position::new(1, index), membership: members() };
        log.compact(GROUP, &snapshot, Index(index)).unwrap();
    }
    assert!(!log.low_space());
    assert!((100_000..110_000).contains(&log.totals().uncovered_bytes));
    assert!(Copier::default().begin(&SharedLog { inner: log }, GroupId(8)));
}

#[test]
fn notes_are_valid_only_if_the_last_note_is_complete() {
    let mut notes = Notes::default();
    notes.set(GROUP, b"peers");
    notes.replace_with_copy(GROUP);
    notes.remove(GROUP);
    let bytes = notes.as_bytes();
    assert_eq!(replay_notes(bytes).unwrap().as_bytes(), bytes);
    let valid = (0..=bytes.len()).filter(|length| replay_notes(&bytes[..*length]).is_some());
    assert_eq!(valid.collect::<Vec<_>>(), [0, 17, 29, 41]);
}
