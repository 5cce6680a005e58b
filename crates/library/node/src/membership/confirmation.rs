//! A leader changes the voters only after a quorum of the result has answered *since the request*.
//!
//! The algorithm accepts answers that are up to an election timeout old. That is not enough: a script may stop
//! one member and remove another within that time, and the cluster could never commit this change.

use crate::retry::RETRY_AFTER_US;
use driftless_raft::{Change, NodeSet, Raft, Round, Term, Time};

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
    term: Term,
    /// The last round before the first attempt.
    round: Round,
    last_at: Time,
}

impl Confirmation {
    /// Whether `changes` must wait for answers. The requester then repeats them. If a follower stays silent
    /// for an election timeout, the algorithm decides without it.
    pub(crate) fn must_wait(&mut self, now: Time, leader: &Raft, changes: &[Change]) -> bool {
        let Ok(target) = leader.membership().changed(changes) else { return false };
        if target.voters == leader.membership().voters {
            return false;
        }
        let timeout_us = leader.config().election_timeout_us;
        self.requests.retain(|it| {
            it.term == leader.term() && now.since(it.last_at) < timeout_us + REPEATED_WITHIN_US
        });
        let earlier = self.requests.extract_if(.., |it| it.voters == target.voters).next();
        let round = earlier.map_or(leader.round(), |request| request.round);
        let has_quorum_after = |round: Round| {
            target.is_quorum(|id| id == leader.id() || leader.answered_round(id, now) > Some(round))
        };
        let must_wait = has_quorum_after(Round(0)) && !has_quorum_after(round);
        if must_wait {
            self.requests.push(Request {
                voters: target.voters,
                term: leader.term(),
                round,
                last_at: now,
            });
        }
        must_wait
    }
}
