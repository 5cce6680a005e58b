//! Hosts with many groups.

use crate::support::Clients;
use driftless_host::internal::{Files, LogPort, LogTask, Slot};
use driftless_node::codec::{Entry, EntryKind};
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Identity, Log, Options, Record, SnapshotMeta};
use driftless_node::raft::{GroupId, HardState, Membership, NodeId, Position, Term, Ticket};
use driftless_node::{LogDone, LogJob};
use driftless_sim::internal::{on_hosts, world_of_groups};
use driftless_sim::{Outcome, Plan};

fn run(seed: u64) -> Outcome {
    world_of_groups(on_hosts(Plan::draw(seed).into()), Clients::default).run()
}

#[test]
fn groups_are_created_moved_and_deleted_under_faults() {
    for seed in 0..12 {
        assert_eq!(run(seed).failure, None, "seed {seed}");
    }
}

#[test]
fn a_seed_of_hosts_always_gives_the_same_run() {
    assert_eq!(run(1).trace, run(1).trace);
}

#[test]
fn a_log_that_always_has_more_records_than_fit_one_write_also_does_its_other_tasks() {
    let files = Files::open(MemoryDisk::new()).unwrap();
    let groups = [(GroupId(2), Membership::of([NodeId(1)]))];
    let (identity, options) = (Identity::new(1, NodeId(1), 1), Options::small(1 << 20));
    let (mut log, _) =
        LogPort::new(Log::create(files.for_log(), &identity, &groups, options).unwrap());
    let payload = bytes::Bytes::from(vec![7; 8 << 20]);
    let append = |index| {
        let (position, kind) = (Position::new(1, index), EntryKind::Command);
        let record = Record {
            group: GroupId(2),
            hard_state: HardState { current_term: Term(1), ..HardState::default() },
            truncate_from: None,
            snapshot: None,
            entries: vec![Entry { position, kind, payload: payload.clone() }].into(),
        };
        LogTask::Job(Slot(2), LogJob::Append { ticket: Ticket(index), record })
    };
    let (through, membership) = (Position::new(1, 2), groups[0].1.clone());
    let compact = LogJob::Compact { snapshot: SnapshotMeta { last: through, membership }, through };
    let mut tasks = vec![append(1), append(2), LogTask::Job(Slot(2), compact)];
    let mut done = Vec::new();
    for index in 3..8 {
        tasks.push(append(index));
        done.extend(log.run(&mut tasks).0.done.into_iter().map(|(_, done)| done));
    }
    let compacted = done.iter().position(|it| matches!(it, LogDone::Compacted { .. }));
    assert!(compacted.is_some_and(|after_appends| after_appends >= 2), "{done:?}");
}

/// Members claim the space for their entries, so a simulated append hardly ever finds the disk full.
#[test]
fn a_full_log_writes_the_votes_of_other_groups_and_acknowledges_only_what_it_wrote() {
    let (disk, options) = (MemoryDisk::new(), Options::small(16 << 10));
    let (files, initial) = (Files::open(disk.clone()).unwrap(), Membership::of([NodeId(1)]));
    let groups = [GroupId(2), GroupId(3)].map(|group| (group, initial.clone()));
    let identity = Identity::new(1, NodeId(1), 1);
    let opened = Log::create(files.for_log(), &identity, &groups, options.clone()).unwrap();
    let (mut log, _) = LogPort::new(opened);
    let append = |slot, term, payload_bytes: Option<usize>| {
        let entry = |bytes| Entry {
            position: Position::new(1, 1),
            kind: EntryKind::Command,
            payload: vec![7; bytes].into(),
        };
        let record = Record {
            group: GroupId(slot),
            hard_state: HardState { current_term: Term(term), ..HardState::default() },
            truncate_from: None,
            snapshot: None,
            entries: Vec::from_iter(payload_bytes.map(entry)).into(),
        };
        LogTask::Job(Slot(slot), LogJob::Append { ticket: Ticket(term), record })
    };
    let mut acknowledged = |mut tasks| -> Vec<(u64, u64)> {
        let ticket = |(Slot(slot), done)| match done {
            LogDone::Appended { ticket, .. } => (slot, ticket.0),
            other => panic!("{other:?}"),
        };
        log.run(&mut tasks).0.done.into_iter().map(ticket).collect()
    };

    disk.limit_bytes(Some(disk.used_bytes()));
    let tasks = vec![append(2, 1, Some(100 << 10)), append(2, 2, None), append(3, 1, None)];
    assert_eq!(acknowledged(tasks), [(3, 1)]);
    assert_eq!(acknowledged(Vec::new()), []);
    disk.limit_bytes(None);
    assert_eq!(acknowledged(Vec::new()), [(2, 2)]);

    drop(log);
    let stored = Log::open(files.for_log(), None, options).unwrap().groups;
    let ends = stored.iter().map(|it| (it.hard_state.current_term.0, it.trail.last().index.0));
    assert_eq!(ends.collect::<Vec<_>>(), [(2, 1), (1, 0)]);
}
