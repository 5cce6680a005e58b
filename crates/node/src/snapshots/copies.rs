//! The snapshot files of a member whose state machine syncs its own disk.
//!
//! Such a member shortens its log after a *checkpoint*: a sync of the state machine, which the log records like
//! a snapshot. So it has a file for only two reasons. It has made a *copy* of its state for a follower or an export,
//! or it has received a file that its state machine may have to load again.

use driftless_raft::{Index, Position, Time};

/// A copy is kept for this long after its last use, so that an interrupted transfer can continue.
const COPY_KEPT_US: u64 = 10_000_000;

#[derive(Debug, Default)]
pub(crate) struct Copies {
    /// The file that a restart may need. A later checkpoint replaces it.
    base: Option<Position>,
    early_checkpoint: EarlyCheckpoint,
    /// The copy that can be sent, and its last use.
    own: Option<(Position, Time)>,
    /// A later file is one that is being received.
    last: Position,
    /// The files before this one were removed.
    removed_before: Position,
}

/// The checkpoint that replaces the base. A restored state machine learns its position only from the next batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum EarlyCheckpoint {
    #[default]
    None,
    AfterNextBatch,
    Due,
}

impl Copies {
    /// The log refers to the file at `base`, if there is one, and the state machine may not have synced that far.
    pub(crate) fn depend_on(&mut self, base: Position) {
        (self.base, self.own) = (Some(base), None);
        self.early_checkpoint = EarlyCheckpoint::AfterNextBatch;
        self.last = self.last.max(base);
        self.removed_before = Position::ZERO;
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

    /// The log durably refers to the checkpoint or the file at `last`.
    pub(crate) fn logged(&mut self, last: Position) {
        self.base.take_if(|base| *base < last);
        self.last = self.last.max(last);
    }

    pub(crate) fn copy_saved(&mut self, now: Time, last: Position) {
        self.own = Some((last, now));
        self.last = self.last.max(last);
        self.removed_before = Position::ZERO;
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.own.is_some()
    }

    pub(crate) fn copy_covers(&self, index: Index) -> bool {
        self.own.is_some_and(|(last, _)| last.index >= index)
    }

    /// The copy cannot be read. Returns whether there was one.
    pub(crate) fn lose_copy(&mut self) -> bool {
        self.own.take().is_some()
    }

    /// Returns the position before which files can be removed now, unless they were.
    pub(crate) fn take_removal(&mut self, now: Time, is_sending: bool) -> Option<Position> {
        if let Some((_, used_at)) = self.own.as_mut().filter(|_| is_sending) {
            *used_at = now;
        }
        self.own.take_if(|(_, used_at)| now.since(*used_at) >= COPY_KEPT_US);

        let needed = self.base.into_iter().chain(self.own.map(|(last, _)| last)).min();
        let keep = needed.unwrap_or(Position { index: self.last.index.next(), ..self.last });
        (std::mem::replace(&mut self.removed_before, keep) != keep).then_some(keep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> Position {
        Position::new(1, index)
    }

    #[test]
    fn a_received_file_stays_until_the_log_names_a_later_checkpoint() {
        let mut copies = Copies::default();
        copies.depend_on(at(5));
        copies.logged(at(5));
        assert_eq!(copies.take_removal(Time(0), false), Some(at(5)));
        assert!(!copies.needs_early_checkpoint());

        copies.batch_begun();
        assert!(copies.needs_early_checkpoint());
        copies.checkpoint_begun();
        assert_eq!(copies.take_removal(Time(u64::MAX), false), None);
        copies.logged(at(6));
        assert_eq!(copies.take_removal(Time(0), false), Some(at(7)));
    }

    #[test]
    fn a_copy_outlasts_checkpoints_while_it_is_sent() {
        let mut copies = Copies::default();
        copies.copy_saved(Time(0), at(5));
        copies.logged(at(9));
        assert_eq!(copies.take_removal(Time(3 * COPY_KEPT_US), true), Some(at(5)));
        assert_eq!(copies.take_removal(Time(4 * COPY_KEPT_US - 1), false), None);
        assert!(copies.copy_covers(Index(5)) && !copies.copy_covers(Index(6)));

        assert_eq!(copies.take_removal(Time(4 * COPY_KEPT_US), false), Some(at(10)));
        assert!(!copies.has_copy());
    }
}
