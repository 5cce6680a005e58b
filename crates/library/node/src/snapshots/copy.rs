//! The copy of the state that transfers read, at a member whose checkpoints cannot be sent.
//!
//! A copy occupies disk space or keeps compacted data alive, so it is removed soon after its last use.

use driftless_raft::{Index, NodeId, Position, Time};
use std::collections::BTreeMap;

/// A copy is kept for this long after its last use, so that an interrupted transfer can continue.
const KEPT_US: u64 = 10_000_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum StateCopy {
    None,
    Usable {
        last: Position,
        used_at: Time,
        /// The most bytes that each receiver has acknowledged.
        received: BTreeMap<NodeId, u64>,
    },
    /// It must not be sent any more, and waits for its removal.
    Lost,
}

impl StateCopy {
    pub(super) fn new(now: Time, last: Position) -> Self {
        Self::Usable { last, used_at: now, received: BTreeMap::new() }
    }

    pub(super) fn covers(&self, index: Index) -> bool {
        matches!(self, Self::Usable { last, .. } if last.index >= index)
    }

    pub(super) fn mark_used(&mut self, now: Time) {
        if let Self::Usable { used_at, .. } = self {
            *used_at = now;
        }
    }

    /// `from` has acknowledged `bytes`. That is a use only if the receiver has never got so far.
    pub(super) fn record_ack(&mut self, now: Time, from: NodeId, bytes: u64) {
        let Self::Usable { used_at, received, .. } = self else { return };
        let most = received.entry(from).or_default();
        if bytes > *most {
            *most = bytes;
            *used_at = now;
        }
    }

    /// Returns whether the copy was usable.
    pub(super) fn lose(&mut self) -> bool {
        let is_usable = matches!(self, Self::Usable { .. });
        if is_usable {
            *self = Self::Lost;
        }
        is_usable
    }

    /// Returns whether to remove the copy now.
    pub(super) fn take_removal(&mut self, now: Time) -> bool {
        let is_due = match self {
            Self::None => false,
            Self::Usable { used_at, .. } => now.since(*used_at) >= KEPT_US,
            Self::Lost => true,
        };
        if is_due {
            *self = Self::None;
        }
        is_due
    }
}
