//! Decides whether the log's next run is a write or a batch of background tasks.
//!
//! 1. A task is *due* once the records that arrived before it are written, because it may read or compact
//!    their entries. Records may overtake tasks.
//! 2. Writes and due tasks alternate, so that neither starves.
//! 3. On a full disk all tasks are due, because a compaction may free the space that the records need.

use std::collections::VecDeque;

#[cfg(test)]
mod tests;

/// The kind of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Write,
    Background,
}

/// The background tasks that wait. The waiting records are in the writer, and are only counted here.
///
/// # Invariants
///
/// `queue` has three parts, each of which may be empty:
///
/// ```text
/// front | `due` tasks | `barrier.tasks` tasks | tasks that arrived after the barrier was set | back
/// ```
pub(super) struct Scheduler<Task> {
    queue: VecDeque<Task>,
    due: usize,
    barrier: Option<Barrier>,
    /// Tasks that found the disk full. The next run puts them at the front of the queue.
    postponed: Vec<Task>,
    last_work: Work,
}

/// The records and tasks that waited when a write began. Under load, the log never runs out of
/// records. So these tasks wait only for these records, which may need several writes.
struct Barrier {
    /// The number of these records that are not written yet.
    records: usize,
    tasks: usize,
}

impl<Task> Scheduler<Task> {
    pub(super) fn new() -> Self {
        Self {
            queue: VecDeque::new(),
            due: 0,
            barrier: None,
            postponed: Vec::new(),
            last_work: Work::Background,
        }
    }

    pub(super) fn add(&mut self, task: Task) {
        self.queue.push_back(task);
    }

    /// Chooses the work of a run.
    pub(super) fn begin_run(&mut self, has_writes: bool) -> Work {
        while let Some(task) = self.postponed.pop() {
            self.queue.push_front(task);
            self.due += 1;
        }
        if !has_writes {
            self.make_all_due();
        }
        let at_barrier = self.barrier.as_ref().map_or(0, |barrier| barrier.tasks);
        assert!(self.due + at_barrier <= self.queue.len(), "more tasks are counted than queued");

        let tasks_go_first = self.last_work == Work::Write && self.due > 0;
        self.last_work = if has_writes && !tasks_go_first { Work::Write } else { Work::Background };
        self.last_work
    }

    /// A write has made `written` records durable, and `left` records still wait.
    pub(super) fn wrote(&mut self, written: usize, left: usize) {
        assert_eq!(self.last_work, Work::Write, "a write was not scheduled");
        if left == 0 {
            self.make_all_due();
            return;
        }
        let tasks = self.queue.len() - self.due;
        let barrier = self.barrier.get_or_insert(Barrier { records: written + left, tasks });
        // The write may include records that arrived after the barrier was set.
        barrier.records = barrier.records.saturating_sub(written);
        if barrier.records == 0 {
            self.due += barrier.tasks;
            self.barrier = None;
        }
    }

    /// A write has left records or notes for which the disk has no space.
    pub(super) fn found_disk_full(&mut self) {
        self.make_all_due();
    }

    /// Removes and returns the oldest task that is due.
    pub(super) fn take_due(&mut self) -> Option<Task> {
        assert_eq!(self.last_work, Work::Background, "a background task was not scheduled");
        self.due = self.due.checked_sub(1)?;
        Some(self.queue.pop_front().expect("due tasks are in the queue"))
    }

    /// Keeps a task that found the disk full for the next run.
    pub(super) fn postpone(&mut self, task: Task) {
        self.postponed.push(task);
    }

    pub(super) fn cancel_postponed(&mut self, is_outdated: impl Fn(&Task) -> bool) {
        self.postponed.retain(|task| !is_outdated(task));
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn has_postponed(&self) -> bool {
        !self.postponed.is_empty()
    }

    fn make_all_due(&mut self) {
        self.due = self.queue.len();
        self.barrier = None;
    }
}
