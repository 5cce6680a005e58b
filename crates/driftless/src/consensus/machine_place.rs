//! The state machine moves between the threads of its member.

use crate::consensus::apply_thread::{ApplyThread, ApplyWork};
use driftless_node::machine::Snapshot;
use driftless_node::{Freeze, Machine, MachineAccess};

const PRESENT: &str = "the node does not use the state machine before its last job is done";

/// The thread that has the state machine.
pub(super) struct MachinePlace {
    /// `None` while it works on another thread.
    pub(super) here: Option<Box<dyn Machine>>,
    /// Started for the first long batch.
    pub(super) apply_thread: Option<ApplyThread>,
    /// Whether it is being frozen on that thread. The node does not know that, so its jobs must wait.
    pub(super) is_freezing: bool,
}

impl MachineAccess for MachinePlace {
    fn machine(&mut self) -> &mut dyn Machine {
        self.here.as_deref_mut().expect(PRESENT)
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.freeze(Freeze::Snapshot).expect("every state machine has snapshots")
    }
}

impl MachinePlace {
    /// Takes the state machine for a job on another thread.
    pub(super) fn lend(&mut self) -> Box<dyn Machine> {
        self.here.take().expect(PRESENT)
    }

    /// A state machine that has long batches may also take long to freeze.
    pub(super) fn freeze(&mut self, freeze: Freeze) -> Option<Box<dyn Snapshot>> {
        let Some(thread) = &self.apply_thread else {
            return freeze.of(self.machine());
        };
        self.is_freezing = true;
        Some(thread.freeze(self.here.take().expect(PRESENT), freeze))
    }

    /// Applies a batch on the apply thread. Returns the work if there is no such thread.
    pub(super) fn submit(&mut self, work: ApplyWork) -> Result<(), ApplyWork> {
        let Some(thread) = &self.apply_thread else { return Err(work) };
        thread.submit(self.here.take().expect(PRESENT), work);
        Ok(())
    }

    /// The apply thread has done its work.
    pub(super) fn take_back(&mut self) {
        self.here = self.apply_thread.as_ref().and_then(ApplyThread::take_machine);
        self.is_freezing = false;
    }
}
