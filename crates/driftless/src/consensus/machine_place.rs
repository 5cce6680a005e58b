//! The state machine moves between the threads of its member.

use crate::consensus::apply_thread::ApplyThread;
use driftless_node::Freeze;
use driftless_node::machine::{Snapshot, StateMachine};

pub(super) const PRESENT: &str =
    "the node does not use the state machine before its last job is done";

/// The thread that has the state machine.
pub(super) struct MachinePlace<M> {
    /// `None` while it works on another thread.
    pub(super) here: Option<M>,
    /// Started for the first long batch.
    pub(super) apply_thread: Option<ApplyThread<M>>,
    /// Whether it is being frozen on that thread. The node does not know that, so its jobs must wait.
    pub(super) is_freezing: bool,
}

impl<M: StateMachine> MachinePlace<M> {
    /// A state machine that has long batches may also take long to freeze.
    pub(super) fn freeze(&mut self, freeze: Freeze) -> Option<Box<dyn Snapshot>> {
        let Some(thread) = &self.apply_thread else {
            return freeze.of(self.here.as_mut().expect(PRESENT));
        };
        self.is_freezing = true;
        Some(thread.freeze(self.here.take().expect(PRESENT), freeze))
    }

    /// The apply thread has done its work.
    pub(super) fn take_back(&mut self) {
        self.here = self.apply_thread.as_ref().and_then(ApplyThread::take_machine);
        self.is_freezing = false;
    }
}
