//! A fixed number of threads for the jobs of all groups. A thread takes one job at a time, so a job that
//! blocks delays no other job while any thread is free.

use super::thread_tracker::ThreadTracker;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;

/// A machine with fewer cores gets this many threads too, because jobs also wait for locks and disks.
const THREADS_MIN: usize = 4;

pub(super) type Work = Box<dyn FnOnce() + Send>;

/// One thread for each core. Dropping the pool ends them, and drops the jobs that have not begun.
pub(super) struct Pool<T = Work> {
    queue: Arc<WorkQueue<T>>,
}

/// The jobs that wait for a thread, oldest first.
///
/// The submitter wakes only one thread, because it must be quick. Each thread that leaves jobs in the queue
/// wakes the next thread. So no thread keeps sleeping while a job waits.
pub(super) struct WorkQueue<T = Work> {
    /// `None` once the pool is dropped.
    waiting: Mutex<Option<VecDeque<T>>>,
    changed: Condvar,
}

impl Pool {
    pub(super) fn start(name: &str, threads: &ThreadTracker) -> io::Result<Self> {
        Self::start_with(name, threads, |work| work())
    }
}

impl<T: Send + 'static> Pool<T> {
    /// A pool whose threads call `run` for each job.
    pub(super) fn start_with(
        name: &str,
        threads: &ThreadTracker,
        run: impl Fn(T) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let queue =
            WorkQueue { waiting: Mutex::new(Some(VecDeque::new())), changed: Condvar::new() };
        // If a thread cannot start, dropping this value ends the earlier ones.
        let pool = Self { queue: Arc::new(queue) };
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        for _ in 0..cores.max(THREADS_MIN) {
            let queue = pool.queue.clone();
            let run = run.clone();
            threads.spawn(name, move || {
                while let Some(work) = queue.wait_for_work() {
                    run(work);
                }
            })?;
        }
        Ok(pool)
    }

    pub(super) fn queue(&self) -> &Arc<WorkQueue<T>> {
        &self.queue
    }
}

impl<T> Drop for Pool<T> {
    fn drop(&mut self) {
        let abandoned = self.queue.waiting.lock().take();
        self.queue.changed.notify_all();
        // Jobs own state machines, so dropping them can take long. The queue is unlocked by now.
        drop(abandoned);
    }
}

impl<T> WorkQueue<T> {
    /// Adds jobs, or drops them if the pool has ended.
    pub(super) fn submit(&self, jobs: impl IntoIterator<Item = T>) {
        if let Some(waiting) = &mut *self.waiting.lock() {
            waiting.extend(jobs);
        }
        self.changed.notify_one();
    }

    /// Returns `None` once the pool is dropped.
    fn wait_for_work(&self) -> Option<T> {
        let mut waiting = self.waiting.lock();
        loop {
            let jobs = waiting.as_mut()?;
            if let Some(work) = jobs.pop_front() {
                let has_more = !jobs.is_empty();
                drop(waiting);
                if has_more {
                    self.changed.notify_one();
                }
                return Some(work);
            }
            self.changed.wait(&mut waiting);
        }
    }
}
