//! [`Store`], the state machine, and the state that it shares with its readers.
//!
//! The state has one lock. Applying holds it for a limited number of commands, reading for a
//! limited step. A reader that needs several steps reads the same revision in each of them,
//! which is pinned.

use crate::auth::{Caller, TokenKey};
use crate::command::Command;
use crate::cost::{self, Budget};
use crate::encoding::DecodeError;
use crate::eviction::{Eviction, ValueStorage};
use crate::lease::LeaseHook;
use crate::reader::Reader;
use crate::reply::{ApplyError, Reply, Response};
use crate::restore::{restore, restore_file};
use crate::snapshot::FrozenState;
use crate::store::State;
use crate::store::arena::SEGMENT_BYTES;
use bytes::Bytes;
use driftless_machine::{Batch, Durable, RestoreError, Snapshot, SnapshotFile, StateMachine};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Readers can get the lock after this many commands of a batch.
const COMMANDS_PER_LOCK: usize = 64;

// How many records are checked for removal with each batch: a few, and more than new writes
// can make obsolete.
const SWEEP_PER_BATCH: u64 = 16;
const SWEEP_PER_WRITE: u64 = 4;
const SWEEP_MAX: u64 = 4096;
const SWEEP_SHORT_MAX: u64 = 1024;

/// How long a writer that must not block waits for the lock: longer than a step of a read.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_micros(500);

/// A command, and the user who sent it.
type Decoded = Result<(Command, Option<Caller>), DecodeError>;

/// Whether a batch may take long.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    /// It keeps the lock, because a reader could hold it for long.
    Short,
    /// Readers get the lock between its commands.
    Long,
}

/// Called with the new revision of the store after a change.
pub type RevisionHook = Box<dyn Fn(i64) + Send + Sync>;

/// The newest version of the commands and their effects. Version 1 added leases, version 2
/// authentication, version 3 standby clusters.
const VERSION: u32 = 3;

/// The key-value state machine.
pub struct Store {
    shared: Arc<Shared>,
}

impl Store {
    /// The first bytes of its snapshots.
    #[doc(hidden)]
    pub const SNAPSHOT_MAGIC: &[u8] = &crate::snapshot::MAGIC;

    /// An empty store, at revision 1.
    pub fn new() -> Self {
        Self::with_segment_bytes(SEGMENT_BYTES)
    }

    /// An empty store with another segment size than the default of 1 MiB, which is also the
    /// maximum. For tests: small segments are released more often.
    #[doc(hidden)]
    pub fn with_segment_bytes(segment_bytes: usize) -> Self {
        Self { shared: Arc::new(Shared::new(State::new(segment_bytes), segment_bytes)) }
    }

    pub(crate) fn from_state(state: State) -> Self {
        Self { shared: Arc::new(Shared::new(state, SEGMENT_BYTES)) }
    }

    /// Calls `hook` with the new revision after each batch or restored snapshot that changed
    /// it. It runs on the applying thread, so it should only notify other tasks.
    pub fn on_revision(&self, hook: RevisionHook) {
        self.shared.hooks.write().push(hook);
    }

    /// Keeps only the newest `resident_bytes_max` of values in memory, and older ones in `storage`.
    /// Only the first call has an effect.
    pub fn evict_values_to(&self, storage: Arc<dyn ValueStorage>, resident_bytes_max: usize) {
        self.shared.eviction.get_or_init(|| Eviction { storage, resident_bytes_max });
    }

    /// Replaces the key for tokens, if authentication is enabled. Only for a store that is not
    /// replicated yet, because all members need the same key.
    pub fn replace_token_key(&mut self, token_key: TokenKey) {
        let mut state = self.shared.state.write();
        Arc::make_mut(&mut state.auth.table).replace_token_key(token_key);
    }

    fn replace_state(&self, mut state: State) {
        let (revision, clock_ms) = (state.revision, state.leases.records.clock_ms);
        let old = {
            let mut current = self.shared.state.write();
            self.shared.generation.fetch_add(1, Ordering::Release);
            // Counters for metrics must not decrease.
            state.leases.counts = current.leases.counts;
            state.auth.epoch = Arc::clone(&current.auth.epoch);
            state.auth.publish();
            std::mem::replace(&mut *current, state)
        };
        // Releasing a large state takes time, so do it without the lock.
        drop(old);
        self.shared.publish_revision(revision);
        self.shared.publish_leases(clock_ms);
    }

