//! Decides whether to save the state, and why. [`Snapshots::due`] has all the reasons.

use super::Snapshots;
use crate::port::{Keeping, NodeOptions};
use driftless_raft::Index;

/// While the disk is nearly full, a witness compacts its log this many times as often.
const LOW_SPACE_FACTOR: u64 = 16;
/// A checkpoint may be this many times as large as the entries since the previous one, and larger by
/// `SMALL_STATE_BYTES`.
const AMPLIFICATION_MAX: u64 = 2;
const SMALL_STATE_BYTES: u64 = 16 << 20;
/// A checkpoint file is cheap if the entries since the previous one are this many times as large. The log then needs only
/// this fraction of its usual size.
const CHEAP_FACTOR: u64 = 4;
/// A checkpoint is postponed until this many times the usual entries are applied, at most.
const POSTPONED_MAX: u64 = 2;
/// The bytes that an entry counts besides its payload. They limit the entries that a restart
/// applies.
const ENTRY_BYTES: u64 = 128;

/// Why the state is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// A follower needs a newer state than the one that can be sent.
    Follower,
    /// An export needs a new file.
    Export,
    /// A synced disk has loaded a file, which the checkpoint frees.
    ReceivedFile,
    /// The application waits for a checkpoint, for example because it stops.
    Application,
    /// The newest checkpoint cannot be read.
    Damage,
    /// The log must shrink before the disk is full.
    DiskSpace,
    /// The log has grown by so many intervals that the checkpoint is no longer postponed.
    Overdue,
    /// The log has grown by the configured interval.
    Interval,
    /// The value file can then reuse the pages of the newest checkpoint.
    Renewal,
    /// A checkpoint file is small beside the log that it frees.
    Cheap,
}

impl Reason {
    pub(super) fn needs_whole_state(self) -> bool {
        matches!(self, Self::Follower | Self::Export)
    }

    /// Whether the checkpoint can wait while other voters take theirs.
    pub(crate) fn can_wait(self) -> bool {
        matches!(self, Self::Interval | Self::Renewal | Self::Cheap)
    }
}

/// The open requests to save the state.
#[derive(Debug, Default)]
pub(super) struct Requests {
    pub(super) by_follower: bool,
    /// The entry that a new file must cover.
    pub(super) by_export: Option<Index>,
    /// The entry that a checkpoint must cover; 0 if the application has never asked.
    by_application: Index,
    pub(super) by_log: bool,
    pub(super) by_machine: bool,
    pub(super) early: EarlyCheckpoint,
}

/// The sync that frees a received file. A restored state machine learns its position only from the next batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum EarlyCheckpoint {
    #[default]
    None,
    AfterNextBatch,
    Due,
}

/// The growth of the log since the last checkpoint, and the size of the state.
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// The entries that were applied since the last checkpoint began. `bytes` is their size.
    pub(super) entries: u64,
    pub(super) bytes: u64,
    /// The size of a snapshot or a checkpoint file, if the state machine reports it.
    state_bytes: u64,
}

impl Snapshots {
    /// The most urgent reason to save the state, at once or in this member's turn.
    pub(crate) fn due(&self, options: &NodeOptions, low_space: bool) -> Option<Reason> {
        let requests = &self.requests;

        // The copy of a value file needs no disk, so its follower waits for no pause.
        let must_pause = self.is_paused() || self.reception.delays_saving();
        let skips_pause = requests.by_follower && self.can_stream();
        if self.is_saving() || must_pause && !skips_pause {
            return None;
        }

        // A member that stops must not wait for a copy, so the application comes first.
        let application_waits = self.is_demanded();
        if requests.by_follower && !application_waits {
            return Some(Reason::Follower);
        }
        if requests.by_export.is_some() && !application_waits {
            return Some(Reason::Export);
        }
        if requests.early == EarlyCheckpoint::Due {
            return Some(Reason::ReceivedFile);
        }
        if application_waits {
            return Some(Reason::Application);
        }
        if self.newest_is_lost {
            return Some(Reason::Damage);
        }
        // Deletions free space in the state machine. Only a checkpoint frees it on disk.
        if self.growth.entries > 0 && (low_space || requests.by_log) {
            return Some(Reason::DiskSpace);
        }
        if self.are_intervals_over(options, POSTPONED_MAX, 1)
            && self.is_in_proportion(POSTPONED_MAX)
        {
            return Some(Reason::Overdue);
        }

        // A transfer reads the current file. A new one would delay the transfer, or make it start again.
        let is_sending = self.is_sending();
        let intervals = if is_sending { POSTPONED_MAX } else { 1 };
        if self.are_intervals_over(options, intervals, 1) && self.is_in_proportion(1) {
            return Some(Reason::Interval);
        }
        if requests.by_machine && (!is_sending || low_space) {
            return Some(Reason::Renewal);
        }
        if !is_sending && self.is_checkpoint_cheap(options) {
            return Some(Reason::Cheap);
        }
        None
    }

