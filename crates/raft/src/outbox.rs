//! "Updated on stable storage before responding to RPCs" (Figure 2, persistent state): what a
//! step writes, and the outputs that must wait for it.
//!
//! A step writes at most one record, which gets a ticket at the end of the step. An output that
//! depends on the disk is a `Promise`. It waits until the record of its step and all earlier
//! records are durable. A step that writes nothing may still depend on earlier records, so its
//! promises wait for the newest record in flight.

use crate::effect::{Persist, Source};
use crate::log_terms::MembershipEntry;
use crate::message::Message;
use crate::runs::{Memberships, Runs, TermRange};
use crate::types::{HardState, Index, NodeId, Position, Term, Ticket};
use alloc::collections::VecDeque;

#[cfg(test)]
mod tests;

/// An output that must wait until all earlier records are durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Promise {
    /// A message that depends on what this member has stored.
    Message { to: NodeId, message: Message },
    /// The candidate's vote for itself.
    OwnVote,
    /// The driver may load the snapshot that replaced the log.
    Restore { snapshot: Position },
}

/// A promise, with the term in which it was made.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Waiting {
    pub(crate) term: Term,
    pub(crate) promise: Promise,
}

/// A record in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Pending {
    pub(crate) ticket: Ticket,
    /// The last entry of the *current* log that is durable once this record is durable.
    pub(crate) last: Index,
    /// The number of promises that wait for this record, but for no later one.
    pub(crate) promises: usize,
}

/// The content of the current step's record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Draft {
    truncate_from: Option<Index>,
    runs: Runs,
    memberships: Memberships,
    source: Source,
}

impl Draft {
    const NOTHING: Self = Self {
        truncate_from: None,
        runs: Runs::NONE,
        memberships: Memberships::NONE,
        source: Source::HardState,
    };
}

/// The records in flight, and the promises that wait for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Outbox {
    pub(crate) next_ticket: Ticket,
    /// The log is durable up to this index.
    pub(crate) durable_index: Index,
    pub(crate) pending: VecDeque<Pending>,
    draft: Option<Draft>,
    /// All promises, oldest first: those that are due, then those that wait for a record in
    /// flight, then those of the current step.
    pub(crate) promises: VecDeque<Waiting>,
    pub(crate) due: usize,
    pub(crate) made: usize,
}

impl Outbox {
    /// An outbox without records in flight. The log is durable up to `durable_index`.
    pub(crate) fn new(durable_index: Index) -> Self {
        Self {
            next_ticket: Ticket(1),
            durable_index,
            pending: VecDeque::new(),
            draft: None,
            promises: VecDeque::new(),
            due: 0,
            made: 0,
        }
    }

    pub(crate) fn durable_index(&self) -> Index {
        self.durable_index
    }

    /// Writes the term and the vote, because one of them changed.
    pub(crate) fn write_hard_state(&mut self) {
        self.draft();
    }

    /// Truncates the log from `index` on.
    pub(crate) fn write_truncation(&mut self, index: Index) {
        self.draft().truncate_from = Some(index);
        self.limit_durable_index(index.previous());
    }

    /// Appends entries.
    pub(crate) fn write_run(&mut self, run: TermRange, source: Source) {
        let draft = self.draft();
        draft.runs.push(run);
        draft.source = source;
    }

    /// Records that one of the appended entries is a membership.
    pub(crate) fn write_membership(&mut self, entry: MembershipEntry) {
        self.draft().memberships.push(entry);
    }

    /// Replaces the log up to the snapshot or, with `discarded_from`, the whole log. Only the
    /// entries up to `commit_index` are certain to agree with the snapshot. Later ones do not
    /// count as durable until this record is durable.
    pub(crate) fn write_snapshot(
        &mut self,
        source: Source,
        discarded_from: Option<Index>,
        commit_index: Index,
    ) {
        let draft = self.draft();
        draft.truncate_from = discarded_from;
        draft.source = source;
        self.limit_durable_index(commit_index);
    }

    /// Holds back a promise until everything that was written so far is durable.
    pub(crate) fn promise(&mut self, term: Term, promise: Promise) {
        self.promises.push_back(Waiting { term, promise });
        self.made += 1;
    }

    /// Completes the record of the current step, if the step writes one.
    pub(crate) fn seal(&mut self, hard_state: HardState, last: Index) -> Option<Persist> {
        let Draft { truncate_from, runs, memberships, source } = self.draft.take()?;
        let ticket = self.next_ticket;
        self.next_ticket = Ticket(ticket.0 + 1);
        self.pending.push_back(Pending { ticket, last, promises: 0 });
        Some(Persist { ticket, hard_state, truncate_from, runs, memberships, source })
    }

    /// Makes the promises of the current step wait for the newest record in flight. If there is
    /// none, they are due at once.
    pub(crate) fn hold_promises(&mut self) {
        assert!(self.draft.is_none(), "the record must be sealed before its promises are held");
        // Rule ST.1: update term, vote and log on stable storage before responding to RPCs.
        match self.pending.back_mut() {
            Some(newest) => newest.promises += self.made,
            None => self.due += self.made,
        }
        self.made = 0;
    }

    /// All records up to and including `ticket` are durable, so the promises that waited for
    /// them are due.
    pub(crate) fn complete(&mut self, ticket: Ticket) {
        assert!(ticket < self.next_ticket, "a ticket was completed that was never issued");
        while self.pending.front().is_some_and(|pending| pending.ticket <= ticket) {
            let pending = self.pending.pop_front().expect("the front was checked");
            assert!(pending.last >= self.durable_index, "durable_index decreased");
            self.durable_index = pending.last;
            self.due += pending.promises;
        }
    }

    /// Removes and returns the oldest promise that is due.
    #[must_use]
    pub(crate) fn take_due(&mut self) -> Option<Waiting> {
        self.due = self.due.checked_sub(1)?;
        self.promises.pop_front()
    }

    /// Whether this member's vote in `term` waits for the disk.
    pub(crate) fn holds_vote(&self, term: Term) -> bool {
        let mut of_term = self.promises.iter().filter(|waiting| waiting.term == term);
        of_term.any(|waiting| {
            matches!(
                waiting.promise,
                Promise::OwnVote | Promise::Message { message: Message::VoteReply { .. }, .. }
            )
        })
    }

    /// Whether no record is in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// The log changes after `index`, so the records in flight no longer contain its later
    /// entries.
    fn limit_durable_index(&mut self, index: Index) {
        self.durable_index = self.durable_index.min(index);
        for pending in &mut self.pending {
            pending.last = pending.last.min(index);
        }
    }

    fn draft(&mut self) -> &mut Draft {
        self.draft.get_or_insert(Draft::NOTHING)
    }
}
