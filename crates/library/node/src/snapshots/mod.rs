//! Checkpoints and transfers of the state (§7).
//!
//! A *checkpoint* lets the member shorten its log. For most state machines it is a snapshot file, which a follower can
//! load too. The other [ways of keeping a state](Keeping) make a separate *copy* for each transfer.
//!
//! `due.rs` decides when the state is saved. `task.rs` freezes it, and `snapshot_port.rs` executes all jobs.

mod copy;
pub(crate) mod due;
pub(crate) mod handlers;
mod incoming;
mod loads;
mod reception;
mod retention;
pub(crate) mod snapshot_port;
mod streamed_copy;
pub(crate) mod task;
mod transfers;
pub(crate) mod turns;
mod window;

use crate::port::{Keeping, NodeOptions};
use copy::StateCopy;
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, NodeId, Position, Time};
use due::{EarlyCheckpoint, Growth, Reason, Requests};
use loads::Loads;
use reception::Reception;
use retention::Retention;
use std::collections::BTreeMap;
pub(crate) use transfers::{ChunkAck, ChunkSender, SnapshotRequest};
use transfers::{Sending, Writing};
pub(crate) use window::Window;

/// The shortest pause after a checkpoint that has failed, or that was taken to free space.
const PAUSE_US: u64 = 1_000_000;
/// The pause doubles with each repetition, at most this many times.
const DOUBLED_MAX: u32 = 6;
/// The limit while the disk is nearly full, because clients wait for space that was just freed.
const DOUBLED_WHILE_LOW: u32 = 3;

/// The state of the checkpoints and the transfers.
///
/// # Invariants
///
/// - At most one job saves the state, and no received chunk is accepted meanwhile.
/// - With whole files, there is no copy.
#[derive(Debug)]
pub(crate) struct Snapshots {
    keeping: Keeping,
    /// The newest durable checkpoint or received state.
    newest: Option<SnapshotMeta>,
    /// Whether its file cannot be read, and must be replaced.
    newest_is_lost: bool,
    pub(crate) loads: Loads,

    /// Why the state is being saved.
    saving: Option<Reason>,
    requests: Requests,
    growth: Growth,
    pause: Pause,
    retention: Retention,

    copy: StateCopy,
    sending: BTreeMap<NodeId, Sending>,

    writing: Option<Writing>,
    reception: Reception,
    /// A chunk that was not accepted, because the state or another sender's chunk was being
    /// written: its sender, and the last entry of its snapshot.
    refused_chunk: Option<(ChunkSender, Position)>,
}

/// Keeps a failing or nearly full disk from being written without end.
#[derive(Debug, Default)]
struct Pause {
    /// The state is not saved before this time.
    until: Option<Time>,
    /// The attempts that have failed in a row.
    failures: u32,
    /// The checkpoints since the disk became nearly full.
    taken_while_low: u32,
}

impl Snapshots {
    /// `newest` is the checkpoint that the log refers to.
    pub(crate) fn new(newest: Option<SnapshotMeta>) -> Self {
        Self {
            keeping: Keeping::WholeFiles,
            loads: Loads::new(newest.as_ref().map(|meta| meta.last)),
            newest,
            newest_is_lost: false,
            saving: None,
            requests: Requests::default(),
            growth: Growth::default(),
            pause: Pause::default(),
            retention: Retention::default(),
            copy: StateCopy::None,
            sending: BTreeMap::new(),
            writing: None,
            reception: Reception::Idle,
            refused_chunk: None,
        }
    }

    /// Chooses how the state is kept. The state machine has the entries up to `applied`.
    pub(crate) fn keep_as(&mut self, keeping: Keeping, applied: Index) {
        assert!(self.saving.is_none(), "the way is chosen before the first checkpoint");
        self.keeping = keeping;

        // A synced disk can be far ahead of its last checkpoint, and that may still be a received file.
        if keeping == Keeping::SyncedDisk {
            let newest = self.newest.as_ref().map_or(Index(0), |newest| newest.last.index);
            self.growth.entries = applied.0.saturating_sub(newest.0);
            self.depend_on_file();
        }
    }

    pub(crate) fn keeping(&self) -> Keeping {
        self.keeping
    }

    pub(crate) fn newest(&self) -> Option<&SnapshotMeta> {
        self.newest.as_ref()
    }

    pub(crate) fn set_newest(&mut self, meta: SnapshotMeta) {
        self.newest = Some(meta);
    }

    /// Whether the newest checkpoint covers `index`.
    pub(crate) fn covers(&self, index: Index) -> bool {
        self.newest.as_ref().is_some_and(|newest| newest.last.index >= index)
    }

    /// The newest checkpoint, unless it is lost.
    pub(crate) fn to_send(&self) -> Option<&SnapshotMeta> {
        self.newest.as_ref().filter(|_| !self.newest_is_lost)
    }

    /// The newest checkpoint is damaged or missing. Returns whether this is new.
    pub(crate) fn lose_newest(&mut self) -> bool {
        !std::mem::replace(&mut self.newest_is_lost, true)
    }

    /// A received state has durably replaced the log, and must be loaded.
    pub(crate) fn restore(&mut self, meta: SnapshotMeta) {
        self.depend_on_file();
        self.loads.request_for_new_log(meta);
    }

