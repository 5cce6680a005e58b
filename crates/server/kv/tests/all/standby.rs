//! Standby clusters: equal revisions, refused writes, and snapshots at any moment.

use crate::random::Random;
use crate::support::{apply, do_compact, do_put, put, range, snapshot};
use driftless_kv::auth::{AuthCommand, AuthError, AuthTable, Caller, TokenKey, UserData};
use driftless_kv::lease::LeaseCommand;
use driftless_kv::standby::{
    SourceLease, StandbyChanges, StandbyCommand, StandbyPosition, StandbyStatus,
};
use driftless_kv::{
    ApplyError, Command, CompactionRequest, Event, EventKind, KeyValue, PutRequest, Reader, Reply,
    Response, Store,
};
use driftless_machine::{AppliedPosition, Batch, StateMachine};
use std::sync::Arc;

const SOURCE: u64 = 77;

fn run(store: &mut Store, command: StandbyCommand) -> Result<StandbyStatus, ApplyError> {
    let command = Command::Standby(command);
    assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
    match apply(store, command)? {
        Response::Standby(status) => Ok(status),
        other => panic!("{other:?}"),
    }
}

fn standby() -> Store {
    let mut store = Store::new();
    let status = run(&mut store, StandbyCommand::Begin { source: SOURCE }).unwrap();
    assert_eq!((status.source, status.is_loading), (Some(SOURCE), true));
    store
}

/// A standby whose source has no data yet.
fn loaded() -> Store {
    let mut store = standby();
    assert!(!run(&mut store, StandbyCommand::EndSnapshot).unwrap().is_loading);
    store
}

fn change(
    store: &mut Store,
    events: Vec<Event>,
    is_complete: bool,
) -> Result<StandbyStatus, ApplyError> {
    let after = store.reader().standby_status().position;
    run(store, StandbyCommand::Change(StandbyChanges { after, events, is_complete }))
}

/// Copies all later events of a source, in commands of `size` events, which may divide revisions.
fn catch_up(store: &mut Store, source: &Reader, size: usize) {
    let from = store.reader().revision() + 1;
    let all = source.events(from, usize::MAX, usize::MAX).unwrap().revisions;
    let events: Vec<Event> = all.iter().flat_map(|revision| revision.events.clone()).collect();
    for (n, part) in events.chunks(size).enumerate() {
        let next = events.get((n + 1) * size).map(|event| event.kv.mod_revision);
        let is_complete = part.last().map(|event| event.kv.mod_revision) != next;
        change(store, part.to_vec(), is_complete).unwrap();
    }
}

fn written(key: &str, revision: i64, create_revision: i64, version: i64) -> Event {
    let (key, mod_revision) = (key.to_owned().into(), revision);
    let kv = KeyValue { key, mod_revision, create_revision, version, ..KeyValue::default() };
    Event { kind: EventKind::Put, kv }
}

fn deleted(key: &str, revision: i64) -> Event {
    Event { kind: EventKind::Delete, ..written(key, revision, 0, 0) }
}

#[test]
fn a_standby_has_the_history_of_its_source() {
    for seed in 0..60 {
        let mut random = Random(seed);
        let mut source = Store::new();
        let mut store = loaded();
        for _ in 0..6 {
            for _ in 0..40 {
                let command = random.command(source.reader().revision());
                if !matches!(command, Command::Compact(_)) {
                    let _ = apply(&mut source, command);
                }
            }
            catch_up(&mut store, &source.reader(), 1 + random.below(20) as usize);
            if random.one_in(3) {
                let bytes = snapshot(&mut store, 1 << 16);
                store = Store::new();
                store.restore(&mut &bytes[..]).unwrap();
            }
            assert_eq!(store.reader().hash(0), source.reader().hash(0), "seed {seed}");
        }
        let revision = source.reader().revision();
        run(&mut store, StandbyCommand::Promote { revision }).unwrap();
        assert_eq!(do_put(&mut store, "next", ""), revision + 1);
    }
}

#[test]
fn a_snapshot_of_the_source_may_lack_revisions() {
    let mut store = standby();
    let events = vec![written("a", 5, 3, 2), deleted("gone", 9), deleted("", 12)];
    let status = change(&mut store, events, true).unwrap();
    assert_eq!(status.position, StandbyPosition { revision: 12, events: 0 });
    let impossible = [written("b", 13, 14, 1), written("b", 13, 13, 0), written("", 13, 13, 1)];
    for event in impossible {
        let refused = change(&mut store, vec![event], true);
        assert_eq!(refused, Err(ApplyError::Diverged { revision: 13 }));
    }
    run(&mut store, StandbyCommand::EndSnapshot).unwrap();
    do_compact(&mut store, 12).unwrap();
    change(&mut store, vec![written("a", 13, 3, 3)], true).unwrap();
    let kvs = store.reader().range(&range("\0", "\0")).unwrap().kvs;
    assert_eq!(kvs, [written("a", 13, 3, 3).kv]);
}

