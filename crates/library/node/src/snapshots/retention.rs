//! Limits the size of the entries that stay in the log for followers.
//!
//! Entries may be large, and only those between two regular checkpoints are limited in size. Other checkpoint files come sooner
//! to free disk space. They do not count here, because a follower that was down for a moment would then need a whole copy.

use crate::port::NodeOptions;
use driftless_raft::Index;

#[derive(Debug, Default)]
pub(super) struct Retention {
    /// The last two checkpoints that have completed a regular distance.
    previous: Index,
    newest: Index,
    /// The size of the entries that later checkpoints cover.
    bytes: u64,
}

impl Retention {
    /// A checkpoint begins, which covers further entries of this size.
    pub(super) fn count(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// The checkpoint at `last` is saved. Returns the entry up to which none is retained.
    pub(super) fn saved(&mut self, last: Index, options: &NodeOptions) -> Index {
        let entries = last.0.saturating_sub(self.newest.0);
        if self.bytes >= options.snapshot_every_bytes || entries >= options.snapshot_every_entries {
            *self = Self { previous: self.newest, newest: last, bytes: 0 };
        }
        self.previous
    }
}
