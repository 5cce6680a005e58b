//! The data that the driver keeps beside an input of the algorithm.

use crate::event::StepEvent;
use crate::machine::Command;
use crate::network::Snapshot;
use driftless_raft::Position;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The part of an input that the algorithm does not see.
#[derive(Default)]
pub(crate) struct Payload {
    /// The commands of the entries that arrived.
    pub(crate) commands: BTreeMap<Position, Command>,
    /// The client's request, and its command.
    pub(crate) proposal: Option<(u64, Command)>,
    /// The snapshot that arrived.
    pub(crate) snapshot: Option<Rc<Snapshot>>,
}

/// Why an input happens: the step to record for it, and the step that caused it.
#[derive(Default)]
pub(crate) struct Trigger {
    pub(crate) event: Option<StepEvent>,
    pub(crate) rule: Option<&'static str>,
    pub(crate) cause: Option<usize>,
}

impl Trigger {
    /// An input that follows from a step, and has none of its own.
    pub(crate) fn of(cause: usize) -> Self {
        Self { cause: Some(cause), ..Self::default() }
    }
}
