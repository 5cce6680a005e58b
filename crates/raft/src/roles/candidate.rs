//! Candidates (Figure 2, Rules for Servers).

use crate::context::Context;
use crate::message::Message;
use crate::note::Note;
use crate::outbox::Promise;
use crate::roles::RoleState;
use crate::server_state::ServerState;
use crate::types::{NodeId, Time};
use alloc::collections::BTreeSet;

/// State of a candidate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Candidate {
    /// The members that voted for it in this term. Includes itself once its own vote is
    /// durable.
    pub(crate) votes: BTreeSet<NodeId>,
    /// The members that refused their votes. Recorded only if it may retry early.
    pub(crate) refusals: BTreeSet<NodeId>,
    /// When to start a new election.
    pub(crate) election_deadline: Time,
}

impl RoleState {
    /// On conversion to candidate, start election. With `transfer`, the leader has asked for
    /// it.
    pub(crate) fn start_election(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        transfer: bool,
    ) {
        let id = server.config.id;
        // Rule SC.1: increment current_term.
        let term = server.hard_state.current_term.next();
        server.hard_state.current_term = term;

        // Rule SC.2: vote for self.
        server.hard_state.voted_for = Some(id);
        server.outbox.promise(term, Promise::OwnVote);
        server.outbox.write_hard_state();

        // Rule SC.3: reset the election timer.
        let election_deadline = server.config.draw_election_deadline(context.moment);
        let candidacy =
            Candidate { votes: BTreeSet::new(), refusals: BTreeSet::new(), election_deadline };
        self.change_to(context, Self::Candidate(candidacy));
        let last_log = server.log_terms.last();
        context.note(|| Note::ElectionStarted { term, last_log });

        // Rule SC.4: send RequestVote to all other servers, once term and log are durable. A
        // candidate that loses them in a crash could still be elected by a delayed vote, and could
        // lack a committed entry.
        for to in server.log_terms.membership().every_voter().filter(|&to| to != id) {
            let message = Message::RequestVote { term, last_log, transfer };
            server.outbox.promise(term, Promise::Message { to, message });
        }
    }
}

impl Candidate {
    /// `from` voted for this member in the current term. Returns whether it has won the election.
    #[must_use]
    pub(crate) fn count_vote(&mut self, server: &ServerState, from: NodeId) -> bool {
        self.votes.insert(from);
        // Rule SC.5: if votes were received from a majority of servers, become leader.
        server.log_terms.membership().is_quorum(|id| self.votes.contains(&id))
    }

    /// `from` refused its vote to this member in the current term.
    pub(crate) fn count_refusal(
        &mut self,
        server: &ServerState,
        context: &mut Context<'_>,
        from: NodeId,
    ) {
        if !server.config.may_campaign_early() || !self.refusals.insert(from) {
            return;
        }
        let may_grant = |id| !self.refusals.contains(&id) && !server.unreachable.contains(&id);
        if !server.log_terms.membership().is_quorum(may_grant) {
            // Rule EE.3: a candidate that can no longer win does not wait for the election timeout.
            let again = server.draw_deadline_after_split_vote(context.moment);
            self.election_deadline = self.election_deadline.min(again);
        }
    }
}
