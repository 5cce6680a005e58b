//! Runs log jobs. The thread of the real log and the simulator use the same code.

use crate::port::{LogDone, LogJob, ReadFailure};
use driftless_log::error::is_full;
use driftless_log::{AppendError, Disk, Log, ReadError, Record, Room};
use driftless_raft::{GroupId, NodeId, Ticket};
use std::collections::VecDeque;

/// The maximum number of records that share one write and one sync.
const RECORDS_MAX: usize = 4096;
/// The approximate maximum size of the entries that share one write and one sync.
const BYTES_MAX: usize = 8 << 20;

/// Runs the waiting jobs in order. Consecutive appends share one write and one sync. Jobs that a
/// full disk has no space for remain in `jobs`. Call this function again when there may be space,
/// or with more jobs. (A node does not append entries that the log has no space for. But a disk may
/// refuse writes even to space that is already allocated, and a peer's incarnation is written to a
/// new file.)
///
/// If an append remains, the appends after it remain, too. Compaction still runs: it concerns only
/// entries that are already durable, and it may free the space.
///
/// Returns whether jobs remain.
pub fn run_log_jobs<D: Disk>(
    log: &mut Log<D>,
    group: GroupId,
    jobs: &mut VecDeque<LogJob>,
    done: &mut Vec<LogDone>,
) -> bool {
    let mut postponed = Postponed::default();
    while let Some(job) = jobs.pop_front() {
        match job {
            LogJob::Append { .. } if postponed.has_append => postponed.jobs.push_back(job),
            LogJob::Append { ticket, record } => {
                let batch = take_batch((ticket, record), jobs);
                for (ticket, record) in append(log, batch, done) {
                    postponed.add_append(ticket, record);
                }
            }
            LogJob::Read { id, first, last, bytes_max } => {
                let entries = log.read(group, first, last, bytes_max).map_err(read_failure);
                done.push(LogDone::Read { id, entries });
            }
            LogJob::Compact { snapshot, through } => {
                match log.compact(group, &snapshot, through.index) {
                    Ok(()) => done.push(LogDone::Compacted { snapshot: snapshot.last }),
                    // The previous snapshot must be kept until the log refers to this one.
                    Err(AppendError::Full { .. }) => {
                        postponed.jobs.push_back(LogJob::Compact { snapshot, through });
                        continue;
                    }
                    Err(error) => done.push(LogDone::Failed(error.to_string())),
                }
                done.push(LogDone::Room(log.room()));
                if postponed.has_append {
                    // The compaction may have freed the space.
                    postponed.retry_before(jobs);
                }
            }
            LogJob::Claim { bytes } => done.push(match log.claim(bytes) {
                Ok(true) => LogDone::Room(log.room()),
                Ok(false) => LogDone::Room(Room { low_space: true, ..log.room() }),
                Err(error) => LogDone::Failed(error.to_string()),
            }),
            LogJob::ShrinkClaim { bytes } => match log.shrink_claim(bytes) {
                Ok(()) => done.extend([LogDone::ClaimShrunk, LogDone::Room(log.room())]),
                Err(error) => done.push(LogDone::Failed(error.to_string())),
            },
            LogJob::Mend { entries } => done.push(match log.repair_entries(group, &entries) {
                Ok(positions) => LogDone::Mended { positions },
                Err(error) => LogDone::Failed(error.to_string()),
            }),
            LogJob::KnowCluster(cluster) => {
                if let Err(error) = log.know_cluster(cluster) {
                    done.push(LogDone::Failed(format!("the file `addresses`: {error}")));
                }
            }
            LogJob::RememberPeer { peer, known } => {
                postponed.discard_jobs_about(peer);
                match log.remember_peer(peer, known) {
                    Ok(()) => done.push(LogDone::PeerRemembered { peer, known }),
                    Err(error) if is_full(&error) => {
                        postponed.jobs.push_back(LogJob::RememberPeer { peer, known });
                    }
                    Err(error) => done.push(LogDone::Failed(format!("the file `peers`: {error}"))),
                }
            }
        }
    }

    *jobs = postponed.jobs;
    !jobs.is_empty()
}

/// The jobs that a full disk had no space for, in their original order.
#[derive(Default)]
struct Postponed {
    jobs: VecDeque<LogJob>,
    /// Records must be written in order, so a postponed append postpones all later appends.
    has_append: bool,
}

impl Postponed {
    fn add_append(&mut self, ticket: Ticket, record: Record) {
        self.jobs.push_back(LogJob::Append { ticket, record });
        self.has_append = true;
    }

    /// Returns all jobs to the front of `queue`, whose jobs are newer.
    fn retry_before(&mut self, queue: &mut VecDeque<LogJob>) {
        while let Some(job) = self.jobs.pop_back() {
            queue.push_front(job);
        }
        self.has_append = false;
    }

    /// A newer job for `outdated` replaces the postponed one.
    fn discard_jobs_about(&mut self, outdated: NodeId) {
        self.jobs
            .retain(|job| !matches!(job, LogJob::RememberPeer { peer, .. } if *peer == outdated));
    }
}

/// `first`, and the appends at the front of `jobs` that can share its write.
fn take_batch(first: (Ticket, Record), jobs: &mut VecDeque<LogJob>) -> Vec<(Ticket, Record)> {
    let mut bytes = first.1.entries.payload_bytes();
    let mut batch = vec![first];
    while batch.len() < RECORDS_MAX
        && bytes < BYTES_MAX
        && let Some(LogJob::Append { .. }) = jobs.front()
        && let Some(LogJob::Append { ticket, record }) = jobs.pop_front()
    {
        bytes += record.entries.payload_bytes();
        batch.push((ticket, record));
    }
    batch
}

fn read_failure(error: ReadError) -> ReadFailure {
    match error {
        ReadError::Compacted { .. } | ReadError::Beyond { .. } => ReadFailure::Gone,
        ReadError::Damaged { position } => ReadFailure::Damaged(position),
        error => ReadFailure::Io(error.to_string()),
    }
}

/// Makes records durable, together if they fit, or else one by one. Returns the first record that
/// does not fit and all records after it.
fn append<D: Disk>(
    log: &mut Log<D>,
    batch: Vec<(Ticket, Record)>,
    done: &mut Vec<LogDone>,
) -> Vec<(Ticket, Record)> {
    let (tickets, mut records): (Vec<Ticket>, Vec<Record>) = batch.into_iter().unzip();
    let Some(&last) = tickets.last() else { return Vec::new() };

    match log.append(&records) {
        Ok(()) => {
            let (room, wants_snapshot) = log.room_and_wants_snapshot();
            done.push(LogDone::Appended { ticket: last, room });
            if wants_snapshot {
                done.push(LogDone::SnapshotWanted);
            }
            return Vec::new();
        }
        Err(AppendError::Full { .. }) if records.len() > 1 => {}
        Err(AppendError::Full { .. }) => {
            done.push(LogDone::Room(Room { low_space: true, ..log.room() }));
            return records.pop().map(|record| (last, record)).into_iter().collect();
        }
        Err(error) => {
            done.push(LogDone::Failed(error.to_string()));
            return Vec::new();
        }
    }

    // The records do not fit together, but the first ones may fit alone.
    let mut batch = tickets.into_iter().zip(records);
    while let Some(one) = batch.next() {
        let mut unwritten = append(log, vec![one], done);
        if !unwritten.is_empty() {
            unwritten.extend(batch);
            return unwritten;
        }
    }
    Vec::new()
}

#[cfg(test)]
mod tests;
