//! Applies a batch of committed commands to the state machine. Single members, hosts and the simulator share this code.

use crate::apply::applied_members::AppliedMembers;
use crate::apply::history::History;
use crate::apply::sessions::{AdmittedCommand, Sessions};
use crate::apply::sidecar;
use crate::port::machine::{Condition, Machine};
use bytes::Bytes;
use driftless_machine::internal::{OutcomeDigest, Replies};
use driftless_machine::{AppliedPosition, Batch, BatchContext};
use driftless_raft::{Index, Position};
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
            sidecar: &|replies| {
                self.sidecar.after(replies, |history| {
                    if !replies.is_empty() {
                        history.skip_replies(self.through.index);
                    }
                })
            },
            sidecar_with_outcomes: &|replies, digests| {
                self.sidecar.after(replies, |history| self.sidecar.add_outcomes(history, digests))
            },
        })
    }
}

/// The entries to which the numbers in the results of a batch refer.
#[derive(Debug)]
pub(crate) struct BatchEntries {
    first: Index,
    /// The entries with the commands, and then those with the later ticks.
    numbered: Vec<Index>,
}

impl BatchEntries {
    pub(super) fn new(
        first: Index,
        admitted: &[AdmittedCommand],
        later_ticks: impl Iterator<Item = Index>,
    ) -> Self {
        let commands = admitted.iter().filter(|it| it.is_fresh).map(|it| it.position.index);
        let mut numbered = Vec::with_capacity(admitted.len());
        numbered.extend(commands.chain(later_ticks));
        Self { first, numbered }
    }

    /// The entry with a command or a later tick; without one, the first entry.
    pub(crate) fn of(&self, command: Option<usize>) -> Index {
        command.and_then(|command| self.numbered.get(command).copied()).unwrap_or(self.first)
    }
}

/// The node's replicated state before the replies of a batch are known.
#[derive(Debug)]
pub(super) struct PendingSidecar {
    pub(super) sessions: Arc<Sessions>,
    pub(super) admitted: Vec<AdmittedCommand>,
    pub(super) members: Arc<AppliedMembers>,
    pub(super) owner: Option<Arc<str>>,
    /// The first entry of the batch.
    pub(super) first: Index,
    pub(super) later_ticks: Vec<Index>,
    pub(super) hashes_outcomes: bool,
}

impl PendingSidecar {
    /// The sidecar as of the end of the batch.
    fn after(&self, replies: &[Bytes], add_outcomes: impl FnOnce(&mut History)) -> Bytes {
        let mut sessions = Sessions::clone(&self.sessions);
        sessions.settle(&self.admitted, replies);

        let mut members = AppliedMembers::clone(&self.members);
        if let Some(owner) = &self.owner {
            members.set_owner(owner);
        }
        if self.hashes_outcomes {
            add_outcomes(&mut members.history);
        }
        sidecar::encode(&sessions, &members)
    }

    fn add_outcomes(&self, history: &mut History, digests: &[OutcomeDigest]) {
        let entries =
            BatchEntries::new(self.first, &self.admitted, self.later_ticks.iter().copied());
        for digest in digests {
            history.add(entries.of(digest.command), digest);
        }
    }
}
