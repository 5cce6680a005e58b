//! The reads that wait at a leader, beyond Figure 2: thesis §6.4. `read_index.rs` has the rules
//! that confirm them.

use crate::context::Context;
use crate::effect::{Effect, ReadRefusal};
use crate::message::Message;
use crate::types::{Index, NodeId, ReadId, Round, Time};
use alloc::vec::Vec;

/// Reads that a leader has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReadQueue {
    /// The reads that wait for the current round.
    pub(super) confirming: Option<Batch>,
    /// The reads that arrived after the current round was opened.
    pub(super) waiting: Vec<Read>,
}

/// Reads that one round confirms.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Batch {
    pub(super) round: Round,
    /// The commit index when the round was opened.
    pub(super) read_index: Index,
    /// When to ask the other voters, too, if the round is not confirmed by then. `None` once
    /// they were asked.
    pub(super) retry_at: Option<Time>,
    pub(super) reads: Vec<Read>,
}

/// A read. `requester` is the follower that forwarded it, or `None` for a read of this member's
/// driver.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Read {
    pub(super) id: ReadId,
    pub(super) requester: Option<NodeId>,
    /// After this time, the caller no longer waits for the answer. `None` for a forwarded read whose round has
    /// begun: the round may take longer than the follower waits, and the follower then asks again with the same ID.
    pub(super) deadline: Option<Time>,
}

impl Read {
    pub(super) fn ready(self, context: &mut Context<'_>, index: Index) {
        let Self { id, requester, .. } = self;
        match requester {
            Some(to) => context.send(to, Message::ReadReply { id, index: Some(index) }),
            None => context.effect(Effect::ReadReady { id, index }),
        }
    }

    fn refused(self, context: &mut Context<'_>, reason: ReadRefusal) {
        let Self { id, requester, .. } = self;
        match requester {
            Some(to) => context.send(to, Message::ReadReply { id, index: None }),
            None => context.effect(Effect::ReadRefused { id, reason }),
        }
    }
}

impl ReadQueue {
    /// Whether there are no reads.
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.confirming.is_none()
    }

    /// Refuses all reads, because this member no longer leads.
    pub(crate) fn refuse(self, context: &mut Context<'_>) {
        let confirming = self.confirming.into_iter().flat_map(|batch| batch.reads);
        for read in confirming.chain(self.waiting) {
            read.refused(context, ReadRefusal::LeadershipLost);
        }
    }

    /// All times in the queue, for `rebase`.
    pub(crate) fn times(&mut self) -> impl Iterator<Item = &mut Time> {
        let confirming = self.confirming.iter_mut().flat_map(|batch| {
            let reads = batch.reads.iter_mut().filter_map(|read| read.deadline.as_mut());
            reads.chain(&mut batch.retry_at)
        });
        confirming.chain(self.waiting.iter_mut().filter_map(|read| read.deadline.as_mut()))
    }

    /// When the next read times out, or when more followers must be asked.
    pub(crate) fn deadline(&self) -> Option<Time> {
        let confirming = self.confirming.iter().flat_map(|batch| &batch.reads);
        let deadlines = confirming.chain(&self.waiting).filter_map(|read| read.deadline);
        deadlines.chain(self.retry_at()).min()
    }

    /// When the current round is sent to the other voters, too, if it has not been yet.
    pub(crate) fn retry_at(&self) -> Option<Time> {
        self.confirming.as_ref().and_then(|batch| batch.retry_at)
    }

    /// A follower that may have been asked will not answer, so the others are asked now.
    pub(crate) fn retry_now(&mut self, now: Time) {
        if let Some(Batch { retry_at: Some(at), .. }) = &mut self.confirming {
            *at = now;
        }
    }

    /// Refuses the reads whose deadline has passed.
    pub(crate) fn refuse_expired(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        let mut check = |reads: &mut Vec<Read>| {
            for late in reads.extract_if(.., |read| read.deadline.is_some_and(|at| at <= now)) {
                late.refused(context, ReadRefusal::TimedOut);
            }
        };
        check(&mut self.waiting);
        if let Some(batch) = &mut self.confirming {
            check(&mut batch.reads);
        }
        self.confirming.take_if(|batch| batch.reads.is_empty());
    }
}
