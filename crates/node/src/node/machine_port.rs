//! Passes batches to the state machine, on the node's own thread or on another one.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::{AdmittedCommand, Sessions};
use crate::apply::sidecar;
use crate::node::Node;
use crate::port::{ApplyJob, Event};
use bytes::Bytes;
use driftless_machine::{AppliedPosition, Batch, StateMachine};
use driftless_raft::Position;

/// Applies a batch of `node`, and returns the event with the replies.
pub fn apply_inline<M: StateMachine>(node: &Node, machine: &mut M, job: &ApplyJob) -> Event {
    machine.use_version(node.agreed_versions().machine);
    let sidecar = |replies: &[Bytes]| HostState::of(node).sidecar_after(replies);
    Event::Applied { replies: machine.apply(&batch(job, &sidecar)) }
}

/// The same, unless the state machine declines the batch. See [`apply_detached`].
pub fn try_apply_inline<M: StateMachine>(
    node: &Node,
    machine: &mut M,
    job: &ApplyJob,
) -> Option<Event> {
    machine.use_version(node.agreed_versions().machine);
    let sidecar = |replies: &[Bytes]| HostState::of(node).sidecar_after(replies);
    Some(Event::Applied { replies: machine.try_apply(&batch(job, &sidecar))? })
}

/// Returns a function that applies a batch on any thread, while `node` handles other events.
pub fn apply_detached<M: StateMachine>(
    node: &Node,
    job: ApplyJob,
) -> impl FnOnce(&mut M) -> Event + Send + use<M> {
    let (version, state) = (node.agreed_versions().machine, HostState::of(node));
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

/// A copy of the node's replicated state, while a batch is being applied.
#[derive(Clone)]
struct HostState {
    sessions: Sessions,
    admitted: Vec<AdmittedCommand>,
    members: AppliedMembers,
}

impl HostState {
    fn of(node: &Node) -> Self {
        let admitted = node.applier.outstanding.as_ref().map(|(_, admitted)| admitted.clone());
        Self {
            sessions: node.sessions.clone(),
            admitted: admitted.unwrap_or_default(),
            members: node.applied_members.clone(),
        }
    }

    /// The sidecar as of the end of the batch.
    fn sidecar_after(mut self, replies: &[Bytes]) -> Bytes {
        self.sessions.settle(&self.admitted, replies);
        sidecar::encode(&self.sessions, &self.members)
    }
}
