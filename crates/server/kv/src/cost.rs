//! Estimates whether commands take long, before they are executed. The estimate only selects the
//! thread that executes them, so it may differ between members.

use crate::command::{
    Command, CompareResult, CompareTarget, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use crate::key_value::RangeEnd;
use crate::lease::LeaseCommand;
use crate::range::Scan;
use crate::store::index::Entry;
use crate::store::value::Value;
use crate::store::{At, StoreState};
use bytes::Bytes;
use std::ops::ControlFlow;

/// Short work reads or writes this many keys at most. Each takes about a microsecond.
const KEYS_MAX: usize = 1024;
/// Copying this many bytes takes as long as finding a key.
pub(crate) const BYTES_PER_KEY: usize = 2 << 10;
/// To count the keys of a range at the latest revision takes as long as finding this many.
const COUNT_KEYS: usize = 8;
/// To decode more than this can take long by itself.
const ENCODED_BYTES_MAX: usize = 512 << 10;

/// Whether a batch is small enough to be decoded for an estimate.
pub(crate) fn is_small(commands: &[Bytes]) -> bool {
    commands.len() <= KEYS_MAX
        && commands.iter().map(Bytes::len).sum::<usize>() <= ENCODED_BYTES_MAX
}

/// Whether these ranges together read at most `keys_max` keys, where large values count as several.
pub(crate) fn reads_at_most<'r>(
    state: &StoreState,
    ranges: impl IntoIterator<Item = &'r RangeRequest>,
    keys_max: usize,
) -> bool {
    let mut budget = Budget { left: keys_max, ..Budget::new(state) };
    ranges.into_iter().all(|range| {
        let at = state.readable(range.revision).unwrap_or(At::Latest);
        let spend = |entry| {
            let location = state.versioned.visible(entry, at).filter(|_| !range.keys_only);
            let bytes = location.map_or(0, |it| state.versioned.arena.record(it).payload_bytes());
            budget.spend(1 + bytes / BYTES_PER_KEY)
        };
        Scan::new(range).preview(state, at, spend).and_then(|()| budget.spend(COUNT_KEYS)).is_some()
    })
}

/// The number of keys that short work may still use. The methods return `None` when it is exceeded.
pub(crate) struct Budget<'a> {
    state: &'a StoreState,
    left: usize,
    /// The cost of all puts so far, and of the largest one. The state does not contain their keys
    /// yet, but later commands may find them.
    all_puts: usize,
    largest_put: usize,
}

impl<'a> Budget<'a> {
    pub(crate) fn new(state: &'a StoreState) -> Self {
        Self { state, left: KEYS_MAX, all_puts: 0, largest_put: 0 }
    }

    /// For a transaction, `compared` is the entry of the key of its first condition.
    pub(crate) fn command(&mut self, command: &Command, compared: Option<Entry>) -> Option<()> {
        match command {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => {
                self.keys(&delete.key, &delete.range_end, delete.prev_kv.then_some(At::Latest))
            }
            Command::Txn(txn) if self.swaps(txn, compared) => {
                // It fails only after an earlier write of this batch, whose value is in memory.
                self.spend(1 + self.largest_put)?;
                self.operations(&txn.success)
            }
            Command::Txn(txn) => self.txn(txn),
            Command::Lease(LeaseCommand::Revoke { id }) => {
                self.spend(self.all_puts)?;
                self.lease(*id)
            }
            Command::Lease(LeaseCommand::Expire(expire)) => {
                self.spend(self.all_puts)?;
                expire.leases.iter().try_for_each(|grant| self.lease(grant.id))
            }
            Command::Lease(LeaseCommand::Checkpoint(checkpoint)) => {
                self.spend(1 + checkpoint.records.len())
            }
            Command::Lease(LeaseCommand::Grant { .. } | LeaseCommand::TakeOver { .. })
            | Command::Compact(_)
            | Command::Publish(_)
            | Command::Renew(_)
            | Command::Alarm { .. }
            | Command::Declare { .. } => self.spend(1),
            // They are rare, and can copy all users or remove all keys.
            Command::Auth(_) | Command::Standby(_) => None,
        }
    }

