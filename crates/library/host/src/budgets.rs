//! Divides the memory and the log's space among the members. The host sets the limits of a node before each event.

use crate::metadata::Slot;
use driftless_node::Memory;
use driftless_node::log::Room;
use std::collections::BTreeMap;

#[cfg(test)]
mod tests;

/// The most space that is kept for members. It fits into the smallest segment beside the reserve, so a claim for
/// many members needs no more of the disk than a claim for one.
const KEPT_BYTES_MAX: u64 = 4 << 20;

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
/// - `waiting_bytes` is the size of the members' records that the log has been sent, but has not reported.
/// - `kept_bytes` is the sum of `kept`.
#[derive(Debug, Default)]
pub(crate) struct SpaceBudget {
    reported: Room,
    waiting_bytes: u64,
    /// The space that each member has claimed for its next record. Otherwise, on a slow disk, the same other members
    /// could take all space after each sync.
    kept: BTreeMap<Slot, u64>,
    kept_bytes: u64,
}

impl SpaceBudget {
    /// The space that will be left when the waiting records of all members are written.
    pub(crate) fn free(&self) -> Room {
        let claimed_bytes = self.reported.claimed_bytes.saturating_sub(self.waiting_bytes);
        Room { claimed_bytes, ..self.reported }
    }

    /// The part of the free space that the member in `slot` may use.
    pub(crate) fn free_for(&self, slot: Slot) -> Room {
        let free = self.free();
        // The last space of a disk is for any member that can free some.
        if free.low_space {
            return free;
        }
        let own = self.kept.get(&slot).copied().unwrap_or(0);
        let usable = free.claimed_bytes.saturating_sub(self.kept_bytes) + own;
        Room { claimed_bytes: usable.min(free.claimed_bytes), ..free }
    }

    /// A member lacks `bytes`. Returns how much the log must claim for all members that lack space.
    pub(crate) fn claim(&mut self, slot: Slot, bytes: u64) -> u64 {
        self.end_claim(slot);
        if self.kept_bytes + bytes > KEPT_BYTES_MAX {
            return self.kept_bytes + bytes;
        }
        self.kept.insert(slot, bytes);
        self.kept_bytes += bytes;
        // Each larger claim may cost a new segment.
        self.kept_bytes.next_power_of_two()
    }

    /// The member has used the space that it has claimed, or has stopped.
    pub(crate) fn end_claim(&mut self, slot: Slot) {
        self.kept_bytes -= self.kept.remove(&slot).unwrap_or(0);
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
