//! Checks that do not need the state. The server runs them before it proposes a command, so
//! that invalid requests never enter the log. They run in etcd's order, because a request may
//! be invalid in several ways.

use crate::command::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use std::collections::{BTreeMap, BTreeSet};

/// etcd's default for `--max-txn-ops`.
pub const TXN_OPS_MAX_DEFAULT: usize = 128;

/// Why a request is invalid. Displays etcd's text (after `etcdserver: `).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum CheckError {
    /// The key is empty.
    #[error("key is not provided")]
    KeyNotProvided,
    /// A value together with `ignore_value`.
    #[error("value is provided")]
    ValueProvided,
    /// A lease together with `ignore_lease`.
    #[error("lease is provided")]
    LeaseProvided,
    /// Too many operations.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// A transaction would write a key twice, or write and delete it.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// An unknown sort order or target. The checks here never return it, because their types
    /// exclude such values. It is for the code that converts the numbers.
    #[error("invalid sort option")]
    InvalidSortOption,
}

/// Checks a range.
pub fn check_range(range: &RangeRequest) -> Result<(), CheckError> {
    check_key(&range.key)
}

/// Checks a put.
pub fn check_put(put: &PutRequest) -> Result<(), CheckError> {
    check_key(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(CheckError::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(CheckError::LeaseProvided);
    }
    Ok(())
}

/// Checks a deletion.
pub fn check_delete_range(delete: &DeleteRangeRequest) -> Result<(), CheckError> {
    check_key(&delete.key)
}

/// Checks a transaction with all its operations. `ops_max` is `--max-txn-ops`, by default
/// [`TXN_OPS_MAX_DEFAULT`].
pub fn check_txn(txn: &TxnRequest, ops_max: usize) -> Result<(), CheckError> {
    check_ops(txn, ops_max, 1)?;
    check_duplicates(&txn.success)?;
    check_duplicates(&txn.failure)?;
    Ok(())
}

fn check_key(key: &[u8]) -> Result<(), CheckError> {
    if key.is_empty() { Err(CheckError::KeyNotProvided) } else { Ok(()) }
}

/// Each level can use the operations that the levels above have left. A level uses as many as
/// its longest list has.
fn check_ops(txn: &TxnRequest, ops_max: usize, depth: usize) -> Result<(), CheckError> {
    let ops = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if ops > ops_max || depth > crate::command::TXN_DEPTH_MAX {
        return Err(CheckError::TooManyOps);
    }
    for compare in &txn.compare {
        check_key(&compare.key)?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            RequestOp::Range(range) => check_range(range)?,
            RequestOp::Put(put) => check_put(put)?,
            RequestOp::DeleteRange(delete) => check_delete_range(delete)?,
            RequestOp::Txn(nested) => check_ops(nested, ops_max - ops, depth + 1)?,
        }
    }
    Ok(())
}

/// The keys that a list of operations may write and delete, at any depth.
#[derive(Default)]
struct WrittenKeys<'a> {
    puts: BTreeSet<&'a [u8]>,
    /// Deleted single keys.
    deletes: BTreeSet<&'a [u8]>,
    /// Deleted ranges: first key and end. They neither overlap nor touch.
    ranges: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> WrittenKeys<'a> {
    fn delete_range(&mut self, mut from: &'a [u8], mut end: &'a [u8]) {
        if from >= end {
            return;
        }
        // Merge overlapping and adjacent ranges.
        while let Some((&first, &last)) = self.ranges.range(..=end).next_back()
            && last >= from
        {
            self.ranges.remove(first);
            (from, end) = (from.min(first), end.max(last));
        }
        self.ranges.insert(from, end);
    }

    fn delete_all_of(&mut self, other: Self) {
        self.deletes.extend(other.deletes);
        other.ranges.into_iter().for_each(|(from, end)| self.delete_range(from, end));
    }

    /// Whether an operation here deletes `key`.
    ///
    /// Like etcd, this does not treat the end `\0` as "no end", so a deletion of all keys from
    /// one on conflicts with no put.
    fn deletes(&self, key: &[u8]) -> bool {
        let before = self.ranges.range(..=key).next_back();
        self.deletes.contains(key) || before.is_some_and(|(_, end)| key < *end)
    }
}

/// etcd's `checkIntervals`: no key may be written twice by operations that can be executed
/// together.
///
/// Like in etcd, the puts of a nested transaction are compared with the deletions of this
/// level and of earlier nested transactions, but not with those of later ones.
fn check_duplicates(ops: &[RequestOp]) -> Result<WrittenKeys<'_>, CheckError> {
    let mut all = WrittenKeys::default();
    for op in ops {
        if let RequestOp::DeleteRange(delete) = op {
            if delete.range_end.is_empty() {
                all.deletes.insert(&delete.key);
            } else {
                all.delete_range(&delete.key, &delete.range_end);
            }
        }
    }
    for op in ops {
        let RequestOp::Txn(nested) = op else { continue };
        let then = check_duplicates(&nested.success)?;
        let otherwise = check_duplicates(&nested.failure)?;
        for key in &then.puts {
            if all.deletes(key) || !all.puts.insert(key) {
                return Err(CheckError::DuplicateKey);
            }
        }
        for key in &otherwise.puts {
            // Only one of the two branches is executed.
            let doubled = !all.puts.insert(key) && !then.puts.contains(key);
            if doubled || all.deletes(key) {
                return Err(CheckError::DuplicateKey);
            }
        }
        all.delete_all_of(then);
        all.delete_all_of(otherwise);
    }
    for op in ops {
        if let RequestOp::Put(put) = op
            && (all.deletes(&put.key) || !all.puts.insert(&put.key))
        {
            return Err(CheckError::DuplicateKey);
        }
    }
    Ok(all)
}
