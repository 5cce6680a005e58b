//! Elections on disks that are slower than the election timeout. Beyond Figure 2.
//!
//! An election needs two syncs in a row: that of the candidate, and then that of a voter. If each timeout began
//! a new term, no election would ever end. Three rules let it take as long as the disks need:
//!
//! 1. A member whose vote waits for its disk starts no election.
//! 2. It grants no pre-vote either. So a new term begins only if a quorum has no vote left to send.
//! 3. A candidate that has timed out, and asks for pre-votes, can still win its own term.
//!
//! The first two rules end when the vote is durable, so they do not delay the election after a split vote.

use crate::context::Context;
use crate::roles::{PreCandidate, RoleState};
use crate::server_state::ServerState;
use crate::types::NodeId;

impl ServerState {
    /// The candidate for which this member has voted, while that vote waits for the disk.
    pub(crate) fn unsent_vote(&self) -> Option<NodeId> {
        self.hard_state.voted_for.filter(|_| self.outbox.holds_vote(self.hard_state.current_term))
    }
}

impl RoleState {
    /// The election timeout has passed. Begins another timeout if this member's own disk delays the election,
    /// and returns whether it does.
    pub(crate) fn waits_for_own_vote(
        &mut self,
        server: &ServerState,
        context: &Context<'_>,
    ) -> bool {
        // Rule SD.1: a member starts no election while its vote waits for the disk.
        let waits = server.unsent_vote().is_some();
        if waits {
            self.set_election_deadline(server.config.draw_election_deadline(context.moment));
        }
        waits
    }
}

impl PreCandidate {
    /// `from` voted for this member in the current term. Returns whether it has won that term.
    #[must_use]
    pub(crate) fn count_late_vote(&mut self, server: &ServerState, from: NodeId) -> bool {
        // Any other pre-candidate may have led this term already, for example before a restart.
        let was_candidate = self.votes.contains(&server.config.id);
        // Rule SD.3: a candidate keeps counting the votes of its term while it asks for pre-votes.
        if was_candidate {
            self.votes.insert(from);
        }
        server.log_terms.membership().is_quorum(|id| self.votes.contains(&id))
    }
}
