//! The commands, reads and requests to the leader that wait at this member.

mod byte_limit;
pub(crate) mod forwarded;
pub(crate) mod handlers;
mod leader_replies;
mod leader_requests;
pub(crate) mod proposals;
pub(crate) mod reads;

use crate::port::{Action, Answer, NodeOptions, RequestError, RequestToken};
use crate::requests::forwarded::Forwarded;
use crate::requests::leader_replies::LeaderReplies;
use crate::requests::leader_requests::LeaderRequests;
use crate::requests::proposals::Proposals;
use crate::requests::reads::Reads;
use driftless_raft::Time;

/// The minimum time to wait for the confirmation of a read.
const READ_RETRY_US_MIN: u64 = 500_000;

/// This member's pending requests.
#[derive(Debug)]
#[expect(clippy::struct_field_names, reason = "one kind of requests is named so")]
pub(crate) struct Requests {
    pub(crate) proposals: Proposals,
    pub(crate) forwarded: Forwarded,
    pub(crate) reads: Reads,
    pub(crate) leader_requests: LeaderRequests,
    pub(crate) leader_replies: LeaderReplies,
}

impl Requests {
    pub(crate) fn new(options: &NodeOptions, random: u64) -> Self {
        let bytes_max = options.pending_bytes_max;
        let read_retry_us = options.raft.election_timeout_us.max(READ_RETRY_US_MIN);
        Self {
            proposals: Proposals::new(options.raft.id, random, bytes_max),
            forwarded: Forwarded::default(),
            reads: Reads::new(random.rotate_left(32), read_retry_us),
            leader_requests: LeaderRequests::new(random.rotate_left(8), bytes_max),
            leader_replies: LeaderReplies::new(bytes_max),
        }
    }

    /// Whether no client of this member waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.proposals.is_idle() && self.reads.is_idle() && self.leader_requests.is_idle()
    }

    /// The leader or the link to it has changed, so all requests must be sent again.
    pub(crate) fn requeue_all(&mut self) {
        self.proposals.requeue_all();
        self.reads.abandon();
        self.leader_requests.requeue_all();
    }

    /// Refuses the requests whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Time, has_leader: bool, actions: &mut Vec<Action>) {
        let no_answer = if has_leader { RequestError::TimedOut } else { RequestError::NoLeader };
        refuse_all(self.proposals.expire(now), actions);
        refuse_all(self.reads.expire(now, no_answer), actions);
        refuse_all(self.leader_requests.expire(now), actions);
    }

    /// Refuses all requests, because the node stops.
    pub(crate) fn stop(&mut self, actions: &mut Vec<Action>) {
        refuse_all(self.proposals.stop(RequestError::Stopped), actions);
        refuse_all(self.reads.stop(RequestError::Stopped), actions);
        refuse_all(self.leader_requests.stop(RequestError::Stopped), actions);
    }
}

pub(crate) fn refuse(token: RequestToken, error: RequestError, actions: &mut Vec<Action>) {
    if token != proposals::INITIAL {
        actions.push(Action::Answer { token, answer: Answer::Refused(error) });
    }
}

pub(crate) fn refuse_all(answers: Vec<(RequestToken, RequestError)>, actions: &mut Vec<Action>) {
    for (token, error) in answers {
        refuse(token, error, actions);
    }
}
