//! Log jobs on a full disk.

use super::run_log_jobs;
use crate::port::{LogDone, LogJob};
use bytes::Bytes;
use driftless_codec::{Entries, Entry, EntryKind};
use driftless_log::memory::MemoryDisk;
use driftless_log::{Identity, KnownPeer, Log, Options, Record, SnapshotMeta};
use driftless_raft::{GroupId, HardState, Membership, NodeId, Position, Term, Ticket};
use std::collections::VecDeque;
use std::io;

const GROUP: GroupId = GroupId(1);

fn membership() -> Membership {
    Membership::of([1, 2, 3].map(NodeId))
}

fn create(disk: &MemoryDisk) -> Log<MemoryDisk> {
    let identity = Identity::new(1, NodeId(1), 5);
    let groups = [(GROUP, membership())];
    Log::create(disk.clone(), &identity, &groups, Options::small(16 << 10)).expect("a new log").log
}

fn append(ticket: u64, index: u64, bytes: usize) -> LogJob {
    let entry = Entry {
        position: Position::new(1, index),
        kind: EntryKind::Command,
        payload: Bytes::from(vec![7; bytes]),
    };
    let record = Record { entries: entry.into(), ..claim(1) };
    LogJob::Append { ticket: Ticket(ticket), record }
}

fn vote(ticket: u64, term: u64) -> LogJob {
    LogJob::Append { ticket: Ticket(ticket), record: claim(term) }
}

fn claim(term: u64) -> Record {
    let hard_state = HardState { current_term: Term(term), ..HardState::default() };
    Record { group: GROUP, hard_state, truncate_from: None, snapshot: None, entries: Entries::NONE }
}

/// The tickets that are durable.
fn stored(done: &[LogDone]) -> Vec<u64> {
    let ticket = |done: &LogDone| match done {
        LogDone::Appended { ticket, .. } => Some(ticket.0),
        _ => None,
    };
    done.iter().filter_map(ticket).collect()
}

/// Returns a log on a disk without free space, and its last index.
fn full(disk: &MemoryDisk) -> (Log<MemoryDisk>, u64) {
    let mut log = create(disk);
    for index in 1..=60 {
        let (mut jobs, mut done) = (VecDeque::from([append(index, index, 700)]), Vec::new());
        assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
        assert_eq!(stored(&done), [index]);
    }
    disk.limit_bytes(Some(disk.used_bytes()));
    (log, 60)
}

