//! The answers to queries that wait until a majority has confirmed the state that they show.

use super::{Port, PortMember, Ticket};
use crate::confirmation::{Provisional, unconfirmed_read};
use crate::error::CallError;
use bytes::Bytes;
use driftless_node::raft::Time;
use std::collections::VecDeque;
use std::task::{Poll, Waker};

/// After this time, the client should ask another member.
const WAIT_US: u64 = 1_500_000;

pub(super) type Answer = Provisional<Result<Bytes, CallError>>;

pub(super) struct Unconfirmed {
    /// In the order in which the queries have ended, each with its deadline.
    answers: VecDeque<(Ticket, Time, Answer)>,
    /// Their size. It does not count in the budget, because a full budget stops the commands that confirm them.
    pub(super) bytes: usize,
    waker: Waker,
}

impl Unconfirmed {
    pub(super) fn new(waker: Waker) -> Self {
        Self { answers: VecDeque::new(), bytes: 0, waker }
    }

    pub(super) fn add(&mut self, now: Time, ticket: Ticket, answer: Answer) {
        self.bytes += bytes_of(&answer);
        self.answers.push_back((ticket, now.after(WAIT_US), answer));
    }

    fn take_due(&mut self, now: Time) -> Option<(Ticket, Result<Bytes, CallError>)> {
        let (_, deadline, answer) = self.answers.front()?;
        let verdict = match answer.poll(&self.waker) {
            Poll::Ready(verdict) => verdict,
            Poll::Pending if *deadline <= now => Err(unconfirmed_read()),
            Poll::Pending => return None,
        };
        let (ticket, _, answer) = self.answers.pop_front()?;
        self.bytes -= bytes_of(&answer);
        Some((ticket, verdict.and(answer.into_unchecked())))
    }
}

fn bytes_of(answer: &Answer) -> usize {
    answer.unchecked().as_ref().map_or(0, Bytes::len)
}

impl Port {
    /// Sends the answers that are confirmed, and fails those that will not be.
    pub(super) fn send_confirmed(&mut self, now: Time, member: &mut impl PortMember) {
        while let Some((ticket, answer)) = self.unconfirmed.take_due(now) {
            self.finish(now, ticket, Some(answer), member);
            if self.queries.is_waiting() {
                member.wake_queries();
            }
        }
    }
}
