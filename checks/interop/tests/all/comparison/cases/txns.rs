//! Transactions.

use super::{Case, DUPLICATE, EMPTY_KEY, FUTURE, KEY_NOT_FOUND, NO_LEASE, TOO_MANY};
use super::{at, puts, transaction, with_keys};
use crate::comparison::calls::{Call, compare, delete, op, put, range, txn};
use etcd_client::proto::{
    PbCompare, PbPutRequest, PbRangeRequest, PbTargetUnion as Target, PbTxnOpRequest as Op,
    PbTxnRequest, PbTxnRequestOp,
};

pub(super) const CASES: &[Case] = &[
    ("empty transaction", |_| vec![transaction([])], Ok(())),
    (
        "transaction with an empty operation",
        |_| {
            let success = vec![PbTxnRequestOp { request: None }];
            vec![Call::Txn(PbTxnRequest { success, ..PbTxnRequest::default() })]
        },
        KEY_NOT_FOUND,
    ),
    ("transaction with a range", |_| with_keys(transaction([Op::RequestRange(at(0))])), Ok(())),
    (
        "transaction with a range at an earlier revision",
        |revision| with_keys(transaction([Op::RequestRange(at(revision + 3))])),
        Ok(()),
    ),
    (
        "transaction with a range at a future revision",
        |revision| with_keys(transaction([Op::RequestRange(at(revision + 8))])),
        FUTURE,
    ),
    (
        "transaction with a range at its own revision",
        |revision| {
            vec![transaction([Op::RequestPut(put("a", "1")), Op::RequestRange(at(revision + 1))])]
        },
        FUTURE,
    ),
    (
        "transaction with a put and a failing range",
        |revision| {
            vec![transaction([Op::RequestPut(put("a", "1")), Op::RequestRange(at(revision + 9))])]
        },
        FUTURE,
    ),
    (
        "ranges between the writes of a transaction",
        |_| {
            with_keys(transaction([
                Op::RequestRange(range("a", "z")),
                Op::RequestPut(put("e", "1")),
                Op::RequestRange(range("a", "z")),
                Op::RequestDeleteRange(delete("a", "c")),
                Op::RequestRange(range("a", "z")),
                Op::RequestPut(PbPutRequest { prev_kv: true, ..put("f", "2") }),
                Op::RequestRange(PbRangeRequest { count_only: true, ..range("a", "z") }),
            ]))
        },
        Ok(()),
    ),
    (
        "deletion of no key in a transaction",
        |_| vec![transaction([Op::RequestDeleteRange(delete("x", "z"))])],
        Ok(()),
    ),
    (
        "deletion of no key between writes",
        |_| {
            vec![transaction([
                Op::RequestDeleteRange(delete("x", "")),
                Op::RequestPut(put("a", "1")),
                Op::RequestDeleteRange(delete("x", "")),
            ])]
        },
        Ok(()),
    ),
    ("all compares", all_compares, Ok(())),
    ("compare without a key", |_| when(compare(EQUAL, "", "", Target::Version(0))), EMPTY_KEY),
    (
        "compare without a target value",
        |_| when(PbCompare { target_union: None, ..compare(EQUAL, "a", "", Target::Lease(0)) }),
        Ok(()),
    ),
    (
        "compare with the value of another target",
        |_| when(PbCompare { target: 2, ..compare(EQUAL, "a", "", Target::Version(3)) }),
        Ok(()),
    ),
    (
        "two puts of a key",
        |_| vec![transaction([Op::RequestPut(put("a", "1")), Op::RequestPut(put("a", "2"))])],
        DUPLICATE,
    ),
    (
        "put and deletion of a key",
        |_| {
            vec![transaction([
                Op::RequestPut(put("b", "1")),
                Op::RequestDeleteRange(delete("a", "c")),
            ])]
        },
        DUPLICATE,
    ),
    (
        "put and deletion from a key",
        |_| {
            vec![transaction([
                Op::RequestPut(put("b", "1")),
                Op::RequestDeleteRange(delete("a", "\0")),
            ])]
        },
        Ok(()),
    ),
    (
        "two deletions of a key",
        |_| {
            with_keys(transaction([
                Op::RequestDeleteRange(delete("a", "")),
                Op::RequestDeleteRange(delete("a", "c")),
            ]))
        },
        Ok(()),
    ),
    (
        "put in both branches",
        |_| {
            let put = || Op::RequestPut(put("a", "1"));
            vec![Call::Txn(txn([], [put()], [put()]))]
        },
        Ok(()),
    ),
    (
        "put in both branches of a nested transaction",
        |_| {
            let put = || Op::RequestPut(put("a", "1"));
            vec![transaction([Op::RequestTxn(txn([], [put()], [put()]))])]
        },
        Ok(()),
    ),
    (
        "put, also in a nested transaction",
        |_| {
            let put = || Op::RequestPut(put("a", "1"));
            vec![transaction([put(), Op::RequestTxn(txn([], [], [put()]))])]
        },
        DUPLICATE,
    ),
    (
        "put in two nested transactions",
        |_| {
            let nested = || Op::RequestTxn(txn([], [Op::RequestPut(put("a", "1"))], []));
            vec![transaction([nested(), nested()])]
        },
        DUPLICATE,
    ),
    (
        "nested put, then deletion",
        |_| {
            let put = Op::RequestTxn(txn([], [Op::RequestPut(put("a", "1"))], []));
            let delete = Op::RequestTxn(txn([], [Op::RequestDeleteRange(delete("a", "b"))], []));
            vec![transaction([put, delete])]
        },
        Ok(()),
    ),
    (
        "nested deletion, then put",
        |_| {
            let put = Op::RequestTxn(txn([], [Op::RequestPut(put("a", "1"))], []));
            let delete = Op::RequestTxn(txn([], [Op::RequestDeleteRange(delete("a", "b"))], []));
            vec![transaction([delete, put])]
        },
        DUPLICATE,
    ),
    (
        "nested compares use the state before the transaction",
        |_| {
            let missing = compare(EQUAL, "a", "", Target::Version(0));
            let read = || Op::RequestRange(range("a", "z"));
            let inner = txn([missing], [read()], [Op::RequestPut(put("wrong", ""))]);
            let ops = [Op::RequestPut(put("a", "1")), Op::RequestTxn(inner), read()];
            vec![transaction(ops)]
        },
        Ok(()),
    ),
    (
        "three levels with two writes",
        |_| {
            let third = txn([], [Op::RequestPut(put("c", "3"))], []);
            let second = txn(
                [compare(GREATER, "x", "", Target::Version(0))],
                [],
                [Op::RequestTxn(third), Op::RequestRange(range("a", "z"))],
            );
            vec![transaction([Op::RequestPut(put("a", "1")), Op::RequestTxn(second)])]
        },
        Ok(()),
    ),
    ("128 operations", |_| vec![Call::Txn(wide(128))], Ok(())),
    ("129 operations", |_| vec![Call::Txn(wide(129))], TOO_MANY),
    ("64 operations and 64 nested ones", |_| nested(wide(64), 64), Ok(())),
    ("64 operations and 65 nested ones", |_| nested(wide(65), 64), TOO_MANY),
    (
        "129 compares",
        |_| {
            let compare = (0..129).map(|_| compare(EQUAL, "a", "", Target::Version(0))).collect();
            vec![Call::Txn(PbTxnRequest { compare, ..PbTxnRequest::default() })]
        },
        TOO_MANY,
    ),
    (
        "nested put without a key",
        |_| vec![transaction([Op::RequestTxn(txn([], [], [Op::RequestPut(put("", ""))]))])],
        EMPTY_KEY,
    ),
    (
        "nested range without a key",
        |_| vec![transaction([Op::RequestRange(range("", "a"))])],
        EMPTY_KEY,
    ),
    (
        "put with an unknown lease in the executed branch",
        |_| {
            let leased = PbPutRequest { lease: 7, ..put("a", "v") };
            vec![transaction([Op::RequestPut(put("b", "")), Op::RequestPut(leased)])]
        },
        NO_LEASE,
    ),
    (
        "put with an unknown lease in the other branch",
        |_| {
            let leased = PbPutRequest { lease: 7, ..put("a", "v") };
            vec![Call::Txn(txn([], [Op::RequestPut(put("b", ""))], [Op::RequestPut(leased)]))]
        },
        Ok(()),
    ),
    (
        "put with ignore_value after a put in the same transaction",
        |_| {
            let kept = PbPutRequest { ignore_value: true, ..put("a", "") };
            let inner = txn([], [Op::RequestPut(kept)], []);
            vec![transaction([Op::RequestPut(put("b", "1")), Op::RequestTxn(inner)])]
        },
        KEY_NOT_FOUND,
    ),
];

