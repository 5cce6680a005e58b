//! The replicated leases: their keys, the commands of lessors, and snapshots.

use crate::support::{apply, delete, do_put, do_txn, put, range, snapshot, then};
use bytes::Bytes;
use driftless_kv::lease::{Checkpoint, Expire, GrantId, LeaseChange, LeaseCommand, TTL_MAX};
use driftless_kv::{ApplyError, Command, EventKind, PutRequest, RequestOp, Response, Store};
use driftless_machine::StateMachine;

fn lease(store: &mut Store, command: LeaseCommand) -> Result<Response, ApplyError> {
    let command = Command::Lease(command);
    assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
    apply(store, command)
}

fn grant(store: &mut Store, id: i64) {
    lease(store, LeaseCommand::Grant { id, ttl: 10 }).expect("a new lease");
}

fn revoke(store: &mut Store, id: i64) -> Result<i64, ApplyError> {
    match lease(store, LeaseCommand::Revoke { id })? {
        Response::Lease { revision } => Ok(revision),
        other => panic!("{other:?}"),
    }
}

fn attach(store: &mut Store, key: &str, id: i64) {
    apply(store, Command::Put(PutRequest { lease: id, ..put(key, "") }))
        .expect("an existing lease");
}

fn in_effect(store: &mut Store, command: LeaseCommand) -> bool {
    match lease(store, command) {
        Ok(Response::Lessor { in_effect }) => in_effect,
        other => panic!("{other:?}"),
    }
}

fn expire(term: u64, keys_max: u64, leases: &[(i64, u64)]) -> LeaseCommand {
    let leases = leases.iter().map(|(id, number)| GrantId { id: *id, number: *number }).collect();
    LeaseCommand::Expire(Expire { term, keys_max, leases })
}

#[test]
fn the_keys_of_a_lease_are_deleted_in_order_at_one_revision() {
    let mut store = Store::new();
    grant(&mut store, 7);
    for key in ["c", "a", "b"] {
        attach(&mut store, key, 7);
    }
    do_put(&mut store, "other", "");
    let reader = store.reader();
    assert_eq!(reader.lease_keys(7).unwrap(), ["a", "b", "c"]);
    assert_eq!(revoke(&mut store, 7), Ok(6));
    let events = reader.events(6, 10, 1_000).unwrap().revisions;
    assert_eq!(events.len(), 1);
    let deleted = events[0].events.iter().map(|event| (event.kind, event.kv.key.clone()));
    let expected = ["a", "b", "c"].map(|key| (EventKind::Delete, Bytes::from(key)));
    assert_eq!(deleted.collect::<Vec<_>>(), expected);
    assert_eq!(reader.key_count(), 1);
    assert_eq!(revoke(&mut store, 7), Err(ApplyError::LeaseNotFound));
}

#[test]
fn a_key_is_attached_to_the_lease_of_its_last_put() {
    let mut store = Store::new();
    grant(&mut store, 1);
    grant(&mut store, 2);
    for key in ["deleted", "detached", "kept", "moved"] {
        attach(&mut store, key, 1);
    }
    apply(&mut store, Command::DeleteRange(delete("deleted", ""))).unwrap();
    do_put(&mut store, "deleted", "again");
    do_put(&mut store, "detached", "");
    attach(&mut store, "moved", 2);
    let kept = PutRequest { ignore_lease: true, ..put("kept", "new") };
    do_txn(&mut store, then(vec![RequestOp::Put(kept)])).unwrap();
    let reader = store.reader();
    assert_eq!(
        (reader.lease_keys(1).unwrap(), reader.lease_keys(2).unwrap()),
        (vec!["kept".into()], vec!["moved".into()])
    );
    assert_eq!(reader.range(&range("kept", "")).unwrap().kvs[0].lease, 1);

    let before = reader.revision();
    assert_eq!(revoke(&mut store, 1), Ok(before + 1));
    assert_eq!(revoke(&mut store, 2), Ok(before + 2));
    assert_eq!(reader.key_count(), 2);
}

#[test]
fn a_lease_without_keys_ends_without_a_revision() {
    let mut store = Store::new();
    grant(&mut store, -3);
    assert_eq!(revoke(&mut store, -3), Ok(1));
    let again = LeaseCommand::Grant { id: -3, ttl: TTL_MAX + 1 };
    assert_eq!(lease(&mut store, again), Ok(Response::Lease { revision: 1 }));
    assert_eq!(store.reader().lease(-3).unwrap().ttl, TTL_MAX);
    let twice = LeaseCommand::Grant { id: -3, ttl: 1 };
    assert_eq!(lease(&mut store, twice), Err(ApplyError::LeaseExists));
    let none = LeaseCommand::Grant { id: 0, ttl: 1 };
    assert_eq!(lease(&mut store, none), Err(ApplyError::LeaseNotFound));
}

#[test]
fn commands_of_replaced_lessors_have_no_effect() {
    let mut store = Store::new();
    grant(&mut store, 1);
    let grant_1 = GrantId { id: 1, number: 1 };
    let record = |term, clock_ms, expiry_ms| {
        LeaseCommand::Checkpoint(Checkpoint { term, clock_ms, records: vec![(grant_1, expiry_ms)] })
    };
    assert!(in_effect(&mut store, LeaseCommand::TakeOver { term: 3 }));
    assert!(in_effect(&mut store, record(3, 100, Some(900))));
    assert!(in_effect(&mut store, LeaseCommand::TakeOver { term: 5 }));
    assert!(in_effect(&mut store, LeaseCommand::TakeOver { term: 5 }), "it is repeated");
    assert!(!in_effect(&mut store, LeaseCommand::TakeOver { term: 4 }));
    assert!(!in_effect(&mut store, record(3, 200, Some(300))));
    assert!(!in_effect(&mut store, expire(3, 9, &[(1, 1)])));
    assert_eq!(store.reader().lease(1).unwrap().expiry_ms, Some(900));

    // A checkpoint that arrives late does not undo a later one.
    assert!(in_effect(&mut store, record(5, 300, None)));
    assert!(!in_effect(&mut store, record(5, 250, Some(400))));
    assert_eq!(store.reader().lease(1).unwrap().expiry_ms, None);
    assert_eq!(store.reader().lessor_term(), 5);
}

