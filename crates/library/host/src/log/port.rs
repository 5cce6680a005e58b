//! Owns the log of a host, and runs the tasks of all members on it.

use super::cleaner::{Cleaner, Progress};
use super::peers::{KnownPeers, decode_peers};
use super::scheduler::{Scheduler, Work};
use super::task::{LogReport, LogTask, MemberResult};
use super::writer::Writer;
use crate::files::GroupDisk;
use crate::metadata::Slot;
use driftless_node::log::{AppendError, Compaction, Identity, Opened, Recovered, Room, SharedLog};
use driftless_node::raft::{Index, NodeId};
use driftless_node::{LogDone, LogJob, run_log_jobs};
use std::collections::{BTreeMap, VecDeque};

/// The most background tasks between two writes.
const BATCH_TASKS_MAX: usize = 256;
/// A batch of background tasks also ends when it has read more than this many bytes.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The log of a host, and the tasks that it has not done yet.
///
/// Each waiting task is in one place: in the writer if it can share a sync with the members' records,
/// and otherwise in the scheduler.
pub struct LogPort {
    log: SharedLog<GroupDisk>,
    writer: Writer,
    scheduler: Scheduler<BackgroundTask>,
    cleaner: Cleaner,
    /// An idle log reports only a change of these facts.
    last_reported: SpaceStatus,
}

/// The result of [`LogPort::run`].
#[derive(Debug)]
pub struct LogRun {
    /// The report for the host.
    pub report: LogReport,
    /// When the next run is needed.
    pub next: NextRun,
}

/// The result of [`LogPort::idle`].
#[derive(Debug)]
pub struct IdleRun {
    /// A report for the host, if there is news.
    pub report: Option<LogReport>,
    /// Whether another call has more work.
    pub has_more: bool,
}

/// When to call [`LogPort::run`] again, unless there are new tasks before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRun {
    /// There is more work.
    Now,
    /// Tasks wait for disk space.
    Later,
    /// Call [`LogPort::idle`] instead.
    Idle,
}

/// The content of the log at its start.
#[derive(Debug)]
pub struct Stored {
    /// The identity of the data directory.
    pub identity: Identity,
    /// The members, including that of the metadata group.
    pub members: BTreeMap<Slot, StoredMember>,
}

/// The data of one member in the log.
#[derive(Debug)]
pub struct StoredMember {
    /// Its term, its vote, the terms of its entries, and its snapshot.
    pub recovered: Recovered,
    /// The peers that it knows.
    pub peers: KnownPeers,
}

/// A [`LogTask`] that runs between two writes.
enum BackgroundTask {
    Job { slot: Slot, job: LogJob },
    Compact(Compaction),
    Clean,
    Rewrite { slot: Slot, released: Index },
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct SpaceStatus {
    is_low_on_space: bool,
    is_oversized: bool,
}

impl LogPort {
    /// Takes over an open log, and returns its content for the host.
    pub fn new(Opened { log, identity, groups }: Opened<GroupDisk>) -> (Self, Stored) {
        let log = SharedLog { inner: log };
        let mut members = BTreeMap::new();
        for recovered in groups {
            let slot = Slot::from_log(recovered.group);
            let peers = match slot {
                Slot::METADATA => log.inner.known_peers().clone(),
                _ => decode_peers(log.note(recovered.group)),
            };
            members.insert(slot, StoredMember { recovered, peers });
        }
        let port = Self {
            log,
            writer: Writer::default(),
            scheduler: Scheduler::new(),
            cleaner: Cleaner::default(),
            last_reported: SpaceStatus::default(),
        };
        (port, Stored { identity, members })
    }

    /// Takes `tasks`, and does one write or one batch of background tasks.
    pub fn run(&mut self, tasks: &mut Vec<LogTask>) -> LogRun {
        let mut report = LogReport::default();
        for task in tasks.drain(..) {
            self.add(task, &mut report);
        }
        let result = match self.scheduler.begin_run(self.writer.has_writes()) {
            Work::Write => self.write(&mut report),
            Work::Background => self.run_background_tasks(&mut report),
        };
        let next = match result {
            Ok(()) => self.next_run(),
            Err(error) => {
                // An earlier failure in this run is the cause.
                if report.failure.is_none() {
                    report.failure = Some(error.to_string());
                }
                NextRun::Idle
            }
        };
        self.report_space(&mut report);
        LogRun { report, next }
    }

    /// Does a part of the work of an idle log.
    pub fn idle(&mut self) -> IdleRun {
        let mut report = LogReport::default();
        let has_more = match self.do_idle_work() {
            Ok(has_more) => has_more,
            Err(error) => {
                report.failure = Some(error.to_string());
                false
            }
        };
        let before = self.last_reported;
        self.report_space(&mut report);
        let has_news = report.failure.is_some() || self.last_reported != before;
        IdleRun { report: has_news.then_some(report), has_more }
    }

    /// The size of the rewritten entries that no snapshot has replaced since.
    pub fn rewritten_bytes(&self) -> u64 {
        self.log.rewritten_bytes()
    }

    /// The size of the segments that hold records.
    pub fn used_bytes(&self) -> u64 {
        self.log.inner.used_bytes()
    }

    fn add(&mut self, task: LogTask, report: &mut LogReport) {
        match task {
            LogTask::Create(slot, membership) => self.writer.create(slot, membership),
            LogTask::Job(slot, job) => self.add_job(slot, job),
            LogTask::Remove(slot) => self.writer.remove(slot, report),
            LogTask::Clean => self.scheduler.add(BackgroundTask::Clean),
            LogTask::Rewrite(slot, released) => {
                self.scheduler.add(BackgroundTask::Rewrite { slot, released });
            }
        }
    }

