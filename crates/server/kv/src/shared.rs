//! The state that a store shares with its readers.
//!
//! The state has one lock. Applying holds it for a limited number of commands, reading for a
//! limited step. A reader that needs several steps reads the same revision in each of them,
//! which is pinned.

use crate::apply::Pinned;
use crate::eviction::Eviction;
use crate::lease::LeaseHook;
use crate::store::StoreState;
use crate::store::arena::{FrozenArena, Kept, Moved, Transfer};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// How long a writer that must not block waits for the lock: longer than a step of a read.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_micros(500);

/// Called with the new revision of the store after a change.
pub(crate) type RevisionHook = Box<dyn Fn(i64) + Send + Sync>;

/// The state was replaced by a restored snapshot. Begin again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member has received a new state meanwhile: try again")]
pub struct StateReplaced;

impl From<StateReplaced> for io::Error {
    fn from(_: StateReplaced) -> Self {
        Self::other("the state was replaced by a restored snapshot meanwhile: take a new snapshot")
    }
}

/// For whom a revision is pinned.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Client,
    /// The member saves a checkpoint, lists its versions, or waits for a first watcher.
    Member,
}

/// The state shared by the store and its readers.
pub(crate) struct Shared {
    pub(crate) state: RwLock<StoreState>,
    pub(crate) eviction: OnceLock<Eviction>,
    /// Increases when a batch is declined, and again when it is applied. So it is odd in between.
    pub(crate) long_batch_steps: AtomicU64,
    pub(crate) segment_bytes: usize,
    /// The revision of the state, for readers without the lock. The two are equal whenever the
    /// write lock is free, also in the middle of a batch.
    revision: AtomicI64,
    /// How often the state was replaced: by a restored snapshot, or when it was cleared. Changes only
    /// under the write lock.
    pub(crate) generation: AtomicI64,
    /// The pinned revisions, with the number of readers of each. A revision is pinned under
    /// the read lock, so that it cannot be removed meanwhile.
    pins: Mutex<BTreeMap<(i64, Holder), usize>>,
    /// The number of pins under which versions keep their locations.
    location_pins: AtomicUsize,
    /// Owns those of the pins that can be released before their readers have ended.
    pub(crate) range_pins: Mutex<RangePins>,
    frozen_arenas: Mutex<Vec<Weak<FrozenArena>>>,
    pub(crate) hooks: RwLock<Vec<RevisionHook>>,
    lease_hooks: RwLock<Vec<LeaseHook>>,
}

impl Shared {
    pub(crate) fn new(state: StoreState, segment_bytes: usize) -> Self {
        Self {
            revision: AtomicI64::new(state.revision),
            state: RwLock::new(state),
            eviction: OnceLock::new(),
            long_batch_steps: AtomicU64::new(0),
            segment_bytes,
            generation: AtomicI64::new(0),
            pins: Mutex::new(BTreeMap::new()),
            location_pins: AtomicUsize::new(0),
            range_pins: Mutex::default(),
            frozen_arenas: Mutex::default(),
            hooks: RwLock::new(Vec::new()),
            lease_hooks: RwLock::new(Vec::new()),
        }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision.load(Ordering::Acquire)
    }

    pub(crate) fn generation(&self) -> i64 {
        self.generation.load(Ordering::Acquire)
    }

    /// To be called before a writer that may have changed the revision releases the lock. Otherwise a
    /// client could read a revision from the state, and then be told an earlier one.
    pub(crate) fn publish_revision(&self, state: &RwLockWriteGuard<'_, StoreState>) {
        self.revision.store(state.revision, Ordering::Release);
    }

    /// Calls the hooks if the revision is no longer `before`. To be called without the lock.
    pub(crate) fn notify_revision(&self, before: i64) {
        let revision = self.revision();
        if revision != before {
            for hook in self.hooks.read().iter() {
                hook(revision);
            }
        }
    }

    pub(crate) fn publish_leases(&self) {
        for hook in self.lease_hooks.read().iter() {
            hook();
        }
    }

    pub(crate) fn add_hook(&self, hook: RevisionHook) {
        self.hooks.write().push(hook);
    }

    pub(crate) fn add_lease_hook(&self, hook: LeaseHook) {
        self.lease_hooks.write().push(hook);
    }

    /// Checks about `records` records for removal. Returns whether there may be more.
    pub(crate) fn sweep(&self, state: &mut StoreState, records: usize) -> bool {
        let has_more = state.sweep(records, self.pinned());
        if let Some(eviction) = self.eviction.get() {
            eviction.check(state);
        }
        has_more
    }

    /// The revision up to which obsolete versions may have been removed.
    pub(crate) fn horizon(&self, state: &RwLockReadGuard<'_, StoreState>) -> i64 {
        state.compact_revision.min(self.pinned().oldest_revision)
    }

