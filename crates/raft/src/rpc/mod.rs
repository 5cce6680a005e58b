//! Passes each message to the code of its RPC (Figures 2 and 13), after the checks that apply
//! to all messages.

mod append_entries;
mod delegate_snapshot;
mod install_snapshot;
mod lost_entries;
mod pre_vote;
mod request_vote;

use append_entries::AppendEntries;
use delegate_snapshot::DelegateSnapshot;
use install_snapshot::InstallSnapshot;
use request_vote::RequestVote;

use crate::context::Context;
use crate::log_terms::MembershipEntry;
use crate::message::{DelegateReport, Message};
use crate::note::Note;
use crate::raft::Raft;
use crate::roles::RoleState::{Candidate, Follower, Leader, PreCandidate};
use crate::roles::{AppendRejected, StepDown};
use crate::runs::TermRange;
use crate::types::{Index, NodeId, Position, Term};

impl Raft {
    /// Processes a message.
    pub(crate) fn receive(
        &mut self,
        context: &mut Context<'_>,
        from: NodeId,
        message: &Message,
    ) -> Result<(), StepDown> {
        let Self { server, role } = self;
        if from == server.config.id || !is_well_formed(message) {
            context.note(|| Note::Malformed { from });
            return Ok(());
        }
        server.unreachable.remove(&from);
        // While this member hears from a leader, it refuses vote requests and ignores their
        // terms. So a member that was disconnected does not disrupt the cluster (§4.2.3 of the
        // thesis).
        let asks_for_vote = matches!(
            message,
            Message::RequestVote { transfer: false, .. } | Message::PreVote { .. }
        );
        if asks_for_vote
            && (role.hears_leader_other_than(server, from, context.now())
                || server.abstains_until(from, context.now()).is_some())
        {
            // The sender does not know that the cluster is quiesced.
            if let Follower(follower) = role {
                follower.wake_leader(server, context);
            }
            role.wake_up(&server.config, context.moment);
            self.refuse_vote_for_leader(context, from, message);
            return Ok(());
        }
        // A leader that asks for a vote no longer leads, and may not win again.
        let is_leader_gone = asks_for_vote && role.known_leader(server) == Some(from);
        if is_leader_gone || matches!(message, Message::Read { .. }) {
            role.wake_up(&server.config, context.moment);
        }
        // Rule SA.2: if a request or response contains a term > current_term, set current_term to
        // that term and convert to follower.
        if let Some(term) = term_claimed(message)
            && term > server.hard_state.current_term
        {
            role.adopt_term(server, context, term);
        }
        self.dispatch(context, from, message)
    }

    /// Passes a message to its handler in the current role. A later term has already been adopted.
    fn dispatch(
        &mut self,
        context: &mut Context<'_>,
        from: NodeId,
        message: &Message,
    ) -> Result<(), StepDown> {
        let (server, now) = (&mut self.server, context.now());
        let current_term = server.hard_state.current_term;
        let is_current = term_claimed(message) == Some(current_term);
        // Rule SF.1: respond to RPCs from candidates and leaders.
        match (&mut self.role, message) {
            (_, &Message::RequestVote { term, last_log, .. }) => {
                self.on_request_vote(context, from, &RequestVote { term, last_log });
            }
            (_, &Message::PreVote { term, last_log }) => {
                server.on_pre_vote(context, from, &RequestVote { term, last_log });
            }
            (
                _,
                &Message::Append {
                    term,
                    prev_log,
                    ref runs,
                    ref memberships,
                    leader_commit,
                    round,
                },
            ) => {
                let request =
                    AppendEntries { term, prev_log, runs, memberships, leader_commit, round };
                self.on_append(context, from, &request);
            }
            (_, &Message::InstallSnapshot { term, leader, last, ref membership }) => {
                let request = InstallSnapshot { term, leader, last, membership };
                self.on_install_snapshot(context, from, &request);
            }
            (_, &Message::DelegateSnapshot { term, to, least, resume }) => {
                let request = DelegateSnapshot { term, to, least, resume };
                self.on_delegate_snapshot(context, from, &request);
            }

            (Follower(_) | PreCandidate(_), Message::TimeoutNow { .. }) if is_current => {
                self.role.on_timeout_now(server, context, from);
            }
            (Follower(follower), Message::Quiesce { .. }) if is_current => {
                follower.on_quiesce(from);
            }
            (Follower(follower), &Message::RecallSnapshot { term, to }) => {
                follower.on_recall_snapshot(context, from, term, to);
            }
            (Follower(follower), &Message::ReadReply { id, index }) => {
                follower.on_read_reply(context, id, index);
            }

            (PreCandidate(candidacy), &Message::PreVoteReply { term, granted: true })
                if term == current_term.next() =>
            {
                let has_quorum = candidacy.count_pre_vote(server, from);
                if has_quorum {
                    self.role.start_election(server, context, false);
                }
            }
            (PreCandidate(candidacy), Message::VoteReply { vote_granted: true, .. })
                if is_current =>
            {
                let has_won = candidacy.count_late_vote(server, from);
                if has_won {
                    self.role.become_leader(server, context);
                }
            }
            (Candidate(candidacy), &Message::VoteReply { vote_granted, .. }) if is_current => {
                if !vote_granted {
                    candidacy.count_refusal(server, context, from);
                } else if candidacy.count_vote(server, from) {
                    self.role.become_leader(server, context);
                }
            }

            (Leader(leader), &Message::AppendHeard { round, .. }) if is_current => {
                leader.heard(from, round, now);
            }
            (Leader(leader), &Message::AppendStored { last, .. }) if is_current => {
                leader.on_append_stored(server, context, from, last)?;
            }
            (Leader(leader), &Message::AppendRejected { round, prev_log, hint, .. })
                if is_current =>
            {
                let reply = AppendRejected { round, prev_log, hint };
                leader.on_append_rejected(server, context, from, &reply);
            }
            (Leader(leader), &Message::DelegateReport { to, report, .. }) if is_current => {
                leader.on_snapshot_report(server, from, to, report, now);
            }
            (Leader(leader), &Message::Read { id }) => {
                leader.on_read(&server.config, from, id, now);
            }
            (_, &Message::Read { id }) => {
                context.send(from, Message::ReadReply { id, index: None });
            }

            // The message is of an earlier term, or for another role.
            _ => {}
        }
        Ok(())
    }
}

