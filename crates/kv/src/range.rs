//! Range requests, with all of etcd's options.
//!
//! A scan consists of limited steps, between which the writer can get the lock. Within a
//! transaction it is a single step.

use crate::command::{RangeRequest, SortOrder, SortTarget};
use crate::key_value::{KeyValue, RangeEnd};
use crate::reply::{RangeResponse, ReadError};
use crate::store::record::Record;
use crate::store::{At, Copier, StoreState};
use std::ops::ControlFlow;

/// Approximate number of keys in a step.
const STEP_KEYS: usize = 512;
/// Approximate number of bytes copied in a step.
const STEP_BYTES: usize = 256 << 10;
/// At the latest revision, counting this many keys costs as much as reading one.
const COUNTED_PER_KEY: usize = 32;

/// How much the ranges of a transaction may still return. A small transaction can read a large value any
/// number of times, and every member builds the response.
#[derive(Debug)]
pub(crate) struct ResponseSpace {
    bytes: usize,
    pub(crate) is_exceeded: bool,
}

impl ResponseSpace {
    pub(crate) fn new(bytes: usize) -> Self {
        Self { bytes, is_exceeded: false }
    }

    /// Takes the space of these keys. Returns whether there is enough.
    fn take(&mut self, kvs: &[KeyValue]) -> bool {
        let bytes = kvs.iter().map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len());
        match self.bytes.checked_sub(bytes.sum()) {
            Some(left) => self.bytes = left,
            None => self.is_exceeded = true,
        }
        !self.is_exceeded
    }
}

impl StoreState {
    /// The revision to read, if it is readable. 0 or less: the latest.
    pub(crate) fn readable(&self, revision: i64) -> Result<At, ReadError> {
        if revision <= 0 {
            Ok(At::Latest)
        } else if revision > self.revision {
            Err(ReadError::FutureRev)
        } else if revision < self.compact_revision {
            Err(ReadError::Compacted)
        } else {
            Ok(At::Revision(revision))
        }
    }

    /// Executes a range request of a transaction in a single step. `header_revision` is returned in the
    /// response, which is empty if there is not enough space.
    pub(crate) fn range(
        &self,
        request: &RangeRequest,
        header_revision: i64,
        space: &mut ResponseSpace,
    ) -> Result<RangeResponse, ReadError> {
        let at = self.readable(request.revision)?;
        if space.is_exceeded {
            return Ok(RangeResponse::default());
        }
        let response = if request.range_end.is_empty() {
            self.range_point(request, at, header_revision)
        } else {
            let mut scan = Scan::new(request);
            while scan.step(self, at).is_continue() {
                scan.end_step();
            }
            scan.finish(header_revision)
        };
        Ok(if space.take(&response.kvs) { response } else { RangeResponse::default() })
    }
}

