//! The log without faults.

use crate::disk::{Disk, DiskFile};
use crate::memory::MemoryDisk;
use crate::{
    AcknowledgedState, Identity, KnownPeer, Log, OpenError, Opened, Options, Owner, ReadError,
    Record, SnapshotMeta,
};
use bytes::Bytes;
use driftless_codec::{BootstrapId, Entry, EntryKind};
use driftless_raft::{GroupId, HardState, Index, Membership, NodeId, Position, Term, TermRange};

pub(super) const GROUP: GroupId = GroupId(7);

pub(super) fn identity() -> Identity {
    Identity::new(0xc1, NodeId(1), 0x1234_5678)
}

pub(super) fn members() -> Membership {
    Membership::of([1, 2, 3].map(NodeId))
}

pub(super) fn options() -> Options {
    Options::small(16 << 10)
}

pub(super) fn create(disk: &MemoryDisk) -> Log<MemoryDisk> {
    Log::create(disk.clone(), &identity(), &[(GROUP, members())], options()).unwrap().log
}

pub(super) fn open(disk: &MemoryDisk) -> Opened<MemoryDisk> {
    Log::open(disk.clone(), None, options()).unwrap()
}

pub(super) fn entry(term: u64, index: u64, length: usize) -> Entry {
    let fill = (term * 31 + index * 7) as u8;
    let payload = (0..length).map(|at| fill.wrapping_add(at as u8)).collect::<Vec<u8>>();
    Entry {
        position: Position::new(term, index),
        kind: EntryKind::Command,
        payload: Bytes::from(payload),
    }
}

pub(super) fn record(term: u64, indexes: std::ops::RangeInclusive<u64>, length: usize) -> Record {
    Record {
        group: GROUP,
        hard_state: HardState { current_term: Term(term), ..HardState::default() },
        truncate_from: None,
        snapshot: None,
        entries: indexes.map(|index| entry(term, index, length)).collect(),
    }
}

#[test]
fn appended_records_survive_a_reopen() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    log.append(&[record(1, 1..=3, 100), record(2, 4..=4, 9_000)]).unwrap();
    let mut cut = record(3, 3..=5, 50);
    cut.truncate_from = Some(Index(3));
    cut.hard_state.voted_for = Some(NodeId(2));
    log.append(&[cut.clone()]).unwrap();
    let expected = [entry(1, 1, 100), entry(1, 2, 100), entry(3, 3, 50), entry(3, 4, 50)];
    assert_eq!(log.read(GROUP, Index(1), Index(4), u64::MAX).unwrap(), expected);

    let Opened { log, identity: found, groups } = open(&disk);
    let cluster = found.cluster.clone();
    assert_eq!(cluster.founding, BootstrapId::by(&members()));
    assert_eq!(
        found,
        Identity { boots: 2, boot_history: found.boot_history, cluster, ..identity() }
    );
    let [group] = groups.as_slice() else { panic!("one group") };
    assert_eq!(group.hard_state, cut.hard_state);
    assert_eq!(group.trail.runs(), [TermRange::new(1, 1, 2), TermRange::new(3, 3, 5)]);
    assert_eq!((group.membership.clone(), group.snapshot.clone()), (members(), None));
    assert_eq!(log.read(GROUP, Index(1), Index(4), u64::MAX).unwrap(), expected);
    assert_eq!(log.read(GROUP, Index(2), Index(5), 120).unwrap(), expected[1..2]);
    assert_eq!(log.read(GROUP, Index(4), Index(4), 0).unwrap(), expected[3..]);
    let beyond = log.read(GROUP, Index(5), Index(6), 1);
    assert!(matches!(beyond, Err(ReadError::Beyond { last: Index(5) })), "{beyond:?}");
}

