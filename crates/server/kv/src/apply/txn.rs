//! Executes writes: puts, deletions and transactions.
//!
//! A transaction is decided before it writes. All conditions, including those of nested
//! transactions, are evaluated on the state before it. Then all possible errors are checked,
//! and only then it is executed as a whole. Its reads see its own earlier writes.

use crate::command::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use crate::key_value::RangeEnd;
use crate::reply::{
    ApplyError, DeleteRangeResponse, PutResponse, RangeResponse, ReadError, ResponseOp, TxnResponse,
};
use crate::response_space::ResponseSpace;
use crate::store::record::Record;
use crate::store::{At, Copier, Revision, StoreState, key_value};
use std::cmp::Ordering;
use std::ops::ControlFlow;

impl StoreState {
    /// Executes a put.
    pub(crate) fn apply_put(
        &mut self,
        put: &PutRequest,
        space: &mut ResponseSpace,
    ) -> Result<PutResponse, ApplyError> {
        // Like etcd, check the lease first here, but last in transactions.
        self.check_lease(put)?;
        self.check_ignored(put)?;
        let mut revision = self.begin();
        let response = self.run_put(&mut revision, put, space);
        self.operations.add_group(|group| group.add_put(put));
        self.commit(revision);
        Ok(response)
    }

    /// Executes a deletion.
    pub(crate) fn apply_delete_range(
        &mut self,
        delete: &DeleteRangeRequest,
        space: &mut ResponseSpace,
    ) -> DeleteRangeResponse {
        let mut revision = self.begin();
        let response = self.run_delete_range(&mut revision, delete, space);
        self.operations.add_group(|group| group.add_delete(delete));
        self.commit(revision);
        response
    }

    /// Executes a transaction.
    pub(crate) fn apply_txn(
        &mut self,
        txn: &TxnRequest,
        space: &mut ResponseSpace,
        measures_first: bool,
    ) -> Result<TxnResponse, ApplyError> {
        let mut path = Vec::new();
        self.decide(txn, &mut path);
        self.check_puts(txn, &mut path.iter())?;
        self.check_ranges(txn, &mut path.iter())?;
        if measures_first && self.would_return_too_much(txn, &path) {
            return Err(ApplyError::ResponseTooLarge);
        }

        let mut revision = self.begin();
        let mut response = self.run_txn(&mut revision, txn, &mut path.iter(), space);
        self.operations.add_txn(txn, &response);
        self.commit(revision);
        if space.is_exceeded() {
            return Err(ApplyError::ResponseTooLarge);
        }
        response.revision = self.revision;
        Ok(response)
    }