    fn add_job(&mut self, slot: Slot, job: LogJob) {
        match job {
            LogJob::Append { ticket, record } => self.writer.append(slot, ticket, record),
            LogJob::RememberPeer { peer, known } if slot != Slot::METADATA => {
                self.writer.remember_peer(&self.log, slot, peer, known);
            }
            LogJob::Compact { snapshot, through } => {
                let compaction = Compaction { group: slot.in_log(), snapshot, through };
                self.scheduler.add(BackgroundTask::Compact(compaction));
            }
            job => self.scheduler.add(BackgroundTask::Job { slot, job }),
        }
    }

    fn write(&mut self, report: &mut LogReport) -> Result<(), AppendError> {
        let waiting = self.writer.waiting_records();
        self.writer.write(&mut self.log, report)?;
        if self.writer.is_full() {
            self.scheduler.found_disk_full();
        } else {
            let left = self.writer.waiting_records();
            self.scheduler.wrote(waiting - left, left);
        }
        Ok(())
    }

    fn run_background_tasks(&mut self, report: &mut LogReport) -> Result<(), AppendError> {
        // The compactions share one sync. Cleaning comes last, because they may make it unnecessary.
        let mut compactions = Vec::new();
        let mut must_clean = false;
        let mut read_bytes = 0;
        for _ in 0..BATCH_TASKS_MAX {
            let Some(task) = self.scheduler.take_due() else { break };
            match task {
                BackgroundTask::Job { slot, job } => read_bytes += self.run_job(slot, job, report),
                BackgroundTask::Compact(compaction) => {
                    // The removal of the member may have overtaken this task.
                    if self.log.inner.span(compaction.group).is_some() {
                        compactions.push(compaction);
                    }
                }
                BackgroundTask::Clean => must_clean = true,
                BackgroundTask::Rewrite { slot, released } => {
                    self.log.release(slot.in_log(), released);
                    self.cleaner.allow_rewrite(slot);
                }
            }
            if read_bytes > BATCH_BYTES_MAX {
                break;
            }
        }
        if !compactions.is_empty() {
            self.compact(compactions, report)?;
        }
        if must_clean {
            self.clean(report)?;
        }
        Ok(())
    }

    /// Runs a job with the code of a single group. Returns the size of the entries that it has read.
    fn run_job(&mut self, slot: Slot, job: LogJob, report: &mut LogReport) -> usize {
        let mut jobs = VecDeque::from([job]);
        let mut results = Vec::new();
        run_log_jobs(&mut self.log.inner, slot.in_log(), &mut jobs, &mut results);
        // The job is still there if it has found the disk full.
        for job in jobs {
            self.scheduler.postpone(BackgroundTask::Job { slot, job });
        }
        let mut read_bytes = 0;
        for done in results {
            match &done {
                LogDone::Failed(why) => report.failure = Some(why.clone()),
                LogDone::Room(free_space) => report.free_space.low_space |= free_space.low_space,
                LogDone::Read { entries: Ok(entries), .. } => {
                    read_bytes += entries.iter().map(|entry| entry.payload.len()).sum::<usize>();
                }
                // An earlier job for this peer would overwrite the newer facts.
                LogDone::PeerRemembered { peer, .. } => {
                    self.scheduler.cancel_postponed(|task| task.remembers(*peer));
                }
                _ => {}
            }
            report.done.push(MemberResult { slot, done });
        }
        read_bytes
    }

    fn compact(
        &mut self,
        compactions: Vec<Compaction>,
        report: &mut LogReport,
    ) -> Result<(), AppendError> {
        match self.log.compact(&compactions) {
            Ok(()) => {
                for compaction in compactions {
                    let slot = Slot::from_log(compaction.group);
                    let done = LogDone::Compacted { snapshot: compaction.snapshot.last };
                    report.done.push(MemberResult { slot, done });
                }
            }
            Err(AppendError::Full { .. }) => {
                for compaction in compactions {
                    self.scheduler.postpone(BackgroundTask::Compact(compaction));
                }
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn clean(&mut self, report: &mut LogReport) -> Result<(), AppendError> {
        let written_bytes = self.writer.take_written_bytes();
        match self.cleaner.run(&mut self.log, written_bytes, report)? {
            Progress::Continues => self.scheduler.add(BackgroundTask::Clean),
            Progress::Ended { releases } => report.releases = Some(releases),
        }
        Ok(())
    }

    /// Confirms the last records with a mark, and prepares a segment. Returns whether there is more to do.
    fn do_idle_work(&mut self) -> Result<bool, AppendError> {
        self.log.inner.idle()?;
        self.log.inner.prepare_spare()
    }

    fn next_run(&self) -> NextRun {
        let can_write = self.writer.has_writes() && !self.writer.is_full();
        if can_write || self.scheduler.has_queued() {
            NextRun::Now
        } else if self.writer.has_writes() || self.scheduler.has_postponed() {
            NextRun::Later
        } else {
            NextRun::Idle
        }
    }

    fn report_space(&mut self, report: &mut LogReport) {
        let (free_space, wants_snapshot) = self.log.inner.room_and_wants_snapshot();
        let has_found_no_space = report.free_space.low_space || self.writer.is_full();
        let is_low_on_space = free_space.low_space || has_found_no_space;
        let is_oversized = self.log.is_oversized(is_low_on_space || wants_snapshot);
        report.free_space = Room { low_space: is_low_on_space, ..free_space };
        report.is_oversized = is_oversized;
        self.last_reported = SpaceStatus { is_low_on_space, is_oversized };
    }
}

impl BackgroundTask {
    fn remembers(&self, id: NodeId) -> bool {
        matches!(self, Self::Job { job: LogJob::RememberPeer { peer, .. }, .. } if *peer == id)
    }
}
