//! InstallSnapshot RPC (Figure 13). The driver handles the chunks: it receives them, makes the
//! snapshot durable beside the log, and then passes on the message. The algorithm then writes one
//! record, which changes log, membership and term at once.

use crate::context::Context;
use crate::effect::Source;
use crate::membership::Membership;
use crate::note::Note;
use crate::outbox::Promise;
use crate::raft::Raft;
use crate::types::{NodeId, Position, Round, Term};
use alloc::boxed::Box;

/// The arguments of the RPC. See [`Message::InstallSnapshot`](crate::Message::InstallSnapshot).
pub(super) struct InstallSnapshot<'a> {
    pub(super) term: Term,
    pub(super) leader: NodeId,
    pub(super) last: Position,
    pub(super) membership: &'a Membership,
}

impl Raft {
    /// Receiver implementation. A later term has already been adopted.
    ///
    /// `from` may have sent the snapshot on behalf of `leader`. Then the message does not prove
    /// that the leader is still up. So it does not postpone an election, does not renew a
    /// promise on which a lease depends, and does not make `leader` the known leader.
    ///
    /// The snapshot is safe to install, whichever member sent it, because it covers only
    /// committed entries. It is also safe to acknowledge these entries to the leader, because
    /// its log contains all of them: `from` was in this term when it sent the snapshot, and the
    /// leader of this term has all entries that were committed in this term or an earlier one
    /// (leader completeness).
    pub(super) fn on_install_snapshot(
        &mut self,
        context: &mut Context<'_>,
        from: NodeId,
        request: &InstallSnapshot<'_>,
    ) {
        let Self { server, role } = self;
        let InstallSnapshot { term, leader, last, membership } = *request;
        // Rule IS.1: reply immediately if term < current_term.
        if term < server.hard_state.current_term {
            server.reject_append(context, from, Round(0), last, Position::ZERO);
            return;
        }
        let is_accepted = if from == leader {
            role.follow(server, context, leader).is_some()
        } else {
            role.accepts_leader(server, context, leader)
        };
        if !is_accepted {
            return;
        }
        // The driver implements IS.2 and IS.3 (write chunks at their offsets), IS.4 (wait for
        // more chunks until the last one) and IS.5 (keep only the newest snapshot).
        let commit_index = server.hard_state.commit_index;
        // Rule SN.3: a snapshot of committed entries is not installed.
        if last.index <= commit_index {
            // The snapshot contains nothing new, and installing it would remove later entries.
            context.note(|| Note::SnapshotCovered { last, commit_index });
            server.promise_stored(leader, commit_index);
            return;
        }
        let mut is_new_membership = false;
        let discarded_from = if server.log_terms.contains(last) {
            // Rule IS.6: if the log contains the last entry that the snapshot covers, retain the
            // entries that follow it.
            server.log_terms.compact(last);
            None
        } else {
            // Rule IS.7: discard the entire log.
            let first = server.log_terms.first_index();
            is_new_membership = server.log_terms.membership() != membership;
            let discarded_from = (!server.log_terms.is_empty()).then_some(first);
            server.log_terms.reset(last, membership.clone());
            discarded_from
        };
        context.note(|| Note::SnapshotInstalled { last, retained: discarded_from.is_none() });
        let source = Source::Snapshot { last, membership: Box::new(membership.clone()) };
        server.outbox.write_snapshot(source, discarded_from, commit_index);
        if is_new_membership {
            server.membership_changed(context);
        }
        server.commit_through(context, last.index);
        role.end_forbidden_candidacy(server, context);
        // Rule IS.8: reset the state machine with the snapshot's contents, once the log that begins
        // after it is durable.
        server.outbox.promise(term, Promise::Restore { snapshot: last });
        server.last_applied = last.index;
        server.promise_stored(leader, last.index);
    }
}
