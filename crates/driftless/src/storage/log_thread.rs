//! The thread of the log. It takes all waiting jobs, executes them with one write and one
//! sync, and reports the results with one wake-up.
//!
//! The thread is the only owner of the log. Jobs that arrive during a sync form the next
//! batch, so batches grow when the disk is slow.

use crate::inbox::{Inbox, Message, PanicGuard};
use crate::metrics::Counters;
use driftless_node::{Event, LogDone, LogJob};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Executes the jobs. Implemented by an open log and the node's `run_log_jobs`.
pub(crate) trait LogWork: Send + 'static {
    /// Executes `jobs` and adds the results to `done`. If some jobs cannot be executed yet,
    /// returns the delay after which to try again.
    fn run(&mut self, jobs: &mut VecDeque<LogJob>, done: &mut Vec<LogDone>) -> Option<Duration>;

    /// Called when there was no job for a while. Returns the delay until the next call.
    fn idle(&mut self, done: &mut Vec<LogDone>) -> Duration;
}

/// The consensus thread's side of the thread. Dropping it ends the thread after all submitted jobs.
pub(crate) struct LogThread {
    queue: Arc<Queue>,
    ended: Option<oneshot::Receiver<()>>,
}

#[derive(Default)]
struct Queue {
    waiting: Mutex<WaitingJobs>,
    changed: Condvar,
}

#[derive(Default)]
struct WaitingJobs {
    jobs: VecDeque<LogJob>,
    closed: bool,
}

/// How long the log must be without jobs before it counts as idle.
pub(crate) const IDLE_AFTER: Duration = Duration::from_millis(20);

impl LogThread {
    /// Starts the thread.
    pub(crate) fn start(
        name: String,
        work: impl LogWork,
        inbox: Arc<Inbox>,
        counters: Arc<Counters>,
    ) -> io::Result<Self> {
        let queue = Arc::new(Queue::default());
        let (ending, ended) = oneshot::channel();
        let waiting = queue.clone();
        std::thread::Builder::new().name(name).spawn(move || {
            // Dropped last, after the log and its lock of the directory.
            let _ending = ending;
            let _guard = PanicGuard::new(inbox.clone(), Message::Panicked("the log's thread"));
            run(work, &waiting, &inbox, &counters);
        })?;
        Ok(Self { queue, ended: Some(ended) })
    }

    /// Adds jobs, in order.
    pub(crate) fn submit(&self, jobs: &mut Vec<LogJob>) {
        if jobs.is_empty() {
            return;
        }
        self.queue.waiting.lock().jobs.extend(jobs.drain(..));
        // This needs a system call only if the thread waits.
        self.queue.changed.notify_one();
    }

    /// Waits until all submitted jobs are done and the thread has ended.
    pub(crate) async fn finish(mut self) {
        self.queue.close();
        if let Some(ended) = self.ended.take() {
            let _ = ended.await;
        }
    }
}

impl Drop for LogThread {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Queue {
    fn close(&self) {
        self.waiting.lock().closed = true;
        self.changed.notify_one();
    }

    /// Moves all waiting jobs to `jobs`. Returns false if there was none within `timeout`,
    /// and `None` if there will be no more.
    fn take(&self, jobs: &mut VecDeque<LogJob>, timeout: Duration) -> Option<bool> {
        let mut waiting = self.waiting.lock();
        loop {
            if !waiting.jobs.is_empty() {
                if jobs.is_empty() {
                    std::mem::swap(&mut waiting.jobs, jobs);
                } else {
                    jobs.append(&mut waiting.jobs);
                }
                return Some(true);
            }
            if waiting.closed {
                return None;
            }
            if self.changed.wait_for(&mut waiting, timeout).timed_out()
                && waiting.jobs.is_empty()
                && !waiting.closed
            {
                return Some(false);
            }
        }
    }
}

fn run(mut work: impl LogWork, queue: &Queue, inbox: &Inbox, counters: &Counters) {
    let mut jobs = VecDeque::new();
    let mut done = Vec::new();
    let mut timeout = IDLE_AFTER;
    while let Some(has_jobs) = queue.take(&mut jobs, timeout) {
        timeout = if has_jobs || !jobs.is_empty() {
            let records = jobs.iter().filter(|job| matches!(job, LogJob::Append { .. })).count();
            let began = Instant::now();
            let timeout = work.run(&mut jobs, &mut done).unwrap_or(IDLE_AFTER);
            if records > 0 {
                counters.records_per_turn.add(records as u64);
                counters.committed(began.elapsed());
            }
            timeout
        } else {
            work.idle(&mut done)
        };
        if !done.is_empty() {
            inbox.push_events(done.drain(..).map(Event::Log));
        }
    }
}
