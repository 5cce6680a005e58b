//! [`Store`], the state machine.

use crate::apply::{Decoded, apply};
use crate::auth::TokenKey;
use crate::checkpoint::Hold;
use crate::command::Command;
use crate::comparison::ComparedState;
use crate::conversion::SnapshotConverter;
use crate::cost::{self, Budget};
use crate::eviction::Eviction;
use crate::reader::Reader;
use crate::restore::{load_checkpoint, restore};
use crate::shared::{LOCK_TIMEOUT, RevisionHook, Shared};
use crate::snapshot::FrozenState;
use crate::store::StoreState;
use crate::store::arena::{SEGMENT_BYTES, page_bytes};
use crate::value_file::ValueFile;
use crate::value_storage::ValueStorage;
use bytes::Bytes;
use driftless_machine::BatchContext;
use driftless_machine::internal::Abilities;
use driftless_machine::internal::{Checkpoint, CheckpointFiles, Converter, Forkable, Release};
use driftless_machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use parking_lot::RwLockWriteGuard;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Readers can get the lock after this many commands of a batch.
const COMMANDS_PER_LOCK: usize = 64;

// How many records are checked for removal with each batch: a few, and more than new writes
// can make obsolete.
const SWEEP_PER_BATCH: u64 = 16;
const SWEEP_PER_WRITE: u64 = 4;
const SWEEP_MAX: u64 = 4096;
const SWEEP_SHORT_MAX: u64 = 1024;

/// Whether a batch may take long.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    /// It keeps the lock, because a reader could hold it for long.
    Short,
    /// Readers get the lock between its commands.
    Long,
}

/// The newest version of the commands and their effects. Version 1 added leases, version 2
/// authentication, version 3 standby clusters, version 4 alarms, version 5 checkpoints, the renewal after a restore,
/// and hashes of values in comparisons.
const VERSION: u32 = 5;

/// From this version of the members' protocol on, a transaction whose response would be too large writes nothing.
const MEASURES_FIRST: u16 = 5;

/// Measures batches. The store has no clock of its own.
struct BatchTimer {
    clock: Box<dyn Fn() -> Duration + Send + Sync>,
    hook: Box<dyn Fn(Duration, usize) + Send + Sync>,
}

/// The key-value state machine.
pub struct Store {
    shared: Arc<Shared>,
    batch_timer: Option<BatchTimer>,
    /// The size of a snapshot or a checkpoint after the last batch. It can be read without the lock.
    saved_bytes: AtomicU64,
}

impl Store {
    /// The first bytes of its snapshots.
    pub const SNAPSHOT_MAGIC: &[u8] = &crate::snapshot::MAGIC;

    /// An empty store, at revision 1.
    pub fn new() -> Self {
        Self::with_segment_bytes(SEGMENT_BYTES)
    }

    /// An empty store with another segment size than the default of 1 MiB, which is also the
    /// maximum. For tests: small segments are released more often.
    pub fn with_segment_bytes(segment_bytes: usize) -> Self {
        let shared = Arc::new(Shared::new(StoreState::new(segment_bytes), segment_bytes));
        Self { shared, batch_timer: None, saved_bytes: AtomicU64::new(0) }
    }

    pub(crate) fn from_state(state: StoreState, eviction: Option<Eviction>) -> Self {
        let saved_bytes = AtomicU64::new(state.versioned.arena.bytes().1 as u64);
        let shared = Arc::new(Shared::new(state, SEGMENT_BYTES));
        if let Some(eviction) = eviction {
            shared.eviction.get_or_init(|| eviction).has_state.store(true, Ordering::Relaxed);
        }
        Self { shared, batch_timer: None, saved_bytes }
    }

    /// Calls `hook` after each batch, with its duration by `clock` and the number of its commands.
    pub fn time_batches(
        &mut self,
        clock: impl Fn() -> Duration + Send + Sync + 'static,
        hook: impl Fn(Duration, usize) + Send + Sync + 'static,
    ) {
        self.batch_timer = Some(BatchTimer { clock: Box::new(clock), hook: Box::new(hook) });
    }

    /// Calls `hook` with the new revision after each batch or restored snapshot that changed
    /// it. It runs on the applying thread, so it should only notify other tasks.
    pub fn on_revision(&self, hook: RevisionHook) {
        self.shared.hooks.write().push(hook);
    }

