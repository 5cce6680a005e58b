//! Failed syncs (mutation 33).

use super::basics::{GROUP, create, identity, members, open, record};
use crate::memory::MemoryDisk;
use crate::mutation::{Mutation, with};
use crate::{AppendError, Log, Options, SnapshotMeta, SnapshotStore};
use driftless_raft::{Index, Position};

/// Appends records while a sync fails, then simulates a power failure. Returns the last index
/// that was acknowledged, and the last one that is there afterwards.
fn acknowledged_and_kept() -> (Index, Index) {
    let disk = MemoryDisk::new();
    let options = Options::small(64 << 10);
    let groups = [(GROUP, members())];
    let mut log = Log::create(disk.clone(), &identity(), &groups, options.clone()).unwrap().log;
    let mut acknowledged = Index(0);
    for index in 1..=6 {
        if index == 4 {
            disk.fail_syncs(1);
        }
        if log.append(&[record(1, index..=index, 5_000)]).is_ok() {
            acknowledged = Index(index);
        }
    }
    drop(log);
    // The worst of several ways to lose data that was not synced.
    let kept = (0..20).map(|seed| {
        let disk = disk.fork();
        disk.crash(seed);
        let opened = Log::open(disk, None, options.clone());
        opened.map_or(Index(0), |opened| opened.groups[0].trail.last().index)
    });
    (acknowledged, kept.min().unwrap())
}

#[test]
fn a_failed_sync_stops_the_log() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    disk.fail_syncs(1);
    let failed = log.append(&[record(1, 1..=1, 10)]);
    assert!(matches!(failed, Err(AppendError::Io(_))), "{failed:?}");
    let after = log.append(&[record(1, 1..=1, 10)]);
    assert!(matches!(after, Err(AppendError::Poisoned)), "{after:?}");
    assert!(log.is_poisoned() && matches!(log.idle(), Err(AppendError::Poisoned)));
    assert_eq!(log.room_bytes(), 0);
    // The reopened log contains only data that is on the disk.
    disk.crash(0);
    let last = open(&disk).log.span(GROUP).unwrap().1;
    assert!(last <= Index(1));
}

#[test]
fn acknowledged_records_survive_a_failed_sync() {
    let (acknowledged, kept) = acknowledged_and_kept();
    assert_eq!(acknowledged, Index(3));
    assert!(kept >= acknowledged, "{kept} of {acknowledged} exist");
}

#[test]
fn retrying_a_failed_sync_is_detected() {
    let (acknowledged, kept) = with(Mutation::SyncRetried, acknowledged_and_kept);
    assert_eq!(acknowledged, Index(6));
    assert!(kept < acknowledged, "a retried sync was not detected: {kept}");
}

/// The process restarts without a power failure, and reads data from the page cache that no
/// later sync would write. Records that are acknowledged afterwards depend on that data.
#[test]
fn data_in_the_page_cache_is_written_again() {
    let mut reread = 0;
    for seed in 0..40 {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        log.append(&[record(1, 1..=1, 3_000)]).unwrap();
        disk.fail_syncs(1);
        assert!(log.append(&[record(1, 2..=2, 3_000)]).is_err());
        drop(log);
        let mut opened = open(&disk);
        let last = opened.groups[0].trail.last().index;
        reread += u64::from(last == Index(2));
        opened.log.append(&[record(1, last.0 + 1..=last.0 + 1, 3_000)]).unwrap();
        drop(opened);
        disk.crash(seed);
        assert_eq!(open(&disk).groups[0].trail.last().index, last.next(), "seed {seed}");
    }
    assert!(reread > 0, "the page cache never had lost records");
}

/// The data is also written again if the call had continued in the next segment. (The records in
/// the previous segment are durable, although no later record confirms it.)
#[test]
fn data_in_the_page_cache_is_written_again_in_the_next_segment() {
    for seed in 0..40 {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        log.append(&[record(1, 1..=1, 6_000)]).unwrap();
        while log.prepare_spare().unwrap() {}
        disk.fail_syncs_after(1, 1);
        assert!(log.append(&[record(1, 2..=2, 3_000), record(1, 3..=3, 9_000)]).is_err());
        drop(log);
        let mut opened = open(&disk);
        assert_eq!(opened.groups[0].trail.last().index, Index(3), "all are in the page cache");
        opened.log.append(&[record(1, 4..=4, 1_000)]).unwrap();
        drop(opened);
        disk.crash(seed);
        assert_eq!(open(&disk).groups[0].trail.last().index, Index(4), "seed {seed}");
    }
}

#[test]
fn a_snapshot_file_is_restarted_after_a_failed_sync() {
    let disk = MemoryDisk::new();
    let store = SnapshotStore::open(disk.clone()).unwrap();
    let meta = SnapshotMeta { last: Position::new(1, 9), membership: members() };
    let mut writer = store.begin(GROUP, &meta, 7).unwrap();
    writer.write_chunk(&vec![1; 100_000]).unwrap();
    drop(writer);
    let mut writer = store.resume(GROUP, &meta, 7).unwrap().expect("it is resumed");
    assert_eq!(writer.received(), 64 << 10);
    writer.write_chunk(&vec![1; 40_000]).unwrap();
    disk.fail_syncs(1);
    assert!(writer.finish().is_err());
    assert!(store.resume(GROUP, &meta, 7).unwrap().is_none());
}
