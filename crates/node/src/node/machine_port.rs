//! Passes batches to the state machine, on the node's own thread or on another one.

use crate::apply::PendingSidecar;
use crate::node::Node;
use crate::port::{ApplyJob, Event};
use bytes::Bytes;
use driftless_machine::{AppliedPosition, Batch, StateMachine};
use driftless_raft::Position;

/// Applies a batch of `node`, and returns the event with the replies.
pub fn apply_inline<M: StateMachine>(node: &Node, machine: &mut M, job: &ApplyJob) -> Event {
    machine.use_version(node.agreed_versions().machine);
    let sidecar = |replies: &[Bytes]| PendingSidecar::of(&node.applier).sidecar_after(replies);
    Event::Applied { replies: machine.apply(&batch(job, &sidecar)) }
}

/// The same, unless the state machine declines the batch. See [`apply_detached`].
pub fn try_apply_inline<M: StateMachine>(
    node: &Node,
    machine: &mut M,
    job: &ApplyJob,
) -> Option<Event> {
    machine.use_version(node.agreed_versions().machine);
    let sidecar = |replies: &[Bytes]| PendingSidecar::of(&node.applier).sidecar_after(replies);
    Some(Event::Applied { replies: machine.try_apply(&batch(job, &sidecar))? })
}

/// Returns a function that applies a batch on any thread, while `node` handles other events.
pub fn apply_detached<M: StateMachine>(
    node: &Node,
    job: ApplyJob,
) -> impl FnOnce(&mut M) -> Event + Send + use<M> {
    let (version, state) = (node.agreed_versions().machine, PendingSidecar::of(&node.applier));
    move |machine| {
        machine.use_version(version);
        let sidecar = |replies: &[Bytes]| state.clone().sidecar_after(replies);
        Event::Applied { replies: machine.apply(&batch(&job, &sidecar)) }
    }
}

/// Converts a position to the type of the state machine.
pub fn applied_position(position: Position) -> AppliedPosition {
    AppliedPosition { term: position.term.0, index: position.index.0 }
}

fn batch<'a>(job: &'a ApplyJob, sidecar: &'a dyn Fn(&[Bytes]) -> Bytes) -> Batch<'a> {
    Batch { through: applied_position(job.through), commands: &job.commands, sidecar }
}
