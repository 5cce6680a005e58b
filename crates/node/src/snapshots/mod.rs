//! Snapshots: when they are taken and loaded.

mod copies;
mod incoming;
mod reception;
mod retention;
pub(crate) mod snapshot_port;
mod streamed_copy;
mod transfers;
pub(crate) mod turns;
mod window;

use crate::port::NodeOptions;
pub(crate) use copies::CheckpointKind;
use copies::Copies;
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, NodeId, Position, Time};
use reception::Reception;
use retention::Retention;
use std::collections::BTreeMap;
pub(crate) use transfers::{ChunkAck, ChunkSender, SnapshotRequest};
use transfers::{Sending, Writing};
pub(crate) use window::Window;

/// A failed snapshot is retried after this time. It doubles with each further failure, up to six
/// times.
const RETRY_US: u64 = 1_000_000;
/// While the disk is nearly full, this time doubles at most this many times, because clients wait
/// for space that was just freed.
const DOUBLED_WHILE_LOW: u32 = 3;
/// While the disk is nearly full, a witness compacts its log this many times as often.
const LOW_SPACE_FACTOR: u64 = 16;
/// A snapshot may be this many times as large as the entries since the previous one, and larger by
/// `SMALL_STATE_BYTES`.
const AMPLIFICATION_MAX: u64 = 2;
const SMALL_STATE_BYTES: u64 = 16 << 20;
/// A checkpoint file is cheap if the entries since the previous one are this many times as large. The log then needs only
/// this fraction of its usual size.
const CHEAP_FACTOR: u64 = 4;
/// A snapshot is postponed until this many times the usual entries are applied, at most.
const POSTPONED_MAX: u64 = 2;
/// The bytes that an entry counts besides its payload. They limit the entries that a restart
/// applies.
const ENTRY_BYTES: u64 = 128;

/// The ways to save the state. `copies.rs` explains the last three.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Saving {
    Snapshot,
    Checkpoint,
    /// A checkpoint that only frees a received file.
    EarlyCheckpoint,
    Copy,
}

/// The state of the snapshots and their transfers.
#[derive(Debug)]
pub(crate) struct Snapshots {
    /// The newest durable snapshot or checkpoint.
    newest: Option<SnapshotMeta>,
    /// Set if checkpoints replace the snapshots.
    copies: Option<Box<Copies>>,
    /// The last entry of the snapshot that the log was opened with, or durably replaced by.
    restored: Option<Position>,
    saving: Option<Saving>,
    /// The snapshot that must be loaded before the state machine does anything else.
    to_load: Option<SnapshotMeta>,
    /// The snapshot that the state machine is loading. A newer one may already be waiting.
    loading: Option<SnapshotMeta>,
    sending: BTreeMap<NodeId, Sending>,
    writing: Option<Writing>,
    reception: Reception,
    retention: Retention,
    /// A chunk that was not accepted, because a snapshot or another sender's chunk was being
    /// written: its sender, and the last entry of its snapshot.
    refused_chunk: Option<(ChunkSender, Position)>,
    /// Whether a follower needs a newer snapshot than the newest.
    wanted: bool,
    /// The entry that the application wants a snapshot to cover; 0 if there is none.
    demanded: Index,
    /// The entry that a new file for an export must cover.
    demanded_file: Option<Index>,
    /// Whether the newest snapshot cannot be read, and must be replaced.
    newest_is_lost: bool,
    /// No snapshot is taken before this time: the last one failed, or was taken to free space.
    retry_at: Option<Time>,
    failures: u32,
    /// Whether the log needs a snapshot, to shrink before the disk is full.
    is_wanted_by_log: bool,
    /// The number of snapshots taken since the disk became nearly full.
    taken_while_low: u32,
    bytes_since: u64,
    entries_since: u64,
    /// The size of a snapshot or a checkpoint file, if the state machine reports it.
    state_bytes: u64,
}

impl Snapshots {
    pub(crate) fn new(newest: Option<SnapshotMeta>) -> Self {
        Self {
            restored: newest.as_ref().map(|meta| meta.last),
            newest,
            copies: None,
            saving: None,
            to_load: None,
            loading: None,
            sending: BTreeMap::new(),
            writing: None,
            reception: Reception::Idle,
            retention: Retention::default(),
            refused_chunk: None,
            wanted: false,
            demanded: Index(0),
            demanded_file: None,
            newest_is_lost: false,
            retry_at: None,
            failures: 0,
            is_wanted_by_log: false,
            taken_while_low: 0,
            bytes_since: 0,
            entries_since: 0,
            state_bytes: 0,
        }
    }