    /// Whether a witness should compact its log now, which costs a record.
    pub(crate) fn due_as_witness(&self, options: &NodeOptions, low_space: bool) -> bool {
        self.are_intervals_over(options, 1, if low_space { LOW_SPACE_FACTOR } else { 1 })
    }

    /// Whether the entries since the last checkpoint reach the configured number or size, multiplied by `intervals` and
    /// divided by `part`.
    fn are_intervals_over(&self, options: &NodeOptions, intervals: u64, part: u64) -> bool {
        let is_reached =
            |since: u64, every: u64| since.saturating_mul(part) >= every.saturating_mul(intervals);
        is_reached(self.growth.bytes, options.snapshot_every_bytes)
            || is_reached(self.growth.entries, options.snapshot_every_entries)
    }

    /// Whether the entries since the last checkpoint justify writing the state this many `times`. A failed checkpoint
    /// has reset their counts.
    fn is_in_proportion(&self, times: u64) -> bool {
        let Growth { entries, bytes, .. } = self.growth;
        let log_bytes = bytes.saturating_add(entries.saturating_mul(ENTRY_BYTES));
        let large_bytes = self.checkpoint_bytes().saturating_sub(SMALL_STATE_BYTES);
        self.pause.failures > 0 || log_bytes / times >= large_bytes / AMPLIFICATION_MAX
    }

    /// Whether a checkpoint file costs little for the log that it frees, which excludes the entries that are retained.
    fn is_checkpoint_cheap(&self, options: &NodeOptions) -> bool {
        self.keeping == Keeping::ValueFile
            && self.growth.entries > options.retained_entries
            && self.growth.bytes >= options.snapshot_every_bytes / CHEAP_FACTOR
            && self.growth.bytes / CHEAP_FACTOR >= self.checkpoint_bytes()
    }

    /// The bytes that a checkpoint writes.
    fn checkpoint_bytes(&self) -> u64 {
        if self.keeping == Keeping::SyncedDisk { 0 } else { self.growth.state_bytes }
    }

    pub(crate) fn is_large(&self) -> bool {
        self.checkpoint_bytes() > SMALL_STATE_BYTES
    }

    /// Whether the application waits for a newer checkpoint.
    pub(crate) fn is_demanded(&self) -> bool {
        let least = self.requests.by_application;
        least > Index(0) && !self.covers(least)
    }

    /// Whether the application, a follower or an export waits for the state to be saved.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_demanded() || self.requests.by_follower || self.requests.by_export.is_some()
    }

    pub(crate) fn is_renewal_wanted(&self) -> bool {
        self.requests.by_machine
    }

    /// A batch with these entries begins.
    pub(crate) fn count(&mut self, entries: u64, bytes: u64) {
        self.growth.entries += entries;
        self.growth.bytes += bytes;
        if self.requests.early == EarlyCheckpoint::AfterNextBatch {
            self.requests.early = EarlyCheckpoint::Due;
        }
    }

    pub(crate) fn set_state_bytes(&mut self, bytes: u64) {
        self.growth.state_bytes = bytes;
    }

    /// The log needs a checkpoint, to shrink before the disk is full. Returns whether this is new.
    pub(crate) fn request_by_log(&mut self) -> bool {
        !std::mem::replace(&mut self.requests.by_log, true)
    }

    /// A further checkpoint file would free disk space.
    pub(crate) fn request_by_machine(&mut self) {
        if self.keeping == Keeping::ValueFile && !self.is_saving() {
            self.requests.by_machine = true;
        }
    }

    /// The application wants a checkpoint that covers `least`, which is applied.
    pub(crate) fn demand(&mut self, least: Index) {
        self.requests.by_application = least;
    }

    /// An export needs a new file that covers `least`, which is applied.
    pub(crate) fn demand_file(&mut self, least: Index) {
        self.requests.by_export = Some(least);
    }
}
