//! Requests of clients that run on other threads than the node.
//!
//! A thread that runs [`deliver_answers`](crate::deliver_answers) collects its requests until its
//! ready tasks have run. They then reach the inbox as one batch, with one wake-up.

use crate::inbox::answers::AnswerSender;
use crate::inbox::{Inbox, Request, can_share_read};
use bytes::Bytes;
use driftless_node::Answer;
use parking_lot::Mutex;
use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Instant;
use tokio::sync::oneshot;

thread_local! {
    static OUTBOX: RefCell<Option<Arc<Mutex<State>>>> = const { RefCell::new(None) };
}

/// Collects the requests of the current thread until it is dropped.
pub(crate) struct Outbox(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// One for each node.
    batches: Vec<Batch>,
    /// The waker of the task that sends them, while the task waits.
    waker: Option<Waker>,
    is_closed: bool,
}

struct Batch {
    inbox: Arc<Inbox>,
    requests: Vec<Request>,
}

/// Sends a command to a node, or a read if there is no command.
pub(crate) fn submit(
    inbox: &Arc<Inbox>,
    command: Option<Bytes>,
    deadline: Instant,
) -> oneshot::Receiver<Answer> {
    let (client, answered) = oneshot::channel();
    let is_read = command.is_none();
    let request = |client| Request { command, deadline, answer: AnswerSender::new(client) };
    OUTBOX.with_borrow(|outbox| {
        let state = outbox.as_ref().map(|state| state.lock()).filter(|state| !state.is_closed);
        let Some(mut state) = state else { return inbox.push_requests([request(client)]) };
        let requests = state.requests_for(inbox);
        match requests.last_mut() {
            Some(Request { command: None, deadline: common, answer })
                if is_read && can_share_read(*common, deadline) =>
            {
                answer.add(client);
            }
            _ => requests.push(request(client)),
        }
        if let Some(waker) = state.waker.take() {
            drop(state);
            waker.wake();
        }
    });
    answered
}

impl State {
    fn requests_for(&mut self, inbox: &Arc<Inbox>) -> &mut Vec<Request> {
        let known = self.batches.iter().position(|batch| Arc::ptr_eq(&batch.inbox, inbox));
        let at = known.unwrap_or_else(|| {
            self.batches.push(Batch { inbox: Arc::clone(inbox), requests: Vec::new() });
            self.batches.len() - 1
        });
        &mut self.batches[at].requests
    }
}

impl Outbox {
    pub(crate) fn register() -> Self {
        let state = Arc::default();
        OUTBOX.set(Some(Arc::clone(&state)));
        Self(state)
    }

    /// Sends all requests. The next one wakes `context`.
    pub(crate) fn poll(&self, context: &Context<'_>) {
        self.replace(State { waker: Some(context.waker().clone()), ..State::default() });
    }

    fn replace(&self, next: State) {
        let State { batches, .. } = std::mem::replace(&mut *self.0.lock(), next);
        for Batch { inbox, requests } in batches {
            inbox.push_requests(requests);
        }
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.replace(State { is_closed: true, ..State::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inbox::Message;
    use driftless_node::RequestError;
    use std::time::Duration;

    /// The number of clients of each message.
    fn take(inbox: &Inbox) -> Vec<u64> {
        let mut messages = Vec::new();
        inbox.take(&mut messages);
        let clients = |message: &Message| match message {
            Message::Reads { answers, .. } => answers.iter().map(AnswerSender::count).sum(),
            _ => 1,
        };
        messages.iter().map(clients).collect()
    }

    #[test]
    fn each_node_gets_its_requests_in_one_batch() {
        let [inbox, other] = [(); 2].map(|()| Arc::new(Inbox::new(1 << 20)));
        let (outbox, now) = (Outbox::register(), Instant::now());
        for to in [&inbox, &other, &inbox, &inbox] {
            submit(to, None, now);
        }
        submit(&inbox, Some("command".into()), now);
        submit(&other, None, now + Duration::from_secs(1));
        assert_eq!(take(&inbox), [0; 0]);
        outbox.poll(&Context::from_waker(Waker::noop()));
        assert_eq!((take(&inbox), take(&other)), (vec![3, 1], vec![1, 1]));

        // A later read needs a later read index. No request is lost when the outbox ends.
        submit(&inbox, None, now);
        drop(outbox);
        submit(&inbox, None, now);
        assert_eq!(take(&inbox), [2]);
    }

    #[test]
    fn every_client_learns_of_a_refusal() {
        let inbox = Arc::new(Inbox::new(10));
        let (outbox, now) = (Outbox::register(), Instant::now());
        let mut accepted = submit(&inbox, Some("fills the inbox".into()), now);
        let refused = [None, None, Some(Bytes::new())].map(|it| submit(&inbox, it, now));
        drop(outbox);
        assert_eq!(accepted.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        for mut answer in refused {
            assert_eq!(answer.try_recv(), Ok(Answer::Refused(RequestError::Busy)));
        }
    }
}
