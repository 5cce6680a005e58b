//! The keys on which the answer to a call depends.

use super::calls::{Call, range};
use etcd_client::proto::{
    PbDeleteRequest, PbPutRequest, PbRangeRequest, PbTxnOpRequest, PbTxnRequest,
};

/// A range of keys on which an answer depends.
pub(super) struct Access {
    key: Vec<u8>,
    range_end: Vec<u8>,
    /// Whether the answer shows only which keys exist. For such a write, etcd needs no permission to read.
    pub(super) shows_only_existence: bool,
}

impl Access {
    fn new(key: &[u8], range_end: &[u8], shows_only_existence: bool) -> Self {
        Self { key: key.to_vec(), range_end: range_end.to_vec(), shows_only_existence }
    }

    /// Whether the end of the range is not after its start.
    pub(super) fn is_empty(&self) -> bool {
        !matches!(&self.range_end[..], b"" | b"\0") && self.range_end <= self.key
    }

    /// A plain read of these keys.
    pub(super) fn as_read(&self) -> Call {
        let (key, range_end) = (self.key.clone(), self.range_end.clone());
        Call::Range(PbRangeRequest { key, range_end, count_only: true, ..range("", "") })
    }
}

/// All ranges, also those in the branches that are not executed.
pub(super) fn accesses(call: &Call) -> Vec<Access> {
    let mut all = Vec::new();
    match call {
        Call::Range(range) => all.push(Access::new(&range.key, &range.range_end, false)),
        Call::Put(put) => add_put(put, &mut all),
        Call::Delete(delete) => add_delete(delete, &mut all),
        Call::Txn(txn) => add_txn(txn, &mut all),
        _ => {}
    }
    all
}

fn add_put(put: &PbPutRequest, all: &mut Vec<Access>) {
    if put.prev_kv || put.ignore_value || put.ignore_lease {
        all.push(Access::new(&put.key, &[], !put.prev_kv));
    }
}

fn add_delete(delete: &PbDeleteRequest, all: &mut Vec<Access>) {
    all.push(Access::new(&delete.key, &delete.range_end, !delete.prev_kv));
}

fn add_txn(txn: &PbTxnRequest, all: &mut Vec<Access>) {
    let compares = txn.compare.iter();
    all.extend(compares.map(|compare| Access::new(&compare.key, &compare.range_end, false)));
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(PbTxnOpRequest::RequestRange(range)) => {
                all.push(Access::new(&range.key, &range.range_end, false));
            }
            Some(PbTxnOpRequest::RequestPut(put)) => add_put(put, all),
            Some(PbTxnOpRequest::RequestDeleteRange(delete)) => add_delete(delete, all),
            Some(PbTxnOpRequest::RequestTxn(nested)) => add_txn(nested, all),
            None => {}
        }
    }
}
