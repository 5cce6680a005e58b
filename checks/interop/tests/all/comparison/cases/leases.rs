//! Leases. Each case uses another ID, because leases remain after a case.

use super::{Case, NO_LEASE, transaction};
use crate::comparison::calls::{Call, delete, put, range};
use etcd_client::proto::{PbPutRequest, PbTxnOpRequest as Op};

/// Longer than a run of all cases.
const TTL: i64 = 3_600;

pub(super) const CASES: &[Case] = &[
    ("grant", |_| vec![Call::Grant(101, TTL)], Ok(())),
    ("grant with a TTL below the minimum", |_| vec![Call::Grant(102, -7)], Ok(())),
    ("grant with the longest TTL", |_| vec![Call::Grant(103, 9_000_000_000)], Ok(())),
    (
        "grant with a TTL above the maximum",
        |_| vec![Call::Grant(104, 9_000_000_001)],
        Err("etcdserver: too large lease TTL"),
    ),
    ("grant with a negative ID", |_| vec![Call::Grant(-105, TTL), Call::Leases], Ok(())),
    (
        "grant with an ID in use",
        |_| vec![Call::Grant(106, TTL), Call::Grant(106, TTL)],
        Err("etcdserver: lease already exists"),
    ),
    ("revocation of an unknown lease", |_| vec![Call::Revoke(107)], NO_LEASE),
    ("revocation of lease 0", |_| vec![Call::Revoke(0)], NO_LEASE),
    ("revocation without keys", |_| with_lease(108, vec![Call::Revoke(108)]), Ok(())),
    (
        "revocation deletes the keys",
        |_| {
            let keys = ["b", "c", "a"].map(|key| Call::Put(leased(key, 109)));
            let mut calls = Vec::from(keys);
            calls.extend([
                Call::Put(put("d", "")),
                Call::Revoke(109),
                Call::Range(range("a", "z")),
            ]);
            with_lease(109, calls)
        },
        Ok(()),
    ),
    (
        "a grant after a revocation",
        |_| with_lease(110, vec![Call::Revoke(110), Call::Grant(110, TTL), Call::TimeToLive(110)]),
        Ok(()),
    ),
    ("remaining time of an unknown lease", |_| vec![Call::TimeToLive(111)], Ok(())),
    (
        "keys of a lease",
        |_| {
            let calls = vec![
                Call::Put(leased("b", 112)),
                Call::Put(leased("a", 112)),
                Call::Put(leased("deleted", 112)),
                Call::Delete(delete("deleted", "")),
                Call::Put(leased("detached", 112)),
                Call::Put(put("detached", "")),
                Call::Put(PbPutRequest { ignore_lease: true, ..put("a", "new") }),
                Call::Range(range("a", "z")),
                Call::TimeToLive(112),
            ];
            with_lease(112, calls)
        },
        Ok(()),
    ),
    (
        "a key moves to another lease",
        |_| {
            let calls = vec![
                Call::Grant(114, TTL),
                Call::Put(leased("a", 113)),
                Call::Put(leased("a", 114)),
                Call::Revoke(113),
                Call::Range(range("a", "")),
                Call::Revoke(114),
                Call::Range(range("a", "")),
            ];
            with_lease(113, calls)
        },
        Ok(()),
    ),
    (
        "a transaction attaches keys",
        |_| {
            let ops = [Op::RequestPut(leased("a", 115)), Op::RequestPut(leased("b", 115))];
            with_lease(115, vec![transaction(ops), Call::TimeToLive(115), Call::Revoke(115)])
        },
        Ok(()),
    ),
];

fn with_lease(id: i64, mut calls: Vec<Call>) -> Vec<Call> {
    calls.insert(0, Call::Grant(id, TTL));
    calls
}

fn leased(key: &str, lease: i64) -> PbPutRequest {
    PbPutRequest { lease, ..put(key, "v") }
}
