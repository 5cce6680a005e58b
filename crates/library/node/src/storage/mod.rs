//! The log, as the node uses it: the payloads in memory, the jobs in progress, the free space and
//! the damage. Also the code that executes log jobs.

pub(crate) mod cache;
pub(crate) mod commit_records;
pub(crate) mod handlers;
pub(crate) mod log_port;
pub(crate) mod log_repair;
pub(crate) mod log_space;
pub(crate) mod memory_log;
pub(crate) mod payloads;
pub(crate) mod recovery;
pub(crate) mod stall_detector;

use crate::port::{Action, LogJob, NodeOptions};
use crate::replication::Permission;
use crate::storage::commit_records::CommitRecords;
use crate::storage::log_repair::LogRepair;
use crate::storage::log_space::LogSpace;
use crate::storage::payloads::Payloads;
use crate::storage::stall_detector::StallDetector;
use driftless_raft::{GroupId, Index, NodeId, Persist, Position, Ticket, Time};
use std::collections::BTreeMap;

/// Why entries are read from the log.
#[derive(Debug)]
pub(crate) enum ReadPurpose {
    /// To send them to a follower.
    Send(Permission),
    /// To repair the log of another member, whose copy is damaged.
    Repair { to: NodeId },
    /// To apply them.
    Apply { first: Index },
    /// To find the comparison that judges the replay.
    Search,
}

/// The node's view of its log.
#[derive(Debug)]
pub(crate) struct Storage {
    pub(crate) payloads: Payloads,
    pub(crate) space: LogSpace,
    pub(crate) repair: LogRepair,
    pub(crate) stalls: StallDetector,
    /// Only the directory of a host has them.
    pub(crate) commit_records: Option<Box<CommitRecords>>,
    /// The commit index in the newest record.
    pub(crate) written_commit_index: Index,
    /// The reads in progress, by their numbers.
    reads: BTreeMap<u64, ReadPurpose>,
    last_read: u64,
}

impl Storage {
    pub(crate) fn new(
        group: GroupId,
        options: &NodeOptions,
        damaged: Vec<Position>,
        commit_index: Index,
    ) -> Self {
        Self {
            payloads: Payloads::new(group, options.cache_bytes_max),
            space: LogSpace::default(),
            repair: LogRepair::new(damaged),
            stalls: StallDetector::new(options.raft.election_timeout_us),
            commit_records: None,
            written_commit_index: commit_index,
            reads: BTreeMap::new(),
            last_read: 0,
        }
    }

    /// Returns the job that makes `persist` durable. The log then ends at `last`, and is applied up to
    /// `applied`.
    pub(crate) fn append(
        &mut self,
        now: Time,
        persist: &Persist,
        last: Index,
        applied: Index,
    ) -> Action {
        let ticket = persist.ticket;
        self.written_commit_index = persist.hard_state.commit_index;
        self.stalls.submitted(ticket, now, (!persist.runs.is_empty()).then_some(last));
        if let Some(records) = &mut self.commit_records {
            records.submitted(ticket, persist.hard_state.commit_index);
        }
        let record = self.payloads.record(persist, applied);
        self.space.begin_append(ticket, &record);
        Action::Log(LogJob::Append { ticket, record })
    }

    /// All records up to `ticket` are durable.
    pub(crate) fn appended(&mut self, ticket: Ticket, now: Time) {
        self.space.stored(ticket);
        self.stalls.completed(ticket, now);
    }

    /// Returns the job that reads the entries from `first` to `last`.
    pub(crate) fn read(
        &mut self,
        purpose: ReadPurpose,
        first: Index,
        last: Index,
        bytes_max: u64,
    ) -> Action {
        self.last_read += 1;
        self.reads.insert(self.last_read, purpose);
        Action::Log(LogJob::Read { id: self.last_read, first, last, bytes_max })
    }

    /// The peer for which the read with this number was requested, if it is for one.
    pub(crate) fn receiver_of(&self, id: u64) -> Option<NodeId> {
        match self.reads.get(&id)? {
            ReadPurpose::Send(Permission { to, .. }) | ReadPurpose::Repair { to } => Some(*to),
            ReadPurpose::Apply { .. } | ReadPurpose::Search => None,
        }
    }

    /// A read is done. Returns its purpose.
    pub(crate) fn end_read(&mut self, id: u64) -> Option<ReadPurpose> {
        self.reads.remove(&id)
    }
}