// `Compare.CompareResult` of the protocol.
const EQUAL: i32 = 0;
const GREATER: i32 = 1;
const LESS: i32 = 2;
const NOT_EQUAL: i32 = 3;

fn when(compare: PbCompare) -> Vec<Call> {
    let mut calls = puts(&[("a", "1"), ("b", "2"), ("b", "3")]);
    calls.push(Call::Txn(txn([compare], [Op::RequestRange(range("a", ""))], [])));
    calls
}

/// Every compare result with every target, for a key, a missing key, a range and an empty range.
fn all_compares(revision: i64) -> Vec<Call> {
    let mut calls = puts(&[("a", "1"), ("b", "2"), ("b", "3")]);
    for (key, end) in [("a", ""), ("none", ""), ("a", "c"), ("x", "y"), ("a", "\0"), ("c", "a")] {
        for result in [EQUAL, GREATER, LESS, NOT_EQUAL] {
            let mut targets = vec![Target::Value("1".into()), Target::Value("".into())];
            for number in [0, 1, 2, revision + 1, revision + 3] {
                targets.push(Target::Version(number));
                targets.push(Target::CreateRevision(number));
                targets.push(Target::ModRevision(number));
                targets.push(Target::Lease(number));
            }
            for target in targets {
                calls.push(Call::Txn(txn([compare(result, key, end, target)], [], [])));
            }
        }
    }
    calls
}

fn wide(ops: usize) -> PbTxnRequest {
    let op = |n| op(Op::RequestPut(put(&format!("k{n}"), "")));
    PbTxnRequest { success: (0..ops).map(op).collect(), ..PbTxnRequest::default() }
}

fn nested(inner: PbTxnRequest, outer: usize) -> Vec<Call> {
    let mut txn = wide(outer - 1);
    for op in &mut txn.success {
        if let Some(Op::RequestPut(put)) = &mut op.request {
            put.key.push(b'o');
        }
    }
    txn.success.push(op(Op::RequestTxn(inner)));
    vec![Call::Txn(txn)]
}
