//! AppendEntries RPC (Figure 2), on the follower. The leader's side is in `roles/replicate.rs`.
//!
//! There are two kinds of response. `AppendStored` depends on this member's disk, and waits for
//! it. `AppendHeard` is sent at once, although the append may have raised this member's term,
//! and the new term is not durable yet. This is safe. From a quorum of `AppendHeard`, a leader
//! concludes that no later leader was elected *before the round was sent*. An election needs a
//! quorum of granted votes, and every vote was durable, together with its term, before it was
//! sent. So the two quorums share a member that knew the later term when the round arrived,
//! even if it had crashed in between, and that member would have rejected the append. It does
//! not matter whether a member that responded with `AppendHeard` remembers the term of the
//! append after a crash.

use crate::context::Context;
use crate::effect::Source;
use crate::log_terms::MembershipEntry;
use crate::message::Message;
use crate::note::Note;
use crate::outbox::Promise;
use crate::raft::Raft;
use crate::roles::Follower;
use crate::runs::{TermRange, runs_from};
use crate::server_state::ServerState;
use crate::types::{Index, NodeId, Position, Round, Term};

/// The arguments of the RPC. See [`Message::Append`].
pub(super) struct AppendEntries<'a> {
    pub(super) term: Term,
    pub(super) prev_log: Position,
    pub(super) runs: &'a [TermRange],
    pub(super) memberships: &'a [MembershipEntry],
    pub(super) leader_commit: Index,
    pub(super) round: Round,
}

impl Raft {
    /// Receiver implementation. A later term has already been adopted.
    pub(super) fn on_append(
        &mut self,
        context: &mut Context<'_>,
        leader: NodeId,
        request: &AppendEntries<'_>,
    ) {
        let Self { server, role } = self;
        let AppendEntries { term, prev_log, runs, leader_commit, round, .. } = *request;
        let current_term = server.hard_state.current_term;

        // Rule AE.1: reply false if term < current_term.
        if term < current_term {
            context.note(|| Note::StaleLeader { from: leader, theirs: term, mine: current_term });
            server.reject_append(context, leader, round, prev_log, Position::ZERO);
            return;
        }
        let Some(follower) = role.follow(server, context, leader) else { return };

        // Rule AE.2: reply false if the log does not contain an entry at prev_log's index whose
        // term matches prev_log's term. (Entries that a snapshot covers are committed, so every
        // leader has the same ones.)
        let covered = prev_log.index < server.log_terms.base().index;
        if !covered && !server.log_terms.contains(prev_log) {
            let hint = server.log_terms.last_at_most(prev_log.term, prev_log.index);
            context.note(|| Note::AppendRejected { leader, prev_log, hint });
            server.reject_append(context, leader, round, prev_log, hint);
            return;
        }

        if let Some(first_missing) = server.log_terms.first_missing(runs) {
            server.store(context, leader, request, first_missing);
        }

        // Rule AE.5: if leader_commit > commit_index, set commit_index to the minimum of
        // leader_commit and the index of the last new entry. Later entries of this log may differ
        // from the leader's.
        let last_new = runs.last().map_or(prev_log.index, |run| run.last);
        if leader_commit > server.hard_state.commit_index {
            let commit_index = leader_commit.min(last_new);
            server.commit_through(context, commit_index.max(server.hard_state.commit_index));
        }

        follower.acknowledge(server, context, leader, request, last_new);
    }
}

impl ServerState {
    /// Stores the entries of `request` from `first_missing` on. They are past the end of the log,
    /// or in conflict with it.
    fn store(
        &mut self,
        context: &mut Context<'_>,
        leader: NodeId,
        request: &AppendEntries<'_>,
        first_missing: Index,
    ) {
        let in_force = self.log_terms.membership_index();

        // Rule AE.3: if an existing entry conflicts with a new one (same index but different
        // terms), delete the existing entry and all that follow it. Without a conflict, nothing is
        // deleted: an append that arrives late must not remove the entries of a newer one.
        if first_missing <= self.log_terms.last().index {
            let is_uncommitted = first_missing > self.hard_state.commit_index;
            assert!(is_uncommitted, "a leader truncates committed entries");
            context.note(|| Note::Truncated { from: first_missing, last: self.log_terms.last() });
            self.log_terms.truncate_from(first_missing);
            self.outbox.write_truncation(first_missing);
        }

        // Rule AE.4: append any new entries not already in the log.
        for run in runs_from(request.runs, first_missing) {
            self.log_terms.append(run);
            self.outbox.write_run(run, Source::Append { from: leader });
        }
        for entry in request.memberships.iter().filter(|entry| entry.index >= first_missing) {
            self.log_terms.append_membership(entry.clone());
            self.outbox.write_membership(entry.clone());
        }

        // The newest membership in the log is in effect, committed or not. A truncated one is
        // not any more (§6).
        if self.log_terms.membership_index() > in_force || in_force >= first_missing {
            self.membership_changed(context);
        }
    }

    /// Acknowledges the log up to `last`, once it is durable.
    pub(super) fn promise_stored(&mut self, leader: NodeId, last: Index) {
        let term = self.hard_state.current_term;
        let message = Message::AppendStored { term, last };
        self.outbox.promise(term, Promise::Message { to: leader, message });
    }

    /// A rejection does not depend on the disk, so it is sent at once.
    pub(super) fn reject_append(
        &self,
        context: &mut Context<'_>,
        leader: NodeId,
        round: Round,
        prev_log: Position,
        hint: Position,
    ) {
        let term = self.hard_state.current_term;
        context.send(leader, Message::AppendRejected { term, round, prev_log, hint });
    }
}

impl Follower {
    /// Responds to an append that matched. Each round is answered once. Later messages of a
    /// round are answered only if they contain entries: a commit index alone needs no response.
    fn acknowledge(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
        leader: NodeId,
        request: &AppendEntries<'_>,
        last_new: Index,
    ) {
        let (term, round) = (server.hard_state.current_term, request.round);
        let is_new_round = round > self.round_heard;
        if is_new_round {
            self.round_heard = round;
            context.send(leader, Message::AppendHeard { term, round });
        }
        if is_new_round || !request.runs.is_empty() {
            // The log is known to match the leader's only up to the end of this append. Later
            // entries may be from another leader.
            server.promise_stored(leader, last_new);
        }
    }
}
