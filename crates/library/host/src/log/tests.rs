//! The log of a host on a simulated disk.

use super::{LogPort, LogReport, LogRun, LogTask, MemberResult, NextRun, Release, Stored};
use crate::files::Files;
use crate::metadata::Slot;
use driftless_node::codec::{Entry, EntryKind};
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{
    AcknowledgedState, Identity, KnownPeer, Log, Options, Record, SnapshotMeta,
};
use driftless_node::raft::{GroupId, HardState, Index, Membership, NodeId, Position, Term, Ticket};
use driftless_node::{LogDone, LogJob};

const FIRST: Slot = Slot(2);
const SECOND: Slot = Slot(3);

/// A log with the members [`FIRST`] and [`SECOND`].
struct Fixture {
    disk: MemoryDisk,
    options: Options,
    port: LogPort,
    next: NextRun,
}

impl Fixture {
    fn new(segment_bytes: u64) -> Self {
        let disk = MemoryDisk::new();
        let options = Options::small(segment_bytes);
        let files = Files::open(disk.clone()).unwrap();
        let groups = [FIRST, SECOND].map(|slot| (slot.in_log(), membership()));
        let identity = Identity::new(1, NodeId(1), 1);
        let opened = Log::create(files.for_log(), &identity, &groups, options.clone()).unwrap();
        let (port, _) = LogPort::new(opened);
        Self { disk, options, port, next: NextRun::Idle }
    }

    fn run(&mut self, tasks: impl IntoIterator<Item = LogTask>) -> LogReport {
        let LogRun { report, next } = self.port.run(&mut Vec::from_iter(tasks));
        self.next = next;
        report
    }

    /// Cleans until the cleaner waits for members, and returns them.
    fn clean(&mut self) -> Vec<Release> {
        let mut report = self.run([LogTask::Clean]);
        while self.next == NextRun::Now {
            report = self.run([]);
        }
        report.releases.unwrap()
    }

    fn after_power_loss(self) -> Stored {
        drop(self.port);
        self.disk.crash(1);
        let files = Files::open(self.disk).unwrap();
        let (_, stored) = LogPort::new(Log::open(files.for_log(), None, self.options).unwrap());
        stored
    }
}

fn membership() -> Membership {
    Membership::of([NodeId(1)])
}

fn append(slot: Slot, ticket: Ticket, current_term: Term, entries: Vec<Entry>) -> LogTask {
    let record = Record {
        group: GroupId(77),
        hard_state: HardState { current_term, ..HardState::default() },
        truncate_from: None,
        snapshot: None,
        entries: entries.into(),
    };
    LogTask::Job(slot, LogJob::Append { ticket, record })
}

/// Appends a command in term 1. Its ticket is its index.
fn command(slot: Slot, index: u64, bytes: usize) -> LogTask {
    let position = Position::new(1, index);
    let entry = Entry { position, kind: EntryKind::Command, payload: vec![7; bytes].into() };
    append(slot, Ticket(index), Term(1), vec![entry])
}

/// Stores a term. Its ticket is that term.
fn vote(slot: Slot, term: u64) -> LogTask {
    append(slot, Ticket(term), Term(term), Vec::new())
}

fn compact(slot: Slot, index: u64) -> LogTask {
    let through = Position::new(1, index);
    let snapshot = SnapshotMeta { last: through, membership: membership() };
    LogTask::Job(slot, LogJob::Compact { snapshot, through })
}

fn acknowledged(report: LogReport) -> Vec<(Slot, Ticket)> {
    let ticket = |MemberResult { slot, done }| match done {
        LogDone::Appended { ticket, .. } => (slot, ticket),
        other => panic!("{other:?}"),
    };
    report.done.into_iter().map(ticket).collect()
}

#[test]
fn the_records_of_all_members_are_durable_after_one_run() {
    let mut log = Fixture::new(16 << 10);
    let report = log.run([command(FIRST, 1, 10), command(FIRST, 2, 10), vote(SECOND, 5)]);
    assert_eq!(acknowledged(report), [(FIRST, Ticket(2)), (SECOND, Ticket(5))]);
    assert_eq!(log.next, NextRun::Idle);

    let members = log.after_power_loss().members;
    assert_eq!(members[&FIRST].recovered.trail.last().index, Index(2));
    assert_eq!(members[&SECOND].recovered.hard_state.current_term, Term(5));
}