    /// Decides a read-only transaction, and checks that its reads can be executed.
    pub(crate) fn decide_reads<'t>(&self, txn: &'t TxnRequest) -> Result<Reads<'t>, ReadError> {
        let mut path = Vec::new();
        self.decide(txn, &mut path);
        self.check_ranges(txn, &mut path.iter())?;
        Ok(Reads { txn, path, revision: self.revision })
    }

    /// Determines which branch each transaction takes, in the order in which they are
    /// executed.
    fn decide(&self, txn: &TxnRequest, path: &mut Vec<bool>) {
        let succeeded = txn.compare.iter().all(|compare| self.holds(compare));
        path.push(succeeded);
        for op in branch(txn, succeeded) {
            if let RequestOp::Txn(nested) = op {
                self.decide(nested, path);
            }
        }
    }

    /// Whether a condition is true for all keys in its range.
    fn holds(&self, compare: &Compare) -> bool {
        let mut empty = true;
        let mut holds = true;
        let end = RangeEnd::from_range_end(&compare.range_end);
        self.index.visit_at(&self.versioned, &compare.key, end, At::Latest, |entries| {
            for entry in entries {
                if let Some(location) = self.versioned.visible(*entry, At::Latest) {
                    empty = false;
                    if !is_satisfied(compare, &self.versioned.arena.record(location)) {
                        holds = false;
                        return ControlFlow::Break(());
                    }
                }
            }
            ControlFlow::Continue(())
        });
        if empty {
            // For a missing key, all numbers are zero, and comparing its value is always
            // false.
            let nothing = Record::tombstone(0, 0, &[]);
            return !matches!(compare.target, CompareTarget::Value(_))
                && is_satisfied(compare, &nothing);
        }
        holds
    }

    fn check_puts<'p>(
        &self,
        txn: &TxnRequest,
        path: &mut impl Iterator<Item = &'p bool>,
    ) -> Result<(), ApplyError> {
        for op in branch(txn, next(path)) {
            match op {
                RequestOp::Put(put) => {
                    self.check_ignored(put)?;
                    self.check_lease(put)?;
                }
                RequestOp::Txn(nested) => self.check_puts(nested, path)?,
                RequestOp::Range(_) | RequestOp::DeleteRange(_) => {}
            }
        }
        Ok(())
    }

    /// Like in etcd, a negative revision is compared with the compacted one in a transaction,
    /// but not in a separate range request.
    fn check_ranges<'p>(
        &self,
        txn: &TxnRequest,
        path: &mut impl Iterator<Item = &'p bool>,
    ) -> Result<(), ReadError> {
        for op in branch(txn, next(path)) {
            match op {
                RequestOp::Range(range) if range.revision == 0 => {}
                RequestOp::Range(range) if range.revision > self.revision => {
                    return Err(ReadError::FutureRev);
                }
                RequestOp::Range(range) if range.revision < self.compact_revision => {
                    return Err(ReadError::Compacted);
                }
                RequestOp::Txn(nested) => self.check_ranges(nested, path)?,
                RequestOp::Range(_) | RequestOp::Put(_) | RequestOp::DeleteRange(_) => {}
            }
        }
        Ok(())
    }

    /// A put that keeps the value or the lease needs an existing key.
    fn check_ignored(&self, put: &PutRequest) -> Result<(), ApplyError> {
        if (put.ignore_value || put.ignore_lease) && self.get(&put.key, At::Latest).is_none() {
            return Err(ApplyError::KeyNotFound);
        }
        Ok(())
    }

    /// A put can attach its key only to an existing lease.
    fn check_lease(&self, put: &PutRequest) -> Result<(), ApplyError> {
        if put.lease == 0 || self.leases.contains(put.lease) {
            Ok(())
        } else {
            Err(ApplyError::LeaseNotFound)
        }
    }

    fn run_txn<'p>(
        &mut self,
        revision: &mut Revision,
        txn: &TxnRequest,
        path: &mut impl Iterator<Item = &'p bool>,
        space: &mut ResponseSpace,
    ) -> TxnResponse {
        let succeeded = next(path);
        let ops = branch(txn, succeeded);
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            responses.push(match op {
                RequestOp::Range(range) => {
                    let now = self.revision + i64::from(revision.subs > 0);
                    ResponseOp::Range(self.range(range, now, space))
                }
                RequestOp::Put(put) => ResponseOp::Put(self.run_put(revision, put, space)),
                RequestOp::DeleteRange(delete) => {
                    ResponseOp::DeleteRange(self.run_delete_range(revision, delete, space))
                }
                RequestOp::Txn(nested) => {
                    ResponseOp::Txn(self.run_txn(revision, nested, path, space))
                }
            });
        }
        // The caller sets the revision of the outermost transaction. Nested ones keep 0, as in etcd.
        TxnResponse { revision: 0, succeeded, responses }
    }

    fn run_put(
        &mut self,
        revision: &mut Revision,
        put: &PutRequest,
        space: &mut ResponseSpace,
    ) -> PutResponse {
        let mut prev_kv = None;
        let mut lease = put.lease;
        let mut kept = None;
        if (put.prev_kv || put.ignore_value || put.ignore_lease)
            && let Some(previous) = self.get(&put.key, At::Latest)
        {
            if put.ignore_lease {
                lease = previous.lease;
            }
            if put.ignore_value {
                kept = previous.value.map(|value| value.load().into_owned());
            }
            prev_kv = (put.prev_kv && space.add_previous(&previous)).then(|| key_value(&previous));
        }
        self.put(revision, &put.key, kept.as_deref().unwrap_or(&put.value), lease);
        PutResponse { revision: revision.main, prev_kv }
    }

    fn run_delete_range(
        &mut self,
        revision: &mut Revision,
        delete: &DeleteRangeRequest,
        space: &mut ResponseSpace,
    ) -> DeleteRangeResponse {
        let mut copier = Copier::default();
        let end = RangeEnd::from_range_end(&delete.range_end);
        let deleted = self.delete_range(revision, &delete.key, end, |record| {
            if delete.prev_kv && space.add_previous(record) {
                copier.push(record, true);
            }
        });
        let prev_kvs = copier.take().collect();
        let revision = self.revision + i64::from(revision.subs > 0);
        DeleteRangeResponse { revision, deleted, prev_kvs }
    }
}

/// A read-only transaction whose conditions were evaluated.
pub(crate) struct Reads<'t> {
    txn: &'t TxnRequest,
    path: Vec<bool>,
    revision: i64,
}

impl Reads<'_> {
    /// Executes it. `read` must read the state in which it was decided.
    pub(crate) fn run(
        self,
        mut read: impl FnMut(&RangeRequest, &mut ResponseSpace) -> RangeResponse,
    ) -> Result<TxnResponse, ReadError> {
        let mut space = ResponseSpace::new(true);
        let mut read = |range: &RangeRequest| read(range, &mut space);
        let response = run_reads(self.txn, &mut self.path.iter(), &mut read);
        if space.is_exceeded() {
            return Err(ReadError::ResponseTooLarge);
        }
        Ok(TxnResponse { revision: self.revision, ..response })
    }
}

fn run_reads<'p>(
    txn: &TxnRequest,
    path: &mut impl Iterator<Item = &'p bool>,
    read: &mut impl FnMut(&RangeRequest) -> RangeResponse,
) -> TxnResponse {
    let succeeded = next(path);
    let responses = branch(txn, succeeded).iter().map(|op| match op {
        RequestOp::Range(range) => ResponseOp::Range(read(range)),
        RequestOp::Txn(nested) => ResponseOp::Txn(run_reads(nested, path, read)),
        RequestOp::Put(_) | RequestOp::DeleteRange(_) => {
            unreachable!("the transaction is read-only")
        }
    });
    TxnResponse { revision: 0, succeeded, responses: responses.collect() }
}

pub(super) fn branch(txn: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

pub(super) fn next<'p>(path: &mut impl Iterator<Item = &'p bool>) -> bool {
    *path.next().expect("the path has one element for each transaction")
}

fn is_satisfied(compare: &Compare, stored: &Record<'_>) -> bool {
    let ordering = match &compare.target {
        CompareTarget::Version(given) => stored.version.cmp(given),
        CompareTarget::CreateRevision(given) => stored.create_revision.cmp(given),
        CompareTarget::ModRevision(given) => stored.main.cmp(given),
        CompareTarget::Value(given) => stored.value.unwrap_or_default().load()[..].cmp(given),
        CompareTarget::Lease(given) => stored.lease.cmp(given),
    };
    match compare.result {
        CompareResult::Equal => ordering == Ordering::Equal,
        CompareResult::Greater => ordering == Ordering::Greater,
        CompareResult::Less => ordering == Ordering::Less,
        CompareResult::NotEqual => ordering != Ordering::Equal,
    }
}
