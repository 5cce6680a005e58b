//! Lets a member apply an entry only when its disk says that the entry is committed.
//!
//! Other members store their commit index with the next entries, so they may apply fewer entries after a restart
//! until they find a leader. The directory of a host must not: the host resumes its members from that state.

use driftless_raft::{Index, Ticket};
use std::collections::VecDeque;

#[derive(Debug)]
pub(crate) struct CommitRecords {
    /// The commit index on the disk.
    durable: Index,
    /// The records in flight, each with its commit index.
    pending: VecDeque<(Ticket, Index)>,
    /// The last entry that the algorithm has handed out to be applied.
    wanted: Index,
}

impl CommitRecords {
    pub(crate) fn new(durable: Index) -> Self {
        Self { durable, pending: VecDeque::new(), wanted: Index(0) }
    }

    /// The entries up to `through` should be applied. Returns whether that needs a further record.
    pub(crate) fn want(&mut self, through: Index) -> bool {
        self.wanted = through;
        through > self.pending.back().map_or(self.durable, |(_, commit_index)| *commit_index)
    }

    pub(crate) fn submitted(&mut self, ticket: Ticket, commit_index: Index) {
        self.pending.push_back((ticket, commit_index));
    }

    /// All records up to `ticket` are durable.
    pub(crate) fn completed(&mut self, ticket: Ticket) {
        while let Some(&(oldest, commit_index)) = self.pending.front()
            && oldest <= ticket
        {
            self.durable = commit_index;
            self.pending.pop_front();
        }
    }

    /// The last entry that may be applied.
    pub(crate) fn applicable(&self) -> Index {
        self.wanted.min(self.durable)
    }
}
