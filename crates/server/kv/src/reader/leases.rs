//! Reads leases, and hands them to a [`Lessor`](crate::lease::Lessor).

use super::Reader;
use crate::lease::{ChangeQueue, LeaseChanges, LeaseCounts, LeaseHook, LeaseState, ManagedLeases};
use std::sync::Arc;

impl Reader {
    /// Whether there are leases.
    pub fn has_leases(&self) -> bool {
        self.shared().state.read().leases.records.len() > 0
    }

    /// A lease.
    pub fn lease(&self, id: i64) -> Option<LeaseState> {
        self.shared().state.read().leases.records.state(id)
    }

    /// The term of the lessor that manages the leases; 0 before the first one.
    pub fn lessor_term(&self) -> u64 {
        self.shared().state.read().leases.records.term
    }

    /// The lease clock, as of the last command that advanced it.
    pub fn lease_clock_ms(&self) -> u64 {
        self.shared().state.read().leases.records.clock_ms
    }

    /// The events since the process started.
    pub fn lease_counts(&self) -> LeaseCounts {
        self.shared().state.read().leases.counts
    }

    /// Begins to manage the leases for the lessor of this term. `None` if another term has taken
    /// over.
    pub fn manage_leases(&self, term: u64) -> Option<ManagedLeases> {
        let queue = Arc::new(ChangeQueue::default());
        let records = {
            let mut state = self.shared().state.write();
            if state.leases.records.term != term {
                return None;
            }
            state.leases.changes = Arc::downgrade(&queue);
            state.leases.records.clone()
        };
        Some(ManagedLeases {
            clock_ms: records.clock_ms,
            leases: records.states(),
            changes: LeaseChanges(queue),
        })
    }

    /// Calls `hook` now, after each batch with lease commands, and after a
    /// restored snapshot. It runs on the applying thread, so it should only notify other tasks.
    pub fn on_leases(&self, hook: LeaseHook) {
        hook();
        self.shared().add_lease_hook(hook);
    }
}
