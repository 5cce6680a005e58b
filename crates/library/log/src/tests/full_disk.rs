//! On a full disk, entries are refused as a whole, votes and terms still fit, compaction
//! works, and space that is freed is used.

use super::basics::{GROUP, create, members, open, options, record};
use crate::memory::MemoryDisk;
use crate::{AppendError, Log, OpenError, Record, SnapshotMeta};
use driftless_codec::Entries;
use driftless_raft::{HardState, Index, NodeId, Position, Term};
use std::io::ErrorKind;

fn vote(term: u64) -> Record {
    let hard_state =
        HardState { current_term: Term(term), voted_for: Some(NodeId(2)), commit_index: Index(0) };
    Record { hard_state, entries: Entries::NONE, ..record(term, 1..=1, 0) }
}

/// Appends until the disk is full. Returns the last index that was accepted.
fn fill(log: &mut Log<MemoryDisk>, term: u64, from: u64) -> u64 {
    for index in from.. {
        match log.append(&[record(term, index..=index, 700)]) {
            Ok(()) => {}
            Err(AppendError::Full { needed, available }) => {
                assert!(needed > available, "{needed} bytes do not fit in {available}");
                return index - 1;
            }
            Err(error) => panic!("{error}"),
        }
        assert!(index < 1_000, "the limit has no effect");
    }
    unreachable!()
}

#[test]
fn votes_still_fit_and_compaction_frees_space() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    disk.limit_bytes(Some(100 << 10));
    let last = fill(&mut log, 1, 1);
    assert!(log.low_space() && last > 50);

    // All or nothing: the vote in the same record is not accepted either.
    let mut with_entry = record(2, last + 1..=last + 1, 2_000);
    with_entry.hard_state = vote(2).hard_state;
    let refused = log.append(&[vote(2), with_entry]);
    assert!(matches!(refused, Err(AppendError::Full { .. })), "{refused:?}");
    assert_eq!(log.hard_state(GROUP).unwrap().current_term, Term(1));

    // Elections continue, also after a restart.
    for term in 2..8 {
        log.append(&[vote(term)]).unwrap();
    }
    drop(log);
    disk.crash(3);
    let mut opened = open(&disk);
    assert_eq!(opened.groups[0].hard_state.current_term, Term(7));
    assert_eq!(opened.groups[0].trail.last().index, Index(last));
    assert!(opened.log.read(GROUP, Index(1), Index(last), u64::MAX).is_ok());

    // After a snapshot the log shrinks, and entries are accepted again.
    let snapshot = SnapshotMeta { last: Position::new(1, last - 5), membership: members() };
    opened.log.compact(GROUP, &snapshot, Index(last - 5)).unwrap();
    let after = fill(&mut opened.log, 8, last + 1);
    assert!(after > last + 30, "{last} {after}");
}

#[test]
fn freed_space_is_used() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    disk.limit_bytes(Some(60 << 10));
    let last = fill(&mut log, 1, 1);
    disk.limit_bytes(Some(120 << 10));
    assert!(!log.low_space());
    let after = fill(&mut log, 1, last + 1);
    assert!(after > last + 30);
}

#[test]
fn reported_space_is_available() {
    for limit_kib in [40, 64, 77, 100] {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        disk.limit_bytes(Some(limit_kib << 10));
        for index in 1.. {
            let room = log.room_bytes();
            let taken = log.append(&[record(1, index..=index, 700)]).is_ok();
            // A record may be longer than the rest of either segment.
            assert!(taken || room < 2 * 900, "a record does not fit into {room} bytes");
            if !taken {
                break;
            }
        }
    }
}

/// A vote does not wait behind entries that do not fit.
#[test]
fn claimed_space_is_available_on_a_full_disk() {
    for (seed, claim) in (0..40u64).flat_map(|seed| [(seed, 0), (seed, 9_000), (seed, 40_000)]) {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        let before = 1 + seed % 13;
        for index in 1..=before {
            log.append(&[record(1, index..=index, 1_100)]).unwrap();
        }
        assert!(log.claim(claim).unwrap() && log.claimed_bytes() >= claim);
        disk.limit_bytes(Some(disk.used_bytes()));
        let claimed = log.claimed_bytes();
        let (mut taken, mut index) = (0, before);
        loop {
            let length = 1 + (seed * 31 + index * 977) % 2_500;
            // The size of a record without its payload.
            taken += length + 256;
            if taken > claimed {
                break;
            }
            index += 1;
            let one = record(1, index..=index, length as usize);
            log.append(&[one]).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            if index % 7 == 0 {
                log.idle().unwrap();
            }
        }
        // Votes, and the first entry of a new leader.
        for term in 2..6 {
            log.append(&[vote(term)]).unwrap();
            index += 1;
            let empty = record(term, index..=index, 0);
            log.append(&[Record { hard_state: vote(term).hard_state, ..empty }]).unwrap();
        }
        assert!(!log.claim(1 << 20).unwrap(), "there is not enough space");
    }
}

