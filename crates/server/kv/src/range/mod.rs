//! Range requests, with all of etcd's options.
//!
//! A scan consists of limited steps, between which the writer can get the lock. Within a
//! transaction that writes, it is a single step. It visits only the keys that it needs for the response,
//! and the index counts the others. `sorted.rs` has the long scans that must sort more keys than they return.

mod sorted;

use crate::command::{RangeRequest, SortOrder, SortTarget};
use crate::key_value::{KeyValue, RangeEnd};
use crate::reply::{RangeResponse, ReadError};
use crate::response_space::{ListSize, ResponseSpace};
use crate::store::arena::Location;
use crate::store::index::Entry;
use crate::store::record::Record;
use crate::store::{At, Copier, StoreState};
use std::cmp::Ordering;
use std::ops::ControlFlow;

/// Approximate number of keys in a step.
pub(crate) const STEP_KEYS: usize = 512;
/// Approximate number of bytes copied in a step.
const STEP_BYTES: usize = 256 << 10;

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

    /// Executes a range request of a transaction in a single step. Its revision must be readable. The result is empty if
    /// `space` has no use for it.
    pub(crate) fn range(
        &self,
        request: &RangeRequest,
        header_revision: i64,
        space: &mut ResponseSpace,
    ) -> RangeResponse {
        let at = if request.revision > 0 { At::Revision(request.revision) } else { At::Latest };
        if space.is_exceeded() {
            return RangeResponse::default();
        }
        let size = Scan::new(request).measure(self, at);
        if !space.add_range(size) {
            return RangeResponse::default();
        }
        let response = self.range_at(request, at, header_revision);
        debug_assert_eq!(size, ListSize::of_copies(&response.kvs));
        response
    }

    fn range_at(&self, request: &RangeRequest, at: At, header_revision: i64) -> RangeResponse {
        if request.range_end.is_empty() {
            return self.range_point(request, at, header_revision);
        }
        let scan = Scan::new(request).run(&mut KeptLock { state: self, at });
        scan.expect("nothing interrupts it").finish(header_revision)
    }
}

/// The access of a scan to one revision of the store.
pub(crate) trait ScanAccess {
    /// The store for the next step. `None` if the revision is gone.
    fn state(&self) -> Option<(&StoreState, At)>;

    /// Does the `work` between two steps, without the lock if possible. `None` if the scan is given up.
    fn between_steps(&mut self, work: impl FnOnce()) -> Option<()>;
}

/// The access within a transaction.
struct KeptLock<'s> {
    state: &'s StoreState,
    at: At,
}

impl ScanAccess for KeptLock<'_> {
    fn state(&self) -> Option<(&StoreState, At)> {
        Some((self.state, self.at))
    }

    fn between_steps(&mut self, work: impl FnOnce()) -> Option<()> {
        work();
        Some(())
    }
}

/// An upper bound for the part of the result of `request` that consists of unchanged keys, once up to `changed_keys`
/// keys have been written or deleted. `is_changed` names them. Without changes, it is the size of the result.
pub(crate) fn measure_after_changes(
    state: &StoreState,
    at: At,
    request: &RangeRequest,
    changed_keys: usize,
    is_changed: impl Fn(&[u8]) -> bool,
) -> ListSize {
    let scan = Scan::new(request);
    if changed_keys == 0 {
        return scan.measure(state, at);
    }

    let mut limit = scan.limit();
    let mut widened = request.clone();
    if let Some(limit) = &mut limit {
        if scan.sort.is_some() && scan.wanted != usize::MAX {
            // The result is sorted after the limit has applied, and then lacks one of these keys.
            widened.sort_target = SortTarget::Key;
            *limit = limit.saturating_add(1);
        }
        widened.limit = i64::try_from(limit.saturating_add(changed_keys)).unwrap_or(i64::MAX);
    }
    Scan::new(&widened).measure_except(state, at, limit, is_changed)
}

