//! The messages of an application to its member, and the limit of the requests that wait.

use super::answers::Client;
use super::mailbox::Mailbox;
use super::{Inbox, InboxState};
use crate::consensus::snapshot_demands::SnapshotReply;
use crate::storage::export_file::OpenReply;
use bytes::Bytes;
use driftless_node::raft::Time;
use driftless_node::{Answer, ClientRequest, LeaderReply, ReplyTo, RequestError, RequestToken};
use driftless_typed::{Budget, Ticket};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::runtime;
use tokio::sync::oneshot;

/// Answers requests to the leader: see
/// [`Handle::answer_requests`](crate::Handle::answer_requests).
pub type RequestHandler =
    Arc<dyn Fn(Bytes) -> Pin<Box<dyn Future<Output = Bytes> + Send>> + Send + Sync>;

/// A message of an application to its member.
pub(crate) enum ApplicationMessage {
    Request(Request),
    /// The application's handler for requests to the leader, and the runtime for it.
    Handler(RequestHandler, runtime::Handle),
    /// A reply of that handler. (Boxed to keep the more frequent requests small.)
    LeaderReply {
        to: ReplyTo,
        reply: Box<LeaderReply>,
    },
    /// Take a snapshot.
    Snapshot(SnapshotReply),
    /// Write the state to a new file, even if a snapshot or a checkpoint covers it.
    NewFile(SnapshotReply),
    /// Write a further checkpoint file.
    RenewCheckpoint,
    /// Open the newest snapshot for an export.
    OpenSnapshot(OpenReply),
    /// Stop the member.
    Stop,
}

/// An [`Operation`] that the inbox has accepted, with the clients that wait for its answer.
pub(crate) enum Request {
    /// A client's command.
    Propose { command: Bytes, deadline: Instant, client: Client },
    /// Reads of clients, which are confirmed together.
    Reads { deadline: Instant, clients: Vec<Client> },
    /// A less frequent request of a client.
    Other { request: MakeRequest, client: Client },
}

/// The request of a client.
pub(crate) enum Operation {
    Propose {
        command: Bytes,
        deadline: Instant,
    },
    Read {
        deadline: Instant,
    },
    /// A less frequent request, with a payload of `bytes`.
    Other {
        bytes: usize,
        request: MakeRequest,
    },
}

/// Creates a request with the token that the consensus thread assigns. It is `Sync`, so that the
/// futures of [`Handle`](crate::Handle) are.
pub(crate) type MakeRequest = Box<dyn FnOnce(RequestToken) -> ClientRequest + Send + Sync>;

/// The inbox of a member, as its handles and its port for clients use it.
pub(crate) trait ApplicationInbox: Send + Sync {
    /// Adds a message, which counts in no limit.
    fn send(&self, message: ApplicationMessage);

    /// Adds a client's request, unless the queue is full. `runtime` delivers the answer.
    fn submit(
        &self,
        operation: Operation,
        runtime: Option<runtime::Handle>,
    ) -> Result<oneshot::Receiver<(Answer, Instant)>, RequestError>;

    /// Adds the requests of the port for clients with one wake-up. `mailbox` gets their answers.
    fn submit_all(&self, requests: Vec<(Ticket, Operation)>, mailbox: &Arc<Mailbox>);

    /// The memory of the results that the port for clients has not sent yet.
    fn budget(&self) -> &Arc<Budget>;

    /// How long ago the published deadline has passed.
    fn overdue_by(&self, now: Time) -> Duration;

    /// Wakes the consensus thread if the node's deadline has passed. Returns whether it has.
    fn wake_if_due(&self, now: Time) -> bool;
}

/// The type of the messages in a member's inbox, which include those of its application.
pub(super) trait MemberMessage: Send {
    fn wrap(message: ApplicationMessage) -> Self;

    /// The request in a waiting message, which a further read may join.
    fn as_request(&mut self) -> Option<&mut Request>;
}

impl MemberMessage for ApplicationMessage {
    fn wrap(message: ApplicationMessage) -> Self {
        message
    }

    fn as_request(&mut self) -> Option<&mut Request> {
        match self {
            Self::Request(request) => Some(request),
            _ => None,
        }
    }
}

impl<M: MemberMessage> ApplicationInbox for Inbox<M> {
    fn send(&self, message: ApplicationMessage) {
        self.push(M::wrap(message));
    }

    fn submit(
        &self,
        operation: Operation,
        runtime: Option<runtime::Handle>,
    ) -> Result<oneshot::Receiver<(Answer, Instant)>, RequestError> {
        let (channel, answered) = oneshot::channel();
        let client = Client::Task { channel, runtime };
        self.change(|state| state.submit(operation, client, self.client_bytes_max))?;
        Ok(answered)
    }

    fn submit_all(&self, requests: Vec<(Ticket, Operation)>, mailbox: &Arc<Mailbox>) {
        self.change(|state| {
            for (ticket, operation) in requests {
                let is_proposal = matches!(operation, Operation::Propose { .. });
                let client = Client::Port { mailbox: mailbox.clone(), ticket, is_proposal };
                mailbox.expect(is_proposal);
                if let Err(error) = state.submit(operation, client, self.client_bytes_max) {
                    mailbox.put(ticket, is_proposal, Answer::Refused(error));
                    mailbox.flush();
                }
            }
        });
    }

    fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    fn overdue_by(&self, now: Time) -> Duration {
        Duration::from_micros(now.0.saturating_sub(self.deadline.load(Relaxed)))
    }

    fn wake_if_due(&self, now: Time) -> bool {
        if now.0 < self.deadline.load(Relaxed) {
            return false;
        }
        let waker = self.state.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
        true
    }
}

/// The memory that a request needs in addition to its command.
const REQUEST_OVERHEAD_BYTES: usize = 256;

