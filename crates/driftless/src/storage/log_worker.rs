//! Executes the log jobs of a consensus thread: with a thread that writes and syncs, or immediately
//! if the log is in memory.

use crate::storage::log_thread::LogThread;
use driftless_node::{LogDone, LogJob, MemoryLog};
use parking_lot::Mutex;
use std::sync::Arc;

/// The executor of a member's log jobs.
pub(crate) enum LogWorker {
    /// The results arrive in the inbox.
    Thread(LogThread),
    /// Shared with the owner of the member, which can start it again.
    Memory(Arc<Mutex<MemoryLog>>),
}

impl From<LogThread> for LogWorker {
    fn from(thread: LogThread) -> Self {
        Self::Thread(thread)
    }
}

impl LogWorker {
    /// Submits `jobs`, in order. Immediate results are added to `done`.
    pub(crate) fn submit(&self, jobs: &mut Vec<LogJob>, done: &mut Vec<LogDone>) {
        match self {
            Self::Thread(thread) => thread.submit(jobs),
            Self::Memory(_) if jobs.is_empty() => {}
            Self::Memory(log) => {
                let mut log = log.lock();
                done.extend(jobs.drain(..).map(|job| log.run(job)));
            }
        }
    }

    /// Waits until all submitted jobs are done.
    pub(crate) async fn finish(self) {
        if let Self::Thread(thread) = self {
            thread.finish().await;
        }
    }
}
