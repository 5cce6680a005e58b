//! Counts of operations for metrics, by the rules of etcd (`storage/mvcc/metrics_txn.go`).

use crate::command::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use crate::reply::{ResponseOp, TxnResponse};

/// How many operations were executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Operations {
    /// Reads, including comparisons and reads of the previous value of a key.
    pub ranges: u64,
    /// Puts.
    pub puts: u64,
    /// The size of their keys and values.
    pub put_bytes: u64,
    /// Deletions of a range, and keys that were deleted with their lease.
    pub deletes: u64,
    /// Groups of more than one operation.
    pub txns: u64,
}

impl Operations {
    /// Counts a transaction. The comparisons of one that may write are a separate group.
    pub fn add_txn(&mut self, txn: &TxnRequest, response: &TxnResponse) {
        let before = self.total();
        let compares = self.add_branch(txn, response);
        let executed = self.total() - before;
        self.ranges += compares;
        self.txns += if txn.is_read_only() {
            u64::from(compares + executed > 1)
        } else {
            u64::from(compares > 1) + u64::from(executed > 1)
        };
    }

    /// Counts the operations of `add` as one group.
    pub(crate) fn add_group(&mut self, add: impl FnOnce(&mut Self)) {
        let before = self.total();
        add(self);
        self.txns += u64::from(self.total() - before > 1);
    }

    pub(crate) fn add_put(&mut self, put: &PutRequest) {
        self.ranges += u64::from(put.prev_kv || put.ignore_value || put.ignore_lease);
        self.puts += 1;
        self.put_bytes += (put.key.len() + put.value.len()) as u64;
    }

    pub(crate) fn add_delete(&mut self, delete: &DeleteRangeRequest) {
        self.ranges += u64::from(delete.prev_kv);
        self.deletes += 1;
    }

    /// Counts the branch that was executed. Returns the number of comparisons.
    fn add_branch(&mut self, txn: &TxnRequest, response: &TxnResponse) -> u64 {
        let mut compares = txn.compare.len() as u64;
        let branch = if response.succeeded { &txn.success } else { &txn.failure };
        for (op, response) in branch.iter().zip(&response.responses) {
            match (op, response) {
                (RequestOp::Range(_), _) => self.ranges += 1,
                (RequestOp::Put(put), _) => self.add_put(put),
                (RequestOp::DeleteRange(delete), _) => self.add_delete(delete),
                (RequestOp::Txn(nested), ResponseOp::Txn(response)) => {
                    compares += self.add_branch(nested, response);
                }
                (RequestOp::Txn(_), _) => {}
            }
        }
        compares
    }

    fn total(&self) -> u64 {
        self.ranges + self.puts + self.deletes
    }
}
