//! A state machine and its reader, without their types.

use driftless_node::Machine;
use driftless_node::machine::StateMachine;
use std::any::Any;
use std::sync::Arc;

/// The state machine of a workload.
pub(crate) fn downcast<M: StateMachine>(machine: &mut dyn Machine) -> &mut M {
    (machine as &mut dyn Any).downcast_mut().expect("a simulation has one type of machine")
}

/// The reader of a state machine of any type.
#[derive(Clone)]
pub(crate) struct AnyReader(Arc<dyn Any + Send + Sync>);

impl AnyReader {
    pub(crate) fn of(machine: &dyn Machine) -> Self {
        Self(machine.reader().into())
    }

    pub(crate) fn downcast<R: Any>(&self) -> &R {
        self.0.downcast_ref().expect("a simulation has one type of reader")
    }
}