/// A range request in progress.
pub(crate) struct Scan<'a> {
    request: &'a RangeRequest,
    end: RangeEnd<'a>,
    /// The next key; `None` before the first step.
    next_key: Option<Vec<u8>>,
    /// The number of keys to collect.
    wanted: usize,
    with_values: bool,
    /// Set if the result is not in ascending order of the keys.
    sort: Option<(SortTarget, SortOrder)>,
    kvs: Vec<KeyValue>,
    copier: Copier,
    count: usize,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(request: &'a RangeRequest) -> Self {
        let limit = usize::try_from(request.limit).unwrap_or(0);
        // The keys are already in ascending order.
        let sort = match (request.sort_target, request.sort_order) {
            (SortTarget::Key, SortOrder::None | SortOrder::Ascend) => None,
            (target, SortOrder::None) => Some((target, SortOrder::Ascend)),
            (target, order) => Some((target, order)),
        };
        // Without an explicit order or a filter, etcd applies the limit before it sorts.
        // Otherwise it sorts all keys first.
        let everything = is_filtered(request) || request.sort_order != SortOrder::None;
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
            with_values: !request.keys_only || sorts_by_value,
            sort,
            kvs: Vec::new(),
            copier: Copier::default(),
            count: 0,
        }
    }

    /// Whether the range has too many keys for a single step. This costs much less than the step.
    pub(crate) fn needs_steps(&self, state: &StoreState, at: At) -> bool {
        let mut keys = 0..STEP_KEYS;
        self.wanted > STEP_KEYS && self.preview(state, at, |_| keys.next().map(drop)).is_none()
    }

    /// Calls `visitor` with the entries that the steps would read, until it returns `None`.
    pub(crate) fn preview(
        &self,
        state: &StoreState,
        at: At,
        mut visitor: impl FnMut(Entry) -> Option<()>,
    ) -> Option<()> {
        if let Some((entries, _)) = self.in_queue(state, at) {
            return entries.into_iter().try_for_each(visitor);
        }
        let is_limited = self.wanted != usize::MAX && !is_filtered(self.request);
        let (mut found, mut result) = (0, Some(()));
        state.index.visit_at(
            &state.versioned,
            self.first_key(state, at),
            self.end,
            at,
            |entries| {
                for entry in entries.iter().filter(|entry| at != At::Latest || !entry.is_deleted())
                {
                    if found == self.wanted {
                        return ControlFlow::Break(());
                    }
                    found += usize::from(is_limited && state.versioned.exists(*entry, at));
                    result = visitor(*entry);
                    if result.is_none() {
                        return ControlFlow::Break(());
                    }
                }
                ControlFlow::Continue(())
            },
        );
        result
    }

    /// The size of the response, or any size beyond the limit of responses. No key or value is copied.
    pub(crate) fn measure(&self, state: &StoreState, at: At) -> ListSize {
        self.measure_except(state, at, self.limit(), |_| false)
    }

    /// Like [`Scan::measure`], for the first `limit` keys that are not excluded.
    fn measure_except(
        &self,
        state: &StoreState,
        at: At,
        limit: Option<usize>,
        is_excluded: impl Fn(&[u8]) -> bool,
    ) -> ListSize {
        let (arena, request) = (&state.versioned.arena, self.request);
        let limit = limit.unwrap_or(usize::MAX);
        let counts =
            |record: &Record<'_>| matches_filters(request, record) && !is_excluded(record.key);
        let sort = self.sort.filter(|_| limit != usize::MAX);
        let keep_first = |candidates: &mut Vec<Location>| {
            if let Some(sort) = sort {
                candidates
                    .sort_by(|a, b| compare_records(sort, &arena.record(*a), &arena.record(*b)));
                candidates.truncate(limit);
            }
        };

        // Only a sorted response with a limit depends on the later keys.
        let mut size = ListSize::default();
        let mut candidates = Vec::new();
        let mut found = 0;
        self.preview(state, at, |entry| {
            let visible = state.versioned.visible(entry, at);
            let Some(location) = visible.filter(|it| counts(&arena.record(*it))) else {
                return Some(());
            };
            found += 1;
            if sort.is_some() {
                candidates.push(location);
            } else if found <= limit {
                size += ListSize::of(&arena.record(location), !request.keys_only);
            }
            if candidates.len() > limit.saturating_mul(2).saturating_add(STEP_KEYS) {
                keep_first(&mut candidates);
            }
            (found < self.wanted && !size.exceeds_limit()).then_some(())
        });

        keep_first(&mut candidates);
        for location in candidates {
            size += ListSize::of(&arena.record(location), !request.keys_only);
        }
        size
    }

    /// The limit, if the scan must find the first keys in another order among all of the range.
    fn sorted_limit(&self) -> Option<usize> {
        self.limit().filter(|_| self.wanted == usize::MAX)
    }

    fn limit(&self) -> Option<usize> {
        usize::try_from(self.request.limit).ok().filter(|limit| *limit > 0)
    }

    /// The key at which the scan begins. A request for the last keys of a range skips most others.
    fn first_key<'s>(&self, state: &'s StoreState, at: At) -> &'s [u8]
    where
        'a: 's,
    {
        let from = &self.request.key;
        match (self.sorted_limit(), self.sort) {
            (Some(limit), Some((SortTarget::Key, _))) if !is_filtered(self.request) => {
                let keys = limit.saturating_add(1);
                state.index.start_of_last(&state.versioned, from, self.end, at, keys)
            }
            _ => from,
        }
    }

    /// For a request for the oldest or newest keys of a lock or an election: the entries that the response
    /// may contain, in the order of their keys, and the number of all keys.
    fn in_queue(&self, state: &StoreState, at: At) -> Option<(Vec<Entry>, usize)> {
        let (request, prefix) = (self.request, &self.request.key[..]);
        let limit = self.sorted_limit().filter(|limit| *limit < STEP_KEYS && at == At::Latest)?;
        let Some((SortTarget::Create, order)) = self.sort else { return None };
        let queue = state.leases.queues.get(prefix)?;
        let has_whole_queue = match self.end {
            RangeEnd::Point => false,
            RangeEnd::Before(end) => prefix < end && !end.starts_with(prefix),
            RangeEnd::Open => true,
        };
        if !has_whole_queue
            || (request.min_mod_revision, request.max_mod_revision) != (0, 0)
            || state.index.count(&state.versioned, prefix, self.end, at) != queue.len()
        {
            return None;
        }
        let newest = Some(request.max_create_revision).filter(|it| *it != 0).unwrap_or(i64::MAX);
        let mut keys = queue.keys(request.min_create_revision..=newest);
        let mut found: Vec<(i64, String)> = Vec::new();
        // Keys of one transaction are sorted by their names, so the limit must not separate them.
        while let Some(key) =
            if order == SortOrder::Descend { keys.next_back() } else { keys.next() }
            && found.get(limit).is_none_or(|last| last.0 == key.0)
        {
            found.push(key);
        }
        found.sort_unstable_by(|one, other| one.1.cmp(&other.1));
        let entry = |(_, name): &(i64, String)| {
            state.index.get(&state.versioned, &[prefix, name.as_bytes()].concat())
        };
        Some((found.iter().filter_map(entry).collect(), queue.len()))
    }

    /// Executes all steps. `None` if the scan is given up.
    pub(crate) fn run(mut self, access: &mut impl ScanAccess) -> Option<Self> {
        loop {
            let (state, at) = access.state()?;
            if self.step(state, at).is_break() {
                return Some(self);
            }
            if self.sort.is_some() && (self.limit().is_some() || self.request.keys_only) {
                return Self::new(self.request).run_sorted(access);
            }
            access.between_steps(|| self.collect())?;
        }
    }

    /// Executes a step. Returns `Break` at the end.
    pub(crate) fn step(&mut self, state: &StoreState, at: At) -> ControlFlow<()> {
        let StoreState { index, versioned, .. } = state;
        let next_key = self.next_key.take();
        let from = if let Some(next_key) = &next_key {
            next_key
        } else if let Some((entries, count)) = self.in_queue(state, at) {
            for entry in entries {
                self.copier
                    .push(&versioned.arena.record(versioned.newest(entry)), self.with_values);
            }
            self.count = count;
            return ControlFlow::Break(());
        } else {
            let first = self.first_key(state, at);
            if first != self.request.key {
                self.count = index.count(versioned, &self.request.key, RangeEnd::Before(first), at);
            }
            first
        };
        let mut budget = STEP_KEYS;
        let mut stopped_at = None;
        let wanted = self.wanted.saturating_sub(self.kvs.len());
        index.visit_at(versioned, from, self.end, at, |entries| {
            for entry in entries.iter().filter(|entry| at != At::Latest || !entry.is_deleted()) {
                if budget == 0 || self.copier.bytes() >= STEP_BYTES || self.copier.len() >= wanted {
                    stopped_at = Some(versioned.key(*entry));
                    return ControlFlow::Break(());
                }
                budget -= 1;
                let Some(location) = versioned.visible(*entry, at) else { continue };
                self.count += 1;
                let record = versioned.arena.record(location);
                if matches_filters(self.request, &record) {
                    self.copier.push(&record, self.with_values);
                }
            }
            ControlFlow::Continue(())
        });
        let Some(next_key) = stopped_at else { return ControlFlow::Break(()) };
        if self.copier.len() >= wanted {
            self.count += index.count(versioned, next_key, self.end, at);
            return ControlFlow::Break(());
        }
        self.next_key = Some(next_key.to_vec());
        ControlFlow::Continue(())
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
        RangeResponse { revision: header_revision, kvs: self.kvs, more, count: self.count as i64 }
    }
}

/// The order of [`Scan::sort`], for versions that have not been copied.
fn compare_records(
    (target, order): (SortTarget, SortOrder),
    a: &Record<'_>,
    b: &Record<'_>,
) -> Ordering {
    let ascending = match target {
        SortTarget::Key => a.key.cmp(b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.main.cmp(&b.main),
        SortTarget::Value => {
            a.value.unwrap_or_default().load().cmp(&b.value.unwrap_or_default().load())
        }
    };
    if order == SortOrder::Descend { ascending.reverse() } else { ascending }
}

fn is_filtered(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

pub(crate) fn matches_filters(request: &RangeRequest, record: &Record<'_>) -> bool {
    let within =
        |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(record.main, request.min_mod_revision, request.max_mod_revision)
        && within(record.create_revision, request.min_create_revision, request.max_create_revision)
}