    /// From now on, syncs replace snapshots. The state machine has the entries up to `applied`.
    pub(crate) fn use_syncs(&mut self, applied: Index) {
        let newest = self.newest.as_ref().map_or(Position::ZERO, |newest| newest.last);
        self.entries_since = applied.0.saturating_sub(newest.index.0);
        self.copies.insert(Box::new(Copies::new(CheckpointKind::Sync))).depend_on_file();
    }

    /// From now on, checkpoint files replace snapshots.
    pub(crate) fn use_checkpoint_files(&mut self) {
        self.copies = Some(Box::new(Copies::new(CheckpointKind::File)));
    }

    /// `None`: the member takes whole snapshots.
    pub(crate) fn checkpoint_kind(&self) -> Option<CheckpointKind> {
        self.copies.as_ref().map(|copies| copies.kind)
    }

    pub(crate) fn has_checkpoint_files(&self) -> bool {
        self.checkpoint_kind() == Some(CheckpointKind::File)
    }

    /// Whether a copy needs no disk, and the state is there for it.
    pub(crate) fn can_stream(&self) -> bool {
        self.has_checkpoint_files() && !self.must_load()
    }

    /// The log may refer to a whole snapshot.
    pub(crate) fn depend_on_file(&mut self) {
        self.copies.iter_mut().for_each(|copies| copies.depend_on_file());
    }

    /// Returns whether to remove the copy now.
    pub(crate) fn take_removal(&mut self, now: Time) -> bool {
        let is_sending = self.is_sending();
        self.copies.as_mut().is_some_and(|copies| copies.take_removal(now, is_sending))
    }

    pub(crate) fn newest(&self) -> Option<&SnapshotMeta> {
        self.newest.as_ref()
    }

    pub(crate) fn set_newest(&mut self, meta: SnapshotMeta) {
        self.newest = Some(meta);
    }

    /// Whether there is no transfer that may time out, no pause that must end, and no copy to remove.
    pub(crate) fn is_idle(&self) -> bool {
        self.sending.is_empty()
            && self.retry_at.is_none()
            && self.reception == Reception::Idle
            && !self.copies.as_ref().is_some_and(|copies| copies.has_copy())
    }

    /// Whether no snapshot can be taken for some time.
    pub(crate) fn is_paused(&self) -> bool {
        self.must_load() || self.retry_at.is_some()
    }

    /// Returns whether the pause after the last snapshot or chunk ends now.
    pub(crate) fn end_pause(&mut self, now: Time) -> bool {
        self.retry_at.take_if(|at| *at <= now).is_some() | self.reception.end_pause(now)
    }

    /// The state machine must load this snapshot before it does anything else.
    pub(crate) fn request_load(&mut self, meta: SnapshotMeta) {
        self.to_load = Some(meta);
    }

    /// This snapshot has durably replaced the log, and must be loaded.
    pub(crate) fn restore(&mut self, meta: SnapshotMeta) {
        self.restored = Some(meta.last);
        self.depend_on_file();
        self.request_load(meta);
    }

    /// Whether a restart is known to need no snapshot before the one at `last`.
    pub(crate) fn is_restored(&self, last: Position) -> bool {
        Some(last) <= self.restored
    }

    pub(crate) fn take_due_load(&mut self) -> Option<SnapshotMeta> {
        self.to_load.take()
    }

    pub(crate) fn begin_loading(&mut self, meta: SnapshotMeta) {
        self.loading = Some(meta);
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.loading.is_some()
    }

    pub(crate) fn end_loading(&mut self) -> Option<SnapshotMeta> {
        self.loading.take()
    }

    /// Whether a snapshot must replace the state of the state machine.
    pub(crate) fn must_load(&self) -> bool {
        self.to_load.is_some() || self.loading.is_some()
    }

    /// Counts applied entries.
    pub(crate) fn count(&mut self, entries: u64, bytes: u64) {
        self.entries_since += entries;
        self.bytes_since += bytes;
        self.copies.iter_mut().for_each(|copies| copies.batch_begun());
    }

    pub(crate) fn set_state_bytes(&mut self, bytes: u64) {
        // A sync does not write the whole state.
        let syncs = self.checkpoint_kind() == Some(CheckpointKind::Sync);
        self.state_bytes = if syncs { 0 } else { bytes };
    }

    /// The log reports whether the disk is nearly full.
    pub(crate) fn set_low_space(&mut self, is_low: bool) {
        if !is_low {
            self.taken_while_low = 0;
        }
    }

    /// The log needs a snapshot, to shrink before the disk is full. Returns whether this is new.
    pub(crate) fn request_by_log(&mut self) -> bool {
        !std::mem::replace(&mut self.is_wanted_by_log, true)
    }

