//! Divides the memory and the log's space among the members. The host sets the limits of a node before each event.

use driftless_node::internal::Memory;
use driftless_node::log::Room;

#[cfg(test)]
mod tests;

/// The memory for entries.
///
/// # Invariants
///
/// `used` is the sum of the amounts that the members have counted last. It can exceed `limit`, because
/// a follower accepts all entries of its leader.
pub(crate) struct MemoryBudget {
    limit: Memory,
    used: Memory,
}

impl MemoryBudget {
    pub(crate) fn new(limit: Memory) -> Self {
        Self { limit, used: Memory::default() }
    }

    pub(crate) fn used(&self) -> Memory {
        self.used
    }

    /// The memory that no member uses. A member may use as much as remains free. So one group gets half
    /// of the budget at most, and however many groups are stuck, some memory is left for the others.
    pub(crate) fn free(&self) -> Memory {
        Memory {
            pending: self.limit.pending.saturating_sub(self.used.pending),
            cached: self.limit.cached.saturating_sub(self.used.cached),
        }
    }

    /// Replaces the amount that a member has counted `before` with its `current` amount.
    pub(crate) fn count(&mut self, before: Memory, current: Memory) {
        assert!(before.pending <= self.used.pending, "pending memory was not counted");
        assert!(before.cached <= self.used.cached, "cached memory was not counted");
        self.used.pending = self.used.pending - before.pending + current.pending;
        self.used.cached = self.used.cached - before.cached + current.cached;
    }
}

/// The disk space that the log has claimed for new records.
///
/// # Invariants
///
/// `waiting_bytes` is the size of the members' records that the log has been sent, but has not reported.
#[derive(Debug, Default)]
pub(crate) struct SpaceBudget {
    reported: Room,
    waiting_bytes: u64,
}

impl SpaceBudget {
    /// The space that will be left when the waiting records of all members are written.
    pub(crate) fn free(&self) -> Room {
        let claimed_bytes = self.reported.claimed_bytes.saturating_sub(self.waiting_bytes);
        Room { claimed_bytes, ..self.reported }
    }

    /// A member sends a record of this size to the log.
    pub(crate) fn reserve(&mut self, bytes: u64) {
        self.waiting_bytes += bytes;
    }

    /// The log has written or dropped records of `settled_bytes`, and has `free_space` left.
    pub(crate) fn on_report(&mut self, free_space: Room, settled_bytes: u64) {
        assert!(settled_bytes <= self.waiting_bytes, "the log reported a record that did not wait");
        self.reported = free_space;
        self.waiting_bytes -= settled_bytes;
    }
}