    fn apply_if_short(&self, commands: &[Bytes]) -> Option<Vec<Bytes>> {
        if !cost::is_small(commands) {
            return None;
        }
        let commands: Vec<Decoded> = commands.iter().map(Command::decode_with_caller).collect();
        let state = self.shared.state.try_write_for(LOCK_TIMEOUT)?;
        let put_keys = commands.iter().filter_map(|command| match command {
            Ok((Command::Put(put), _)) => Some(&put.key[..]),
            _ => None,
        });
        if commands.len() > 1 {
            state.index.prefetch(&state.versioned, put_keys);
        }
        let mut budget = Budget::new(&state);
        commands.iter().flatten().try_for_each(|(command, _)| budget.command(command))?;
        Some(self.apply_locked(state, commands.into_iter(), Pace::Short))
    }

    fn apply_locked(
        &self,
        mut state: RwLockWriteGuard<'_, State>,
        commands: impl ExactSizeIterator<Item = Decoded>,
        pace: Pace,
    ) -> Vec<Bytes> {
        let mut replies = Vec::with_capacity(commands.len());
        let (written, lease_commands) = (state.written, state.leases.commands);
        for (n, command) in commands.enumerate() {
            if pace == Pace::Long && n > 0 && n % COMMANDS_PER_LOCK == 0 {
                RwLockWriteGuard::bump(&mut state);
            }
            replies.push(apply(&mut state, command).encode());
            if std::mem::take(&mut state.is_cleared) {
                self.shared.generation.fetch_add(1, Ordering::Release);
            }
        }
        let sweep = SWEEP_PER_BATCH + (state.written - written) * SWEEP_PER_WRITE;
        let sweep_max = if pace == Pace::Long { SWEEP_MAX } else { SWEEP_SHORT_MAX };
        self.shared.sweep(&mut state, sweep.min(sweep_max) as usize);
        let revision = state.revision;
        let clock_ms = state.leases.records.clock_ms;
        let has_lease_commands = state.leases.commands != lease_commands;
        drop(state);
        self.shared.publish_revision(revision);
        if has_lease_commands {
            self.shared.publish_leases(clock_ms);
        }
        replies
    }
}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("revision", &self.shared.revision()).finish_non_exhaustive()
    }
}

impl StateMachine for Store {
    type Reader = Reader;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let commands = batch.commands.iter().map(Command::decode_with_caller);
        let replies = self.apply_locked(self.shared.state.write(), commands, Pace::Long);
        let steps = &self.shared.long_batch_steps;
        steps.store(steps.load(Ordering::Relaxed).next_multiple_of(2), Ordering::Relaxed);
        replies
    }

    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Vec<Bytes>> {
        let replies = self.apply_if_short(batch.commands);
        if replies.is_none() {
            self.shared.long_batch_steps.fetch_or(1, Ordering::Relaxed);
        }
        replies
    }

    fn newest_version(&self) -> u32 {
        VERSION
    }

    fn frees_space(command: &Bytes) -> bool {
        Command::decode(command).is_ok_and(|command| command.frees_space())
    }

    fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.shared))
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(FrozenState::new(Arc::clone(&self.shared)))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.snapshot())
    }

    fn needs_verified_snapshot(&self) -> bool {
        false
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.replace_state(restore(
            snapshot,
            self.shared.segment_bytes,
            self.shared.eviction.get(),
        )?);
        Ok(())
    }

    fn restore_file(&mut self, mut file: Box<dyn SnapshotFile>) -> Result<(), RestoreError> {
        let Some(eviction) = self.shared.eviction.get() else { return self.restore(&mut file) };
        self.replace_state(restore_file(file, self.shared.segment_bytes, eviction)?);
        eviction.storage.request_load();
        Ok(())
    }
}

fn apply(state: &mut State, command: Decoded) -> Reply {
    let Ok((command, caller)) = command else {
        return Reply(Err(ApplyError::Malformed));
    };
    if let Err(error) = state.check_command(caller.as_ref(), &command) {
        return Reply(Err(error.into()));
    }
    if let Some(refused) = state.refuse_as_standby(&command) {
        return Reply(refused);
    }
    Reply(match command {
        Command::Put(put) => state.apply_put(&put).map(Response::Put),
        Command::DeleteRange(delete) => {
            Ok(Response::DeleteRange(state.apply_delete_range(&delete)))
        }
        Command::Txn(txn) => state.apply_txn(&txn).map(Response::Txn),
        Command::Compact(compact) => state.compact(compact.revision).map(Response::Compact),
        Command::Publish(attributes) => {
            state.members.insert(attributes.id, attributes);
            Ok(Response::Published)
        }
        Command::Declare { id, intent } => {
            state.declare(id, intent);
            Ok(Response::Published)
        }
        Command::Lease(lease) => state.apply_lease(&lease),
        Command::Auth(command) => match state.auth.apply(command) {
            Ok(()) => Ok(Response::Auth { revision: state.revision }),
            Err(error) => Err(error.into()),
        },
        Command::Standby(standby) => state.apply_standby(standby),
    })
}

