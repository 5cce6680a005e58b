//! The store declines batches that could delay consensus.

use crate::eviction::{evicting, transfer_all};
use crate::support::{apply, apply_all, delete, do_put, put, range, then};
use bytes::Bytes;
use driftless_kv::lease::LeaseCommand;
use driftless_kv::{
    Command, Compare, CompareResult, CompareTarget, PutRequest, RequestOp, Store, TxnRequest,
};
use driftless_machine::{Batch, StateMachine};
use std::sync::atomic::Ordering::Relaxed;

fn accepts(store: &mut Store, commands: &[Command]) -> bool {
    let commands: Vec<Bytes> = commands.iter().map(Command::encode).collect();
    store.try_apply(&Batch::new(&commands)).is_some()
}

#[test]
fn commands_with_many_keys_are_declined_without_an_effect() {
    let mut store = Store::new();
    let reader = store.reader();
    apply(&mut store, Command::Lease(LeaseCommand::Grant { id: 1, ttl: 60 })).unwrap();
    let leased = |key| Command::Put(PutRequest { lease: 1, ..put(&format!("k{key:04}"), "v") });
    apply_all(&mut store, &(0..2000).map(leased).collect::<Vec<_>>());
    let list = |end| then(vec![RequestOp::Range(range("k", end))]);
    assert!(reader.txn_if_short(&list("k001")).is_some());
    assert!(reader.txn_if_short(&list("l")).is_none());
    assert!(accepts(&mut store, &[Command::DeleteRange(delete("k", "k001")), leased(0)]));
    assert_eq!((reader.key_count(), reader.long_batches()), (1991, Some(1)));

    let hash = reader.hash_all();
    for long in [
        Command::DeleteRange(delete("k", "l")),
        Command::Txn(then(vec![RequestOp::Txn(list("l"))])),
        Command::Lease(LeaseCommand::Revoke { id: 1 }),
        Command::Put(put("large", &"v".repeat(1 << 20))),
    ] {
        assert!(!accepts(&mut store, &[leased(1), long]));
        assert_eq!(reader.hash_all(), hash);
    }
    assert_eq!(reader.long_batches(), None);
    apply(&mut store, Command::DeleteRange(delete("k", "l"))).unwrap();
    assert_eq!(reader.long_batches(), Some(2));
}

#[test]
fn a_batch_does_not_wait_for_a_reader() {
    let mut store = Store::new();
    do_put(&mut store, "k", "v");
    let (reader, write) = (store.reader(), [Command::Put(put("k", "w"))]);
    // The function runs under the read lock.
    let accepted = reader.point_if_cached(&range("k", ""), |_| accepts(&mut store, &write));
    assert_eq!(accepted, Some(Ok(false)));

    // A backup holds no lock while it reads its values.
    let (mut history, mut accepted) = (reader.history(), None);
    while history.read(&mut |_| accepted = Some(accepts(&mut store, &write))).unwrap() {}
    assert_eq!(accepted, Some(true));
}

#[test]
fn a_batch_does_not_wait_for_the_disk() {
    let (mut store, disk) = evicting(96, 0);
    for (prev_kv, is_uncached) in [(false, true), (true, false), (true, true)] {
        do_put(&mut store, "k", "an evicted value");
        transfer_all(&store);
        disk.is_uncached.store(is_uncached, Relaxed);
        let write = Command::Put(PutRequest { prev_kv, ..put("k", "v") });
        assert_eq!(accepts(&mut store, &[write]), !(prev_kv && is_uncached));
    }
}

/// An update of Kubernetes.
fn swap(key: &str, mod_revision: i64) -> Command {
    let compare = Compare {
        result: CompareResult::Equal,
        target: CompareTarget::ModRevision(mod_revision),
        key: key.to_owned().into(),
        range_end: Bytes::new(),
    };
    Command::Txn(TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp::Put(put(key, "v"))],
        failure: vec![RequestOp::Range(range(key, ""))],
    })
}

#[test]
fn only_a_swap_that_fails_needs_the_old_value() {
    for failing in [None, Some(0), Some(17), Some(39)] {
        let (mut store, disk) = evicting(96, 0);
        let mut batch = vec![Command::DeleteRange(delete("none", "")), swap("new", 0)];
        for n in 0..40 {
            let revision = do_put(&mut store, &format!("k{n}"), &"an evicted value".repeat(6));
            batch.push(swap(&format!("k{n}"), revision - i64::from(failing == Some(n))));
        }
        do_put(&mut store, "last", &"it closes the segment".repeat(6));
        transfer_all(&store);
        disk.is_uncached.store(true, Relaxed);
        assert_eq!(accepts(&mut store, &batch), failing.is_none(), "{failing:?}");
    }
}
