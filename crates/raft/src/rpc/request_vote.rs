//! RequestVote RPC (Figure 2). A member grants its vote if all of these are true:
//!
//! 1. It does not hear from another leader, and has not promised one to support no other candidate
//!    (thesis §4.2.3, §6.4.1). `Raft::receive` checks this first, so that the term of such a
//!    request is ignored, too. The condition does not apply to a transfer of leadership.
//! 2. The term of the request has not passed (rule RV.1).
//! 3. The member has not lost its disk, or is re-admitted (`ServerState::may_vote`).
//! 4. It has not voted for another candidate in this term, and the candidate's log is at least as
//!    up-to-date as its own (rule RV.2).

use crate::context::Context;
use crate::message::Message;
use crate::note::{Note, VoteRefusal};
use crate::outbox::Promise;
use crate::raft::Raft;
use crate::roles::{Follower, RoleState};
use crate::server_state::ServerState;
use crate::types::{NodeId, Position, Term};

/// The arguments of the RPC, and of a pre-vote. See [`Message::RequestVote`].
pub(super) struct RequestVote {
    pub(super) term: Term,
    pub(super) last_log: Position,
}

impl Raft {
    /// Receiver implementation. A later term has already been adopted.
    pub(super) fn on_request_vote(
        &mut self,
        context: &mut Context<'_>,
        candidate: NodeId,
        request: &RequestVote,
    ) {
        let server = &self.server;
        let RequestVote { term, last_log } = *request;
        let current_term = server.hard_state.current_term;

        // Rule RV.1: reply false if term < current_term.
        if term < current_term {
            server.refuse_vote(context, candidate, VoteRefusal::StaleTerm { theirs: term });
            return;
        }
        if !server.may_vote() {
            server.refuse_vote(context, candidate, VoteRefusal::DiskReplaced);
            return;
        }

        // Rule RV.2: if voted_for is empty or the candidate, and the candidate's log is at least as
        // up-to-date as the receiver's log, grant the vote (§5.4.1).
        let own_last_log = server.log_terms.last();
        if let Some(voted_for) = server.hard_state.voted_for
            && voted_for != candidate
        {
            server.refuse_vote(context, candidate, VoteRefusal::VoteTaken { by: voted_for });
        } else if last_log < own_last_log {
            let refusal = VoteRefusal::LogBehind { mine: own_last_log, theirs: last_log };
            server.refuse_vote(context, candidate, refusal);
        } else {
            self.grant_vote(context, candidate);
        }
    }

    /// The vote is stored first, and sent once it is durable. Otherwise a member that lost its
    /// vote in a crash could vote a second time.
    fn grant_vote(&mut self, context: &mut Context<'_>, candidate: NodeId) {
        let Self { server, role } = self;
        let term = server.hard_state.current_term;
        context.note(|| Note::VoteGranted { candidate, term });
        if server.hard_state.voted_for.is_none() {
            server.hard_state.voted_for = Some(candidate);
            server.outbox.write_hard_state();
        }

        // A member that grants a vote waits a whole election timeout for the result.
        let election_deadline = server.config.draw_election_deadline(context.moment);
        if let RoleState::Follower(follower) = role {
            follower.election_deadline = election_deadline;
        } else {
            let follower = Follower::without_leader(election_deadline);
            role.change_to(context, RoleState::Follower(follower));
        }

        let message = Message::VoteReply { term, vote_granted: true };
        server.outbox.promise(term, Promise::Message { to: candidate, message });
    }

    /// Refuses a vote or a pre-vote, because of a leader that was heard from.
    pub(super) fn refuse_vote_for_leader(
        &self,
        context: &mut Context<'_>,
        candidate: NodeId,
        request: &Message,
    ) {
        let server = &self.server;
        let leader = self.leader().filter(|&leader| leader != server.config.id);
        let reason = match (server.abstains_until(candidate, context.now()), &server.lease_promise)
        {
            (Some(_), Some(promise)) if leader.is_none() => {
                VoteRefusal::LeasePromised { to: promise.to }
            }
            _ => VoteRefusal::LeaderHeard { leader },
        };
        if matches!(request, Message::PreVote { .. }) {
            server.refuse_pre_vote(context, candidate, reason);
        } else {
            server.refuse_vote(context, candidate, reason);
        }
    }
}

impl ServerState {
    /// A refusal does not depend on the disk, so it is sent at once.
    fn refuse_vote(&self, context: &mut Context<'_>, candidate: NodeId, reason: VoteRefusal) {
        let term = self.hard_state.current_term;
        context.note(|| Note::VoteRefused { candidate, reason });
        context.send(candidate, Message::VoteReply { term, vote_granted: false });
    }
}
