//! The kinds of contact between a leader and its followers. Beyond Figure 2.
//!
//! An answer is *recent* if it has arrived within an election timeout. It is *timely* if its round was also sent
//! within that time. Behind a slow link, a follower gives recent answers, but no timely ones.
//!
//! | question | needs |
//! |---|---|
//! | May the leader stay? | recent answers of a quorum |
//! | May a transfer or a change rely on a follower? | a timely answer, or a recent one if no quorum is timely |
//! | Does the leader hold a lease? | timely answers of a quorum (`lease.rs`) |
//!
//! During a quiescence the followers have nothing to answer, so their time begins when it ends.

use crate::progress::{Flow, Progress};
use crate::roles::Leader;
use crate::server_state::ServerState;
use crate::types::{NodeId, Round, Time};

impl Leader {
    /// Whether a quorum has answered within an election timeout, apart from retransmissions.
    pub(crate) fn hears_quorum(&self, server: &ServerState, now: Time) -> bool {
        server.log_terms.membership().is_quorum(|id| {
            self.followers.get(id).is_none_or(|progress| {
                // The end of a connection ends this flow.
                let is_streaming = matches!(progress.flow, Flow::Replicate(_));
                let stall_us = if is_streaming { server.retransmission_us } else { 0 };
                self.silent_us(progress, now) < server.config.election_timeout_us + stall_us
            })
        })
    }

    /// For how long the follower has owed an answer.
    pub(super) fn silent_us(&self, progress: &Progress, now: Time) -> u64 {
        now.since(progress.active_at.max(self.woke_at.unwrap_or_default()))
    }

    /// Whether a transfer or a change may rely on `id`.
    ///
    /// Late answers usually mean that the follower's links are slow. But without a timely quorum, the slow links
    /// may be those of this leader, and it must be possible to replace it.
    pub(crate) fn has_answered(&self, id: NodeId, server: &ServerState, now: Time) -> bool {
        let timeout_us = server.config.election_timeout_us;
        let is_recent =
            |id| self.answering(id).is_some_and(|it| now.since(it.active_at) < timeout_us);
        let is_timely = |id| self.is_timely(id, server, now);
        let membership = server.log_terms.membership();
        is_timely(id)
            || is_recent(id) && !membership.is_quorum(|id| id == server.config.id || is_timely(id))
    }

    /// Whether `id` has answered a round that was sent within an election timeout.
    pub(super) fn is_timely(&self, id: NodeId, server: &ServerState, now: Time) -> bool {
        self.answering(id)
            .is_some_and(|it| now.since(it.heard_at) < server.config.election_timeout_us)
    }

    /// Whether `id` [has answered](Self::has_answered), or still has time to do so after a quiescence.
    pub(super) fn hears(&self, id: NodeId, server: &ServerState, now: Time) -> bool {
        let has_time =
            self.woke_at.is_some_and(|at| now.since(at) < server.config.election_timeout_us);
        has_time && self.answering(id).is_some() || self.has_answered(id, server, now)
    }

    /// The progress of `id`, if it has ever answered this leader.
    fn answering(&self, id: NodeId) -> Option<&Progress> {
        self.followers.get(id).filter(|progress| progress.round_heard > Round(0))
    }
}
