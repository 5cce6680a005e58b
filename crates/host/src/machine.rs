//! A state machine without its type, because the groups of a host can have different ones.

use crate::files::GroupDisk;
use crate::panics::catch_panic;
use driftless_node::log::SnapshotMeta;
use driftless_node::machine::{Durable, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::Moment;
use driftless_node::{
    Action, ApplyJob, ComparisonJob, Event, FreesSpace, Node, SnapshotDone, SnapshotPort,
    apply_detached,
};
use std::any::Any;
use std::io::Read;

/// Applies a batch. It owns the state machine, so that it can run on any thread.
pub(crate) type Applying = Box<dyn FnOnce() -> Applied + Send>;

/// The state machine after a batch, and the event that tells its node the result.
pub struct Applied {
    pub(crate) machine: Box<dyn Machine>,
    pub(crate) event: Event,
}

/// The uses of a [`StateMachine`]. [`erased`] returns one.
pub trait Machine: Send {
    /// See [`StateMachine::open`].
    fn open(&mut self) -> Durable;

    /// See [`StateMachine::enable_checks`].
    fn enable_checks(&mut self);

    /// See [`StateMachine::newest_version`].
    fn newest_version(&self) -> u32;

    /// See [`StateMachine::restore`].
    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError>;

    /// Tells a new node about the state machine, and returns its reader.
    fn introduce(&mut self, node: &mut Node) -> Box<dyn Any + Send>;

    /// See [`Node::observe_machine`].
    fn observe(&self, node: &mut Node, actions: &mut Vec<Action>);

    /// See [`Node::freeze_for_comparison`].
    fn freeze_for_comparison(
        &mut self,
        node: &mut Node,
        moment: Moment,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob>;

    /// See [`StateMachine::snapshot`].
    fn snapshot(&mut self) -> Box<dyn Snapshot>;

    /// See [`apply_detached`].
    fn apply(self: Box<Self>, node: &Node, job: ApplyJob) -> Applying;

    /// See [`SnapshotPort::load`].
    fn load(&mut self, port: &mut SnapshotPort<GroupDisk>, meta: &SnapshotMeta) -> SnapshotDone;
}

/// Erases the type of `machine`.
pub fn erased<M: StateMachine>(machine: M) -> Box<dyn Machine> {
    erased_with(machine, |command| catch_panic(|| M::frees_space(command)).unwrap_or(false))
}

/// Like [`erased`], for a machine whose type cannot implement [`StateMachine::frees_space`].
pub fn erased_with(machine: impl StateMachine, frees_space: FreesSpace) -> Box<dyn Machine> {
    Box::new(Erased { machine, frees_space })
}

struct Erased<M> {
    machine: M,
    frees_space: FreesSpace,
}

impl<M: StateMachine> Machine for Erased<M> {
    fn open(&mut self) -> Durable {
        self.machine.open()
    }

    fn enable_checks(&mut self) {
        self.machine.enable_checks();
    }

    fn newest_version(&self) -> u32 {
        self.machine.newest_version()
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        self.machine.restore(snapshot)
    }

    fn introduce(&mut self, node: &mut Node) -> Box<dyn Any + Send> {
        node.set_machine_version(self.machine.newest_version());
        node.set_frees_space(self.frees_space);
        node.enable_comparisons(&mut self.machine);
        Box::new(self.machine.reader())
    }

    fn observe(&self, node: &mut Node, actions: &mut Vec<Action>) {
        node.observe_machine(&self.machine, actions);
    }

    fn freeze_for_comparison(
        &mut self,
        node: &mut Node,
        moment: Moment,
        actions: &mut Vec<Action>,
    ) -> Option<ComparisonJob> {
        node.freeze_for_comparison(moment, |freeze| freeze.of(&mut self.machine), actions)
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.machine.snapshot()
    }

    fn apply(mut self: Box<Self>, node: &Node, job: ApplyJob) -> Applying {
        let apply = apply_detached(node, job);
        Box::new(move || {
            let event = apply(&mut self.machine);
            Applied { machine: self, event }
        })
    }

    fn load(&mut self, port: &mut SnapshotPort<GroupDisk>, meta: &SnapshotMeta) -> SnapshotDone {
        port.load(meta, &mut self.machine)
    }
}