#[test]
fn compaction_recycles_segments() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    for index in 1..=400 {
        log.append(&[record(1, index..=index, 300)]).unwrap();
        if index % 50 == 0 {
            let last = Position::new(1, index - 10);
            let snapshot = SnapshotMeta { last, membership: members() };
            log.compact(GROUP, &snapshot, Index(index - 20)).unwrap();
        }
    }
    let names = disk.names();
    assert!(names.iter().filter(|name| name.starts_with("segment-")).count() <= 5, "{names:?}");
    let gone = log.read(GROUP, Index(1), Index(1), 1);
    assert!(matches!(gone, Err(ReadError::Compacted { .. })), "{gone:?}");
    assert_eq!(log.read(GROUP, Index(381), Index(400), u64::MAX).unwrap().len(), 20);
    drop(log);
    let Opened { log, groups, .. } = open(&disk);
    assert_eq!(groups[0].trail.base(), Position::new(1, 390));
    assert_eq!(groups[0].trail.last(), Position::new(1, 400));
    assert_eq!(log.read(GROUP, Index(391), Index(400), u64::MAX).unwrap().len(), 10);
}

#[test]
fn another_owner_cannot_open_the_directory() {
    let disk = MemoryDisk::new();
    let none = Log::open(disk.clone(), None, options());
    assert!(matches!(none, Err(OpenError::NotFound)));
    drop(create(&disk));
    let again = Log::create(disk.clone(), &identity(), &[], options());
    assert!(matches!(again, Err(OpenError::Exists)));
    let owner = Owner { cluster_id: 0xc2, node_id: NodeId(1) };
    let other = Log::open(disk.clone(), Some(owner), options());
    assert!(matches!(other, Err(OpenError::AnotherCluster { expected: 0xc2, found: 0xc1 })));
    let owner = Owner { cluster_id: 0xc1, node_id: NodeId(2) };
    let other = Log::open(disk, Some(owner), options());
    assert!(matches!(other, Err(OpenError::AnotherMember { .. })));
}

#[test]
fn known_peers_are_persistent() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let acknowledged = AcknowledgedState { term: Term(6), stored: Index(8), committed: Index(7) };
    let known =
        |incarnation| KnownPeer { incarnation, boots: 4, nonce: 5, boot_digest: 6, acknowledged };
    log.remember_peer(NodeId(2), known(22)).unwrap();
    log.remember_peer(NodeId(3), known(33)).unwrap();
    log.remember_peer(NodeId(2), known(222)).unwrap();
    log.remember_peer(NodeId(4), known(44)).unwrap();
    log.remember_peer(NodeId(4), KnownPeer::default()).unwrap();
    disk.crash(1);
    let peers = open(&disk).log.known_peers().clone();
    assert_eq!(
        peers.into_iter().collect::<Vec<_>>(),
        [(NodeId(2), known(222)), (NodeId(3), known(33))]
    );
}

/// The next process keeps the promise, even if the disk was full when it was given.
#[test]
fn lease_promises_are_persistent() {
    let disk = MemoryDisk::new();
    assert_eq!(create(&disk).identity.lease_promise_us, 0);
    for lease_promise_us in [1_000_500, 9_000_000, 0, 7] {
        let mut log = open(&disk).log;
        disk.limit_bytes(Some(disk.used_bytes()));
        log.persist_lease_promise(lease_promise_us).unwrap();
        disk.limit_bytes(None);
        drop(log);
        disk.crash(lease_promise_us);
        for _ in 0..2 {
            assert_eq!(open(&disk).identity.lease_promise_us, lease_promise_us);
        }
    }
}

/// Peers recognise an older copy of a directory by its count of starts. So each start must
/// count, even on a full disk, and no two starts may have the same count.
#[test]
fn every_start_increments_boots() {
    let disk = MemoryDisk::new();
    let replacement = Identity { replacement: true, ..identity() };
    drop(Log::create(disk.clone(), &replacement, &[(GROUP, members())], options()).unwrap());
    for boots in 2..6 {
        disk.limit_bytes((boots % 2 == 0).then(|| disk.used_bytes()));
        let opened = open(&disk);
        let Identity { boot_history, cluster, .. } = opened.identity.clone();
        assert_eq!(
            opened.identity,
            Identity { boots, boot_history, cluster, ..replacement.clone() }
        );
        drop(opened);
        disk.crash(boots);
    }
    // The power may fail at each write of the start.
    let mut highest = 5;
    for writes in 0..60 {
        disk.power_cut_after(writes);
        if let Ok(opened) = Log::open(disk.clone(), None, options()) {
            assert!(opened.identity.boots > highest, "{}", opened.identity.boots);
            highest = opened.identity.boots;
        }
        disk.crash(writes);
    }
    assert!(highest > 6);
}

