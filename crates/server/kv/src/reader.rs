//! [`Reader`]: reads the state from any thread while commands are applied.

mod auth;
mod eviction;
mod hash;
mod leases;
mod previous;

pub(crate) use hash::Hashing;
pub use hash::StateHash;

pub use eviction::ValueFileSize;

use crate::alarm::Alarm;
use crate::apply::Reads;
use crate::auth::Caller;
use crate::command::{MemberAttributes, RangeRequest, TxnRequest};
use crate::cost::{self, Budget};
use crate::key_value::RangeEnd;
use crate::point::PointResponse;
use crate::range::{Scan, ScanAccess};
use crate::range_parts::RangeParts;
use crate::reply::{RangeResponse, ReadError, TxnResponse};
use crate::shared::{LOCK_TIMEOUT, Pin, RevisionHook, Shared};
use crate::standby::StandbyStatus;
use crate::store::arena::Kept;
use crate::store::value::Value;
use crate::store::{At, StoreState, read_at};
use crate::unloaded::Unloaded;
use crate::watch::{self, Compacted, CopiedEvents, Events, Follower, RevisionParts};
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The result of [`Reader::size`]: an estimate, which differs between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// The size including evicted values, and obsolete versions that have not been removed.
    pub total_bytes: u64,
    /// The size of the readable data, and of the compacted versions that clients still read.
    pub in_use_bytes: u64,
}

/// A handle for reads. It is cheap to clone, can be used from any thread, and stays valid when
/// a snapshot is restored.
///
/// A read sees all writes of a transaction or none.
#[derive(Clone)]
pub struct Reader {
    shared: Arc<Shared>,
    /// The user for whom it reads.
    pub(crate) caller: Option<Arc<Caller>>,
    pub(crate) auth_epoch: Arc<AtomicU64>,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("revision", &self.revision()).finish_non_exhaustive()
    }
}

impl Reader {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let auth_epoch = Arc::clone(&shared.state.read().auth.epoch);
        Self { shared, caller: None, auth_epoch }
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Removes some of the versions that were compacted. Returns whether there may be more.
    /// Applying does this too, but a store that is full accepts no writes.
    pub fn sweep(&self) -> bool {
        // If a long read holds the lock, try again later.
        self.try_sweep().unwrap_or(false)
    }

    /// Like [`Self::sweep`], but returns `None` if a long read holds the lock.
    pub fn try_sweep(&self) -> Option<bool> {
        const RECORDS: usize = 500;
        let mut state = self.shared.state.try_write_for(LOCK_TIMEOUT)?;
        let has_more = self.shared.sweep(&mut state, RECORDS);
        // With unfair unlocking, a loop of sweeps would block all other threads.
        RwLockWriteGuard::unlock_fair(state);
        Some(has_more)
    }

    /// The published attributes of the members, by ID.
    pub fn members(&self) -> Vec<MemberAttributes> {
        self.shared.state.read().members.values().cloned().collect()
    }

    /// The members that were added as learners.
    pub fn declared_learners(&self) -> BTreeSet<u64> {
        self.shared.state.read().learners.clone()
    }