/// Whether reads with these deadlines are confirmed together. A read can fail this much too early or
/// too late.
fn can_share_read(one: Instant, other: Instant) -> bool {
    one.max(other) - one.min(other) <= Duration::from_micros(2_500)
}

impl<M: MemberMessage> InboxState<M> {
    fn submit(
        &mut self,
        operation: Operation,
        client: Client,
        bytes_max: usize,
    ) -> Result<(), RequestError> {
        let bytes = match &operation {
            Operation::Propose { command, .. } => command.len(),
            Operation::Read { .. } => 0,
            Operation::Other { bytes, .. } => *bytes,
        };
        self.check_space(bytes, bytes_max)?;
        match operation {
            Operation::Propose { command, deadline } => {
                self.add_request(Request::Propose { command, deadline, client });
            }
            Operation::Read { deadline } => self.add_read(deadline, client),
            Operation::Other { request, .. } => {
                self.add_request(Request::Other { request, client });
            }
        }
        Ok(())
    }

    /// The consensus thread determines the read index after it has taken the message, so one read
    /// index is valid for all reads in it.
    fn add_read(&mut self, deadline: Instant, client: Client) {
        if let Some(at) = self.reads_at
            && let Some(Request::Reads { deadline: common, clients }) =
                self.messages.get_mut(at).and_then(M::as_request)
            && can_share_read(*common, deadline)
        {
            clients.push(client);
        } else {
            self.reads_at = Some(self.messages.len());
            self.read_messages += 1;
            self.add_request(Request::Reads { deadline, clients: vec![client] });
        }
    }

    fn add_request(&mut self, request: Request) {
        self.messages.push(M::wrap(ApplicationMessage::Request(request)));
    }

    /// Counts a client's request of `bytes`, or refuses it.
    fn check_space(&mut self, bytes: usize, bytes_max: usize) -> Result<(), RequestError> {
        if self.closed {
            return Err(RequestError::Stopped);
        }
        // A request that exceeds the limit by itself is accepted if the queue is empty: the node
        // returns a better error.
        if self.client_bytes > 0 && self.client_bytes + bytes > bytes_max {
            return Err(RequestError::Busy);
        }
        self.client_bytes += bytes + REQUEST_OVERHEAD_BYTES;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::future::poll_fn;
    use std::task::{Context, Waker};

    fn read(inbox: &Inbox, timeout_s: u64) -> Option<RequestError> {
        let deadline = Instant::now() + Duration::from_secs(timeout_s);
        inbox.submit(Operation::Read { deadline }, None).err()
    }

    fn propose(inbox: &Inbox) -> Option<RequestError> {
        let (command, deadline) = ("a command".into(), Instant::now());
        inbox.submit(Operation::Propose { command, deadline }, None).err()
    }

    /// Whether `action` wakes a consensus thread that waits.
    async fn wakes(inbox: &Arc<Inbox>, action: impl FnOnce() -> Option<RequestError>) -> bool {
        let shared = Arc::clone(inbox);
        let waiting = tokio::spawn(poll_fn(move |context| shared.poll_waiting(context)));
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished(), "the task waits");
        assert_eq!(action(), None);
        tokio::task::yield_now().await;
        let is_woken = waiting.is_finished();
        waiting.abort();
        is_woken
    }

    #[tokio::test]
    async fn deferred_reads_are_taken_with_the_next_other_message() {
        let inbox = Arc::new(Inbox::new(1 << 20));
        inbox.defer_reads(true);
        for _ in 0..2 {
            assert!(!wakes(&inbox, || (1..=3).find_map(|s| read(&inbox, s))).await);
            assert!(wakes(&inbox, || propose(&inbox)).await);
            let mut batch = Vec::new();
            inbox.take(&mut batch);
            assert_eq!(batch.len(), 4);
        }
        assert!(!wakes(&inbox, || read(&inbox, 1)).await);
        inbox.defer_reads(false);
        assert!(inbox.poll_waiting(&mut Context::from_waker(Waker::noop())).is_ready());
        inbox.take(&mut Vec::new());
        assert!(wakes(&inbox, || read(&inbox, 1)).await);
    }

    #[tokio::test]
    async fn deferred_reads_do_not_fill_the_inbox() {
        let inbox = Arc::new(Inbox::new(20 * REQUEST_OVERHEAD_BYTES));
        inbox.defer_reads(true);
        assert!(!wakes(&inbox, || (0..9).find_map(|_| read(&inbox, 1))).await);
        assert!(wakes(&inbox, || read(&inbox, 1)).await);
    }

    #[test]
    fn reads_with_close_deadlines_share_a_message_until_it_is_taken() {
        let (inbox, now) = (Inbox::new(1 << 20), Instant::now());
        let readers = |deadlines: &[Instant]| -> Vec<usize> {
            for &deadline in deadlines {
                inbox.submit(Operation::Read { deadline }, None).unwrap();
            }
            let mut batch = Vec::new();
            inbox.take(&mut batch);
            let count = |message: &ApplicationMessage| match message {
                ApplicationMessage::Request(Request::Reads { clients, .. }) => clients.len(),
                _ => 0,
            };
            batch.iter().map(count).collect()
        };
        assert_eq!(readers(&[now, now, now, now + Duration::from_secs(1)]), [3, 1]);
        assert_eq!(readers(&[now]), [1], "a later read needs a later read index");
    }

    #[test]
    fn a_full_or_closed_inbox_refuses_requests() {
        let inbox = Inbox::new(10);
        assert_eq!(propose(&inbox), None);
        assert_eq!([propose(&inbox), read(&inbox, 1)], [Some(RequestError::Busy); 2]);
        inbox.close();
        assert_eq!(read(&inbox, 1), Some(RequestError::Stopped));
    }
}