/// A log with this many entries and two ready segments, on a disk that another program has filled.
fn with_ready_segments(entries: u64) -> (MemoryDisk, Log<MemoryDisk>) {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    for index in 1..=entries {
        log.append(&[record(1, index..=index, 700)]).unwrap();
    }
    while log.ready.len() < 2 {
        log.make_segment(options().segment_len()).unwrap();
    }
    disk.limit_bytes(Some(disk.used_bytes()));
    (disk, log)
}

#[test]
fn a_shrunk_claim_frees_the_rest_and_is_still_available() {
    for entries in 1..=45 {
        let (disk, mut log) = with_ready_segments(entries);
        let before = disk.used_bytes();
        log.shrink_claim(2_000).unwrap();
        assert!(before - disk.used_bytes() >= 24 << 10, "{entries} entries");

        disk.limit_bytes(Some(disk.used_bytes()));
        log.append(&[record(1, entries + 1..=entries + 1, 1_700)]).unwrap();
        for term in 2..6 {
            log.append(&[vote(term)]).unwrap();
        }
        disk.limit_bytes(Some(200 << 10));
        let last = fill(&mut log, 6, entries + 2);
        disk.crash(entries);
        assert_eq!(open(&disk).groups[0].trail.last(), Position::new(6, last));
    }
}

#[test]
fn a_power_cut_while_the_claim_shrinks_loses_nothing() {
    for (entries, operations) in (1..=22).flat_map(|it| (0..10).map(move |cut| (it, cut))) {
        let (disk, mut log) = with_ready_segments(entries);
        disk.power_cut_after(operations);
        let is_done = log.shrink_claim(2_000).is_ok();
        assert!(is_done || operations < 9, "the cuts do not reach every step");
        drop(log);
        disk.limit_bytes(None);

        for seed in 0..8 {
            let disk = disk.fork();
            disk.crash(seed);
            let mut opened = open(&disk);
            assert_eq!(opened.groups[0].trail.last(), Position::new(1, entries));
            opened.log.append(&[record(2, entries + 1..=entries + 30, 700)]).unwrap();
        }
    }
}

/// Copy-on-write file systems can be full even for an overwrite.
#[test]
fn a_write_without_space_has_no_effect() {
    for percent in [0, 30, 100] {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        log.append(&[record(1, 1..=1, 100)]).unwrap();
        disk.fail_next_write(ErrorKind::StorageFull, percent);
        let refused = log.append(&[record(1, 2..=2, 100), record(1, 3..=3, 5_000)]);
        assert!(matches!(refused, Err(AppendError::Full { .. })), "{refused:?}");
        // Append the same first record again: the second one must not reappear after it.
        log.append(&[record(1, 2..=2, 100)]).unwrap();
        for seed in 0..20 {
            let disk = disk.fork();
            disk.crash(seed);
            assert_eq!(open(&disk).groups[0].trail.last(), Position::new(1, 2), "seed {seed}");
        }
    }
}

#[test]
fn any_other_write_error_stops_the_log() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    disk.fail_next_write(ErrorKind::Other, 50);
    assert!(matches!(log.append(&[record(1, 1..=1, 10)]), Err(AppendError::Io(_))));
    assert!(matches!(log.append(&[record(1, 1..=1, 10)]), Err(AppendError::Poisoned)));
}

#[test]
fn creation_can_be_retried_after_a_full_disk() {
    let disk = MemoryDisk::new();
    disk.limit_bytes(Some(10 << 10));
    let groups = [(GROUP, members())];
    let identity = super::basics::identity();
    let refused = Log::create(disk.clone(), &identity, &groups, options());
    let Err(OpenError::Io(error)) = refused else { panic!("creation must fail") };
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    disk.limit_bytes(None);
    Log::create(disk, &identity, &groups, options()).unwrap();
}