    /// A further checkpoint file would free disk space.
    pub(crate) fn request_by_machine(&mut self) {
        if let Some(copies) = self.copies.as_mut().filter(|_| self.saving.is_none()) {
            copies.is_renewal_wanted = copies.kind == CheckpointKind::File;
        }
    }

    pub(crate) fn is_renewal_wanted(&self) -> bool {
        self.copies.as_ref().is_some_and(|copies| copies.is_renewal_wanted)
    }

    /// The application wants a snapshot that covers `least`, which is applied.
    pub(crate) fn demand(&mut self, least: Index) {
        self.demanded = least;
    }

    /// An export needs a new file that covers `least`, which is applied.
    pub(crate) fn demand_file(&mut self, least: Index) {
        self.demanded_file = Some(least);
    }

    /// Whether a request for a further snapshot, checkpoint or copy is pending.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_demanded() || self.wanted || self.demanded_file.is_some()
    }

    /// Whether the application waits for a newer snapshot.
    pub(crate) fn is_demanded(&self) -> bool {
        self.demanded > Index(0) && !self.covers(self.demanded)
    }

    /// Whether to take a snapshot, at once or in this member's turn.
    pub(crate) fn due(&self, options: &NodeOptions, low_space: bool) -> bool {
        // Wait longer during a transfer, which reads the current snapshot. A new one would delay
        // the transfer, or make it start again.
        let intervals = if self.sending.is_empty() { 1 } else { POSTPONED_MAX };
        let enough = self.are_intervals_over(options, intervals, 1) && self.is_in_proportion(1);
        let renews = self.is_renewal_wanted() && (self.sending.is_empty() || low_space);
        let is_cheap = self.sending.is_empty() && self.is_checkpoint_cheap(options);
        let is_useful = enough || renews || is_cheap || self.is_needed(low_space);
        let is_stream_wanted = self.wanted && self.can_stream();
        let may_begin = !self.is_paused() && !self.reception.delays_saving();
        !self.is_saving() && (may_begin && is_useful || is_stream_wanted)
    }

    /// Whether a snapshot that is due can wait for this member's turn.
    pub(crate) fn can_wait(&self, options: &NodeOptions, low_space: bool) -> bool {
        let is_overdue = self.are_intervals_over(options, POSTPONED_MAX, 1)
            && self.is_in_proportion(POSTPONED_MAX);
        !is_overdue && !self.is_needed(low_space)
    }

    pub(crate) fn is_large(&self) -> bool {
        self.state_bytes > SMALL_STATE_BYTES
    }

    /// Whether the disk, a follower or the application needs a snapshot.
    fn is_needed(&self, low_space: bool) -> bool {
        // On a full disk, deletions free space in the state machine. Only a snapshot frees it on
        // disk.
        let may_shrink = self.entries_since > 0 && (low_space || self.is_wanted_by_log);
        may_shrink || self.newest_is_lost || self.is_awaited() || self.needs_early_checkpoint()
    }

    fn needs_early_checkpoint(&self) -> bool {
        self.copies.as_ref().is_some_and(|copies| copies.needs_early_checkpoint())
    }

    /// Whether the entries since the last snapshot justify writing the whole state this many `times`. A
    /// failed snapshot has reset their counts.
    fn is_in_proportion(&self, times: u64) -> bool {
        let log_bytes =
            self.bytes_since.saturating_add(self.entries_since.saturating_mul(ENTRY_BYTES));
        let state_bytes = self.state_bytes.saturating_sub(SMALL_STATE_BYTES);
        self.failures > 0 || log_bytes / times >= state_bytes / AMPLIFICATION_MAX
    }

    /// Whether a checkpoint file costs little for the log that it frees, which excludes the entries that are retained.
    fn is_checkpoint_cheap(&self, options: &NodeOptions) -> bool {
        self.has_checkpoint_files()
            && self.entries_since > options.retained_entries
            && self.bytes_since >= options.snapshot_every_bytes / CHEAP_FACTOR
            && self.bytes_since / CHEAP_FACTOR >= self.state_bytes
    }

    /// Whether a witness should compact its log now, which costs a record.
    pub(crate) fn due_as_witness(&self, options: &NodeOptions, low_space: bool) -> bool {
        self.are_intervals_over(options, 1, if low_space { LOW_SPACE_FACTOR } else { 1 })
    }

    /// Whether enough entries were applied since the last snapshot: the configured number or
    /// size, multiplied by `intervals` and divided by `part`.
    fn are_intervals_over(&self, options: &NodeOptions, intervals: u64, part: u64) -> bool {
        let is_reached =
            |since: u64, every: u64| since.saturating_mul(part) >= every.saturating_mul(intervals);
        is_reached(self.bytes_since, options.snapshot_every_bytes)
            || is_reached(self.entries_since, options.snapshot_every_entries)
    }

    /// Chooses how to save the state now.
    pub(crate) fn begin_saving(&mut self) -> Saving {
        let needs_file = self.wanted || self.demanded_file.is_some();
        let kind = match () {
            () if self.copies.is_none() => Saving::Snapshot,
            // A member that stops must not wait for a copy.
            () if needs_file && !self.is_demanded() => Saving::Copy,
            () if self.needs_early_checkpoint() => Saving::EarlyCheckpoint,
            () => Saving::Checkpoint,
        };
        self.saving = Some(kind);
        if kind == Saving::Copy {
            self.copies.iter_mut().for_each(|copies| copies.copy_begun());
        } else {
            self.retention.count(self.bytes_since);
            (self.bytes_since, self.entries_since) = (0, 0);
            self.copies.iter_mut().for_each(|copies| copies.checkpoint_begun());
        }
        kind
    }

    pub(crate) fn saving(&self) -> Option<Saving> {
        self.saving
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// A snapshot or a copy up to `last` is in a file.
    pub(crate) fn file_saved(&mut self, now: Time, last: Position) {
        self.wanted = false;
        self.demanded_file.take_if(|least| *least <= last.index);
        if let Some(copies) = self.copies.as_mut().filter(|_| self.saving == Some(Saving::Copy)) {
            copies.copy_saved(now, last);
            self.saving = None;
            // A stream does not show that the disk works again.
            if copies.kind == CheckpointKind::Sync {
                self.failures = 0;
            }
        }
    }

    /// A snapshot or a checkpoint is durable.
    pub(crate) fn saved(&mut self) {
        self.saving = None;
        self.newest_is_lost = false;
        self.failures = 0;
        self.is_wanted_by_log = false;
        self.copies.iter_mut().for_each(|copies| copies.is_renewal_wanted = false);
    }

    /// A checkpoint file was saved at `last`. Returns the entry up to which none is retained for followers.
    pub(crate) fn checkpoint_file_saved(&mut self, last: Index, options: &NodeOptions) -> Index {
        self.retention.saved(last, options)
    }

    /// A snapshot of the state machine was saved. Returns whether it was taken to free space. The
    /// next one is then delayed, because each snapshot writes the whole state.
    pub(crate) fn saved_for_space(&mut self, now: Time, is_low: bool) -> bool {
        let is_for_space = is_low || self.is_wanted_by_log;
        self.saved();
        if is_for_space {
            let doubled = self.taken_while_low.min(DOUBLED_WHILE_LOW);
            self.retry_at = Some(now.after(RETRY_US << doubled));
            self.taken_while_low += u32::from(is_low);
        }
        is_for_space
    }

    /// Saving a snapshot failed. The entries that it would have covered still count, so the next
    /// one is due right after the pause.
    pub(crate) fn failed(&mut self, now: Time, options: &NodeOptions, is_low: bool) {
        (self.saving, self.wanted, self.demanded_file) = (None, false, None);
        let doubled_max = if is_low { DOUBLED_WHILE_LOW } else { 6 };
        self.retry_at = Some(now.after(RETRY_US << self.failures.min(doubled_max)));
        self.failures += 1;
        self.entries_since = self.entries_since.max(options.snapshot_every_entries);
    }

    /// Whether the last attempt to save a snapshot has failed, and the next one must wait.
    pub(crate) fn has_failed(&self) -> bool {
        self.failures > 0 && self.retry_at.is_some()
    }

    /// The newest snapshot is damaged or missing. Returns whether this is new.
    pub(crate) fn lose_newest(&mut self) -> bool {
        !std::mem::replace(&mut self.newest_is_lost, true)
    }

    /// The file that was being sent is damaged or missing. Returns whether this is new.
    pub(crate) fn lose_sent_file(&mut self) -> bool {
        match &mut self.copies {
            Some(copies) => copies.lose_copy(),
            None => self.lose_newest(),
        }
    }

    /// The newest snapshot or checkpoint, unless it is lost.
    pub(crate) fn to_send(&self) -> Option<&SnapshotMeta> {
        self.newest.as_ref().filter(|_| !self.newest_is_lost)
    }

    /// Whether the newest durable snapshot covers `index`.
    pub(crate) fn covers(&self, index: Index) -> bool {
        self.newest.as_ref().is_some_and(|newest| newest.last.index >= index)
    }
}
