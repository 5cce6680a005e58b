//! The known differences from etcd (`checks/interop/differences.toml`). A comparison accepts only these, and each
//! that names a test must occur there.

use super::calls::{Answer, Call};
use etcd_client::proto::{
    PbKeyValue, PbRangeRequest, PbTxnOpRequest, PbTxnOpResponse, PbTxnRequest, PbTxnResponse,
};
use std::collections::BTreeSet;
use std::sync::{Mutex, OnceLock};

const LIST: &str = include_str!("../../../differences.toml");

/// A major and a minor version of etcd.
pub(super) type Version = (u32, u32);

/// An entry of the list.
struct Difference {
    id: String,
    /// The test that must meet it.
    test: Option<String>,
    /// The versions of etcd that differ: from the first one to before the second one.
    since: Option<Version>,
    before: Option<Version>,
}

impl Difference {
    fn exists_in(&self, etcd: Version) -> bool {
        self.since.is_none_or(|since| etcd >= since) && self.before.is_none_or(|end| etcd < end)
    }
}

/// The differences that this run has met.
static MET: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

fn list() -> &'static [Difference] {
    static ENTRIES: OnceLock<Vec<Difference>> = OnceLock::new();
    ENTRIES.get_or_init(|| {
        let list: toml::Table = LIST.parse().expect("checks/interop/differences.toml is valid");
        let entries = list["difference"].as_array().expect("a list");
        let entry = |entry: &toml::Value| {
            let text = |name: &str| Some(entry.get(name)?.as_str()?.to_owned());
            let version = |name: &str| Some(parse_version(&text(name)?));
            Difference {
                id: text("id").expect("each entry has an ID"),
                test: text("test"),
                since: version("since"),
                before: version("before"),
            }
        };
        entries.iter().map(entry).collect()
    })
}

/// The first two numbers of a version.
pub(super) fn parse_version(text: &str) -> Version {
    let mut numbers = text.split('.').map(|number| number.parse().expect("a number"));
    (numbers.next().expect("a major version"), numbers.next().expect("a minor version"))
}

fn find(id: &str) -> &'static Difference {
    let entry = list().iter().find(|entry| entry.id == id);
    entry.unwrap_or_else(|| panic!("checks/interop/differences.toml has no entry `{id}`"))
}

/// Whether this version of etcd differs.
pub(super) fn exists(id: &str, etcd: Version) -> bool {
    find(id).exists_in(etcd)
}

/// Records that the servers differ as the entry says.
pub(super) fn meet(id: &str, etcd: Version) {
    let entry = find(id);
    assert!(entry.test.is_some(), "`{id}` occurs, so its entry must name a test");
    assert!(entry.exists_in(etcd), "`{id}` must not occur in etcd {}.{}", etcd.0, etcd.1);
    MET.lock().unwrap().insert(&entry.id);
}

/// Fails if a difference that names this test has not occurred.
pub(super) fn assert_all_met(test: &str, etcd: Version) {
    let met = MET.lock().unwrap();
    let is_due = |entry: &&Difference| entry.test.as_deref() == Some(test) && entry.exists_in(etcd);
    let due: Vec<&str> = list().iter().filter(is_due).map(|entry| entry.id.as_str()).collect();
    assert!(!due.is_empty() || list().iter().any(|entry| entry.test.as_deref() == Some(test)));
    let missing: Vec<&&str> = due.iter().filter(|id| !met.contains(**id)).collect();
    assert!(missing.is_empty(), "these differences did not occur: {missing:?}");
    println!("known differences that occurred: {due:?}");
}

/// Makes the answers to a call equal where they differ as expected.
pub(super) fn accept(call: &Call, ours: &mut Answer, theirs: &mut Answer, etcd: Version) {
    if are_errors_of_operations(call, [ours, theirs]) && ours != theirs {
        meet("order-of-errors", etcd);
        *theirs = ours.clone();
    }
    match (call, ours, theirs) {
        (_, Answer::HashKv(ours), Answer::HashKv(theirs)) if ours.hash != theirs.hash => {
            meet("hashes", etcd);
            theirs.hash = ours.hash;
        }
        (Call::Range(range), Answer::Range(ours), Answer::Range(theirs)) => {
            accept_missing_leases(range, &mut ours.kvs, &theirs.kvs, etcd);
        }
        (Call::Txn(txn), Answer::Txn(ours), Answer::Txn(theirs)) => {
            accept_in_txn(txn, ours, theirs, etcd);
        }
        _ => {}
    }
}

/// The errors that depend on the content of the store.
pub(super) const ERRORS_OF_OPERATIONS: [&str; 4] = [
    "etcdserver: key not found",
    "etcdserver: mvcc: required revision has been compacted",
    "etcdserver: mvcc: required revision is a future revision",
    "etcdserver: requested lease not found",
];

/// Whether both refuse a transaction because of its operations, of which several may be invalid.
fn are_errors_of_operations(call: &Call, answers: [&Answer; 2]) -> bool {
    let is_one = |answer: &Answer| {
        answer.refusal().is_some_and(|error| ERRORS_OF_OPERATIONS.contains(&error))
    };
    matches!(call, Call::Txn(_)) && answers.into_iter().all(is_one)
}

fn accept_in_txn(
    txn: &PbTxnRequest,
    ours: &mut PbTxnResponse,
    theirs: &PbTxnResponse,
    etcd: Version,
) {
    let ops = if ours.succeeded { &txn.success } else { &txn.failure };
    for ((op, our), their) in ops.iter().zip(&mut ours.responses).zip(&theirs.responses) {
        match (&op.request, &mut our.response, &their.response) {
            (
                Some(PbTxnOpRequest::RequestRange(range)),
                Some(PbTxnOpResponse::ResponseRange(our)),
                Some(PbTxnOpResponse::ResponseRange(their)),
            ) => accept_missing_leases(range, &mut our.kvs, &their.kvs, etcd),
            (
                Some(PbTxnOpRequest::RequestTxn(nested)),
                Some(PbTxnOpResponse::ResponseTxn(our)),
                Some(PbTxnOpResponse::ResponseTxn(their)),
            ) => accept_in_txn(nested, our, their, etcd),
            _ => {}
        }
    }
}

fn accept_missing_leases(
    range: &PbRangeRequest,
    ours: &mut [PbKeyValue],
    theirs: &[PbKeyValue],
    etcd: Version,
) {
    for (our, their) in ours.iter_mut().zip(theirs) {
        if range.keys_only && our.lease != 0 && their.lease == 0 {
            meet("lease-without-value", etcd);
            our.lease = 0;
        }
    }
}