    /// Keeps only the newest `resident_bytes_max` of values in memory, and older ones in `storage`.
    /// Checkpoints refer to that file. Only the first call has an effect.
    pub fn keep_values_in(&self, storage: Arc<dyn ValueStorage>, resident_bytes_max: usize) {
        let segment_bytes = self.shared.segment_bytes;
        self.shared
            .eviction
            .get_or_init(|| Eviction::new(storage, segment_bytes, resident_bytes_max));
    }

    /// A checkpoint for a new member whose value file is `storage`. If the store keeps its values elsewhere, `storage` must
    /// be empty, and gets a copy of them. Only for a store that is not replicated yet.
    pub fn checkpoint_in(&mut self, storage: &Arc<dyn ValueStorage>) -> Checkpoint {
        let own = self.shared.eviction.get().map(|eviction| Arc::clone(&eviction.file));
        let file = own.filter(|own| Arc::ptr_eq(&own.storage, storage)).unwrap_or_else(|| {
            Arc::new(ValueFile::new(Arc::clone(storage), page_bytes(self.shared.segment_bytes)))
        });
        self.freeze_for(&file)
    }

    fn freeze_for(&self, file: &Arc<ValueFile>) -> Checkpoint {
        let hold = Hold::new(file, Vec::new());
        let content = Box::new(FrozenState::new(&self.shared, Some(Arc::clone(&hold))));
        let copy_bytes = self.shared.state.read().used_record_bytes() as u64;
        Checkpoint { content, copy_bytes, release: hold.into_release() }
    }

    /// Notes that the store has a state, and the size of its next snapshot or checkpoint.
    fn note_state(&self, state: &StoreState) {
        let (arena, eviction) = (&state.versioned.arena, self.shared.eviction.get());
        eviction.inspect(|eviction| eviction.note_state());
        let bytes = if eviction.is_some() { arena.checkpoint_bytes() } else { arena.bytes().1 };
        self.saved_bytes.store(bytes as u64, Ordering::Relaxed);
    }

    fn eviction(&self) -> &Eviction {
        self.shared.eviction.get().expect("only a store with a value file offers checkpoints")
    }

    /// Replaces the key for tokens, if authentication is enabled. Only for a store that is not
    /// replicated yet, because all members need the same key.
    pub fn replace_token_key(&mut self, token_key: TokenKey) {
        let mut state = self.shared.state.write();
        Arc::make_mut(&mut state.auth.table).replace_token_key(token_key);
    }

    fn replace_state(&self, mut state: StoreState) {
        let before = self.shared.revision();
        self.note_state(&state);
        self.shared
            .eviction
            .get()
            .inspect(|it| it.is_in_checkpoint.store(false, Ordering::Relaxed));
        let old = {
            let mut current = self.shared.state.write();
            self.shared.generation.fetch_add(1, Ordering::Release);
            // Counters for metrics must not decrease.
            state.leases.counts = current.leases.counts;
            state.operations = current.operations;
            state.auth.epoch = Arc::clone(&current.auth.epoch);
            state.auth.publish();
            let old = std::mem::replace(&mut *current, state);
            self.shared.publish_revision(&current);
            old
        };
        // Releasing a large state takes time, so do it without the lock.
        drop(old);
        self.shared.notify_revision(before);
        self.shared.publish_leases();
    }

    fn apply_if_short(&self, Batch { commands, context, .. }: &Batch<'_>) -> Option<Vec<Bytes>> {
        if !cost::is_small(commands) {
            return None;
        }
        let commands: Vec<Decoded> = commands.iter().map(Command::decode_with_caller).collect();
        let state = self.shared.state.try_write_for(LOCK_TIMEOUT)?;
        let keys = commands.iter().map(|command| match command {
            Ok((Command::Put(put), _)) => Some(&put.key[..]),
            Ok((Command::Txn(txn), _)) => txn.compare.first().map(|compare| &compare.key[..]),
            _ => None,
        });
        let entries = state.index.get_all(&state.versioned, &keys.collect::<Vec<_>>());
        let mut budget = Budget::new(&state);
        for (command, entry) in commands.iter().zip(entries) {
            if let Ok((command, _)) = command {
                budget.command(command, entry)?;
            }
        }
        Some(self.apply_locked(state, commands.into_iter(), context, Pace::Short))
    }

