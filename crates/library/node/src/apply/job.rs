//! Applies a batch of committed commands to the state machine. Single members, hosts and the simulator share this code.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::sessions::{AdmittedCommand, Sessions};
use crate::apply::sidecar;
use crate::port::machine::{Condition, Machine};
use bytes::Bytes;
use driftless_machine::internal::Replies;
use driftless_machine::{AppliedPosition, Batch, BatchContext};
use driftless_raft::Position;
use std::sync::Arc;

/// A batch of commands for the state machine, in log order. It owns all its input, so it can run on any thread.
#[derive(Debug)]
pub struct ApplyJob {
    /// The last log entry that the batch covers.
    pub through: Position,
    /// The commands to apply, without duplicates.
    pub commands: Vec<Bytes>,
    /// The other input.
    pub context: BatchContext,
    pub(super) sidecar: PendingSidecar,
}

/// All results of an [`ApplyJob`].
#[derive(Debug, Default)]
pub struct BatchOutcome {
    /// The replies and their hashes.
    pub replies: Replies,
    /// The state machine after the batch.
    pub condition: Condition,
}

impl ApplyJob {
    /// Applies the batch. The job ends here, because the node would have to copy the sessions that it still shares.
    pub fn run(self, machine: &mut dyn Machine) -> BatchOutcome {
        let replies = self.with_batch(|batch| machine.apply(batch));
        BatchOutcome { replies, condition: machine.condition() }
    }

    /// Like [`Self::run`], but returns the job if the state machine declines it.
    pub fn try_run(self: Box<Self>, machine: &mut dyn Machine) -> Result<BatchOutcome, Box<Self>> {
        match self.with_batch(|batch| machine.try_apply(batch)) {
            Some(replies) => Ok(BatchOutcome { replies, condition: machine.condition() }),
            None => Err(self),
        }
    }

    /// Calls `apply` with the batch as the state machine gets it.
    pub fn with_batch<T>(&self, apply: impl FnOnce(&Batch<'_>) -> T) -> T {
        apply(&Batch {
            through: AppliedPosition { term: self.through.term.0, index: self.through.index.0 },
            commands: &self.commands,
            context: &self.context,
            sidecar: &|replies| self.sidecar.after(replies),
        })
    }
}

/// The node's replicated state before the replies of a batch are known.
#[derive(Debug)]
pub(super) struct PendingSidecar {
    pub(super) sessions: Arc<Sessions>,
    pub(super) admitted: Vec<AdmittedCommand>,
    pub(super) members: Arc<AppliedMembers>,
    pub(super) owner: Option<Arc<str>>,
}

impl PendingSidecar {
    /// The sidecar as of the end of the batch.
    fn after(&self, replies: &[Bytes]) -> Bytes {
        let mut sessions = Sessions::clone(&self.sessions);
        sessions.settle(&self.admitted, replies);

        let mut members = AppliedMembers::clone(&self.members);
        if let Some(owner) = &self.owner {
            members.set_owner(owner);
        }
        sidecar::encode(&sessions, &members)
    }
}