    pub(crate) fn complete_transfer(&self, transfer: Transfer, moved: Moved) {
        self.write_patiently().versioned.arena.complete_transfer(transfer, moved);
    }

    /// Takes the write lock for background work.
    pub(crate) fn write_patiently(&self) -> RwLockWriteGuard<'_, StoreState> {
        loop {
            if let Some(state) = self.state.try_write_for(LOCK_TIMEOUT) {
                return state;
            }
            // A long read holds the lock, and a waiting writer would block all other reads.
            std::thread::park_timeout(10 * LOCK_TIMEOUT);
        }
    }

    /// Lets a frozen arena count in [`Self::kept`] until it is dropped.
    pub(crate) fn register(&self, frozen: FrozenArena) -> Arc<FrozenArena> {
        let frozen = Arc::new(frozen);
        let mut all = self.frozen_arenas.lock();
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(&frozen));
        frozen
    }

    /// The size of the data that only frozen arenas keep.
    pub(crate) fn kept(&self, state: &StoreState) -> Kept {
        let frozen: Vec<_> = self.frozen_arenas.lock().iter().filter_map(Weak::upgrade).collect();
        state.versioned.arena.kept_by(&frozen)
    }

    /// The versions that are being read. To be called under a lock.
    fn pinned(&self) -> Pinned {
        let pins = self.pins.lock();
        let revision =
            |pin: Option<&(i64, Holder)>| pin.map_or(i64::MAX, |(revision, _)| *revision);
        Pinned {
            oldest_revision: revision(pins.keys().next()),
            oldest_of_clients: revision(pins.keys().find(|(_, holder)| *holder == Holder::Client)),
            has_locations: self.has_location_pins(),
        }
    }

    pub(crate) fn has_location_pins(&self) -> bool {
        self.location_pins.load(Ordering::Acquire) > 0
    }

    /// Prevents the versions that are readable from `revision` on from being removed.
    pub(crate) fn pin(
        self: &Arc<Self>,
        _under: &RwLockReadGuard<'_, StoreState>,
        revision: i64,
    ) -> Pin {
        self.pin_for(Holder::Client, revision)
    }

    /// Like [`Shared::pin`], but the versions that only this pin keeps do not count as used.
    pub(crate) fn pin_for_member(
        self: &Arc<Self>,
        _under: &RwLockReadGuard<'_, StoreState>,
        revision: i64,
    ) -> Pin {
        self.pin_for(Holder::Member, revision)
    }

    fn pin_for(self: &Arc<Self>, holder: Holder, revision: i64) -> Pin {
        *self.pins.lock().entry((revision, holder)).or_default() += 1;
        let generation = self.generation();
        Pin { shared: Arc::clone(self), revision, holder, generation, has_locations: false }
    }

    /// Like [`Shared::pin_for_member`]. Also, the versions keep their locations.
    pub(crate) fn pin_locations(
        self: &Arc<Self>,
        under: &RwLockReadGuard<'_, StoreState>,
        revision: i64,
    ) -> Pin {
        self.location_pins.fetch_add(1, Ordering::AcqRel);
        let mut pin = self.pin_for_member(under, revision);
        pin.has_locations = true;
        pin
    }
}

/// The pins of all ranges of a store, by their revisions and numbers.
#[derive(Default)]
pub(crate) struct RangePins {
    pub(crate) pins: BTreeMap<(i64, u64), Pin>,
    pub(crate) last_number: u64,
}

/// Pins a revision until it is dropped.
pub(crate) struct Pin {
    shared: Arc<Shared>,
    revision: i64,
    holder: Holder,
    generation: i64,
    has_locations: bool,
}

impl Pin {
    /// Whether the state was replaced since, and the pin holds nothing.
    pub(crate) fn is_outdated(&self) -> bool {
        self.generation != self.shared.generation()
    }

    /// Fails if the pin of a frozen state is outdated.
    pub(crate) fn check(&self) -> Result<(), StateReplaced> {
        if self.is_outdated() { Err(StateReplaced) } else { Ok(()) }
    }
}

impl Clone for Pin {
    fn clone(&self) -> Self {
        self.shared.location_pins.fetch_add(usize::from(self.has_locations), Ordering::AcqRel);
        let mut pin = self.shared.pin_for(self.holder, self.revision);
        (pin.generation, pin.has_locations) = (self.generation, self.has_locations);
        pin
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        if self.has_locations {
            self.shared.location_pins.fetch_sub(1, Ordering::AcqRel);
        }
        let mut pins = self.shared.pins.lock();
        if let Some(count) = pins.get_mut(&(self.revision, self.holder)) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&(self.revision, self.holder));
            }
        }
    }
}