/// The state shared by the store and its readers.
pub(crate) struct Shared {
    pub(crate) state: RwLock<State>,
    pub(crate) eviction: OnceLock<Eviction>,
    /// Increases when a batch is declined, and again when it is applied. So it is odd in between.
    pub(crate) long_batch_steps: AtomicU64,
    segment_bytes: usize,
    /// The revision after the last complete batch. It can be read without the lock.
    revision: AtomicI64,
    /// How often the state was replaced: by a restored snapshot, or when it was cleared. Changes only
    /// under the write lock.
    generation: AtomicI64,
    /// The pinned revisions, with the number of readers of each. A revision is pinned under
    /// the read lock, so that it cannot be removed meanwhile.
    pins: Mutex<BTreeMap<i64, usize>>,
    /// The number of pins under which versions keep their locations.
    location_pins: AtomicUsize,
    hooks: RwLock<Vec<RevisionHook>>,
    lease_hooks: RwLock<Vec<LeaseHook>>,
}

impl Shared {
    fn new(state: State, segment_bytes: usize) -> Self {
        Self {
            revision: AtomicI64::new(state.revision),
            state: RwLock::new(state),
            eviction: OnceLock::new(),
            long_batch_steps: AtomicU64::new(0),
            segment_bytes,
            generation: AtomicI64::new(0),
            pins: Mutex::new(BTreeMap::new()),
            location_pins: AtomicUsize::new(0),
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

    fn publish_revision(&self, revision: i64) {
        if self.revision.swap(revision, Ordering::AcqRel) != revision {
            for hook in self.hooks.read().iter() {
                hook(revision);
            }
        }
    }

    fn publish_leases(&self, clock_ms: u64) {
        for hook in self.lease_hooks.read().iter() {
            hook(clock_ms);
        }
    }

    pub(crate) fn add_hook(&self, hook: RevisionHook) {
        self.hooks.write().push(hook);
    }

    pub(crate) fn add_lease_hook(&self, hook: LeaseHook) {
        self.lease_hooks.write().push(hook);
    }

    /// Checks about `records` records for removal. Returns whether there may be more.
    pub(crate) fn sweep(&self, state: &mut State, records: usize) -> bool {
        let has_more = state.sweep(records, self.pinned());
        if let Some(eviction) = self.eviction.get() {
            eviction.check(state);
        }
        has_more
    }

    /// What is being read. To be called under the write lock.
    fn pinned(&self) -> Pinned {
        let oldest_revision = self.pins.lock().keys().next().copied().unwrap_or(i64::MAX);
        let has_locations = self.location_pins.load(Ordering::Acquire) > 0;
        Pinned { oldest_revision, has_locations }
    }

    /// Prevents the versions that are readable from `revision` on from being removed.
    pub(crate) fn pin(self: &Arc<Self>, _under: &RwLockReadGuard<'_, State>, revision: i64) -> Pin {
        *self.pins.lock().entry(revision).or_default() += 1;
        let generation = self.generation();
        Pin { shared: Arc::clone(self), revision, generation, has_locations: false }
    }

    /// Like [`Shared::pin`]. Also, the versions keep their locations.
    pub(crate) fn pin_locations(
        self: &Arc<Self>,
        under: &RwLockReadGuard<'_, State>,
        revision: i64,
    ) -> Pin {
        self.location_pins.fetch_add(1, Ordering::AcqRel);
        let mut pin = self.pin(under, revision);
        pin.has_locations = true;
        pin
    }
}

/// What is being read, and must not be removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pinned {
    /// The oldest revision.
    pub(crate) oldest_revision: i64,
    /// Whether versions must keep their locations.
    pub(crate) has_locations: bool,
}

/// Pins a revision until it is dropped.
pub(crate) struct Pin {
    shared: Arc<Shared>,
    revision: i64,
    generation: i64,
    has_locations: bool,
}

impl Pin {
    /// Whether the state was replaced since, and the pin holds nothing.
    pub(crate) fn is_outdated(&self) -> bool {
        self.generation != self.shared.generation()
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        if self.has_locations {
            self.shared.location_pins.fetch_sub(1, Ordering::AcqRel);
        }
        let mut pins = self.shared.pins.lock();
        if let Some(count) = pins.get_mut(&self.revision) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&self.revision);
            }
        }
    }
}
