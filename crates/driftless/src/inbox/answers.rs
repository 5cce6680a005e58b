//! Answers to clients that run on other threads than the node.
//!
//! To wake a task on another thread takes a system call. A thread that serves many clients runs
//! [`deliver_answers`]: the shard then hands it the answers of a turn at once, with one wake-up.

use crate::inbox::outbox::Outbox;
use driftless_node::{Answer, RequestError};
use parking_lot::Mutex;
use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::oneshot;

thread_local! {
    /// The queue of this thread, while it runs `deliver_answers`.
    static QUEUE: RefCell<Option<Arc<AnswerQueue>>> = const { RefCell::new(None) };
}

/// The answers that one thread must deliver.
#[derive(Default)]
struct AnswerQueue {
    state: Mutex<QueueState>,
}

#[derive(Default)]
struct QueueState {
    answers: Vec<(Clients, Answer)>,
    /// The waker of the thread's task, while the task waits.
    waker: Option<Waker>,
    /// The thread delivers no more answers.
    is_closed: bool,
}

/// Clients of one thread that get the same answer.
struct Clients {
    first: oneshot::Sender<Answer>,
    others: Vec<oneshot::Sender<Answer>>,
}

impl Clients {
    /// Ignores clients that have stopped waiting.
    fn send(self, answer: Answer) {
        let mut next = self.first;
        for after in self.others {
            let _ = std::mem::replace(&mut next, after).send(answer.clone());
        }
        let _ = next.send(answer);
    }
}

/// Sends the answer to a request.
pub(crate) struct AnswerSender {
    clients: Clients,
    queue: Option<Arc<AnswerQueue>>,
}

/// The queues that got answers in this turn of the shard.
#[derive(Default)]
pub(crate) struct AnsweredThreads {
    queues: Vec<Arc<AnswerQueue>>,
}

/// A channel for the answer to a request of this thread.
pub(crate) fn answer_channel() -> (AnswerSender, oneshot::Receiver<Answer>) {
    let (client, answer) = oneshot::channel();
    (AnswerSender::new(client), answer)
}

impl AnswerSender {
    /// The sender for a client of this thread.
    pub(crate) fn new(client: oneshot::Sender<Answer>) -> Self {
        let clients = Clients { first: client, others: Vec::new() };
        Self { clients, queue: QUEUE.with_borrow(Clone::clone) }
    }

    /// Adds a client of the same thread.
    pub(crate) fn add(&mut self, client: oneshot::Sender<Answer>) {
        self.clients.others.push(client);
    }

    /// The number of clients.
    pub(crate) fn count(&self) -> u64 {
        1 + self.clients.others.len() as u64
    }

    /// Answers a request that has not reached the node.
    pub(crate) fn refuse(self, error: RequestError) {
        self.clients.send(Answer::Refused(error));
    }

    /// Sends the answer, or leaves it to its thread, which `threads` wakes.
    pub(crate) fn send(self, answer: Answer, threads: &mut AnsweredThreads) {
        let Some(queue) = self.queue else { return self.clients.send(answer) };
        let is_first = {
            let mut state = queue.state.lock();
            if state.is_closed {
                return self.clients.send(answer);
            }
            state.answers.push((self.clients, answer));
            state.answers.len() == 1
        };
        if is_first {
            threads.queues.push(queue);
        }
    }
}

/// The clients that wait for the answer to a request.
pub(crate) enum Waiting {
    One(AnswerSender),
    /// Reads that are confirmed together.
    Readers(Vec<AnswerSender>),
}

impl Waiting {
    pub(crate) fn count(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Readers(clients) => clients.iter().map(AnswerSender::count).sum(),
        }
    }

    pub(crate) fn send(self, answer: Answer, threads: &mut AnsweredThreads) {
        match self {
            Self::One(client) => client.send(answer, threads),
            Self::Readers(clients) => {
                for client in clients {
                    client.send(answer.clone(), threads);
                }
            }
        }
    }
}

impl AnsweredThreads {
    /// Wakes the threads that have answers to deliver.
    pub(crate) fn wake(&mut self) {
        for queue in self.queues.drain(..) {
            let waker = queue.state.lock().waker.take();
            if let Some(waker) = waker {
                waker.wake();
            }
        }
    }
}

impl AnswerQueue {
    /// Delivers all answers, and waits for more.
    fn poll(&self, batch: &mut Vec<(Clients, Answer)>, context: &Context<'_>) {
        loop {
            {
                let mut state = self.state.lock();
                if state.answers.is_empty() {
                    state.waker = Some(context.waker().clone());
                    return;
                }
                std::mem::swap(&mut state.answers, batch);
            }
            for (clients, answer) in batch.drain(..) {
                clients.send(answer);
            }
        }
    }
}

/// Delivers the answers to requests of this thread as long as it is polled. Spawn it on a
/// `current_thread` runtime that serves many clients of a node on another thread: all answers of a
/// turn then cost one wake-up, and so do the commands and reads of all tasks that are ready together.
/// Without it, each answer costs one.
pub async fn deliver_answers() {
    let queue = Arc::new(AnswerQueue::default());
    QUEUE.set(Some(queue.clone()));
    let _registered = Registered(queue.clone());
    let outbox = Outbox::register();
    let mut batch = Vec::new();
    poll_fn(move |context| {
        outbox.poll(context);
        queue.poll(&mut batch, context);
        Poll::<()>::Pending
    })
    .await;
}

/// Removes the queue from its thread when it is dropped. Answers to earlier requests then go to
/// their clients directly.
struct Registered(Arc<AnswerQueue>);

impl Drop for Registered {
    fn drop(&mut self) {
        QUEUE.set(None);
        let answers = {
            let mut state = self.0.state.lock();
            state.is_closed = true;
            std::mem::take(&mut state.answers)
        };
        for (clients, answer) in answers {
            clients.send(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn all_answers_of_a_turn_cost_one_wake_up() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(wakes.clone());
        let mut context = Context::from_waker(&waker);
        let mut delivery = Box::pin(deliver_answers());
        assert!(delivery.as_mut().poll(&mut context).is_pending());
        let (senders, mut answers): (Vec<_>, Vec<_>) = (0..5).map(|_| answer_channel()).unzip();
        let mut threads = AnsweredThreads::default();
        for sender in senders {
            sender.send(Answer::ReadReady, &mut threads);
        }
        threads.wake();
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
        assert!(answers[0].try_recv().is_err());
        assert!(delivery.as_mut().poll(&mut context).is_pending());
        assert!(answers.iter_mut().all(|answer| answer.try_recv() == Ok(Answer::ReadReady)));

        // When it ends, no answer is lost: neither one that is queued, nor a later one.
        let (queued, mut first) = answer_channel();
        let (later, mut second) = answer_channel();
        queued.send(Answer::ReadReady, &mut threads);
        drop(delivery);
        later.send(Answer::ReadReady, &mut threads);
        assert_eq!(first.try_recv(), Ok(Answer::ReadReady));
        assert_eq!(second.try_recv(), Ok(Answer::ReadReady));

        // Without it, answers go to their clients directly.
        let (sender, mut answer) = answer_channel();
        sender.send(Answer::ReadReady, &mut threads);
        assert_eq!(answer.try_recv(), Ok(Answer::ReadReady));
    }
}
