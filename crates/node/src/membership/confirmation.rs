//! A leader changes the voters only after a quorum of the result has answered *since the request*.
//!
//! The algorithm accepts answers that are up to an election timeout old. That is not enough: a script may stop
//! one member and remove another within that time, and the cluster could never commit this change.

use crate::retry::RETRY_AFTER_US;
use driftless_raft::{Change, NodeSet, Raft, Time};

/// The leader forgets a request that is not repeated for an election timeout and this time.
const REPEATED_WITHIN_US: u64 = 2 * RETRY_AFTER_US;

#[derive(Debug, Default)]
pub(crate) struct Confirmation {
    /// The requests that wait, at most one for each result.
    requests: Vec<Request>,
}

#[derive(Debug)]
struct Request {
    voters: NodeSet,
    first_at: Time,
    last_at: Time,
}

impl Confirmation {
    /// Whether `changes` must wait for answers. The requester then repeats them. After an election timeout at the
    /// latest, the algorithm accepts or refuses them.
    pub(crate) fn must_wait(&mut self, now: Time, leader: &Raft, changes: &[Change]) -> bool {
        let Ok(target) = leader.membership().changed(changes) else { return false };
        if target.voters == leader.membership().voters {
            return false;
        }
        let timeout_us = leader.config().election_timeout_us;
        self.requests.retain(|it| now.since(it.last_at) < timeout_us + REPEATED_WITHIN_US);
        let earlier = self.requests.extract_if(.., |it| it.voters == target.voters).next();
        let first_at = earlier.map_or(now, |request| request.first_at);
        let has_quorum_since = |since: Time| {
            let has_answered =
                |id| leader.followers().any(|(of, it)| of == id && it.heard_at() >= since);
            target.is_quorum(|id| id == leader.id() || has_answered(id))
        };
        let must_wait =
            has_quorum_since(Time(now.0.saturating_sub(timeout_us))) && !has_quorum_since(first_at);
        if must_wait {
            self.requests.push(Request { voters: target.voters, first_at, last_at: now });
        }
        must_wait
    }
}
