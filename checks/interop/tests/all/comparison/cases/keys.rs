//! Ranges, puts, deletions, compactions, and calls of other services.

use super::{COMPACTED, Case, EMPTY_KEY, FUTURE, KEY_NOT_FOUND, NO_LEASE};
use super::{at, puts, transaction, with_keys};
use crate::comparison::calls::{Call, compact, delete, put, range};
use etcd_client::proto::{PbDeleteRequest, PbPutRequest, PbRangeRequest, PbTxnOpRequest as Op};

pub(super) const CASES: &[Case] = &[
    // Ranges.
    ("range without a key", |_| vec![Call::Range(range("", "a"))], EMPTY_KEY),
    ("range of a missing key", |_| with_keys(Call::Range(range("x", ""))), Ok(())),
    ("range of one key", |_| with_keys(Call::Range(range("b", ""))), Ok(())),
    ("range with an exclusive end", |_| with_keys(Call::Range(range("a", "c"))), Ok(())),
    ("range with an end before its start", |_| with_keys(Call::Range(range("c", "a"))), Ok(())),
    ("range with an end equal to its start", |_| with_keys(Call::Range(range("b", "b"))), Ok(())),
    ("range from a key", |_| with_keys(Call::Range(range("b", "\0"))), Ok(())),
    ("range of all keys", |_| with_keys(Call::Range(range("\0", "\0"))), Ok(())),
    (
        "limit equal to the number of keys",
        |_| with_keys(Call::Range(PbRangeRequest { limit: 4, ..range("a", "z") })),
        Ok(()),
    ),
    (
        "limit below the number of keys",
        |_| with_keys(Call::Range(PbRangeRequest { limit: 3, ..range("a", "z") })),
        Ok(()),
    ),
    (
        "negative limit",
        |_| with_keys(Call::Range(PbRangeRequest { limit: -2, ..range("a", "z") })),
        Ok(()),
    ),
    (
        "count only",
        |_| with_keys(Call::Range(PbRangeRequest { count_only: true, ..range("a", "z") })),
        Ok(()),
    ),
    (
        "count only with a limit",
        |_| {
            let counted = PbRangeRequest { count_only: true, limit: 1, ..range("a", "z") };
            with_keys(Call::Range(counted))
        },
        Ok(()),
    ),
    (
        "count only of one key",
        |_| with_keys(Call::Range(PbRangeRequest { count_only: true, ..range("a", "") })),
        Ok(()),
    ),
    (
        "keys only",
        |_| with_keys(Call::Range(PbRangeRequest { keys_only: true, ..range("a", "z") })),
        Ok(()),
    ),
    (
        "keys only, sorted by value",
        |_| {
            let sorted = PbRangeRequest {
                keys_only: true,
                sort_target: 4,
                sort_order: 2,
                limit: 2,
                ..range("a", "z")
            };
            with_keys(Call::Range(sorted))
        },
        Ok(()),
    ),
    (
        "serializable",
        |_| with_keys(Call::Range(PbRangeRequest { serializable: true, ..range("a", "z") })),
        Ok(()),
    ),
    ("all sort orders", all_sorts, Ok(())),
    (
        "count with filters",
        |revision| {
            let filtered = PbRangeRequest {
                min_mod_revision: revision + 5,
                max_create_revision: revision + 2,
                limit: 1,
                ..range("a", "z")
            };
            with_keys(Call::Range(filtered))
        },
        Ok(()),
    ),
    (
        "filters that match no key",
        |revision| {
            let filtered =
                PbRangeRequest { min_create_revision: revision + 100, ..range("a", "z") };
            with_keys(Call::Range(filtered))
        },
        Ok(()),
    ),
    (
        "filters for a single key",
        |revision| {
            let filtered = PbRangeRequest { max_mod_revision: revision, ..range("a", "") };
            with_keys(Call::Range(filtered))
        },
        Ok(()),
    ),
    ("range at an earlier revision", |revision| with_keys(Call::Range(at(revision + 2))), Ok(())),
    ("range at revision 1", |_| with_keys(Call::Range(at(1))), Ok(())),
    ("range at a future revision", |revision| with_keys(Call::Range(at(revision + 8))), FUTURE),
    ("range at a negative revision", |_| with_keys(Call::Range(at(-3))), Ok(())),
    // Puts.
    ("put without a key", |_| vec![Call::Put(put("", "v"))], EMPTY_KEY),
    ("put with an empty value", |_| vec![Call::Put(put("a", ""))], Ok(())),
    (
        "put with prev_kv",
        |_| with_keys(Call::Put(PbPutRequest { prev_kv: true, ..put("a", "new") })),
        Ok(()),
    ),
    (
        "put with prev_kv of a missing key",
        |_| vec![Call::Put(PbPutRequest { prev_kv: true, ..put("a", "new") })],
        Ok(()),
    ),
    (
        "put with ignore_value",
        |_| {
            let kept = PbPutRequest { ignore_value: true, prev_kv: true, ..put("a", "") };
            let mut calls = with_keys(Call::Put(kept));
            calls.push(Call::Range(range("a", "")));
            calls
        },
        Ok(()),
    ),
    (
        "put with ignore_value of a missing key",
        |_| vec![Call::Put(PbPutRequest { ignore_value: true, ..put("a", "") })],
        KEY_NOT_FOUND,
    ),
    (
        "put with ignore_value and a value",
        |_| with_keys(Call::Put(PbPutRequest { ignore_value: true, ..put("a", "v") })),
        Err("etcdserver: value is provided"),
    ),
    (
        "put with ignore_lease",
        |_| with_keys(Call::Put(PbPutRequest { ignore_lease: true, ..put("a", "v") })),
        Ok(()),
    ),
    (
        "put with ignore_lease of a missing key",
        |_| vec![Call::Put(PbPutRequest { ignore_lease: true, ..put("a", "v") })],
        KEY_NOT_FOUND,
    ),
    (
        "put with ignore_lease and a lease",
        |_| with_keys(Call::Put(PbPutRequest { ignore_lease: true, lease: 7, ..put("a", "v") })),
        Err("etcdserver: lease is provided"),
    ),
    (
        "put with an unknown lease",
        |_| vec![Call::Put(PbPutRequest { lease: 7, ..put("a", "v") })],
        NO_LEASE,
    ),
    (
        "put with an unknown lease and ignore_value",
        |_| vec![Call::Put(PbPutRequest { lease: 7, ignore_value: true, ..put("a", "") })],
        NO_LEASE,
    ),
    ("put of 1.4 MiB", |_| vec![Call::Put(put("a", &"v".repeat(1_468_000)))], Ok(())),
    (
        "put of 1.6 MiB",
        |_| vec![Call::Put(put("a", &"v".repeat(1_678_000)))],
        Err("etcdserver: request is too large"),
    ),
    (
        "put of more than 2 MiB",
        |_| vec![Call::Put(put("a", &"v".repeat(2_100_000)))],
        Err("grpc: received message larger than max (2100008 vs. 2097152)"),
    ),
    // Deletions.
    ("deletion without a key", |_| vec![Call::Delete(delete("", ""))], EMPTY_KEY),
    ("deletion of a missing key", |_| with_keys(Call::Delete(delete("x", ""))), Ok(())),
    ("deletion of one key", |_| with_keys(Call::Delete(delete("b", ""))), Ok(())),
    (
        "deletion with prev_kv",
        |_| with_keys(Call::Delete(PbDeleteRequest { prev_kv: true, ..delete("a", "c") })),
        Ok(()),
    ),
    (
        "deletion from a key",
        |_| with_keys(Call::Delete(PbDeleteRequest { prev_kv: true, ..delete("b", "\0") })),
        Ok(()),
    ),
    ("deletion with end before its start", |_| with_keys(Call::Delete(delete("c", "a"))), Ok(())),
    (
        "put after a deletion",
        |_| {
            let mut calls = with_keys(Call::Delete(delete("a", "")));
            calls.extend([Call::Put(put("a", "again")), Call::Range(range("a", ""))]);
            calls
        },
        Ok(()),
    ),
    // Compaction.
    ("compaction", |revision| compacted(revision, Call::Range(range("a", "c"))), Ok(())),
    (
        "range at the compacted revision",
        |revision| compacted(revision, Call::Range(at(revision + 3))),
        Ok(()),
    ),
    (
        "range below the compacted revision",
        |revision| compacted(revision, Call::Range(at(revision + 2))),
        COMPACTED,
    ),
    (
        "transaction with a range below the compacted revision",
        |revision| compacted(revision, transaction([Op::RequestRange(at(revision + 2))])),
        COMPACTED,
    ),
    (
        "transaction with a put and a range below the compacted revision",
        |revision| {
            let ops = [Op::RequestPut(put("a", "")), Op::RequestRange(at(revision + 2))];
            compacted(revision, transaction(ops))
        },
        COMPACTED,
    ),
    (
        "transaction with a range at a negative revision",
        |revision| compacted(revision, transaction([Op::RequestRange(at(-1))])),
        COMPACTED,
    ),
    ("compaction at compacted revision", |rev| compacted(rev, compact(rev + 3)), COMPACTED),
    ("compaction below compacted revision", |rev| compacted(rev, compact(rev + 2)), COMPACTED),
    ("compaction at a negative revision", |_| vec![compact(-1)], COMPACTED),
    ("compaction at the current revision", |rev| compacted(rev, compact(rev + 5)), Ok(())),
    ("compaction at a future revision", |rev| compacted(rev, compact(rev + 6)), FUTURE),
    // Other services.
    ("members", |_| vec![Call::Members], Ok(())),
    ("status", |_| with_keys(Call::Status), Ok(())),
    ("hash", |revision| compacted(revision, Call::HashKv(0)), Ok(())),
    ("hash at an earlier revision", |rev| compacted(rev, Call::HashKv(rev + 4)), Ok(())),
    ("hash at a future revision", |revision| with_keys(Call::HashKv(revision + 8)), FUTURE),
    ("hash at a compacted revision", |rev| compacted(rev, Call::HashKv(rev + 2)), COMPACTED),
    ("health of the server", |_| vec![Call::Health(String::new())], Ok(())),
    ("health of unknown service", |_| vec![Call::Health("missing".into())], Err("unknown service")),
    (
        "unknown method",
        |_| vec![Call::Unknown("/etcdserverpb.KV/Missing")],
        Err("unknown method Missing for service etcdserverpb.KV"),
    ),
    (
        "unknown service",
        |_| vec![Call::Unknown("/missing.Service/Method")],
        Err("unknown service missing.Service"),
    ),
];

fn sorted(target: i32, order: i32, limit: i64) -> Vec<Call> {
    let sorted =
        PbRangeRequest { sort_target: target, sort_order: order, limit, ..range("a", "z") };
    with_keys(Call::Range(sorted))
}

/// All sort orders, with and without a limit.
fn all_sorts(_: i64) -> Vec<Call> {
    let mut calls = with_keys(Call::Range(range("a", "z")));
    for target in 0..5 {
        for order in 0..3 {
            for limit in [0, 1, 2, 4] {
                calls.extend(sorted(target, order, limit).pop());
            }
        }
    }
    calls
}

/// Five revisions of a key, compacted at the third.
fn compacted(revision: i64, last: Call) -> Vec<Call> {
    let mut calls = puts(&[("a", "1"), ("a", "2"), ("a", "3"), ("b", "4"), ("a", "5")]);
    calls.extend([compact(revision + 3), last]);
    calls
}
