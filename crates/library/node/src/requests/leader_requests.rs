//! Requests of this member's application to the application on the leader.
//!
//! These requests have no entries in the log. A request or its reply may be lost when the leader
//! changes or a link breaks. The request is then sent again with a new number, so that a late reply
//! of an earlier leader is ignored.

use crate::port::{Answer, LeaderReply, LeaderRequestRefusal, RequestError, RequestToken};
use crate::requests::byte_limit::{ByteLimit, memory_of};
use crate::retry::HOUSEKEEPING_US;
use bytes::Bytes;
use driftless_raft::{NodeId, Time};
use std::collections::{BTreeMap, VecDeque};

/// The maximum size of the requests that are sent and not answered yet. Larger amounts would delay
/// the messages of the Raft algorithm, which use the same link.
const UNANSWERED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
struct PendingRequest {
    token: RequestToken,
    request: Bytes,
    deadline: Time,
    /// How often the request was sent to a leader.
    sent: u32,
}

/// The requests without an answer.
#[derive(Debug)]
pub(crate) struct LeaderRequests {
    next_number: u64,
    /// The requests that are to be sent, or sent again.
    waiting: VecDeque<PendingRequest>,
    /// The requests that the leader has, by their numbers.
    unanswered: BTreeMap<u64, PendingRequest>,
    /// The size of all requests.
    size: ByteLimit,
    /// The size of the requests that the leader has.
    unanswered_size: ByteLimit,
    /// No requests are sent before this time, because the last ones were refused.
    paused_until: Option<Time>,
}

impl LeaderRequests {
    /// `first_number` is random, so that a reply to an earlier process is not taken for a reply to
    /// this one.
    pub(crate) fn new(first_number: u64, bytes_max: usize) -> Self {
        Self {
            next_number: first_number,
            waiting: VecDeque::new(),
            unanswered: BTreeMap::new(),
            size: ByteLimit::new(bytes_max),
            unanswered_size: ByteLimit::new(UNANSWERED_BYTES_MAX),
            paused_until: None,
        }
    }

    pub(crate) fn submit(
        &mut self,
        token: RequestToken,
        request: Bytes,
        deadline: Time,
    ) -> Result<(), RequestError> {
        if !self.size.reserve(memory_of(&request)) {
            return Err(RequestError::Busy);
        }
        self.waiting.push_back(PendingRequest { token, request, deadline, sent: 0 });
        Ok(())
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.unanswered.is_empty()
    }

    /// Takes the requests to send now, with their numbers.
    pub(crate) fn take(&mut self, now: Time) -> Vec<(u64, Bytes)> {
        let mut taken = Vec::new();
        if self.paused_until.is_some_and(|until| now < until) {
            return taken;
        }
        self.paused_until = None;
        while let Some(next) = self.waiting.front()
            && self.unanswered_size.reserve(memory_of(&next.request))
            && let Some(mut pending) = self.waiting.pop_front()
        {
            pending.sent += 1;
            taken.push((self.next_number, pending.request.clone()));
            self.unanswered.insert(self.next_number, pending);
            self.next_number = self.next_number.wrapping_add(1);
        }
        taken
    }

    /// The leader or a link to or from it has changed, so requests and replies may be lost. Sends
    /// all requests again.
    pub(crate) fn requeue_all(&mut self) {
        for pending in std::mem::take(&mut self.unanswered).into_values().rev() {
            self.unanswered_size.release(memory_of(&pending.request));
            self.waiting.push_front(pending);
        }
        self.paused_until = None;
    }

    /// Handles the leader's reply to the request with this number. Returns the answer for the
    /// client, unless the request is sent again.
    pub(crate) fn replied(
        &mut self,
        now: Time,
        leader: NodeId,
        number: u64,
        reply: LeaderReply,
    ) -> Option<(RequestToken, Answer)> {
        let pending = self.unanswered.remove(&number)?;
        let bytes = memory_of(&pending.request);
        self.unanswered_size.release(bytes);
        let answer = match reply {
            Ok(reply) => Answer::Replied(reply),
            Err(LeaderRequestRefusal::Busy) if pending.sent == 1 => {
                Answer::Refused(RequestError::Busy)
            }
            // An earlier leader may have passed the request to its application, and `Busy` would
            // mean that nothing was done.
            Err(LeaderRequestRefusal::NotLeader | LeaderRequestRefusal::Busy) => {
                self.waiting.push_back(pending);
                self.paused_until = Some(now.after(HOUSEKEEPING_US));
                return None;
            }
            Err(LeaderRequestRefusal::NoHandler) => {
                Answer::Refused(RequestError::NoHandler { leader })
            }
            Err(LeaderRequestRefusal::HandlerFailed) => {
                Answer::Refused(RequestError::HandlerFailed)
            }
        };
        self.size.release(bytes);
        Some((pending.token, answer))
    }

    /// Removes the requests whose deadline has passed, and returns their errors.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<(RequestToken, RequestError)> {
        self.refuse(|pending| {
            let error =
                if pending.sent == 0 { RequestError::NoLeader } else { RequestError::TimedOut };
            (pending.deadline <= now).then_some(error)
        })
    }

    /// Answers all requests with `error`.
    pub(crate) fn stop(&mut self, error: RequestError) -> Vec<(RequestToken, RequestError)> {
        self.refuse(|_| Some(error))
    }

    /// Removes the requests for which `error_of` returns an error, and returns these errors.
    fn refuse(
        &mut self,
        error_of: impl Fn(&PendingRequest) -> Option<RequestError>,
    ) -> Vec<(RequestToken, RequestError)> {
        let mut answers = Vec::new();
        let (size, unanswered_size) = (&mut self.size, &mut self.unanswered_size);
        let mut is_kept = |pending: &PendingRequest| {
            let Some(error) = error_of(pending) else { return true };
            size.release(memory_of(&pending.request));
            answers.push((pending.token, error));
            false
        };
        self.waiting.retain(&mut is_kept);
        self.unanswered.retain(|_, pending| {
            let is_kept = is_kept(pending);
            if !is_kept {
                unanswered_size.release(memory_of(&pending.request));
            }
            is_kept
        });
        answers
    }
}
