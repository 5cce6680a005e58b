//! Paces the data for members on other hosts that are behind.
//!
//! When a host returns, thousands of its members may need entries or snapshots at once. That data shares
//! a connection with the commits of all other groups. A node sends the data as soon as it is read, so the
//! host delays the reads.

use crate::metadata::Slot;
use driftless_node::raft::NodeId;
use driftless_node::{LogJob, SnapshotJob};
use std::collections::{BTreeMap, VecDeque};

#[cfg(test)]
mod tests;

/// No data is read for a host while more than this many chunks are on their way to it. Commits of other
/// groups wait behind them.
const UNACKNOWLEDGED_CHUNKS_MAX: u64 = 8;
/// The most reads of one queue that are in progress.
const READING_MAX: usize = 16;

/// The member in `slot` wants to read data for its peer on `host`.
pub(crate) struct Read {
    pub(crate) slot: Slot,
    pub(crate) host: NodeId,
    pub(crate) job: ReadJob,
}

pub(crate) enum ReadJob {
    Entries(LogJob),
    Chunk(SnapshotJob),
}

/// Reads of snapshots can wait long for their threads, so those of the log have another queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Log,
    Snapshot,
}

/// The reads that wait or are in progress.
///
/// # Invariants
///
/// The reads of one queue start in the order of their arrival, and at most [`READING_MAX`] of them are in
/// progress. So each started read must end with [`CatchUp::done`] or [`CatchUp::forget`].
pub(crate) struct CatchUp {
    queues: BTreeMap<QueueId, Queue>,
    unacknowledged_bytes_max: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QueueId {
    host: NodeId,
    source: Source,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Read>,
    /// The member of each read in progress.
    reading: Vec<Slot>,
}

impl Read {
    pub(crate) fn source(&self) -> Source {
        match self.job {
            ReadJob::Entries(_) => Source::Log,
            ReadJob::Chunk(_) => Source::Snapshot,
        }
    }
}

impl CatchUp {
    pub(crate) fn new(chunk_bytes: u64) -> Self {
        let unacknowledged_bytes_max = UNACKNOWLEDGED_CHUNKS_MAX * chunk_bytes;
        Self { queues: BTreeMap::new(), unacknowledged_bytes_max }
    }

    pub(crate) fn add(&mut self, read: Read) {
        let id = QueueId { host: read.host, source: read.source() };
        self.queues.entry(id).or_default().waiting.push_back(read);
    }

    /// Takes a read that may start now. `unacknowledged_bytes` tells how much is on its way to a host.
    pub(crate) fn start_next(
        &mut self,
        is_tick: bool,
        unacknowledged_bytes: impl Fn(NodeId) -> u64,
    ) -> Option<Read> {
        for (id, queue) in &mut self.queues {
            assert!(queue.reading.len() <= READING_MAX, "too many reads were started");
            if queue.waiting.is_empty() || queue.reading.len() == READING_MAX {
                continue;
            }
            // Commands may keep a connection busy for ever, so it gets one read at each tick in any case.
            let is_starving = is_tick && queue.reading.is_empty();
            if is_starving || unacknowledged_bytes(id.host) <= self.unacknowledged_bytes_max {
                let read = queue.waiting.pop_front().expect("the queue was checked");
                queue.reading.push(read.slot);
                return Some(read);
            }
        }
        None
    }

    /// A read of the member in `slot` for `host` has ended.
    pub(crate) fn done(&mut self, host: NodeId, source: Source, slot: Slot) {
        let Some(queue) = self.queues.get_mut(&QueueId { host, source }) else { return };
        // The read is missing if its member has stopped meanwhile.
        if let Some(position) = queue.reading.iter().position(|reader| *reader == slot) {
            queue.reading.swap_remove(position);
        }
    }

    /// The member has stopped, so its reads in progress may never report their end.
    pub(crate) fn forget(&mut self, slot: Slot) {
        for queue in self.queues.values_mut() {
            queue.reading.retain(|reader| *reader != slot);
        }
    }
}