#[test]
fn an_interrupted_snapshot_begins_again() {
    let mut store = standby();
    let mut leased = written("old", 5, 5, 1);
    leased.kv.lease = 3;
    change(&mut store, vec![leased], true).unwrap();
    change(&mut store, vec![written("pending", 6, 6, 1)], false).unwrap();
    let mut history = store.reader().history();
    let status = run(&mut store, StandbyCommand::Begin { source: SOURCE }).unwrap();
    assert_eq!(status.position, StandbyPosition { revision: 1, events: 0 });
    assert_eq!(store.reader().hash_all(), standby().reader().hash_all());
    assert!(history.read(&mut |_| {}).is_err(), "readers notice it");
    change(&mut store, vec![written("new", 4, 4, 1)], true).unwrap();
    run(&mut store, StandbyCommand::EndSnapshot).unwrap();
    assert_eq!((store.reader().key_count(), store.reader().revision()), (1, 4));
}

#[test]
fn changes_that_do_not_fit_are_refused() {
    let mut store = loaded();
    change(&mut store, vec![written("a", 2, 2, 1), written("b", 2, 2, 1)], true).unwrap();
    let before = store.reader().hash_all();
    for events in [
        vec![written("a", 4, 2, 2)],
        vec![written("a", 2, 2, 2)],
        vec![written("a", 3, 2, 3)],
        vec![written("a", 3, 3, 1)],
        vec![written("c", 3, 2, 1)],
        vec![deleted("c", 3)],
        vec![deleted("a", 3), deleted("a", 3)],
        vec![written("b", 3, 2, 2), written("c", 3, 3, 2)],
    ] {
        let revision = events[0].kv.mod_revision;
        let refused = change(&mut store, events.clone(), true);
        assert_eq!(refused, Err(ApplyError::Diverged { revision }), "{events:?}");
        assert_eq!(store.reader().hash_all(), before, "{events:?}");
    }
    // The first part of a revision is followed by another revision.
    change(&mut store, vec![deleted("a", 3)], false).unwrap();
    let refused = change(&mut store, vec![written("b", 4, 2, 2)], true);
    assert_eq!(refused, Err(ApplyError::Diverged { revision: 3 }));
    assert_eq!(store.reader().hash_all(), before);
}

#[test]
fn a_repeated_change_has_no_effect() {
    let mut store = loaded();
    let first = |is_complete| {
        let after = StandbyPosition { revision: 1, events: 0 };
        let events = vec![written("a", 2, 2, 1)];
        StandbyCommand::Change(StandbyChanges { after, events, is_complete })
    };
    let half = StandbyPosition { revision: 1, events: 1 };
    assert_eq!(run(&mut store, first(false)).unwrap().position, half);
    assert_eq!(run(&mut store, first(false)).unwrap().position, half);
    assert_eq!(store.reader().key_count(), 0, "readers see whole revisions");
    assert_eq!(run(&mut store, StandbyCommand::Promote { revision: 1 }).unwrap().position, half);
    let bytes = snapshot(&mut store, 100);
    assert_eq!(bytes[8], 4);
    let mut restored = Store::new();
    restored.restore(&mut &bytes[..]).unwrap();
    assert_eq!(restored.reader().hash_all(), store.reader().hash_all());
    for store in [&mut store, &mut restored] {
        let status = change(store, vec![written("b", 2, 2, 1)], true).unwrap();
        assert_eq!(status.position, StandbyPosition { revision: 2, events: 0 });
        assert_eq!(run(store, first(true)).unwrap(), status);
        assert_eq!(store.reader().key_count(), 2);
    }
}

#[test]
fn a_standby_refuses_writes_until_it_is_promoted() {
    let mut store = loaded();
    change(&mut store, vec![written("a", 2, 2, 1)], true).unwrap();
    let grant = Command::Lease(LeaseCommand::Grant { id: 1, ttl: 5 });
    for command in [Command::Put(put("a", "")), grant] {
        assert_eq!(apply(&mut store, command), Err(ApplyError::Standby));
    }
    let lessor = Command::Lease(LeaseCommand::TakeOver { term: 4 });
    let no_effect = Ok(Response::Lessor { in_effect: false });
    assert_eq!(apply(&mut store, lessor.clone()), no_effect);
    let compaction = CompactionRequest { revision: 2, physical: false };
    apply(&mut store, Command::Compact(compaction)).unwrap();

    let again = run(&mut store, StandbyCommand::Begin { source: SOURCE }).unwrap();
    assert!(!again.is_loading);
    let other = run(&mut store, StandbyCommand::Begin { source: 1 });
    assert_eq!(other, Err(ApplyError::NotEmpty));
    let early = run(&mut store, StandbyCommand::Promote { revision: 3 }).unwrap();
    assert_eq!(early.source, Some(SOURCE));
    let promoted = run(&mut store, StandbyCommand::Promote { revision: 2 }).unwrap();
    assert_eq!(promoted.source, None);
    assert_eq!(run(&mut store, StandbyCommand::Promote { revision: 2 }), Ok(promoted));
    assert_eq!(do_put(&mut store, "a", ""), 3);
    assert_eq!(apply(&mut store, lessor), Ok(Response::Lessor { in_effect: true }));
    assert_eq!(run(&mut store, StandbyCommand::EndSnapshot), Err(ApplyError::NotStandby));
    let begin = StandbyCommand::Begin { source: SOURCE };
    assert_eq!(run(&mut store, begin), Err(ApplyError::NotEmpty));
    assert!(snapshot(&mut store, 100)[8] < 4, "earlier programs can read it");
}

