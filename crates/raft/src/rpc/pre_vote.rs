//! PreVote RPC, beyond Figure 2: thesis §9.6. The conditions are those of a vote
//! (`request_vote.rs`), for the next term.

use crate::context::Context;
use crate::message::Message;
use crate::note::{Note, VoteRefusal};
use crate::rpc::request_vote::RequestVote;
use crate::server_state::ServerState;
use crate::types::NodeId;

impl ServerState {
    /// Answers whether this member would vote for the candidate in the requested term. This
    /// changes neither the term, nor the vote, nor when a leader was last heard from.
    pub(super) fn on_pre_vote(
        &self,
        context: &mut Context<'_>,
        candidate: NodeId,
        request: &RequestVote,
    ) {
        let RequestVote { term, last_log } = *request;
        let mine = self.log_terms.last();
        if !self.may_vote() {
            self.refuse_pre_vote(context, candidate, VoteRefusal::DiskReplaced);
        } else if term <= self.hard_state.current_term {
            self.refuse_pre_vote(context, candidate, VoteRefusal::StaleTerm { theirs: term });
        } else if last_log < mine {
            // Rule PV.2: a pre-vote is granted only if the candidate's log is at least as
            // up-to-date.
            let reason = VoteRefusal::LogBehind { mine, theirs: last_log };
            self.refuse_pre_vote(context, candidate, reason);
        } else if let Some(by) = self.unsent_vote() {
            // Rule SD.2: a member grants no pre-vote while its vote waits for the disk.
            self.refuse_pre_vote(context, candidate, VoteRefusal::VoteTaken { by });
        } else {
            context.note(|| Note::PreVoteGranted { candidate, term });
            context.send(candidate, Message::PreVoteReply { term, granted: true });
        }
    }

    /// The refusal contains this member's term, so that a candidate whose term has passed
    /// learns the later one. Otherwise a member with the longer log and a member with the later
    /// term could refuse each other for ever.
    pub(super) fn refuse_pre_vote(
        &self,
        context: &mut Context<'_>,
        candidate: NodeId,
        reason: VoteRefusal,
    ) {
        let term = self.hard_state.current_term;
        context.note(|| Note::PreVoteRefused { candidate, reason });
        context.send(candidate, Message::PreVoteReply { term, granted: false });
    }
}
