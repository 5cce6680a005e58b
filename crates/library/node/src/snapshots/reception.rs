//! The pauses of a member that converts received snapshots to checkpoints.
//!
//! A conversion cannot be resumed. The member's own checkpoint would end it, and a conversion uses the disk space whose
//! lack causes such checkpoints. After a failed write, the next attempt sends all chunks again.

use driftless_raft::Time;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reception {
    Idle,
    /// The member saves no checkpoint, unless the transfer stalls.
    Advancing {
        until: Time,
    },
    /// The member ignores chunks.
    Failed {
        until: Time,
    },
}

impl Reception {
    /// Chunks that were queued before a failure do not end its pause.
    pub(super) fn chunk_written(&mut self, until: Time, is_last: bool) {
        if is_last {
            *self = Self::Idle;
        } else if !self.ignores_chunks() {
            *self = Self::Advancing { until };
        }
    }

    pub(super) fn delays_saving(self) -> bool {
        matches!(self, Self::Advancing { .. })
    }

    pub(super) fn ignores_chunks(self) -> bool {
        matches!(self, Self::Failed { .. })
    }

    /// Returns whether a pause ends now.
    pub(super) fn end_pause(&mut self, now: Time) -> bool {
        let ends =
            matches!(*self, Self::Advancing { until } | Self::Failed { until } if until <= now);
        if ends {
            *self = Self::Idle;
        }
        ends
    }
}