/// A range request in progress.
pub(crate) struct Scan<'a> {
    request: &'a RangeRequest,
    end: RangeEnd<'a>,
    /// The next key; `None` before the first step.
    next_key: Option<Vec<u8>>,
    /// The number of keys to collect.
    wanted: usize,
    /// Approximate number of bytes to copy in a step.
    step_bytes: usize,
    with_values: bool,
    /// Set if the result is not in ascending order of the keys.
    sort: Option<(SortTarget, SortOrder)>,
    kvs: Vec<KeyValue>,
    copier: Copier,
    count: i64,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(request: &'a RangeRequest) -> Self {
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let filtered = request.min_mod_revision != 0
            || request.max_mod_revision != 0
            || request.min_create_revision != 0
            || request.max_create_revision != 0;
        // The keys are already in ascending order.
        let sort = match (request.sort_target, request.sort_order) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
            (target, SortOrder::None) => Some((target, SortOrder::Ascend)),
            (target, order) => Some((target, order)),
        };
        // Without an explicit order or a filter, etcd applies the limit before it sorts.
        // Otherwise it sorts all keys first.
        let everything = filtered || request.sort_order != SortOrder::None;
        let wanted = if request.count_only {
            0
        } else if limit == 0 || everything && sort.is_some() {
            usize::MAX
        } else {
            limit.saturating_add(1)
        };
        let sorts_by_value = matches!(sort, Some((SortTarget::Value, _)));
        Self {
            request,
            end: RangeEnd::from_range_end(&request.range_end),
            next_key: None,
            wanted,
            step_bytes: STEP_BYTES,
            with_values: !request.keys_only || sorts_by_value,
            sort,
            kvs: Vec::new(),
            copier: Copier::default(),
            count: 0,
        }
    }

    /// Whether the range has too many keys for a single step. This costs much less than the step.
    pub(crate) fn needs_steps(&self, state: &StoreState) -> bool {
        if self.wanted <= STEP_KEYS {
            return false;
        }
        let mut keys = 0;
        state.index.visit(&state.versioned, &self.request.key, self.end, |entries| {
            keys += entries.len();
            if keys > STEP_KEYS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        keys > STEP_KEYS
    }

    /// Executes a step. Returns `Break` at the end.
    pub(crate) fn step(&mut self, state: &StoreState, at: At) -> ControlFlow<()> {
        let from = self.next_key.take();
        let mut budget = STEP_KEYS;
        let mut stopped_at = None;
        let from = from.as_deref().unwrap_or(&self.request.key);
        let (copier, count) = (&mut self.copier, &mut self.count);
        let collected = self.kvs.len();
        let (request, wanted, with_values) = (self.request, self.wanted, self.with_values);
        let step_bytes = self.step_bytes;
        state.index.visit(&state.versioned, from, self.end, |entries| {
            for (n, entry) in entries.iter().enumerate() {
                if budget == 0 || copier.bytes() >= step_bytes {
                    stopped_at = Some(*entry);
                    return ControlFlow::Break(());
                }
                if collected + copier.len() >= wanted && at == At::Latest {
                    let rest = &entries[n..];
                    *count += rest.iter().filter(|entry| !entry.is_deleted()).count() as i64;
                    budget = budget.saturating_sub(rest.len().div_ceil(COUNTED_PER_KEY));
                    return ControlFlow::Continue(());
                }
                budget -= 1;
                let Some(location) = state.visible(*entry, at) else { continue };
                *count += 1;
                if collected + copier.len() < wanted {
                    let record = state.versioned.arena.record(location);
                    if matches_filters(request, &record) {
                        copier.push(&record, with_values);
                    }
                }
            }
            ControlFlow::Continue(())
        });
        self.next_key = stopped_at.map(|entry| state.versioned.key(entry).to_vec());
        if self.next_key.is_some() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }

    /// Adds the keys of the last step. To enlarge a list of a million keys takes 40 ms, so this is not
    /// part of the step, during which the writer waits.
    fn collect(&mut self) {
        if self.copier.len() > 0 {
            self.kvs.extend(self.copier.take());
        }
    }

    /// Reads the evicted values of the last step. Returns false if it would have to wait for one.
    pub(crate) fn load_if_cached(&mut self) -> bool {
        self.copier.load_if_cached()
    }

    /// Limits the approximate number of bytes that a step copies.
    pub(crate) fn limit_step(&mut self, bytes: usize) {
        self.step_bytes = bytes.min(STEP_BYTES);
    }

    /// Removes the keys of the last step from an unsorted scan.
    pub(crate) fn take(&mut self) -> Copier {
        self.wanted = self.wanted.saturating_sub(self.copier.len());
        std::mem::take(&mut self.copier)
    }

    /// The number of keys that were visited so far, regardless of limit and filters.
    pub(crate) fn count(&self) -> i64 {
        self.count
    }

    /// Completes a step. To be called between steps, without the lock. From a sorted scan, it removes keys
    /// that the limit will exclude.
    pub(crate) fn end_step(&mut self) {
        self.collect();
        let Ok(limit) = usize::try_from(self.request.limit) else { return };
        if limit > 0 && self.sort.is_some() && self.kvs.len() > (limit + 1).saturating_mul(2) + 512
        {
            self.sort();
            self.kvs.truncate(limit + 1);
        }
    }

    /// Sorts the collected keys. Equal ones stay in the order of the keys.
    fn sort(&mut self) {
        let Some((target, order)) = self.sort else { return };
        let compare = |a: &KeyValue, b: &KeyValue| match target {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        self.kvs.sort_by(|a, b| match order {
            SortOrder::Descend => compare(b, a),
            SortOrder::None | SortOrder::Ascend => compare(a, b),
        });
    }

    pub(crate) fn finish(mut self, header_revision: i64) -> RangeResponse {
        self.collect();
        self.sort();
        let limit = usize::try_from(self.request.limit).unwrap_or(0);
        let more = limit > 0 && self.kvs.len() > limit;
        if more {
            self.kvs.truncate(limit);
        }
        if self.request.keys_only && self.with_values {
            for kv in &mut self.kvs {
                kv.value.clear();
            }
        }
        RangeResponse { revision: header_revision, kvs: self.kvs, more, count: self.count }
    }
}

pub(crate) fn matches_filters(request: &RangeRequest, record: &Record<'_>) -> bool {
    let within =
        |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(record.main, request.min_mod_revision, request.max_mod_revision)
        && within(record.create_revision, request.min_create_revision, request.max_create_revision)
}
