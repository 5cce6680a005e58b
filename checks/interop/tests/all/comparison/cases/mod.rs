//! Named cases: unexpected behaviour of etcd, and each of its errors. Each case starts with an
//! empty store.

mod keys;
mod leases;
mod txns;

use super::Pair;
use super::calls::{Call, compare, delete, put, range, txn};
use super::differences::{Version, assert_all_met, exists, meet};
use etcd_client::proto::{
    PbPutRequest, PbRangeRequest, PbTargetUnion as Target, PbTxnOpRequest as Op,
};

/// A case: its name, its calls (from the current revision), and the result of the last call.
type Case = (&'static str, fn(i64) -> Vec<Call>, End);

/// Success, or the message of the error.
type End = Result<(), &'static str>;

const EMPTY_KEY: End = Err("etcdserver: key is not provided");
const KEY_NOT_FOUND: End = Err("etcdserver: key not found");
const DUPLICATE: End = Err("etcdserver: duplicate key given in txn request");
const TOO_MANY: End = Err("etcdserver: too many operations in txn request");
const NO_LEASE: End = Err("etcdserver: requested lease not found");
const COMPACTED: End = Err("etcdserver: mvcc: required revision has been compacted");
const FUTURE: End = Err("etcdserver: mvcc: required revision is a future revision");

#[tokio::test]
async fn named_cases_have_the_same_responses_as_in_etcd() {
    if let Some(etcd) = compare_all(&[keys::CASES, txns::CASES]).await {
        assert_all_met("named_cases_have_the_same_responses_as_in_etcd", etcd);
    }
}

#[tokio::test]
async fn leases_have_the_same_responses_as_in_etcd() {
    compare_all(&[leases::CASES]).await;
}

/// Returns the version of etcd.
async fn compare_all(cases: &[&[Case]]) -> Option<Version> {
    let pair = Pair::start().await?;
    let fresh = pair.check(&Call::Range(range("k", "")), &"an empty store").await;
    assert_eq!(fresh.revision(), Some(1));
    let mut made = 1;
    for (name, calls, result) in cases.iter().copied().flatten() {
        let cleared = pair.check(&Call::Delete(delete("\0", "\0")), name).await;
        let calls = calls(cleared.revision().expect("deletion succeeds"));
        let (last, before) = calls.split_last().expect("at least one call");
        for call in before {
            let answer = pair.check(call, name).await;
            assert_eq!(answer.refusal(), None, "{name}: {call:#?}");
        }
        let answer = pair.check(last, name).await;
        assert_eq!(answer.refusal(), result.err(), "{name}: {answer:#?}");
        made += 1 + calls.len();
    }
    let cases: usize = cases.iter().map(|cases| cases.len()).sum();
    println!("{cases} cases, {made} calls");
    Some(pair.version())
}

/// A call with different responses.
struct Difference {
    /// Its entry in the list.
    id: &'static str,
    call: fn() -> Call,
    ours: End,
    theirs: End,
}

const DIFFERENCES: &[Difference] = &[
    Difference {
        id: "unknown-order",
        call: || Call::Range(PbRangeRequest { sort_order: 7, ..range("a", "b") }),
        ours: Err("etcdserver: invalid sort option"),
        theirs: Ok(()),
    },
    Difference {
        id: "unknown-condition",
        call: || Call::Txn(txn([compare(9, "a", "", Target::Version(5))], [], [])),
        ours: Err("etcdserver: unknown result or target of a compare in txn request"),
        theirs: Ok(()),
    },
    Difference {
        id: "order-of-errors",
        call: || {
            let leased = PbPutRequest { lease: 7, ..put("a", "v") };
            transaction([Op::RequestRange(at(1_000_000)), Op::RequestPut(leased)])
        },
        ours: NO_LEASE,
        theirs: FUTURE,
    },
];

/// Fails if a listed difference no longer exists.
#[tokio::test]
async fn known_differences_still_exist() {
    let Some(pair) = Pair::start().await else { return };
    let etcd = pair.version();
    for Difference { id, call, ours, theirs } in DIFFERENCES {
        if !exists(id, etcd) {
            let answer = pair.check(&call(), id).await;
            assert_eq!(answer.refusal(), ours.err(), "{id}");
            continue;
        }
        let (our_answer, their_answer) = pair.call(&call()).await;
        assert_eq!(our_answer.refusal(), ours.err(), "{id}: ours");
        assert_eq!(their_answer.refusal(), theirs.err(), "{id}: etcd");
        meet(id, etcd);
    }
    let (ours, theirs) = pair.call(&Call::Alarms).await;
    assert_eq!(ours.revision(), Some(1));
    if exists("alarm-header", etcd) {
        assert_eq!(theirs.revision(), None);
        meet("alarm-header", etcd);
    } else {
        assert_eq!(theirs.revision(), ours.revision());
    }
    pair.check(&Call::Range(range("\0", "\0")), &"an unchanged store").await;
    assert_all_met("known_differences_still_exist", etcd);
}

fn puts(pairs: &[(&str, &str)]) -> Vec<Call> {
    pairs.iter().map(|(key, value)| Call::Put(put(key, value))).collect()
}

/// Puts keys that have a different order for each sort field, then makes another call.
fn with_keys(last: Call) -> Vec<Call> {
    let mut calls =
        puts(&[("a", "3"), ("b", "1"), ("c", "2"), ("b", "1"), ("a", "3"), ("b", "1"), ("d", "2")]);
    calls.push(last);
    calls
}

fn at(revision: i64) -> PbRangeRequest {
    PbRangeRequest { revision, ..range("a", "c") }
}

fn transaction<const S: usize>(ops: [Op; S]) -> Call {
    Call::Txn(txn([], ops, []))
}
