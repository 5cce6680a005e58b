//! The threads to which the consensus thread of a host passes all work that can block. Their results
//! return through the inbox of the host.

use super::inbox::{HostInbox, HostMessage};
use super::log_thread::LogThread;
use super::pool::{Pool, Work};
use super::thread_tracker::ThreadTracker;
use crate::metrics::Counters;
use crate::storage::snapshot_thread::CancelOnDrop;
use driftless_host::{Job, JobKind, LogPort, LogTask};
use driftless_node::raft::NodeId;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

/// The log thread and the pools. They end when this value is dropped.
pub(super) struct Workers {
    inbox: Arc<HostInbox>,
    /// The metrics of the disk and the links.
    pub(super) counters: Arc<Counters>,
    log: LogThread,
    apply_pool: Pool<Job>,
    /// Snapshots can take minutes, so they must not occupy the threads that apply commands.
    file_pool: Pool,
    /// Abandons the snapshots that are being saved, so that the host stops soon.
    _cancel_snapshots: CancelOnDrop,
}

impl Workers {
    pub(super) fn start(
        host: NodeId,
        log: LogPort,
        inbox: Arc<HostInbox>,
        counters: Arc<Counters>,
        cancel_snapshots: CancelOnDrop,
        threads: &ThreadTracker,
    ) -> io::Result<Self> {
        let log = LogThread::start(
            &format!("log-{host}"),
            log,
            inbox.clone(),
            counters.clone(),
            threads,
        )?;
        let results = inbox.clone();
        let apply_pool =
            Pool::start_with(&format!("apply-{host}"), threads, move |job| run_job(job, &results))?;
        let file_pool = Pool::start(&format!("snapshots-{host}"), threads)?;
        Ok(Self {
            inbox,
            counters,
            log,
            apply_pool,
            file_pool,
            _cancel_snapshots: cancel_snapshots,
        })
    }

    /// Passes the tasks of a turn to the log.
    pub(super) fn submit_log_tasks(&self, tasks: Vec<LogTask>) {
        if !tasks.is_empty() {
            self.log.submit(tasks);
        }
    }

    /// Passes the jobs of a turn to their pools, which run them in any order.
    pub(super) fn submit_jobs(&self, mut jobs: Vec<Job>) {
        let mut file_work: Vec<Work> = Vec::new();
        for job in jobs.extract_if(.., |job| job.kind == JobKind::Files) {
            let inbox = self.inbox.clone();
            file_work.push(Box::new(move || run_job(job, &inbox)));
        }
        if !jobs.is_empty() {
            self.apply_pool.queue().submit(jobs);
        }
        if !file_work.is_empty() {
            self.file_pool.queue().submit(file_work);
        }
    }

    /// Drops a value of the application, which may take long or panic.
    pub(super) fn drop_in_background(&self, value: impl Send + 'static) {
        let work: Work = Box::new(move || {
            // A panic must not cost the pool one of its threads.
            let _ = catch_unwind(AssertUnwindSafe(|| drop(value)));
        });
        self.file_pool.queue().submit([work]);
    }
}

fn run_job(job: Job, inbox: &HostInbox) {
    if job.kind == JobKind::Apply {
        // Commands produce replies, so they wait while clients have not read the earlier replies.
        inbox.wait_for_budget();
    }
    let began = Instant::now();
    let done = Box::new(job.run());
    inbox.push(HostMessage::JobDone { done, busy: began.elapsed() });
}
