//! The snapshot files of a member with checkpoints.
//!
//! Such a member shortens its log after a *checkpoint*, which the log records like a snapshot. The state machine has
//! then synced its own disk, and may have written a checkpoint file that refers to it. No other member can load that. So
//! the member makes a *copy* of its state for a follower or an export: a file, or else a stream.

use driftless_raft::{Index, NodeId, Position, Time};
use std::collections::BTreeMap;

/// A copy is kept for this long after its last use, so that an interrupted transfer can continue. A stream keeps compacted
/// data alive, so only a transfer that advances counts as its use.
const COPY_KEPT_US: u64 = 10_000_000;

/// The kind of a checkpoint: a sync of the state machine, or a checkpoint file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckpointKind {
    Sync,
    File,
}

#[derive(Debug)]
pub(crate) struct Copies {
    pub(crate) kind: CheckpointKind,
    early_checkpoint: EarlyCheckpoint,
    /// Whether the state machine wants a further checkpoint file, even without further entries.
    pub(crate) is_renewal_wanted: bool,
    copy: CopyFile,
    /// The most bytes of the copy that each receiver has acknowledged.
    received: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CopyFile {
    None,
    Usable { last: Position, used_at: Time },
    ToRemove,
}

/// The sync that frees a whole snapshot. A restored state machine learns its position only from the next batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EarlyCheckpoint {
    None,
    AfterNextBatch,
    Due,
}

impl Copies {
    pub(crate) fn new(kind: CheckpointKind) -> Self {
        Self {
            kind,
            early_checkpoint: EarlyCheckpoint::None,
            is_renewal_wanted: false,
            copy: CopyFile::None,
            received: BTreeMap::new(),
        }
    }

    /// The log may refer to a whole snapshot, which replaces the state.
    pub(crate) fn depend_on_file(&mut self) {
        // A state machine with checkpoint files asks for one itself, when that is cheap.
        if self.kind == CheckpointKind::Sync {
            self.early_checkpoint = EarlyCheckpoint::AfterNextBatch;
        }
        self.lose_copy();
    }

    pub(crate) fn batch_begun(&mut self) {
        if self.early_checkpoint == EarlyCheckpoint::AfterNextBatch {
            self.early_checkpoint = EarlyCheckpoint::Due;
        }
    }

    pub(crate) fn needs_early_checkpoint(&self) -> bool {
        self.early_checkpoint == EarlyCheckpoint::Due
    }

    pub(crate) fn checkpoint_begun(&mut self) {
        if self.needs_early_checkpoint() {
            self.early_checkpoint = EarlyCheckpoint::None;
        }
    }

    /// The job that writes a copy removes the previous one.
    pub(crate) fn copy_begun(&mut self) {
        self.copy = CopyFile::None;
    }

    pub(crate) fn copy_saved(&mut self, now: Time, last: Position) {
        self.copy = CopyFile::Usable { last, used_at: now };
        self.received.clear();
    }

    pub(crate) fn record_ack(&mut self, now: Time, from: NodeId, received: u64) {
        let most = self.received.entry(from).or_default();
        if let CopyFile::Usable { used_at, .. } = &mut self.copy
            && received > *most
        {
            (*most, *used_at) = (received, now);
        }
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.copy != CopyFile::None
    }

    pub(crate) fn copy_covers(&self, index: Index) -> bool {
        matches!(self.copy, CopyFile::Usable { last, .. } if last.index >= index)
    }

    /// The copy must not be sent any more. Returns whether there was one.
    pub(crate) fn lose_copy(&mut self) -> bool {
        let is_usable = matches!(self.copy, CopyFile::Usable { .. });
        if is_usable {
            self.copy = CopyFile::ToRemove;
        }
        is_usable
    }

    /// Returns whether to remove the copy now.
    pub(crate) fn take_removal(&mut self, now: Time, is_sending: bool) -> bool {
        let is_due = match &mut self.copy {
            CopyFile::None => false,
            CopyFile::Usable { used_at, .. } if is_sending && self.kind == CheckpointKind::Sync => {
                *used_at = now;
                false
            }
            CopyFile::Usable { used_at, .. } => now.since(*used_at) >= COPY_KEPT_US,
            CopyFile::ToRemove => true,
        };
        if is_due {
            self.copy = CopyFile::None;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_received_file_is_replaced_after_the_next_batch() {
        let mut copies = Copies::new(CheckpointKind::Sync);
        copies.copy_saved(Time(0), Position::new(1, 5));
        copies.depend_on_file();
        assert!(!copies.copy_covers(Index(1)), "the copy may be of a state that differed");
        assert!(copies.take_removal(Time(0), false));
        assert!(!copies.needs_early_checkpoint());

        copies.batch_begun();
        assert!(copies.needs_early_checkpoint());
        copies.checkpoint_begun();
        assert!(!copies.needs_early_checkpoint());
    }

    #[test]
    fn a_stream_stays_only_while_a_transfer_advances() {
        let mut copies = Copies::new(CheckpointKind::File);
        copies.copy_saved(Time(0), Position::new(1, 5));
        for (step, receiver, received) in [(1, 2, 100), (2, 2, 200), (3, 3, 100)] {
            let now = Time(step * (COPY_KEPT_US - 1));
            assert!(!copies.take_removal(now, true));
            copies.record_ack(now, NodeId(receiver), received);
        }

        // The disk of the receiver is full, and each attempt ends at the same place.
        copies.record_ack(Time(4 * COPY_KEPT_US), NodeId(2), 200);
        assert!(copies.take_removal(Time(4 * COPY_KEPT_US), true));
    }

    #[test]
    fn a_copy_stays_while_it_is_sent() {
        let mut copies = Copies::new(CheckpointKind::Sync);
        copies.copy_saved(Time(0), Position::new(1, 5));
        assert!(!copies.take_removal(Time(3 * COPY_KEPT_US), true));
        assert!(!copies.take_removal(Time(4 * COPY_KEPT_US - 1), false));
        assert!(copies.copy_covers(Index(5)) && !copies.copy_covers(Index(6)));

        assert!(copies.take_removal(Time(4 * COPY_KEPT_US), false));
        assert!(!copies.has_copy());
    }
}
