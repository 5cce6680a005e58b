//! Advances the commit index and applies committed entries (Figure 2, Rules for Servers).

use crate::context::Context;
use crate::effect::Effect;
use crate::note::Note;
use crate::roles::{Leader, StepDown};
use crate::server_state::ServerState;
use crate::types::{Index, NodeId};

impl Leader {
    /// Advances `commit_index` when a quorum has stored an entry of the *current* term.
    ///
    /// It is not enough to count the copies of an older entry: Figure 8 shows one that is
    /// overwritten after a majority stored it. Older entries are committed together with the
    /// first entry of the current term.
    pub(crate) fn advance_commit_index(
        &mut self,
        server: &mut ServerState,
        context: &mut Context<'_>,
    ) -> Result<(), StepDown> {
        let mut held = server.log_terms.membership().quorum_index(|id| self.stored_by(server, id));
        if server.config.commit_zones_min > 1 {
            held = held.min(self.index_in_zones(server));
        }
        // Rule SL.7: if there is an N > commit_index that a majority has stored, and the term of
        // entry N is current_term, set commit_index to N.
        let is_current_term =
            server.log_terms.term_at(held) == Some(server.hard_state.current_term);
        if held > server.hard_state.commit_index && is_current_term {
            server.commit_through(context, held);
        }
        self.follow_up_membership(server, context)
    }

    /// The highest index that `id` is known to have stored.
    pub(crate) fn stored_by(&self, server: &ServerState, id: NodeId) -> Index {
        // Rule PW.2: the leader counts its own copy only once it is durable.
        if id == server.config.id {
            server.outbox.durable_index()
        } else {
            self.followers.get(id).map_or(Index(0), |progress| progress.match_index)
        }
    }
}

impl ServerState {
    /// Entries up to `index` are committed: a quorum has stored them, or the leader has
    /// announced it.
    pub(crate) fn commit_through(&mut self, context: &mut Context<'_>, index: Index) {
        assert!(index >= self.hard_state.commit_index, "commit_index decreased");
        assert!(index <= self.log_terms.last().index, "commit_index is past the end of the log");
        if index > self.hard_state.commit_index {
            self.hard_state.commit_index = index;
            context.note(|| Note::Committed { through: index });
        }
    }

    /// Applies the entries that are committed and durable on this member. A state machine with
    /// its own disk must never be ahead of this member's log after a crash.
    pub(crate) fn apply_committed(&mut self, context: &mut Context<'_>) {
        let through = self.hard_state.commit_index.min(self.outbox.durable_index());
        // Rule SA.1: if commit_index > last_applied, apply the entries in between.
        if through > self.last_applied {
            self.last_applied = through;
            context.effect(Effect::Apply { through });
        }
    }
}
