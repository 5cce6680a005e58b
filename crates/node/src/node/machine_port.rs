//! Passes batches to the state machine, on the node's own thread or on another thread.

use crate::apply::PendingSidecar;
use crate::node::Node;
use crate::port::{Action, ApplyJob, Event, Report, StopReason};
use bytes::Bytes;
use driftless_machine::{AppliedPosition, Batch, Failure, StateMachine};
use driftless_raft::{Index, Position};
use std::time::Duration;

impl Node {
    /// Notes the timers and the size of the state machine, and stops if it has failed. Call this before the first
    /// event, and before each event that reports an applied batch or a loaded snapshot.
    pub fn observe_machine(&mut self, machine: &impl StateMachine, actions: &mut Vec<Action>) {
        self.timekeeper.observe(machine.time_since(), machine.next_timer());
        self.applier.ticks.allows_later = machine.takes_later_ticks();
        self.snapshots.set_state_bytes(machine.snapshot_bytes());
        self.replies.of_batch.clear();
        if self.comparer.is_enabled() {
            machine.reply_digests(&mut self.replies.of_batch);
            self.comparer.has_reply_digests |= !self.replies.of_batch.is_empty();
        }
        match machine.initial_command() {
            None => self.requests.proposals.end_initial(),
            Some(_) if self.lifecycle.has_started() => {}
            Some(command) => match (command.len(), self.command_bytes_max()) {
                (bytes, bytes_max) if bytes > bytes_max => {
                    actions
                        .push(Action::Report(Report::InitialStateNotLogged { bytes, bytes_max }));
                }
                _ => self.requests.proposals.begin_with(command),
            },
        }
        if let Some(failure) = machine.failure() {
            self.machine_failed(failure, actions);
        }
    }

    /// The entry with a command of the batch that is being applied; without a command, its first entry.
    pub fn entries_of_batch(&self) -> impl Fn(Option<usize>) -> Index + Send + use<> {
        let first = self.applier.entry_of(None);
        let commands: Vec<Index> = self.applier.entries().collect();
        move |command| command.and_then(|command| commands.get(command).copied()).unwrap_or(first)
    }

    fn machine_failed(&mut self, Failure { command, why }: Failure, actions: &mut Vec<Action>) {
        let loading = self.snapshots.end_loading().map(|meta| meta.last.index);
        let entry = loading.unwrap_or_else(|| self.applier.entry_of(command));
        actions.push(Action::Stop(StopReason::MachineFailed { entry, why }));
        self.stop(actions);
    }

    /// Sets the time since 1970 for the ticks that the next [`Node::flush`] appends.
    pub fn set_wall_clock(&mut self, since_epoch: Duration) {
        self.timekeeper.set_wall_clock(since_epoch);
    }
}

/// Applies a batch of `node`, and returns the event with the replies.
pub fn apply_inline<M: StateMachine>(node: &Node, machine: &mut M, job: &ApplyJob) -> Event {
    announce(node)(machine);
    let sidecar = |replies: &[Bytes]| PendingSidecar::of(&node.applier).sidecar_after(replies);
    Event::Applied { replies: machine.apply(&batch(job, &sidecar)) }
}

/// Applies a batch like [`apply_inline`], unless the state machine declines the batch. See
/// [`apply_detached`].
pub fn try_apply_inline<M: StateMachine>(
    node: &Node,
    machine: &mut M,
    job: &ApplyJob,
) -> Option<Event> {
    announce(node)(machine);
    let sidecar = |replies: &[Bytes]| PendingSidecar::of(&node.applier).sidecar_after(replies);
    Some(Event::Applied { replies: machine.try_apply(&batch(job, &sidecar))? })
}

/// Returns a function that applies a batch on any thread, while `node` handles other events.
pub fn apply_detached<M: StateMachine>(
    node: &Node,
    job: ApplyJob,
) -> impl FnOnce(&mut M) -> Event + Send + use<M> {
    let (announce, state) = (announce(node), PendingSidecar::of(&node.applier));
    move |machine| {
        announce(machine);
        let sidecar = |replies: &[Bytes]| state.clone().sidecar_after(replies);
        Event::Applied { replies: machine.apply(&batch(&job, &sidecar)) }
    }
}

/// Converts a position to the type of the state machine.
pub fn applied_position(position: Position) -> AppliedPosition {
    AppliedPosition { term: position.term.0, index: position.index.0 }
}

/// Returns a function that tells the state machine the conditions of the next batch.
fn announce<M: StateMachine>(node: &Node) -> impl FnOnce(&mut M) + Send + use<M> {
    let agreed = node.agreed_versions();
    let (tick, later_ticks) = (node.applier.ticks.first(), node.applier.ticks.later());
    let reply_bytes_max = node.reply_bytes_max();
    let awaited = node.applier.commands_of(node.requests.proposals.session());
    move |machine| {
        machine.use_awaited(awaited);
        machine.use_version(agreed.machine);
        machine.use_protocol(agreed.protocol.0);
        machine.use_reply_limit(reply_bytes_max);
        if let Some(tick) = tick {
            machine.use_tick(tick);
        }
        machine.use_later_ticks(later_ticks);
    }
}

fn batch<'a>(job: &'a ApplyJob, sidecar: &'a dyn Fn(&[Bytes]) -> Bytes) -> Batch<'a> {
    Batch { through: applied_position(job.through), commands: &job.commands, sidecar }
}