#[test]
fn an_expired_lease_is_not_confused_with_a_later_one_of_the_same_id() {
    let mut store = Store::new();
    in_effect(&mut store, LeaseCommand::TakeOver { term: 1 });
    grant(&mut store, 1);
    revoke(&mut store, 1).unwrap();
    grant(&mut store, 1);
    assert!(in_effect(&mut store, expire(1, 9, &[(1, 1)])));
    assert!(store.reader().lease(1).is_some());
    assert!(in_effect(&mut store, expire(1, 9, &[(1, 2)])));
    assert!(store.reader().lease(1).is_none());
}

#[test]
fn a_command_expires_leases_up_to_a_number_of_keys() {
    let mut store = Store::new();
    in_effect(&mut store, LeaseCommand::TakeOver { term: 1 });
    for id in 1..=3 {
        grant(&mut store, id);
        for key in 0..4 {
            attach(&mut store, &format!("{id}/{key}"), id);
        }
    }
    let all = [(1, 1), (2, 2), (3, 3)];
    assert!(in_effect(&mut store, expire(1, 5, &all)));
    assert_eq!((store.reader().lease_ids().unwrap(), store.reader().revision()), (vec![3], 13 + 2));
    assert!(in_effect(&mut store, expire(1, 5, &all)));
    assert!(!store.reader().has_leases());
    let counts = store.reader().lease_counts();
    assert_eq!((counts.granted, counts.revoked, counts.expired), (3, 3, 3));
}

#[test]
fn a_lessor_gets_all_leases_and_their_changes() {
    let mut store = Store::new();
    in_effect(&mut store, LeaseCommand::TakeOver { term: 2 });
    grant(&mut store, 1);
    let reader = store.reader();
    assert!(reader.manage_leases(1).is_none());
    let managed = reader.manage_leases(2).unwrap();
    assert_eq!(managed.leases, [reader.lease(1).unwrap()]);
    grant(&mut store, 4);
    revoke(&mut store, 1).unwrap();
    let (ended, granted) = (GrantId { id: 1, number: 1 }, GrantId { id: 4, number: 2 });
    let changes = [LeaseChange::Granted { grant: granted, ttl: 10 }, LeaseChange::Ended(ended)];
    assert_eq!(managed.changes.take(), changes);
    assert_eq!(managed.changes.take(), []);
}

#[test]
fn snapshots_restore_leases_and_their_keys() {
    let mut store = Store::new();
    let without = snapshot(&mut store, 1_000);
    assert_eq!(without[8], 1, "programs without leases can read it");
    in_effect(&mut store, LeaseCommand::TakeOver { term: 3 });
    let ids: Vec<i64> = (1..=10_000).map(|n| n * 1_000_003).collect();
    for id in &ids {
        grant(&mut store, *id);
    }
    let records = vec![(GrantId { id: ids[0], number: 1 }, Some(5_000))];
    let checkpoint = Checkpoint { term: 3, clock_ms: 1_000, records };
    assert!(in_effect(&mut store, LeaseCommand::Checkpoint(checkpoint)));
    attach(&mut store, "old", ids[0]);
    attach(&mut store, "a", ids[1]);
    do_put(&mut store, "old", "detached");
    let bytes = snapshot(&mut store, 1_000);
    assert_eq!(bytes[8], 2);
    // Freezing the state does not depend on later changes.
    let mut frozen = store.snapshot();
    revoke(&mut store, ids[1]).unwrap();
    let mut later = Vec::new();
    frozen.read_chunk(usize::MAX, &mut later).unwrap();
    assert!(later == bytes);

    let mut restored = Store::new();
    restored.restore(&mut &bytes[..]).unwrap();
    assert!(snapshot(&mut restored, 1_000) == bytes);
    let reader = restored.reader();
    assert_eq!((reader.lease_ids().unwrap(), reader.lessor_term()), (ids.clone(), 3));
    assert_eq!(reader.lease(ids[0]).unwrap().expiry_ms, Some(5_000));
    let keys = |id| reader.lease_keys(id).unwrap();
    assert_eq!((keys(ids[0]).len(), keys(ids[1])), (0, vec!["a".into()]));
    assert_eq!(reader.manage_leases(3).unwrap().clock_ms, 1_000);
    let revision = reader.revision();
    assert_eq!(revoke(&mut restored, ids[1]), Ok(revision + 1));
    assert_eq!(restored.reader().hash_all(), store.reader().hash_all());
}

#[test]
fn a_grant_is_refused_without_space_and_a_revocation_is_not() {
    let frees_space = |command| Store::frees_space(&Command::Lease(command).encode());
    assert!(!frees_space(LeaseCommand::Grant { id: 1, ttl: 1 }));
    assert!(frees_space(LeaseCommand::Revoke { id: 1 }));
    assert!(frees_space(expire(1, 1, &[(1, 1)])));
}