/// The current term of the sender, according to this message. The term of a pre-vote does not
/// count, because no member has entered it yet.
fn term_claimed(message: &Message) -> Option<Term> {
    match *message {
        Message::RequestVote { term, .. }
        | Message::VoteReply { term, .. }
        | Message::Append { term, .. }
        | Message::AppendHeard { term, .. }
        | Message::AppendStored { term, .. }
        | Message::AppendRejected { term, .. }
        | Message::InstallSnapshot { term, .. }
        | Message::DelegateSnapshot { term, .. }
        | Message::RecallSnapshot { term, .. }
        | Message::DelegateReport { term, .. }
        | Message::TimeoutNow { term }
        | Message::Quiesce { term }
        | Message::PreVoteReply { term, granted: false } => Some(term),
        Message::PreVote { .. }
        | Message::PreVoteReply { granted: true, .. }
        | Message::Read { .. }
        | Message::ReadReply { .. } => None,
    }
}

/// Terms and indexes of a correct cluster remain below this value, and arithmetic with them
/// cannot overflow.
const PLAUSIBLE_MAX: u64 = 1 << 62;

/// Whether a correct member could have sent this message at any time. Peers are authenticated
/// but not trusted.
pub(crate) fn is_well_formed(message: &Message) -> bool {
    let position = |at: &Position| at.term.0 < PLAUSIBLE_MAX && at.index.0 < PLAUSIBLE_MAX;
    let term = |term: &Term| term.0 < PLAUSIBLE_MAX;
    match message {
        Message::PreVote { term: claimed, last_log }
        | Message::RequestVote { term: claimed, last_log, .. } => {
            term(claimed) && position(last_log) && last_log.term < *claimed
        }
        Message::PreVoteReply { term: claimed, .. }
        | Message::VoteReply { term: claimed, .. }
        | Message::AppendHeard { term: claimed, .. }
        | Message::TimeoutNow { term: claimed }
        | Message::Quiesce { term: claimed }
        | Message::RecallSnapshot { term: claimed, .. }
        | Message::AppendStored { term: claimed, .. } => term(claimed),
        Message::AppendRejected { term: claimed, prev_log, hint, .. } => {
            term(claimed) && position(prev_log) && position(hint)
        }
        Message::Append { term: claimed, prev_log, runs, memberships, .. } => {
            term(claimed)
                && position(prev_log)
                && entries_are_valid(*prev_log, runs, *claimed)
                && memberships_are_valid(runs, memberships)
        }
        Message::DelegateSnapshot { term: claimed, least, resume, .. } => {
            term(claimed) && least.0 < PLAUSIBLE_MAX && position(&resume.0)
        }
        Message::DelegateReport { term: claimed, report, .. } => {
            term(claimed)
                && match report {
                    DelegateReport::Progress { snapshot, .. } => position(snapshot),
                    DelegateReport::Ended(_) => true,
                }
        }
        Message::InstallSnapshot { term: claimed, last, membership, .. } => {
            term(claimed)
                && position(last)
                && last.term <= *claimed
                && !membership.voters.is_empty()
        }
        Message::Read { .. } | Message::ReadReply { .. } => true,
    }
}

/// Whether `runs` can follow `prev` in the log of a member whose current term is `term`.
fn entries_are_valid(prev: Position, runs: &[TermRange], term: Term) -> bool {
    let mut last = prev;
    for run in runs {
        let fits = run.first == last.index.next() && run.first <= run.last;
        if !fits || run.term < last.term || run.last >= Index(PLAUSIBLE_MAX) {
            return false;
        }
        last = Position { term: run.term, index: run.last };
    }
    last.term <= term
}

/// Whether the memberships are in order, belong to entries of `runs`, and have voters.
fn memberships_are_valid(runs: &[TermRange], memberships: &[MembershipEntry]) -> bool {
    let covered = |index| runs.iter().any(|run| run.covers(index));
    memberships.iter().all(|entry| covered(entry.index) && !entry.membership.voters.is_empty())
        && memberships.is_sorted_by(|one, next| one.index < next.index)
}
