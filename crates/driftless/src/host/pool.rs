//! A fixed number of threads for the jobs of all groups. A thread takes one job at a time, so a job that
//! blocks delays no other job while any thread is free.

use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;
use tokio::sync::mpsc;

/// A machine with fewer cores gets this many threads too, because jobs also wait for locks and disks.
const THREADS_MIN: usize = 4;

pub(crate) type Work = Box<dyn FnOnce() + Send>;

/// A thread holds one of these until it ends.
pub(super) type Alive = mpsc::Sender<Infallible>;

/// Clones share the threads.
#[derive(Clone)]
pub(crate) struct Pool(Arc<Queue>);

struct Queue {
    /// `None` once the pool is closed.
    waiting: Mutex<Option<VecDeque<Work>>>,
    changed: Condvar,
}

/// Ends the threads of a pool when it is dropped. The jobs that have not begun are dropped.
pub(super) struct PoolOwner(pub(super) Pool);

impl PoolOwner {
    pub(super) fn start(name: &str, alive: &Alive) -> io::Result<Self> {
        let queue = Queue { waiting: Mutex::new(Some(VecDeque::new())), changed: Condvar::new() };
        let owner = Self(Pool(Arc::new(queue)));
        let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        for _ in 0..cores.max(THREADS_MIN) {
            let (pool, alive) = (owner.0.clone(), alive.clone());
            std::thread::Builder::new().name(name.to_owned()).spawn(move || {
                let _alive = alive;
                while let Some(work) = pool.take() {
                    work();
                }
            })?;
        }
        Ok(owner)
    }
}

impl Drop for PoolOwner {
    fn drop(&mut self) {
        let Queue { waiting, changed } = &*self.0.0;
        let _dropped_without_the_lock = waiting.lock().take();
        changed.notify_all();
    }
}

impl Pool {
    pub(crate) fn submit(&self, jobs: impl IntoIterator<Item = Work>) {
        if let Some(waiting) = &mut *self.0.waiting.lock() {
            waiting.extend(jobs);
        }
        self.0.changed.notify_one();
    }

    fn take(&self) -> Option<Work> {
        let mut waiting = self.0.waiting.lock();
        loop {
            let jobs = waiting.as_mut()?;
            if let Some(work) = jobs.pop_front() {
                let has_more = !jobs.is_empty();
                drop(waiting);
                has_more.then(|| self.0.changed.notify_one());
                return Some(work);
            }
            self.0.changed.wait(&mut waiting);
        }
    }
}