    /// Counts both branches.
    pub(crate) fn txn(&mut self, txn: &TxnRequest) -> Option<()> {
        for compare in &txn.compare {
            let values = matches!(compare.target, CompareTarget::Value(_)).then_some(At::Latest);
            self.keys(&compare.key, &compare.range_end, values)?;
        }
        self.operations(&txn.success)?;
        self.operations(&txn.failure)
    }

    fn operations(&mut self, operations: &[RequestOp]) -> Option<()> {
        operations.iter().try_for_each(|op| match op {
            RequestOp::Put(put) => self.put(put),
            RequestOp::DeleteRange(delete) => {
                self.keys(&delete.key, &delete.range_end, delete.prev_kv.then_some(At::Latest))
            }
            RequestOp::Range(range) => self.range(range),
            RequestOp::Txn(nested) => self.spend(1).and_then(|()| self.txn(nested)),
        })
    }

    /// Whether this is a compare-and-swap that succeeds now, and otherwise gets its key: each update of
    /// Kubernetes. To count that get would read the old value, which may be evicted.
    fn swaps(&self, txn: &TxnRequest, compared: Option<Entry>) -> bool {
        let ([compare], [RequestOp::Range(get)]) = (&txn.compare[..], &txn.failure[..]) else {
            return false;
        };
        let live = compared.filter(|entry| !entry.is_deleted());
        let revision = live.map_or(0, |entry| self.state.versioned.revision(entry));
        compare.target == CompareTarget::ModRevision(revision)
            && compare.result == CompareResult::Equal
            && (get.key == compare.key && get.revision == 0)
            && (get.range_end.is_empty() && compare.range_end.is_empty())
    }

    fn range(&mut self, range: &RangeRequest) -> Option<()> {
        let state = self.state;
        let at = state.readable(range.revision).unwrap_or(At::Latest);
        if range.range_end.is_empty() || range.limit <= 0 && !range.count_only || at != At::Latest {
            return self.keys(&range.key, &range.range_end, (!range.count_only).then_some(at));
        }
        self.spend(COUNT_KEYS + self.all_puts)?;
        Scan::new(range).preview(state, at, |entry| self.entry(entry, Some(at)))
    }

    fn put(&mut self, put: &PutRequest) -> Option<()> {
        if put.prev_kv || put.ignore_value {
            self.keys(&put.key, &[], Some(At::Latest))?;
        }
        let cost = 1 + (put.key.len() + put.value.len()) / BYTES_PER_KEY;
        self.all_puts += cost;
        self.largest_put = self.largest_put.max(cost);
        self.spend(cost)
    }

    fn lease(&mut self, id: i64) -> Option<()> {
        let state = self.state;
        self.spend(1)?;
        state.leases.keys(id).try_for_each(|key| self.spend(1 + key.len() / BYTES_PER_KEY))
    }

    /// Counts the keys of a range, and their `values` in this state if they are read.
    fn keys(&mut self, key: &[u8], range_end: &[u8], values: Option<At>) -> Option<()> {
        let end = RangeEnd::from_range_end(range_end);
        match (end, values) {
            (RangeEnd::Point, None) => return self.spend(1),
            (RangeEnd::Point, Some(_)) => self.spend(self.largest_put.max(1))?,
            _ => self.spend(1 + self.all_puts)?,
        }
        let (state, mut result) = (self.state, Some(()));
        state.index.visit(&state.versioned, key, end, |entries| {
            result = entries.iter().try_for_each(|entry| self.entry(*entry, values));
            result.map_or(ControlFlow::Break(()), ControlFlow::Continue)
        });
        result
    }

    fn entry(&mut self, entry: Entry, values: Option<At>) -> Option<()> {
        let state = self.state;
        let location = values.and_then(|at| state.versioned.visible(entry, at));
        let value = location.and_then(|location| state.versioned.arena.record(location).value);
        let bytes = state.versioned.key(entry).len() + value.map_or(0, Value::len);
        self.spend(1 + bytes / BYTES_PER_KEY)?;
        value.unwrap_or_default().load_if_cached().map(drop)
    }

    fn spend(&mut self, keys: usize) -> Option<()> {
        self.left = self.left.checked_sub(keys)?;
        Some(())
    }
}
