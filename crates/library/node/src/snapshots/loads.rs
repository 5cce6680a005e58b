//! The checkpoints and received states that replace the state of the state machine.

use driftless_log::SnapshotMeta;
use driftless_raft::Position;

/// One load runs at a time. Of those that wait, only the last one matters.
#[derive(Debug)]
pub(crate) struct Loads {
    /// It must be loaded before the state machine does anything else.
    waiting: Option<SnapshotMeta>,
    running: Option<SnapshotMeta>,
    /// The last entry of the checkpoint that the log was opened with, or durably replaced by.
    start_of_log: Option<Position>,
}

impl Loads {
    pub(super) fn new(start_of_log: Option<Position>) -> Self {
        Self { waiting: None, running: None, start_of_log }
    }

    pub(crate) fn request(&mut self, meta: SnapshotMeta) {
        self.waiting = Some(meta);
    }

    pub(super) fn request_for_new_log(&mut self, meta: SnapshotMeta) {
        self.start_of_log = Some(meta.last);
        self.request(meta);
    }

    /// Whether a restart is known to need no checkpoint before the one at `last`.
    pub(crate) fn is_in_log(&self, last: Position) -> bool {
        Some(last) <= self.start_of_log
    }

    pub(crate) fn take_waiting(&mut self) -> Option<SnapshotMeta> {
        self.waiting.take()
    }

    pub(crate) fn begin(&mut self, meta: SnapshotMeta) {
        assert!(self.running.is_none(), "one load runs at a time");
        self.running = Some(meta);
    }

    pub(crate) fn end(&mut self) -> SnapshotMeta {
        self.running.take().expect("the node has asked for this load")
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether the state is about to be replaced.
    pub(crate) fn is_pending(&self) -> bool {
        self.waiting.is_some() || self.running.is_some()
    }
}