    fn apply_locked(
        &self,
        mut state: RwLockWriteGuard<'_, StoreState>,
        commands: impl ExactSizeIterator<Item = Decoded>,
        context: &BatchContext,
        pace: Pace,
    ) -> Vec<Bytes> {
        let timed = self.batch_timer.as_ref().map(|timer| (timer, (timer.clock)()));
        let mut replies = Vec::with_capacity(commands.len());
        let mut awaited = context.awaited.as_ref().map(|commands| commands.iter().peekable());
        let revision_before = state.revision;
        let written_before = state.written;
        let lease_commands_before = state.leases.commands;

        for (n, command) in commands.enumerate() {
            // Readers get the lock in the middle of a long batch, and must find its current revision.
            if pace == Pace::Long && n > 0 && n % COMMANDS_PER_LOCK == 0 {
                self.shared.publish_revision(&state);
                RwLockWriteGuard::bump(&mut state);
            }
            let is_awaited = awaited.as_mut().is_none_or(|it| it.next_if_eq(&&n).is_some());
            replies.push(apply(
                &mut state,
                command,
                is_awaited,
                context.protocol >= MEASURES_FIRST,
            ));
            if std::mem::take(&mut state.is_cleared) {
                self.shared.generation.fetch_add(1, Ordering::Release);
            }
        }

        // The removal of compacted versions must keep up with the writes.
        let sweep = SWEEP_PER_BATCH + (state.written - written_before) * SWEEP_PER_WRITE;
        let sweep_max = if pace == Pace::Long { SWEEP_MAX } else { SWEEP_SHORT_MAX };
        self.shared.sweep(&mut state, sweep.min(sweep_max) as usize);
        self.note_state(&state);

        // The revision is published under the lock. Waiting tasks are woken after it, because they take it.
        let has_lease_commands = state.leases.commands != lease_commands_before;
        self.shared.publish_revision(&state);
        drop(state);
        self.shared.notify_revision(revision_before);
        if has_lease_commands {
            self.shared.publish_leases();
        }

        if let Some((timer, began)) = timed {
            (timer.hook)((timer.clock)().saturating_sub(began), replies.len());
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
        let replies =
            self.apply_locked(self.shared.state.write(), commands, batch.context, Pace::Long);
        let steps = &self.shared.long_batch_steps;
        steps.store(steps.load(Ordering::Relaxed).next_multiple_of(2), Ordering::Relaxed);
        replies
    }

    fn try_apply(&mut self, batch: &Batch<'_>) -> Option<Vec<Bytes>> {
        let replies = self.apply_if_short(batch);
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
        Box::new(FrozenState::new(&self.shared, None))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(Box::new(ComparedState::new(Arc::clone(&self.shared))))
    }

    fn snapshot_bytes(&self) -> u64 {
        self.saved_bytes.load(Ordering::Relaxed)
    }

    fn restore(&mut self, snapshot: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.replace_state(restore(
            snapshot,
            self.shared.segment_bytes,
            self.shared.eviction.get(),
        )?);
        Ok(())
    }

    fn abilities() -> Abilities<Self> {
        Abilities {
            needs_verified_snapshot: false,
            checkpoint_files: |store| store.shared.eviction.get().is_some().then_some(store),
            ..Abilities::default()
        }
    }
}

impl CheckpointFiles for Store {
    fn freeze(&mut self) -> Checkpoint {
        let (eviction, state) = (self.eviction(), self.shared.state.read());
        let lent_bytes = eviction.bytes_to_lend(&state, self.shared.kept(&state));
        drop(state);

        let mut checkpoint = self.freeze_for(&eviction.file);
        checkpoint.copy_bytes = checkpoint.copy_bytes.saturating_sub(lent_bytes);
        eviction.copy_bytes.store(checkpoint.copy_bytes, Ordering::Relaxed);
        eviction.lent_bytes.store(lent_bytes, Ordering::Relaxed);
        eviction.is_in_checkpoint.store(true, Ordering::Relaxed);
        checkpoint
    }

    fn freeze_copy(&mut self) -> Box<dyn Forkable> {
        Box::new(FrozenState::new(&self.shared, None))
    }

    fn load(&mut self, file: &mut dyn std::io::Read) -> Result<Release, RestoreError> {
        let (state, hold) = load_checkpoint(file, self.shared.segment_bytes, self.eviction())?;
        self.replace_state(state);
        self.eviction().copy_bytes.store(u64::MAX, Ordering::Relaxed);
        self.eviction().is_in_checkpoint.store(true, Ordering::Relaxed);
        Ok(hold.into_release())
    }

    fn converter(&self) -> Arc<dyn Converter> {
        let file = Arc::clone(&self.eviction().file);
        Arc::new(SnapshotConverter { file, segment_bytes: self.shared.segment_bytes })
    }
}
