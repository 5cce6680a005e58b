//! Waits until a data directory is unlocked. The threads of the log and of the snapshots hold
//! the lock, and continue for a while if the consensus thread panics.

use crate::storage::log_thread::LogWork;
use driftless_node::{LogDone, LogJob};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::mpsc;

/// Waits until all [`LockHolder`] values of a directory are dropped.
pub(crate) struct LockRelease {
    holders: mpsc::Sender<Infallible>,
    released: mpsc::Receiver<Infallible>,
}

/// A value that holds the lock of the directory.
pub(crate) struct LockHolder<T> {
    // Dropped first.
    inner: T,
    _holder: mpsc::Sender<Infallible>,
}

impl LockRelease {
    pub(crate) fn new() -> Self {
        let (holders, released) = mpsc::channel(1);
        Self { holders, released }
    }

    /// Adds `inner` to the holders of the lock.
    pub(crate) fn hold<T>(&self, inner: T) -> LockHolder<T> {
        LockHolder { inner, _holder: self.holders.clone() }
    }

    /// Waits until the directory is unlocked.
    pub(crate) async fn wait(self) {
        let Self { holders, mut released } = self;
        drop(holders);
        released.recv().await;
    }
}

impl<T: LogWork> LogWork for LockHolder<T> {
    fn run(&mut self, jobs: &mut VecDeque<LogJob>, done: &mut Vec<LogDone>) -> Option<Duration> {
        self.inner.run(jobs, done)
    }

    fn idle(&mut self, done: &mut Vec<LogDone>) -> Duration {
        self.inner.idle(done)
    }
}

impl<T> LockHolder<T> {
    pub(crate) fn get_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}