#[test]
fn a_failed_sync_is_reported_and_acknowledges_nothing() {
    let mut log = Fixture::new(16 << 10);
    log.disk.fail_syncs_after(0, 1);
    for term in 1..=2 {
        let report = log.run([vote(FIRST, term), LogTask::Clean]);
        assert!(report.failure.is_some());
        assert_eq!(acknowledged(report), []);
    }
}

#[test]
fn a_log_that_always_has_more_records_than_fit_one_write_also_does_its_other_tasks() {
    let mut log = Fixture::new(1 << 20);
    let large = |index| command(FIRST, index, 8 << 20);
    let mut results = log.run([large(1), large(2), compact(FIRST, 2), large(3)]).done;
    for index in 4..8 {
        results.extend(log.run([large(index)]).done);
    }
    let compacted =
        results.iter().position(|result| matches!(result.done, LogDone::Compacted { .. }));
    assert!(compacted.is_some_and(|after_appends| after_appends >= 2), "{results:?}");
}

/// Members claim the space for their entries, so a simulated append hardly ever finds the disk full.
#[test]
fn a_full_log_writes_the_votes_of_other_groups_and_acknowledges_only_what_it_wrote() {
    let mut log = Fixture::new(16 << 10);
    log.disk.limit_bytes(Some(log.disk.used_bytes()));
    let report = log.run([command(FIRST, 1, 100 << 10), vote(FIRST, 2), vote(SECOND, 1)]);
    assert!(report.free_space.low_space);
    assert_eq!(acknowledged(report), [(SECOND, Ticket(1))]);
    assert_eq!(acknowledged(log.run([])), []);
    assert_eq!(log.next, NextRun::Later);
    log.disk.limit_bytes(None);
    assert_eq!(acknowledged(log.run([])), [(FIRST, Ticket(2))]);

    let members = log.after_power_loss().members;
    assert_eq!(members[&FIRST].recovered.hard_state.current_term, Term(2));
    assert_eq!(members[&FIRST].recovered.trail.last().index, Index(1));
    assert_eq!(members[&SECOND].recovered.hard_state.current_term, Term(1));
    assert_eq!(members[&SECOND].recovered.trail.last().index, Index(0));
}

#[test]
fn a_removal_drops_the_waiting_work_of_its_member_and_returns_the_space() {
    let mut log = Fixture::new(16 << 10);
    let bytes = log.run([command(FIRST, 1, 100)]).settled_bytes;
    let report = log.run([command(FIRST, 2, 100), compact(FIRST, 1), LogTask::Remove(FIRST)]);
    assert_eq!(report.settled_bytes, bytes);
    assert!(report.done.is_empty());
    assert!(log.run([]).done.is_empty());
    assert!(log.after_power_loss().members.keys().eq(&[SECOND]));
}

#[test]
fn the_known_peers_of_a_new_member_are_written_with_it_or_after_it() {
    let slot = Slot(4);
    let acknowledged = AcknowledgedState { term: Term(5), stored: Index(7), committed: Index(6) };
    let known = KnownPeer { incarnation: 1, boots: 2, nonce: 3, boot_digest: 4, acknowledged };
    let after_first_write = || {
        let mut log = Fixture::new(1 << 20);
        log.run([
            command(FIRST, 1, 8 << 20),
            LogTask::Create(slot, membership()),
            LogTask::Job(slot, LogJob::RememberPeer { peer: NodeId(9), known }),
        ]);
        log
    };
    assert!(!after_first_write().after_power_loss().members.contains_key(&slot));

    let mut log = after_first_write();
    log.run([]);
    assert_eq!(log.after_power_loss().members[&slot].peers, [(NodeId(9), known)].into());
}

#[test]
fn a_quiet_member_is_asked_for_a_snapshot_before_its_entries_are_rewritten() {
    let mut log = Fixture::new(16 << 10);
    log.run([command(FIRST, 1, 5_000)]);
    for index in 1..=100 {
        log.run([command(SECOND, index, 2_000)]);
    }
    assert!(log.run([compact(SECOND, 100)]).is_oversized);
    assert_eq!(log.clean(), [Release { slot: FIRST, through: Index(1) }]);

    let before = log.port.used_bytes();
    log.run([LogTask::Rewrite(FIRST, Index(0))]);
    assert_eq!(log.clean(), []);
    assert!(log.port.used_bytes() < before / 2);
    assert_eq!(log.after_power_loss().members[&FIRST].recovered.trail.last().index, Index(1));
}