#[test]
fn leases_of_the_source_have_their_remaining_time_after_the_promotion() {
    let mut store = loaded();
    let mut attached = written("a", 2, 2, 1);
    attached.kv.lease = 5;
    change(&mut store, vec![attached], true).unwrap();
    assert!(store.reader().lease(5).is_some(), "the lease of a key exists");
    let lease = |id, remaining| SourceLease { id, ttl: 60, remaining };
    let update = |existing, ended| StandbyCommand::Leases { existing, ended };
    run(&mut store, update(vec![lease(5, None), lease(6, Some(9)), lease(7, None)], vec![]))
        .unwrap();
    run(&mut store, update(vec![lease(5, Some(20))], vec![5, 6, 8])).unwrap();
    assert_eq!(store.reader().lease_ids().unwrap(), [5, 7], "a lease with keys is kept");
    let clock_ms = store.reader().lease_clock_ms();
    run(&mut store, StandbyCommand::Promote { revision: 2 }).unwrap();
    assert!(store.reader().lease_clock_ms() > clock_ms, "members estimate the clock from now on");
    let lease = store.reader().lease(5).unwrap();
    assert_eq!((lease.ttl, lease.expiry_ms), (60, Some(clock_ms + 20_000)));
    assert_eq!(store.reader().lease(7).unwrap().expiry_ms, None);
    let revoke = Command::Lease(LeaseCommand::Revoke { id: 5 });
    assert_eq!(apply(&mut store, revoke), Ok(Response::Lease { revision: 3 }));
    let unknown = PutRequest { lease: 5, ..put("a", "") };
    assert_eq!(apply(&mut store, Command::Put(unknown)), Err(ApplyError::LeaseNotFound));
}

#[test]
fn a_promoted_standby_has_the_same_state_after_a_snapshot() {
    let (mut store, mut restored) = (loaded(), Store::new());
    run(&mut store, StandbyCommand::Promote { revision: 1 }).unwrap();
    restored.restore(&mut &snapshot(&mut store, 1 << 16)[..]).unwrap();
    for store in [&mut store, &mut restored] {
        // With a role, the snapshot contains the lease clock.
        apply(store, Command::Auth(AuthCommand::AddRole { name: "role".to_owned() })).unwrap();
    }
    assert_eq!(snapshot(&mut store, 1 << 16), snapshot(&mut restored, 1 << 16));
}

#[test]
fn with_the_users_of_the_source_a_change_needs_root() {
    let mut store = loaded();
    let user = |name: &str, role: Option<&str>| UserData {
        name: name.to_owned(),
        password: None,
        roles: role.map(str::to_owned).into_iter().collect(),
    };
    let users = [user("root", Some("root")), user("other", None)];
    let table = |key| Arc::new(AuthTable::new(9, Some(TokenKey([key; 32])), users.clone(), []));
    run(&mut store, StandbyCommand::Users(table(1))).unwrap();
    assert_eq!(store.reader().auth().token_key(), Some(TokenKey([1; 32])));
    let denied = run(&mut store, StandbyCommand::Users(table(2)));
    assert_eq!(denied, Err(ApplyError::Auth(AuthError::UserEmpty)));
    let mut run_as = |name: &str| {
        let caller = Caller { user: name.to_owned(), revision: 9 };
        let command = Command::Standby(StandbyCommand::Users(table(2))).encode_for(Some(&caller));
        let replies = store.apply(&Batch {
            through: AppliedPosition { term: 1, index: 1 },
            ..Batch::new(&[command])
        });
        Reply::decode(&replies[0]).unwrap().0
    };
    assert_eq!(run_as("other"), Err(ApplyError::Auth(AuthError::PermissionDenied)));
    assert!(matches!(run_as("root"), Ok(Response::Standby(_))));
    assert_eq!(store.reader().auth().token_key(), Some(TokenKey([1; 32])), "tokens stay valid");
}

#[test]
fn a_deletion_is_accepted_without_space_and_a_value_is_not() {
    let frees_space = |event| {
        let (after, events) = (StandbyPosition::default(), vec![event]);
        let changes = StandbyChanges { after, events, is_complete: true };
        Store::frees_space(&Command::Standby(StandbyCommand::Change(changes)).encode())
    };
    assert!(frees_space(deleted("a", 2)));
    assert!(!frees_space(written("a", 2, 2, 1)));
}
