//! The thread of a host's log. Tasks that arrive during a sync form the next batch, so the records of all
//! groups share one write and one sync. The [`LogPort`] decides in which order the tasks run.

use super::inbox::{HostInbox, HostMessage};
use super::thread_tracker::ThreadTracker;
use crate::inbox::PanicGuard;
use crate::metrics::Counters;
use crate::storage::log_thread::IDLE_AFTER;
use crate::storage::{FULL_DISK_RETRY, IDLE_CHECK_INTERVAL};
use driftless_host::{IdleRun, LogPort, LogReport, LogRun, LogTask, NextRun};
use driftless_node::LogDone;
use driftless_node::log::Options as LogOptions;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The consensus thread's side of the log thread. Dropping it ends the thread after the last batch.
pub(super) struct LogThread {
    sender: mpsc::Sender<Vec<LogTask>>,
}

/// The state of the log thread.
struct LogLoop {
    log: LogPort,
    /// Each message has the tasks of one turn.
    receiver: mpsc::Receiver<Vec<LogTask>>,
    inbox: Arc<HostInbox>,
    counters: Arc<Counters>,
    /// Whether the log has finished all of its tasks.
    is_idle: bool,
}

impl LogThread {
    pub(super) fn start(
        name: &str,
        log: LogPort,
        inbox: Arc<HostInbox>,
        counters: Arc<Counters>,
        threads: &ThreadTracker,
    ) -> io::Result<Self> {
        let (sender, receiver) = mpsc::channel();
        threads.spawn(name, move || {
            let _guard = PanicGuard::new(inbox.clone(), HostMessage::LogPanicked);
            LogLoop { log, receiver, inbox, counters, is_idle: false }.run();
        })?;
        Ok(Self { sender })
    }

    pub(super) fn submit(&self, tasks: Vec<LogTask>) {
        // Fails only if the thread has panicked, which the consensus thread learns from its inbox.
        let _ = self.sender.send(tasks);
    }
}

impl LogLoop {
    fn run(mut self) {
        // The first batch may be empty: its report tells the host the free disk space.
        let mut wait = Duration::ZERO;
        loop {
            wait = match self.receiver.recv_timeout(wait) {
                Ok(tasks) => self.run_batch(tasks),
                Err(RecvTimeoutError::Timeout) if self.is_idle => self.run_idle_work(),
                Err(RecvTimeoutError::Timeout) => self.run_batch(Vec::new()),
                Err(RecvTimeoutError::Disconnected) => return,
            };
        }
    }

    /// Passes `tasks` and all other queued tasks to the log. Returns how long to wait for new tasks.
    fn run_batch(&mut self, mut tasks: Vec<LogTask>) -> Duration {
        tasks.extend(self.receiver.try_iter().flatten());
        let began = Instant::now();
        let LogRun { report, next } = self.log.run(&mut tasks);
        let records = appended_records(&report);
        if records > 0 {
            self.counters.records_per_turn.add(records as u64);
            self.counters.committed(began.elapsed());
        }
        self.inbox.push(HostMessage::Log(Box::new(report)));
        self.is_idle = next == NextRun::Idle;
        match next {
            NextRun::Now => Duration::ZERO,
            NextRun::Later => FULL_DISK_RETRY,
            NextRun::Idle => IDLE_AFTER,
        }
    }

    /// Does one step of the work for which no member waits. Returns how long to wait for new tasks.
    fn run_idle_work(&mut self) -> Duration {
        let IdleRun { report, has_more } = self.log.idle();
        if let Some(report) = report {
            self.inbox.push(HostMessage::Log(Box::new(report)));
        }
        if has_more { Duration::ZERO } else { IDLE_CHECK_INTERVAL }
    }
}

fn appended_records(report: &LogReport) -> usize {
    report.done.iter().filter(|result| matches!(result.done, LogDone::Appended { .. })).count()
}

pub(crate) fn default_log_options() -> LogOptions {
    // On a full disk, the reserve must have space for an election in each group.
    LogOptions { reserve_bytes: 8 << 20, first_segment_bytes: 16 << 20, ..LogOptions::default() }
}
