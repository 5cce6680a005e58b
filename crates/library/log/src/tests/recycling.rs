//! Recycled segments: their old records never reappear, and a crash during recycling leaves a
//! log that can be opened.

use super::basics::{GROUP, create, identity, members, open, options, record};
use crate::memory::MemoryDisk;
use crate::mutation::{Mutation, with};
use crate::{Log, Options, SnapshotMeta};
use driftless_raft::{Index, Position};

/// A log that keeps several recycled segments.
fn with_recycled_segments() -> (MemoryDisk, Log<MemoryDisk>) {
    let disk = MemoryDisk::new();
    let options = Options { ready_segments_max: 5, ..options() };
    let log = Log::create(disk.clone(), &identity(), &[(GROUP, members())], options).unwrap().log;
    (disk, log)
}

/// The payload of an entry whose record is a quarter of a page.
const QUARTER: usize = 1024 - 140;

/// Creates logs whose active segment has valid records of an earlier use directly after the
/// end of the log. Returns how many of the ends were found correctly, and the number of logs.
fn ends_found() -> (usize, usize) {
    let fill = |count| {
        let (disk, mut log) = with_recycled_segments();
        for index in 1..=80 {
            log.append(&[record(1, index..=index, QUARTER)]).unwrap();
        }
        let snapshot = SnapshotMeta { last: Position::new(1, 79), membership: members() };
        log.compact(GROUP, &snapshot, Index(79)).unwrap();
        for index in 81..81 + count {
            log.append(&[record(1, index..=index, QUARTER)]).unwrap();
        }
        (disk, Position::new(1, 80 + count))
    };
    let is_found = |count: &u64| {
        let (disk, last) = fill(*count);
        Log::open(disk, None, options()).is_ok_and(|opened| opened.groups[0].trail.last() == last)
    };
    ((0..70).filter(is_found).count(), 70)
}

#[test]
fn old_records_are_not_accepted() {
    let (found, of) = ends_found();
    assert_eq!(found, of);
}

/// Mutation 32.
#[test]
fn accepting_old_records_is_detected() {
    let (found, of) = with(Mutation::RecycledWithoutIncarnation, ends_found);
    assert!(found < of, "no old record was accepted");
}

/// Fills some segments, compacts nearly all of them, and simulates a power failure at every
/// disk operation. Returns how many logs were lost.
fn lost_in_compaction() -> u64 {
    let mut lost = 0;
    for operations in 0.. {
        let (disk, mut log) = with_recycled_segments();
        for index in 1..=30 {
            log.append(&[record(1, index..=index, 3_000)]).unwrap();
        }
        disk.power_cut_after(operations);
        let snapshot = SnapshotMeta { last: Position::new(1, 29), membership: members() };
        let outcome = log.compact(GROUP, &snapshot, Index(29));
        for seed in 0..40 {
            let disk = disk.fork();
            disk.crash(seed);
            let is_whole = Log::open(disk, None, options())
                .is_ok_and(|opened| opened.groups[0].trail.last() == Position::new(1, 30));
            lost += u64::from(!is_whole);
        }
        if outcome.is_ok() && !disk.is_off() {
            break;
        }
    }
    lost
}

#[test]
fn a_power_failure_during_compaction_loses_no_records() {
    assert_eq!(lost_in_compaction(), 0);
}

/// Mutation 34, for the names of recycled segments.
#[test]
fn unsynced_names_of_recycled_segments_are_detected() {
    let lost = with(Mutation::RecycledNamesNotSynced, lost_in_compaction);
    assert!(lost > 0, "the missing syncs were not detected");
}

#[test]
fn a_busy_log_uses_few_files() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let mut longest = 0;
    for index in 1..=2_000 {
        log.append(&[record(1, index..=index, 500)]).unwrap();
        if index % 10 == 0 {
            let last = Position::new(1, index);
            let snapshot = SnapshotMeta { last, membership: members() };
            log.compact(GROUP, &snapshot, Index(index)).unwrap();
        }
        longest = longest.max(disk.used_bytes());
    }
    assert!(longest < 100 << 10, "{longest} bytes");
    drop(log);
    assert_eq!(open(&disk).groups[0].trail.base(), Position::new(1, 2_000));
}

/// Appends entries for 20 segments from `*next` on, and compacts the log. Returns whether the files
/// have grown meanwhile.
fn cycle(disk: &MemoryDisk, log: &mut Log<MemoryDisk>, next: &mut u64) -> bool {
    let used_before = disk.used_bytes();
    for index in *next..*next + 80 {
        log.append(&[record(1, index..=index, 3_000)]).unwrap();
    }
    *next += 80;
    let has_grown = disk.used_bytes() > used_before;
    let snapshot = SnapshotMeta { last: Position::new(1, *next - 1), membership: members() };
    log.compact(GROUP, &snapshot, Index(*next - 1)).unwrap();
    has_grown
}

#[test]
fn the_segments_between_two_snapshots_are_reused_until_their_space_is_needed() {
    let disk = MemoryDisk::new();
    let mut next = 1;
    let mut log = create(&disk);
    let has_grown: Vec<bool> = (0..3).map(|_| cycle(&disk, &mut log, &mut next)).collect();
    assert_eq!((has_grown[0], has_grown[2]), (true, false));

    let with_surplus = disk.used_bytes();
    disk.limit_bytes(Some(with_surplus));
    log.prepare_spare().unwrap();
    assert!(disk.used_bytes() < with_surplus / 3, "{} of {with_surplus}", disk.used_bytes());
    assert!(!log.low_space());
}

#[test]
fn a_power_failure_while_surplus_segments_are_reused_loses_no_records() {
    for operations in 0..120 {
        let disk = MemoryDisk::new();
        let mut first = 1;
        let mut log = create(&disk);
        cycle(&disk, &mut log, &mut first);
        let appended =
            |log: &mut Log<_>, index| log.append(&[record(1, index..=index, 3_000)]).is_ok();
        disk.power_cut_after(operations);
        let stored = (first..first + 60).take_while(|index| appended(&mut log, *index));
        let acknowledged = stored.last().unwrap_or(first - 1);
        disk.crash(operations);
        assert!(open(&disk).groups[0].trail.last().index >= Index(acknowledged), "{operations}");
    }
}

#[test]
fn a_log_that_stays_idle_releases_the_surplus() {
    let disk = MemoryDisk::new();
    let mut next = 1;
    let mut log = create(&disk);
    cycle(&disk, &mut log, &mut next);
    let with_surplus = disk.used_bytes();
    log.prepare_spare().unwrap();
    assert_eq!(disk.used_bytes(), with_surplus);
    log.prepare_spare().unwrap();
    assert!(disk.used_bytes() < with_surplus / 3, "{} of {with_surplus}", disk.used_bytes());
}

/// On a copy-on-write file system, even a write into an existing segment can fail.
#[test]
fn a_write_that_finds_the_disk_full_releases_the_surplus() {
    let disk = MemoryDisk::new();
    let mut next = 1;
    let mut log = create(&disk);
    cycle(&disk, &mut log, &mut next);
    let with_surplus = disk.used_bytes();
    disk.fail_next_write(std::io::ErrorKind::StorageFull, 0);
    assert!(log.append(&[record(1, next..=next, 100)]).is_err());
    assert!(disk.used_bytes() < with_surplus / 3, "{} of {with_surplus}", disk.used_bytes());
    log.append(&[record(1, next..=next, 100)]).unwrap();
}