/// A copy counts its starts too. Its boot history differs as soon as the original has new records,
/// or another process has opened the copy.
#[test]
fn a_copied_directory_has_a_different_boot_history() {
    let disk = MemoryDisk::new();
    drop(create(&disk));
    let copy = disk.fork();
    open(&disk).log.append(&[record(1, 1..=3, 100)]).unwrap();
    drop(open(&copy));
    let (newest, older) = (open(&disk).identity, open(&copy).identity);
    assert_eq!((newest.boots, older.boots), (3, 3));
    assert_eq!(newest.boot_history.before(1), older.boot_history.before(1));
    assert_ne!(newest.boot_history.before(0), older.boot_history.before(0));
    let copy = disk.fork();
    let open = |disk: MemoryDisk, drawn| Log::open(disk, None, Options { drawn, ..options() });
    let [one, other] = [(disk, 1), (copy, 2)].map(|(disk, drawn)| open(disk, drawn).unwrap());
    assert_ne!(one.identity.boot_history.before(0), other.identity.boot_history.before(0));
}

/// If a used log were treated as an interrupted creation, the next creation would erase it.
#[test]
fn a_missing_identity_is_damage() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    log.append(&[record(1, 1..=1, 10)]).unwrap();
    drop(log);
    crate::Disk::remove(&disk, "identity").unwrap();
    for outcome in [
        Log::open(disk.clone(), None, options()),
        Log::create(disk.clone(), &identity(), &[(GROUP, members())], options()),
    ] {
        let Err(OpenError::Damaged(damage)) = outcome else { panic!("it was not detected") };
        assert_eq!(damage.file, "identity");
    }
    assert!(disk.names().contains(&"segment-0000000000000001".to_owned()));
}

#[test]
fn small_records_are_read_with_few_calls_and_large_ones_between_them_change_nothing() {
    let disk = MemoryDisk::new();
    let (groups, options) = ([(GROUP, members())], Options::small(1 << 20));
    let mut log = Log::create(disk.clone(), &identity(), &groups, options).unwrap().log;
    let length = |index: u64| if index.is_multiple_of(500) { 20_000 } else { index as usize % 900 };
    for index in 1..=3_000 {
        log.append(&[record(1, index..=index, length(index))]).unwrap();
    }

    for (first, bytes_max) in [(1, u64::MAX), (499, u64::MAX), (1_234, 100_000), (2_000, 0)] {
        let before = disk.counters().operations;
        let read = log.read(GROUP, Index(first), Index(3_000), bytes_max).unwrap();
        let expected = (first..=3_000).map(|index| entry(1, index, length(index)));
        assert!(read.iter().cloned().eq(expected.take(read.len())));
        assert_eq!(read.len() as u64 == 3_001 - first, bytes_max == u64::MAX);
        assert!(disk.counters().operations - before <= 2 + read.len() as u64 / 50);
    }
}

/// The call for several records fails, as it would with a bad sector.
#[test]
fn the_small_records_before_an_unreadable_one_are_returned() {
    const SEGMENT: &str = "segment-0000000000000001";
    let disk = MemoryDisk::new();
    let (groups, options) = ([(GROUP, members())], Options::small(1 << 20));
    let mut log = Log::create(disk.clone(), &identity(), &groups, options).unwrap().log;
    for index in 1..=20 {
        log.append(&[record(1, index..=index, 100)]).unwrap();
    }
    let place = log.groups[&GROUP].entry_ranges_from(Index(11)).next().unwrap().place;
    disk.open(SEGMENT).unwrap().set_len(place.offset).unwrap();

    let read = log.read(GROUP, Index(1), Index(20), u64::MAX).unwrap();
    assert_eq!(read, (1..=10).map(|index| entry(1, index, 100)).collect::<Vec<_>>());
    assert!(log.read(GROUP, Index(11), Index(20), u64::MAX).is_err());
}
