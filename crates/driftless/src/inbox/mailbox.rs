//! The answers for the port of a typed state machine. The port takes all of them at once, so a request
//! needs no task or channel of its own. Replies count in the port's budget from here on.

use crate::metrics::{Counters, add};
use bytes::Bytes;
use driftless_node::{Answer, RequestError};
use driftless_typed::{Budget, Ticket};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::Notify;

/// The reply to a proposal, or no bytes for a read barrier.
pub(crate) type Answered = (Ticket, Result<Bytes, RequestError>);

pub(crate) struct Mailbox {
    answers: Mutex<Vec<Answered>>,
    has_answers: Notify,
    budget: Arc<Budget>,
    counters: Arc<Counters>,
}

impl Mailbox {
    pub(crate) fn new(budget: Arc<Budget>, counters: Arc<Counters>) -> Arc<Self> {
        Arc::new(Self { answers: Mutex::default(), has_answers: Notify::new(), budget, counters })
    }

    /// A request begins.
    pub(super) fn expect(&self, is_proposal: bool) {
        add(&self.counters.proposals_pending, is_proposal.into());
    }

    /// The port gets the answer after the next [`Mailbox::flush`] at the latest.
    pub(super) fn put(&self, ticket: Ticket, is_proposal: bool, answer: Answer) {
        self.counters.proposals_pending.fetch_sub(is_proposal.into(), Relaxed);
        let answer = match answer {
            Answer::Applied { reply, .. } => {
                self.budget.charge(reply.len());
                Ok(reply)
            }
            Answer::Refused(error) => {
                add(&self.counters.proposals_failed, is_proposal.into());
                Err(error)
            }
            _ => Ok(Bytes::new()),
        };
        self.answers.lock().push((ticket, answer));
    }

    pub(super) fn flush(&self) {
        self.has_answers.notify_one();
    }

    /// Passes the answers to `port` as they arrive.
    pub(crate) async fn deliver(&self, port: impl Fn(&mut Vec<Answered>)) {
        let mut answers = Vec::new();
        loop {
            self.has_answers.notified().await;
            std::mem::swap(&mut answers, &mut *self.answers.lock());
            let bytes = answers.iter().flat_map(|(_, answer)| answer).map(Bytes::len).sum();
            port(&mut answers);
            self.budget.release(bytes);
        }
    }
}

impl Drop for Mailbox {
    /// Other groups of a host go on using the budget.
    fn drop(&mut self) {
        let replies = self.answers.get_mut().iter().flat_map(|(_, answer)| answer);
        self.budget.release(replies.map(Bytes::len).sum());
    }
}