    /// The log may refer to a received file, which replaces the state.
    pub(crate) fn depend_on_file(&mut self) {
        // That file doubles the space of a synced disk. A value file asks for its checkpoint itself, when that is cheap.
        if self.keeping == Keeping::SyncedDisk {
            self.requests.early = EarlyCheckpoint::AfterNextBatch;
        }
        // The copy may be of a state that differed.
        self.copy.lose();
    }

    /// Whether there is no transfer that may time out, no pause that must end, and no copy to remove.
    pub(crate) fn is_idle(&self) -> bool {
        self.sending.is_empty()
            && self.pause.until.is_none()
            && self.reception == Reception::Idle
            && self.copy == StateCopy::None
    }

    /// Whether the state cannot be written for some time.
    pub(crate) fn is_paused(&self) -> bool {
        self.loads.is_pending() || self.pause.until.is_some()
    }

    /// Whether the last attempt to save the state has failed, and the next one must wait.
    pub(crate) fn has_failed(&self) -> bool {
        self.pause.failures > 0 && self.pause.until.is_some()
    }

    /// Returns whether the pause after the last checkpoint or chunk ends now.
    pub(crate) fn end_pause(&mut self, now: Time) -> bool {
        let ends_for_saving = self.pause.until.take_if(|until| *until <= now).is_some();
        let ends_for_receiving = self.reception.end_pause(now);
        ends_for_saving || ends_for_receiving
    }

    /// The log reports whether the disk is nearly full.
    pub(crate) fn set_low_space(&mut self, is_low: bool) {
        if !is_low {
            self.pause.taken_while_low = 0;
        }
    }

    pub(crate) fn saving(&self) -> Option<Reason> {
        self.saving
    }

    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Whether the current job opens a transfer. Otherwise, it takes a checkpoint.
    pub(crate) fn is_opening_transfer(&self) -> bool {
        self.keeping != Keeping::WholeFiles && self.saving.is_some_and(Reason::needs_whole_state)
    }

    pub(crate) fn begin_saving(&mut self, reason: Reason) {
        assert!(self.saving.is_none(), "one job saves the state at a time");
        assert!(!self.loads.is_running(), "the state machine is away during a load");
        self.saving = Some(reason);

        if self.is_opening_transfer() {
            // The job removes the previous copy.
            self.copy = StateCopy::None;
        } else {
            self.begin_interval();
        }
    }

    /// The entries so far belong to a checkpoint.
    fn begin_interval(&mut self) {
        self.retention.count(self.growth.bytes);
        self.growth.bytes = 0;
        self.growth.entries = 0;
        if self.requests.early == EarlyCheckpoint::Due {
            self.requests.early = EarlyCheckpoint::None;
        }
    }

    /// The whole state up to `last` can be read, from a checkpoint or a copy.
    pub(crate) fn whole_state_saved(&mut self, last: Position) {
        self.requests.by_follower = false;
        self.requests.by_export.take_if(|least| *least <= last.index);
    }

    /// The copy up to `last` is ready.
    pub(crate) fn transfer_opened(&mut self, now: Time, last: Position) {
        assert!(self.is_opening_transfer(), "the node has asked for this copy");
        self.saving = None;
        self.copy = StateCopy::new(now, last);

        // The copy of a value file is not written, so it does not show that the disk works again.
        if self.keeping == Keeping::SyncedDisk {
            self.pause.failures = 0;
        }
    }

    /// The checkpoint is durable. Returns whether it was taken to free space. The next one is then delayed, because it
    /// may write the whole state again.
    pub(crate) fn checkpoint_saved(&mut self, now: Time, is_low: bool) -> bool {
        assert!(self.saving.is_some(), "the node has asked for this checkpoint");
        assert!(!self.is_opening_transfer(), "the log never refers to a copy");
        let is_for_space = is_low || self.requests.by_log;
        self.saving = None;
        self.end_requests();

        if is_for_space {
            let doubled = self.pause.taken_while_low.min(DOUBLED_WHILE_LOW);
            self.pause.until = Some(now.after(PAUSE_US << doubled));
            self.pause.taken_while_low += u32::from(is_low);
        }
        is_for_space
    }

    /// A witness has no state, so its checkpoint needs no job.
    pub(crate) fn checkpoint_as_witness(&mut self, meta: SnapshotMeta) {
        self.begin_interval();
        self.end_requests();
        self.newest = Some(meta);
    }

    /// Any new checkpoint meets these needs.
    fn end_requests(&mut self) {
        self.newest_is_lost = false;
        self.pause.failures = 0;
        self.requests.by_log = false;
        self.requests.by_machine = false;
    }

    /// A checkpoint file was saved at `last`. Returns the entry up to which none is retained for followers.
    pub(crate) fn checkpoint_file_saved(&mut self, last: Index, options: &NodeOptions) -> Index {
        self.retention.saved(last, options)
    }

    /// The state could not be saved. Followers and exports get an error, and may ask again.
    pub(crate) fn failed(&mut self, now: Time, options: &NodeOptions, is_low: bool) {
        self.saving = None;
        self.requests.by_follower = false;
        self.requests.by_export = None;

        let doubled_max = if is_low { DOUBLED_WHILE_LOW } else { DOUBLED_MAX };
        self.pause.until = Some(now.after(PAUSE_US << self.pause.failures.min(doubled_max)));
        self.pause.failures += 1;

        // The entries are still in the log, so the next checkpoint is due right after the pause.
        self.growth.entries = self.growth.entries.max(options.snapshot_every_entries);
    }
}
