//! Finds out whether the ranges of a transaction would return too much, before that transaction writes.

use super::txn::{branch, next};
use crate::command::{RangeRequest, RequestOp, TxnRequest};
use crate::key_value::RangeEnd;
use crate::range::measure_after_changes;
use crate::response_space::ListSize;
use crate::store::value::Value;
use crate::store::{At, StoreState};

impl StoreState {
    /// Whether a transaction that writes must be refused, if it takes the branches in `path`. The result is exact, except
    /// that a range counts each earlier put of its keys, even if a limit or a filter would exclude it.
    pub(super) fn would_return_too_much(&self, txn: &TxnRequest, path: &[bool]) -> bool {
        let mut has_range = false;
        let mut has_write = false;
        visit(txn, &mut path.iter(), &mut |op| match op {
            RequestOp::Range(_) => has_range = true,
            _ => has_write = true,
        });
        if !has_range || !has_write {
            return false;
        }

        let mut writes = Vec::new();
        let mut size = ListSize::default();
        visit(txn, &mut path.iter(), &mut |op| match op {
            RequestOp::Range(_) if size.exceeds_limit() => {}
            RequestOp::Range(range) => size += self.size_after(&writes, range),
            write => writes.push(write),
        });
        size.exceeds_limit()
    }

    /// An upper bound for the result of `range` after `writes`.
    fn size_after(&self, writes: &[&RequestOp], range: &RangeRequest) -> ListSize {
        if range.revision > 0 {
            return measure_after_changes(self, At::Revision(range.revision), range, 0, |_| false);
        }

        let end = RangeEnd::from_range_end(&range.range_end);
        let mut size = ListSize::default();
        let mut changed = Vec::new();
        let mut changed_keys = 0;
        for write in writes {
            match write {
                RequestOp::Put(put) if !range.count_only && end.contains(&range.key, &put.key) => {
                    let kept = self.get(&put.key, At::Latest).filter(|_| put.ignore_value);
                    let value_bytes =
                        kept.and_then(|it| it.value).map_or(put.value.len(), Value::len);
                    size += ListSize::of_one(
                        put.key.len() + if range.keys_only { 0 } else { value_bytes },
                    );
                    changed.push((&put.key, RangeEnd::Point));
                    changed_keys += 1;
                }
                RequestOp::DeleteRange(delete) => {
                    let deleted_end = RangeEnd::from_range_end(&delete.range_end);
                    changed.push((&delete.key, deleted_end));
                    changed_keys +=
                        self.index.count(&self.versioned, &delete.key, deleted_end, At::Latest);
                }
                _ => {}
            }
        }

        let is_changed = |key: &[u8]| changed.iter().any(|(from, end)| end.contains(from, key));
        size += measure_after_changes(self, At::Latest, range, changed_keys, is_changed);
        size
    }
}

/// Calls `visitor` with the ranges, puts and deletions in the order of their execution.
fn visit<'t, 'p>(
    txn: &'t TxnRequest,
    path: &mut impl Iterator<Item = &'p bool>,
    visitor: &mut impl FnMut(&'t RequestOp),
) {
    for op in branch(txn, next(path)) {
        match op {
            RequestOp::Txn(nested) => visit(nested, path, visitor),
            op => visitor(op),
        }
    }
}
