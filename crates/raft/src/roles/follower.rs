//! Followers (Figure 2, Rules for Servers): respond to leaders and candidates, and start an
//! election if they hear from neither. `Raft::wake` implements the latter, because it checks
//! the deadlines.

use crate::context::Context;
use crate::effect::{Effect, ReadRefusal};
use crate::types::{NodeId, ReadId, Round, Term, Time};
use alloc::collections::VecDeque;

/// State of a follower.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    /// The leader of this term, if known.
    pub(crate) leader: Option<NodeId>,
    /// When the last message of `leader` arrived.
    pub(crate) heard_at: Time,
    /// The newest round of `leader` that this member answered.
    pub(crate) round_heard: Round,
    /// When to start an election, unless the cluster is quiesced.
    pub(crate) election_deadline: Time,
    /// Whether the leader has quiesced the cluster.
    pub(crate) is_quiesced: bool,
    /// Reads that were forwarded to `leader`, oldest first.
    pub(crate) reads: VecDeque<ForwardedRead>,
    /// The snapshot that this member sends on behalf of `leader`.
    pub(crate) delegation: Option<Delegation>,
}

/// A snapshot to send on the leader's behalf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Delegation {
    pub(crate) to: NodeId,
    /// The leader's term.
    pub(crate) term: Term,
}

/// A read that was forwarded to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ForwardedRead {
    pub(crate) id: ReadId,
    /// After this time, the request or its response is considered lost.
    pub(crate) deadline: Time,
}

impl Follower {
    /// A follower without a known leader.
    pub(crate) fn without_leader(election_deadline: Time) -> Self {
        Self {
            leader: None,
            heard_at: Time(0),
            round_heard: Round(0),
            election_deadline,
            is_quiesced: false,
            reads: VecDeque::new(),
            delegation: None,
        }
    }

    /// Refuses the reads whose response is overdue.
    pub(crate) fn refuse_expired_reads(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        self.reads.retain(|read| {
            let waits = now < read.deadline;
            if !waits {
                context.effect(Effect::ReadRefused { id: read.id, reason: ReadRefusal::TimedOut });
            }
            waits
        });
    }

    /// This member no longer follows the leader. Refuses all reads that were forwarded to it,
    /// and stops the snapshot transfer on its behalf.
    pub(crate) fn end(self, context: &mut Context<'_>) {
        for read in self.reads {
            refuse(context, read.id);
        }
        if let Some(Delegation { to, term }) = self.delegation {
            context.effect(Effect::StopSnapshot { to, term });
        }
    }
}

fn refuse(context: &mut Context<'_>, id: ReadId) {
    context.effect(Effect::ReadRefused { id, reason: ReadRefusal::NoLeader });
}
