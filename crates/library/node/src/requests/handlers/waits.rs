//! The steps that the requests of this member's clients wait for.
//!
//! Entries are applied in order, so every write waits for whatever delays the next entry to apply.

use crate::Node;
use crate::port::{Wait, Waits};
use driftless_raft::Role;

impl Node {
    /// The steps that a pending write and a pending linearizable read currently wait for.
    pub fn waits(&self) -> Waits {
        let next = self.applier.applied().index.next();
        let is_committed = next <= self.raft.commit_index();
        let has_leader = self.raft.leader().is_some();
        let write = if next > self.raft.last().index {
            match self.raft.role() {
                _ if !has_leader => Wait::Election,
                Role::Leader if self.raft.transferring_to().is_some() => Wait::Election,
                // The log has not claimed space for the command yet.
                Role::Leader if self.requests.proposals.is_waiting() => Wait::Disk,
                Role::Leader => Wait::Queue,
                _ => Wait::Replication,
            }
        } else if !has_leader && !is_committed {
            Wait::Election
        } else if next > self.raft.durable_index() {
            Wait::Disk
        } else if is_committed {
            Wait::Apply
        } else {
            Wait::Replication
        };
        let read = match () {
            () if self.requests.reads.waits_for_entries() => write,
            () if !has_leader => Wait::Election,
            () if self.requests.reads.is_idle() => Wait::Queue,
            () => Wait::Replication,
        };
        Waits { write, read }
    }
}
