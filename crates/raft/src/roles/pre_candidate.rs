//! Pre-candidates, beyond Figure 2: thesis §9.6. A member that could not win an election does
//! not increase its term. So it does not disrupt the cluster when it returns.

use crate::context::Context;
use crate::message::Message;
use crate::note::Note;
use crate::roles::RoleState;
use crate::server_state::ServerState;
use crate::types::{NodeId, Time};
use alloc::collections::BTreeSet;
use core::mem;

/// State of a member that asks whether it could win an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PreCandidate {
    /// The members that would vote for it.
    pub(crate) pre_votes: BTreeSet<NodeId>,
    /// The votes of the current term, if it was a candidate until its timeout (`slow_election.rs`).
    pub(crate) votes: BTreeSet<NodeId>,
    /// When to retry.
    pub(crate) election_deadline: Time,
    /// The number of failed attempts before this attempt.
    pub(crate) tries: u8,
}

impl RoleState {
    /// Asks all voters. Changes neither the term nor the vote, and writes nothing.
    pub(crate) fn start_pre_vote(&mut self, server: &mut ServerState, context: &mut Context<'_>) {
        let tries = match self {
            Self::PreCandidate(before) => before.tries.saturating_add(1),
            _ => 0,
        };
        let votes = match self {
            Self::Candidate(before) => mem::take(&mut before.votes),
            Self::PreCandidate(before) => mem::take(&mut before.votes),
            Self::Follower(_) | Self::Leader(_) => BTreeSet::new(),
        };
        let election_deadline = server.config.draw_next_deadline(context.moment, tries);
        let mut candidacy =
            PreCandidate { pre_votes: BTreeSet::new(), votes, election_deadline, tries };
        let is_only_voter = candidacy.count_pre_vote(server, server.config.id);
        self.change_to(context, Self::PreCandidate(candidacy));
        let (term, last_log) = (server.hard_state.current_term.next(), server.log_terms.last());
        context.note(|| Note::PreVoteStarted { term, last_log });
        server.send_pre_votes(context);
        if is_only_voter {
            self.start_election(server, context, false);
        }
    }
}

impl PreCandidate {
    /// `from` would vote for this member. Returns whether a quorum would.
    #[must_use]
    pub(crate) fn count_pre_vote(&mut self, server: &ServerState, from: NodeId) -> bool {
        self.pre_votes.insert(from);
        server.log_terms.membership().is_quorum(|id| self.pre_votes.contains(&id))
    }
}

impl ServerState {
    /// Asks the other voters whether they would vote for this member in the next term.
    pub(super) fn send_pre_votes(&self, context: &mut Context<'_>) {
        let (term, last_log) = (self.hard_state.current_term.next(), self.log_terms.last());
        for to in self.log_terms.membership().every_voter().filter(|&id| id != self.config.id) {
            context.send(to, Message::PreVote { term, last_log });
        }
    }
}
