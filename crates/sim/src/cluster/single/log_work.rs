//! The log of a member: each batch takes virtual time and is executed at its end, so that a
//! crash before then leaves it half done.

use crate::cluster::running::Running;
use crate::cluster::single::GROUP;
use crate::cluster::{Cluster, JobOutcome};
use crate::engine::event::{SimEvent, SingleWork};
use crate::engine::network::Process;
use crate::property::{Breach, ensure};
use crate::scenario::Sabotage;
use crate::situation::Situation;
use driftless_node::log::Room;
use driftless_node::raft::{Index, Ticket};
use driftless_node::{Event, LogDone, LogJob};
use std::collections::{BTreeMap, VecDeque};

/// How often an idle log on a full disk checks for free space.
const FREE_SPACE_CHECK_US: u64 = 200_000;

impl Cluster<'_> {
    pub(crate) fn queue_log_job(&mut self, process: Process, job: LogJob) -> Result<(), Breach> {
        self.check_log_job(self.main_replica(process), &job)?;
        let mut early = None;
        if let LogJob::Append { ticket, .. } = job
            && self.scenario.sabotage == Some(Sabotage::AcknowledgeEarly)
        {
            let room = Room { claimed_bytes: u64::MAX, low_space: false };
            early = Some(LogDone::Appended { ticket, room });
        }
        self.single(process).log_queue.push_back(job);
        self.schedule_log_work(process);
        if let Some(done) = early {
            self.after(
                0,
                SimEvent::single(process, SingleWork::EarlyResult(Box::new(Event::Log(done)))),
            );
        }
        Ok(())
    }

    fn schedule_log_work(&mut self, process: Process) {
        let single = self.single(process);
        if single.log_batch.is_empty() && !single.log_queue.is_empty() {
            single.log_batch = std::mem::take(&mut single.log_queue);
            let takes_us = self.disk_us(process.member);
            self.after(takes_us, SimEvent::single(process, SingleWork::LogWork));
        }
    }

    /// Executes the batch. Returns its results, and whether jobs wait for disk space.
    pub(crate) fn log_work(
        &mut self,
        process: Process,
    ) -> Result<JobOutcome<(Vec<LogDone>, bool)>, Breach> {
        let id = process.member;
        let member = self.members.get_mut(&id).expect("a member of this world");
        let Some(single) = member.running.as_mut().and_then(Running::as_single_mut) else {
            return Ok(JobOutcome::Nothing);
        };
        let is_append = |job: &&LogJob| matches!(job, LogJob::Append { .. });
        if single.log_batch.iter().filter(is_append).count() > 1 {
            self.report.count(Situation::GroupCommit);
        }
        let mut compacted = single
            .log_batch
            .iter()
            .filter_map(|job| match job {
                LogJob::Compact { through, .. } => Some(*through),
                _ => None,
            })
            .collect::<Vec<_>>()
            .into_iter();
        let mut done = Vec::new();
        let ends = last_indexes(&single.log_batch);
        single.run_log_batch(&mut done);
        // The records that are durable. A mutation may report others to the node.
        let last_ticket = done.iter().rev().find_map(|what| match what {
            LogDone::Appended { ticket, .. } => Some(*ticket),
            _ => None,
        });
        corrupt_completions(self.scenario.sabotage, &ends, &single.log_queue, &mut done);
        if member.disk.memory.is_off() {
            return Ok(JobOutcome::PowerLost);
        }
        for what in &done {
            match what {
                LogDone::Appended { ticket, .. } => {
                    let really = last_ticket.map_or(*ticket, |last| last.min(*ticket));
                    member.durable.acknowledge(really);
                }
                LogDone::Compacted { .. } => {
                    if let Some(through) = compacted.next() {
                        member.durable.compacted(through);
                    }
                }
                LogDone::Mended { positions } => {
                    member.unrepaired.retain(|position| !positions.contains(position));
                }
                _ => {}
            }
        }
        // Votes alone may use up the reserve, which is small here, if the disk stays full for
        // many terms.
        let blocked_bytes = single.log_batch.iter().find_map(|job| match job {
            LogJob::Append { record, .. } => Some(record.entries.payload_bytes()),
            _ => None,
        });
        // The first entries of a member wait until its bootstrap ID is durable, which needs a new file.
        let is_empty = single.log.span(GROUP).is_some_and(|(_, last)| last == Index(0));
        ensure!(
            blocked_bytes.unwrap_or(0) == 0 || is_empty,
            AppendsFit,
            "member {id} gave its log entries that do not fit on its full disk"
        );
        // Jobs without disk space wait, ahead of later jobs.
        let waits = !single.log_batch.is_empty();
        single.log_batch.append(&mut single.log_queue);
        single.log_queue = std::mem::take(&mut single.log_batch);
        Ok(JobOutcome::Done((done, waits)))
    }

    /// Records a result of the log. Returns whether to pass it to the node.
    pub(crate) fn record_log_result(&mut self, process: Process, what: &LogDone) -> bool {
        let id = process.member;
        self.note_known_peer(id, what);
        if let LogDone::Room(room) = what
            && !room.low_space
            && self.is_running(process)
            && self.members[&id].disk_is_full
            && self.single(process).node.status().low_space
        {
            self.count(Situation::SpaceFreed);
        }
        let is_reported = self.scenario.sabotage == Some(Sabotage::AcknowledgeEarly)
            && matches!(what, LogDone::Appended { .. });
        !is_reported && self.is_running(process)
    }

    /// Schedules the work of the log after a batch. `waits`: jobs of the batch wait for disk space.
    pub(crate) fn continue_log_work(&mut self, process: Process, waits: bool) {
        if !self.is_running(process) {
            return;
        }
        if waits {
            let single = self.single(process);
            if single.log_batch.is_empty() {
                single.log_batch = std::mem::take(&mut single.log_queue);
                let again_us = self.random.between(5_000, 100_000);
                self.after(again_us, SimEvent::single(process, SingleWork::LogWork));
            }
        } else if self.single(process).log_queue.is_empty() {
            let idle_us = self.random.below(5_000);
            self.after(idle_us, SimEvent::single(process, SingleWork::LogIdle));
        } else {
            self.schedule_log_work(process);
        }
    }

    /// The log is idle: it records what is durable and prepares a segment.
    pub(crate) fn log_idle(&mut self, process: Process) -> JobOutcome<Event> {
        let single = self.single(process);
        if !single.log_batch.is_empty() || !single.log_queue.is_empty() {
            return JobOutcome::Nothing;
        }
        let failed = match single.log.idle().and_then(|()| single.log.prepare_spare()) {
            Ok(more) => {
                if more {
                    let again_us = self.random.below(2_000);
                    self.after(again_us, SimEvent::single(process, SingleWork::LogIdle));
                }
                None
            }
            Err(_) if !single.log.is_poisoned() => None,
            Err(error) => Some(LogDone::Failed(error.to_string())),
        };
        if self.members[&process.member].disk.memory.is_off() {
            return JobOutcome::PowerLost;
        }
        if let Some(done) = failed {
            return JobOutcome::Done(Event::Log(done));
        }
        let now = self.now;
        let single = self.single(process);
        let room = single.log.room();
        let has_changed = room.low_space != single.node.status().low_space;
        if (room.low_space || has_changed) && single.space_check_at <= now {
            single.space_check_at = now + FREE_SPACE_CHECK_US;
            self.after(FREE_SPACE_CHECK_US, SimEvent::single(process, SingleWork::LogIdle));
        }
        if has_changed {
            return JobOutcome::Done(Event::Log(LogDone::Room(room)));
        }
        JobOutcome::Nothing
    }
}

/// The last index of each record in `jobs`.
fn last_indexes(jobs: &VecDeque<LogJob>) -> BTreeMap<Ticket, Index> {
    let end = |job: &LogJob| match job {
        LogJob::Append { ticket, record } => Some((*ticket, record.entries.last()?.position.index)),
        _ => None,
    };
    jobs.iter().filter_map(end).collect()
}

/// A mutation: reports later writes as complete.
fn corrupt_completions(
    sabotage: Option<Sabotage>,
    done_ends: &BTreeMap<Ticket, Index>,
    waiting: &VecDeque<LogJob>,
    done: &mut [LogDone],
) {
    for what in done.iter_mut().rev() {
        let LogDone::Appended { ticket, .. } = what else { continue };
        let end = done_ends.get(ticket).copied();
        let mut later = last_indexes(waiting).into_iter();
        let taken = match sabotage {
            Some(Sabotage::CompleteAhead) => later.next(),
            Some(Sabotage::CompleteByIndex) => later.rfind(|(_, at)| Some(*at) <= end),
            _ => return,
        };
        if let Some((later, _)) = taken {
            *ticket = later;
        }
        return;
    }
}
