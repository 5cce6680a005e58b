//! The way of an answer from the consensus thread to its client.
//!
//! To wake a task on another thread takes a system call. If a request names the runtime of its
//! client, the answers of a turn for that runtime are passed to it as one task, with one wake-up.

use crate::inbox::mailbox::Mailbox;
use driftless_node::Answer;
use driftless_typed::Ticket;
use std::sync::Arc;
use std::time::Instant;
use tokio::runtime;
use tokio::sync::oneshot;

/// An answer, and when the node gave it.
type Answered = (Answer, Instant);

/// A client that waits for an answer.
pub(crate) enum Client {
    /// `runtime` delivers the answer. `None`: the consensus thread does.
    Task { channel: oneshot::Sender<Answered>, runtime: Option<runtime::Handle> },
    /// The port for the clients of a typed state machine.
    Port { mailbox: Arc<Mailbox>, ticket: Ticket, is_proposal: bool },
}

/// The clients that wait for the answer to a request.
pub(crate) enum Clients {
    One(Client),
    /// Reads that are confirmed together.
    Readers(Vec<Client>),
}

impl Clients {
    pub(crate) fn count(&self) -> u64 {
        match self {
            Self::One(_) => 1,
            Self::Readers(clients) => clients.len() as u64,
        }
    }
}

/// The answers of this turn.
#[derive(Default)]
pub(crate) struct Answers {
    batches: Vec<(runtime::Handle, Batch)>,
    /// The answers without a runtime. They are sent together too, so that a thread with many clients wakes less often.
    direct: Batch,
    /// The mailboxes that have new answers.
    mailboxes: Vec<Arc<Mailbox>>,
    /// The time of the first answer since the last flush, which all share.
    now: Option<Instant>,
}

impl Answers {
    /// Sends the answer with the next [`Answers::flush`].
    pub(crate) fn send(&mut self, clients: Clients, answer: Answer) {
        match clients {
            Clients::One(client) => self.send_to(client, answer),
            Clients::Readers(clients) => {
                for client in clients {
                    self.send_to(client, answer.clone());
                }
            }
        }
    }

    fn send_to(&mut self, client: Client, answer: Answer) {
        let (channel, runtime) = match client {
            Client::Task { channel, runtime } => (channel, runtime),
            Client::Port { mailbox, ticket, is_proposal } => {
                mailbox.put(ticket, is_proposal, answer);
                if self.mailboxes.last().is_none_or(|last| !Arc::ptr_eq(last, &mailbox)) {
                    self.mailboxes.push(mailbox);
                }
                return;
            }
        };
        let answer = (answer, *self.now.get_or_insert_with(Instant::now));
        let Some(runtime) = runtime else { return self.direct.0.push((channel, answer)) };
        match self.batches.iter_mut().find(|(known, _)| known.id() == runtime.id()) {
            Some((_, batch)) => batch.0.push((channel, answer)),
            None => self.batches.push((runtime, Batch(vec![(channel, answer)]))),
        }
    }

    /// Passes each batch to its runtime.
    pub(crate) fn flush(&mut self) {
        self.now = None;
        self.direct.send();
        self.mailboxes.drain(..).for_each(|mailbox| mailbox.flush());
        for (runtime, batch) in self.batches.drain(..) {
            runtime.spawn(async move { drop(batch) });
        }
    }
}

/// Sends its answers when it is dropped, so that none is lost if the runtime has shut down.
#[derive(Default)]
struct Batch(Vec<(oneshot::Sender<Answered>, Answered)>);

impl Drop for Batch {
    fn drop(&mut self) {
        self.send();
    }
}

impl Batch {
    fn send(&mut self) {
        for (channel, answer) in self.0.drain(..) {
            // The client may have stopped waiting.
            let _ = channel.send(answer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(answers: &mut Answers, on: Option<&runtime::Runtime>) -> oneshot::Receiver<Answered> {
        let (channel, answered) = oneshot::channel();
        let client = Client::Task { channel, runtime: on.map(|runtime| runtime.handle().clone()) };
        answers.send(Clients::Readers(vec![client]), Answer::ReadReady);
        answered
    }

    fn new_runtime() -> runtime::Runtime {
        runtime::Builder::new_current_thread().build().unwrap()
    }

    #[test]
    fn each_runtime_gets_the_answers_of_a_turn_as_one_task() {
        let (one, other, mut answers) = (new_runtime(), new_runtime(), Answers::default());
        let mut answered = [&one, &other, &one].map(|on| answer(&mut answers, Some(on)));
        answers.flush();
        assert_eq!([&one, &other].map(|on| on.metrics().num_alive_tasks()), [1, 1]);
        assert!(answered.iter_mut().all(|answered| answered.try_recv().is_err()));
        assert_eq!(one.block_on(&mut answered[0]).unwrap().0, Answer::ReadReady);
        assert_eq!(answered[2].try_recv().unwrap().0, Answer::ReadReady);
        assert!(answered[1].try_recv().is_err());

        // Without a runtime, an answer goes to its client directly.
        let mut direct = answer(&mut answers, None);
        answers.flush();
        assert_eq!(direct.try_recv().unwrap().0, Answer::ReadReady);
    }

    #[test]
    fn no_answer_is_lost_when_its_runtime_shuts_down() {
        let (runtime, mut answers) = (new_runtime(), Answers::default());
        let mut queued = answer(&mut answers, Some(&runtime));
        answers.flush();
        let mut later = answer(&mut answers, Some(&runtime));
        drop(runtime);
        answers.flush();
        assert_eq!(queued.try_recv().unwrap().0, Answer::ReadReady);
        assert_eq!(later.try_recv().unwrap().0, Answer::ReadReady);
    }
}