    /// Executes a range request. A long one releases the lock between its steps, but still
    /// reads a single revision.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, ReadError> {
        self.range_with_pauses(request, || {})
    }

    /// Like [`Reader::range`], and calls `pause` between the steps, without the lock.
    pub(crate) fn range_with_pauses(
        &self,
        request: &RangeRequest,
        mut pause: impl FnMut(),
    ) -> Result<RangeResponse, ReadError> {
        let proceed = &mut || {
            pause();
            true
        };
        self.range_while(request, proceed).expect("the read is never given up")
    }

    /// Like [`Self::range`], but calls `proceed` between the steps, without the lock. Returns `None` if
    /// `proceed` returns `false`, which it must do from then on.
    pub fn range_while(
        &self,
        request: &RangeRequest,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Option<Result<RangeResponse, ReadError>> {
        loop {
            let answer = self.try_range(request, proceed);
            if answer.is_some() || !proceed() {
                return answer;
            }
        }
    }

    /// Executes a range request if it takes a single step, which is a fraction of a millisecond.
    /// `None` if there are more keys, or if it would have to wait for an evicted value.
    pub fn range_if_short(
        &self,
        request: &RangeRequest,
    ) -> Option<Result<RangeResponse, ReadError>> {
        if request.range_end.is_empty() {
            return self.point_if_cached(request, |point| point.to_range_response(request));
        }
        let state = self.shared.state.read();
        let at = match self.readable(&state, request) {
            Ok(at) => at,
            Err(error) => return Some(Err(error)),
        };
        let now = state.revision;
        let mut scan = Scan::new(request);
        if scan.needs_steps(&state, at) || scan.step(&state, at).is_continue() {
            return None;
        }
        drop(state);
        scan.load_if_cached().then(|| Ok(scan.finish(now)))
    }

    /// Executes a request for a single key without copying its value. `respond` runs under the read lock,
    /// so it must be short, and must not use the store. `None` if the request has a `range_end`, or if it
    /// would have to wait for an evicted value.
    #[inline]
    pub fn point_if_cached<R>(
        &self,
        request: &RangeRequest,
        respond: impl FnOnce(PointResponse<'_>) -> R,
    ) -> Option<Result<R, ReadError>> {
        if !request.range_end.is_empty() {
            return None;
        }
        let state = self.shared.state.read();
        let read =
            |at| state.point_with(request, at, state.revision, Value::load_if_cached, respond);
        self.readable(&state, request).map(read).transpose()
    }

    /// Checks that the user may read this range, and that its revision is readable.
    #[inline]
    fn readable(&self, state: &StoreState, request: &RangeRequest) -> Result<At, ReadError> {
        state.rights(self.caller())?.read(&request.key, &request.range_end)?;
        state.readable(request.revision)
    }

    /// `None` if a snapshot was restored meanwhile, or the read was given up.
    fn try_range(
        &self,
        request: &RangeRequest,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Option<Result<RangeResponse, ReadError>> {
        let mut state = self.shared.state.read();
        let now = state.revision;
        let at = match self.readable(&state, request) {
            Ok(At::Latest) => now,
            Ok(At::Revision(revision)) => revision,
            Err(error) => return Some(Err(error)),
        };
        let copy = |point: PointResponse<'_>| point.to_range_response(request);
        if request.range_end.is_empty()
            && let Some(response) =
                state.point_with(request, read_at(&state, at), now, Value::load_if_cached, copy)
        {
            return Some(Ok(response));
        }
        let pin = self.shared.pin(&state, at);
        let scan = scan_in_steps(&mut state, &pin, request, at, proceed)?;
        drop(state);
        Some(Ok(scan.finish(now)))
    }

    /// Whether these ranges together read at most `keys_max` keys, where each 2 KiB count as one more.
    pub fn reads_at_most<'r>(
        &self,
        ranges: impl IntoIterator<Item = &'r RangeRequest>,
        keys_max: usize,
    ) -> bool {
        cost::reads_at_most(&self.shared.state.read(), ranges, keys_max)
    }

    /// Reads a range in parts of about `part_bytes`, all at one revision. See [`RangeParts`].
    pub fn range_parts<'a>(&self, request: &'a RangeRequest, part_bytes: usize) -> RangeParts<'a> {
        let caller = self.caller.clone();
        RangeParts::new(Arc::clone(&self.shared), caller, request, part_bytes)
    }

    /// Executes a read-only transaction on a single state, in steps like [`Reader::range`]. `None` if one of
    /// its branches could write, so that it must be replicated.
    pub fn txn(&self, txn: &TxnRequest) -> Option<Result<TxnResponse, ReadError>> {
        self.txn_while(txn, &mut || true)
    }

    /// Like [`Self::txn`], but can be given up like [`Self::range_while`].
    pub fn txn_while(
        &self,
        txn: &TxnRequest,
        proceed: &mut dyn FnMut() -> bool,
    ) -> Option<Result<TxnResponse, ReadError>> {
        loop {
            let mut state = self.shared.state.read();
            let reads = match self.decide(&state, txn)? {
                Ok(reads) => reads,
                Err(error) => return Some(Err(error)),
            };
            let (now, pin) = (state.revision, self.shared.pin(&state, state.compact_revision));
            let response = reads.run(|range, space| {
                let at = if range.revision > 0 { range.revision } else { now };
                if space.is_exceeded()
                    || pin.is_outdated()
                    || !space.add_range(Scan::new(range).measure(&state, read_at(&state, at)))
                {
                    return RangeResponse::default();
                }
                let scan = scan_in_steps(&mut state, &pin, range, at, proceed);
                let finish = || scan.map_or_default(|scan| scan.finish(now));
                RwLockReadGuard::unlocked_fair(&mut state, finish)
            });
            let is_outdated = pin.is_outdated();
            drop(state);
            if !proceed() {
                return None;
            }
            if !is_outdated {
                return Some(response);
            }
        }
    }

    /// Runs a read-only transaction if it takes about a millisecond at most. `None` otherwise.
    pub fn txn_if_short(&self, txn: &TxnRequest) -> Option<Result<TxnResponse, ReadError>> {
        let state = self.shared.state.read();
        Budget::new(&state).txn(txn)?;
        let reads = self.decide(&state, txn)?;
        Some(
            reads.and_then(|reads| {
                reads.run(|range, space| state.range(range, state.revision, space))
            }),
        )
    }

    /// The number of batches that the store has declined in
    /// [`try_apply`](driftless_machine::StateMachine::try_apply). `None` until the last one is
    /// applied: reads may wait for long meanwhile.
    pub fn long_batches(&self) -> Option<u64> {
        let steps = self.shared.long_batch_steps.load(Ordering::Relaxed);
        steps.is_multiple_of(2).then_some(steps / 2)
    }

    /// `None` if the transaction could write.
    fn decide<'t>(
        &self,
        state: &StoreState,
        txn: &'t TxnRequest,
    ) -> Option<Result<Reads<'t>, ReadError>> {
        match state.rights(self.caller()).and_then(|rights| rights.txn(txn)) {
            Ok(()) => txn.is_read_only().then(|| state.decide_reads(txn)),
            Err(error) => Some(Err(error.into())),
        }
    }

    /// The current revision: that of the last write that a read can see, also in the middle of a
    /// batch. It does not wait for the lock.
    pub fn revision(&self) -> i64 {
        self.shared.revision()
    }

    /// The oldest readable revision; -1 before the first compaction.
    pub fn compact_revision(&self) -> i64 {
        self.shared.state.read().compact_revision
    }

    /// Whether the store is a standby of another one, and how much it has of that.
    pub fn standby_status(&self) -> StandbyStatus {
        self.shared.state.read().standby_status()
    }

    /// The number of keys.
    pub fn key_count(&self) -> u64 {
        self.shared.state.read().live_keys as u64
    }

    /// The operations of the commands that this process has applied.
    pub fn operations(&self) -> crate::Operations {
        self.shared.state.read().operations
    }

    /// The approximate size of the store.
    pub fn size(&self) -> Size {
        let state = self.shared.state.read();
        let (records, used_records) = (state.versioned.arena.bytes().0, state.used_record_bytes());
        let leases = state.leases.bytes();

        // An entry of the index needs one version that is in use, and a history a further one.
        let versions = state.used_records();
        let (index, used_index) = state.index.bytes(versions);
        let (histories, used_histories) =
            state.versioned.histories_bytes(versions.saturating_sub(state.live_keys));
        Size {
            total_bytes: (records + index + histories + leases) as u64,
            in_use_bytes: (used_records + used_index + used_histories + leases) as u64,
        }
    }

    /// The size of the data that only snapshots and backups keep.
    pub fn kept(&self) -> Kept {
        self.shared.kept(&self.shared.state.read())
    }

    /// About how much a compaction of all history would free.
    pub fn history_bytes(&self) -> u64 {
        /// The usual size of a record besides its key and value.
        const HEAD_BYTES: usize = 12;
        let state = self.shared.state.read();
        let latest = state.index.latest_bytes + state.live_keys * HEAD_BYTES;
        state.used_record_bytes().saturating_sub(latest) as u64
    }

    /// The alarms that clients have raised.
    pub fn alarms(&self) -> Vec<Alarm> {
        self.shared().state.read().alarms.iter().copied().collect()
    }

    /// The events from `from_revision` on. Returns complete revisions in order: at least one
    /// if there is any that is not too large, and at most `revisions_max` or about `bytes_max` of keys and values.
    ///
    /// The caller must check that its user may read the keys ([`Reader::check_range`]).
    ///
    /// Calls without new events are cheap. One call can serve all watchers at the same
    /// revision, because events are cheap to clone.
    pub fn events(
        &self,
        from_revision: i64,
        revisions_max: usize,
        bytes_max: usize,
    ) -> Result<Events, Compacted> {
        self.events_unloaded(from_revision, revisions_max, bytes_max).map(Unloaded::load)
    }

    /// Reads events like [`Self::events`], without waiting for evicted values.
    pub(crate) fn events_unloaded(
        &self,
        from_revision: i64,
        revisions_max: usize,
        bytes_max: usize,
    ) -> Result<Unloaded<Events>, Compacted> {
        if from_revision > self.shared.revision() {
            return Ok(CopiedEvents::none(from_revision).into());
        }
        let state = self.shared.state.read();
        watch::events(&state, from_revision, revisions_max, bytes_max).map(Unloaded::from)
    }

    /// Reads the events of one range of keys, without waiting for evicted values. A call is short, so
    /// it may return no events although some follow.
    pub fn range_events_unloaded(
        &self,
        key: &[u8],
        range_end: &[u8],
        from_revision: i64,
        bytes_max: usize,
    ) -> Result<Unloaded<Events>, Compacted> {
        let (state, end) = (self.shared.state.read(), RangeEnd::from_range_end(range_end));
        watch::range_events(&state, key, end, from_revision, bytes_max).map(Unloaded::from)
    }

    /// Reads the events of one range in a `revision` that is [too large](Events::is_next_too_large) to be read at once.
    pub fn revision_parts(&self, revision: i64) -> RevisionParts {
        RevisionParts::new(&self.shared, revision)
    }

    /// Reads all events from the current revision on.
    pub fn follow(&self) -> Follower {
        Follower::new(&self.shared)
    }

    /// See [`crate::Store::on_revision`].
    pub fn on_revision(&self, hook: RevisionHook) {
        self.shared.add_hook(hook);
    }
}

/// Scans a range at a pinned revision, and releases the lock between the steps. `None` if a snapshot was
/// restored meanwhile, or if `proceed` has returned `false`.
fn scan_in_steps<'r>(
    state: &mut RwLockReadGuard<'_, StoreState>,
    pin: &Pin,
    request: &'r RangeRequest,
    revision: i64,
    proceed: &mut dyn FnMut() -> bool,
) -> Option<Scan<'r>> {
    Scan::new(request).run(&mut PinnedAccess { state, pin, revision, proceed })
}

struct PinnedAccess<'a, 'l> {
    state: &'a mut RwLockReadGuard<'l, StoreState>,
    pin: &'a Pin,
    revision: i64,
    proceed: &'a mut dyn FnMut() -> bool,
}

impl ScanAccess for PinnedAccess<'_, '_> {
    fn state(&self) -> Option<(&StoreState, At)> {
        (!self.pin.is_outdated()).then(|| (&**self.state, read_at(self.state, self.revision)))
    }

    fn between_steps(&mut self, work: impl FnOnce()) -> Option<()> {
        // With unfair unlocking, a long read would block the writer.
        RwLockReadGuard::unlocked_fair(self.state, || {
            work();
            (self.proceed)().then_some(())
        })
    }
}