#[test]
fn compaction_frees_space_for_an_earlier_append_that_does_not_fit() {
    let disk = MemoryDisk::new();
    let (mut log, last) = full(&disk);
    let snapshot = SnapshotMeta { last: Position::new(1, last - 5), membership: membership() };
    let compact = LogJob::Compact { snapshot: snapshot.clone(), through: snapshot.last };
    // A correct node never submits this append, because no space was claimed for it.
    let too_much = append(last + 1, last + 1, 12_000);
    let behind = vote(last + 2, 9);

    let (mut jobs, mut done) = (VecDeque::from([too_much, behind]), Vec::new());
    assert!(run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert_eq!((stored(&done), jobs.len()), (vec![], 2), "tickets stay in order");

    jobs.push_back(compact);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert_eq!(stored(&done), [last + 2], "both share one sync");
    assert!(done.iter().any(|done| matches!(done, LogDone::Compacted { .. })));
    assert_eq!(log.hard_state(GROUP).map(|state| state.current_term), Some(Term(9)));
    drop(log);
    disk.crash(1);
    let opened = Log::open(disk, None, Options::small(16 << 10)).expect("it opens");
    assert_eq!(opened.groups[0].trail.last(), Position::new(1, last + 1));
}

#[test]
fn an_append_within_the_claimed_space_never_waits() {
    let disk = MemoryDisk::new();
    let (mut log, last) = full(&disk);
    let mut done = Vec::new();
    let mut jobs = VecDeque::from([LogJob::Claim { bytes: 12_000 }]);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert!(matches!(done[..], [LogDone::Room(room)] if room.low_space), "{done:?}");

    disk.limit_bytes(None);
    done.clear();
    let mut jobs = VecDeque::from([LogJob::Claim { bytes: 12_000 }]);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    let claimed = |done: &LogDone| matches!(done, LogDone::Room(room) if room.claimed_bytes >= 12_000 && !room.low_space);
    assert!(claimed(&done[0]), "{done:?}");
    disk.limit_bytes(Some(disk.used_bytes()));
    let mut jobs = VecDeque::from([append(61, last + 1, 11_000), vote(62, 2)]);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert_eq!(stored(&done), [62]);
}

#[test]
fn persisting_a_peer_is_retried_after_a_full_disk() {
    let disk = MemoryDisk::new();
    let (mut log, _) = full(&disk);
    let known = KnownPeer { incarnation: 8, ..KnownPeer::default() };
    let mut done = Vec::new();
    let mut jobs = VecDeque::from([LogJob::RememberPeer { peer: NodeId(2), known }, vote(61, 2)]);
    assert!(run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert_eq!((stored(&done), jobs.len()), (vec![61], 1));
    disk.limit_bytes(None);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert!(matches!(done.last(), Some(LogDone::PeerRemembered { peer: NodeId(2), .. })));
    assert_eq!(log.known_peers().get(&NodeId(2)), Some(&known));
}

/// An error would stop the member, and again after each restart when that peer connects.
#[test]
fn persisting_a_peer_is_retried_after_an_exceeded_quota() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let known = KnownPeer { incarnation: 8, ..KnownPeer::default() };
    let mut done = Vec::new();
    let mut jobs = VecDeque::from([LogJob::RememberPeer { peer: NodeId(2), known }]);
    disk.fail_next_write(io::ErrorKind::QuotaExceeded, 0);
    assert!(run_log_jobs(&mut log, GROUP, &mut jobs, &mut done), "{done:?}");
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert!(matches!(done[..], [LogDone::PeerRemembered { peer: NodeId(2), .. }]), "{done:?}");
}

/// A peer that restarts and reconnects many times occupies only one place in the queue. An older
/// state never replaces a newer one.
#[test]
fn only_the_latest_state_of_a_peer_waits_for_space() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let known = |boots| KnownPeer { incarnation: 8, boots, ..KnownPeer::default() };
    let (mut jobs, mut done) = (VecDeque::new(), Vec::new());
    disk.limit_bytes(Some(disk.used_bytes()));
    for boots in 1..=5 {
        jobs.push_back(LogJob::RememberPeer { peer: NodeId(2), known: known(boots) });
        assert!(run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
        assert_eq!(jobs.len(), 1);
    }
    disk.limit_bytes(None);
    jobs.push_back(LogJob::RememberPeer { peer: NodeId(2), known: known(6) });
    // Space becomes available between the two jobs.
    disk.fail_next_write(io::ErrorKind::StorageFull, 0);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert_eq!(log.known_peers().get(&NodeId(2)), Some(&known(6)));
}

#[test]
fn older_snapshots_are_kept_until_the_compaction_is_durable() {
    let disk = MemoryDisk::new();
    let (mut log, last) = full(&disk);
    let mut done = Vec::new();
    // Votes use up the reserve.
    let mut term = 2;
    loop {
        let mut jobs = VecDeque::from([vote(100 + term, term)]);
        if run_log_jobs(&mut log, GROUP, &mut jobs, &mut done) {
            break;
        }
        term += 1;
    }
    let snapshot = SnapshotMeta { last: Position::new(1, last), membership: membership() };
    let compact = LogJob::Compact { through: snapshot.last, snapshot };
    let (mut jobs, mut done) = (VecDeque::from([compact]), Vec::new());
    assert!(run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert!(done.is_empty(), "older snapshots would be removed: {done:?}");
    disk.limit_bytes(None);
    assert!(!run_log_jobs(&mut log, GROUP, &mut jobs, &mut done));
    assert!(matches!(done[0], LogDone::Compacted { snapshot } if snapshot.index.0 == last));
}
