//! The node's inbox: a queue that tasks and threads fill, and that the consensus thread empties at
//! once.
//!
//! All messages that are waiting form one batch; nothing waits for a batch to fill. Only the
//! first message in an empty queue wakes the consensus thread, so a burst causes one wake-up. Reads
//! cause none while the node confirms earlier ones.

pub(crate) mod answers;
pub(crate) mod mailbox;

use crate::consensus::snapshot_demands::SnapshotReply;
use crate::inbox::answers::Client;
use crate::inbox::mailbox::Mailbox;
use crate::storage::export_file::OpenReply;
use bytes::Bytes;
use driftless_host::internal::HostEvent;
use driftless_node::raft::{GroupId, Time};
use driftless_node::{Answer, ClientRequest, Event, Frame, LinkId, RequestError, RequestToken};
use driftless_typed::internal::{Budget, Ticket};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::runtime;
use tokio::sync::oneshot;

/// Answers requests to the leader: see
/// [`Handle::answer_requests`](crate::Handle::answer_requests).
pub type RequestHandler =
    Arc<dyn Fn(Bytes) -> Pin<Box<dyn Future<Output = Bytes> + Send>> + Send + Sync>;

/// A link to a peer, as the consensus thread uses it.
pub(crate) trait PeerLink: Send + Sync {
    fn id(&self) -> LinkId;

    /// The name of its other end, for messages.
    fn remote_address(&self) -> String;

    /// Queues a frame.
    fn queue(&self, frame: Frame);

    /// Sends the queued frames.
    fn flush(&self);

    /// Closes the link after the queued frames are sent.
    fn close(&self);
}

/// A message for the consensus thread.
pub(crate) enum Message {
    /// An event. (Boxed to keep the more frequent requests small.)
    Event(Box<Event>),
    /// A new link. The event contains its direction.
    Opened(Box<(Arc<dyn PeerLink>, Event)>),
    /// A client's command.
    Propose { command: Bytes, deadline: Instant, client: Client },
    /// Reads of clients, which are confirmed together.
    Reads { deadline: Instant, clients: Vec<Client> },
    /// A less frequent request of a client.
    Request { request: MakeRequest, client: Client },
    /// The application's handler for requests to the leader, and the runtime for it.
    Handler(RequestHandler, runtime::Handle),
    /// The result of a job for a comparison, and the time that the work on it took.
    Compared(Box<(driftless_node::ComparisonDone, Duration)>),
    /// Take a snapshot.
    Snapshot(SnapshotReply),
    /// Open the newest snapshot for an export.
    OpenSnapshot(OpenReply),
    /// For a host of many groups: the result of work on another thread.
    Host(Box<HostEvent>),
    /// For a host of many groups: the inbox of this group has messages.
    Ready(GroupId),
    /// Stop the node.
    Stop,
    /// A thread of this node panicked, so the node must stop.
    Panicked(&'static str),
}

impl Message {
    /// A message with `event`.
    pub(crate) fn event(event: Event) -> Self {
        Self::Event(Box::new(event))
    }

    /// A message about a new link.
    pub(crate) fn opened(link: Arc<dyn PeerLink>, event: Event) -> Self {
        Self::Opened(Box::new((link, event)))
    }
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

/// The queue.
pub(crate) struct Inbox {
    state: Mutex<InboxState>,
    client_bytes_max: usize,
    /// The node's deadline at the end of its last turn; `u64::MAX`: none.
    deadline: AtomicU64,
    /// The memory of the results that the port for clients has not sent yet.
    pub(crate) budget: Arc<Budget>,
}

struct InboxState {
    messages: Vec<Message>,
    /// The position of the last [`Message::Reads`], which further reads can join.
    reads_at: Option<usize>,
    /// The number of [`Message::Reads`], and whether they wait until the consensus thread wakes for
    /// another reason.
    read_messages: usize,
    defers_reads: bool,
    /// The size of the commands in `messages`, including the overhead of each request.
    client_bytes: usize,
    /// The size of the peers' frames in `messages`.
    link_bytes: usize,
    /// The waker of the consensus thread while it waits.
    waker: Option<Waker>,
    /// Since when there are messages that cannot wait.
    due_since: Option<Instant>,
    closed: bool,
}

/// The memory that a request needs in addition to its command.
const REQUEST_OVERHEAD_BYTES: usize = 256;

/// Whether reads with these deadlines are confirmed together. A read can fail this much too early or
/// too late.
fn can_share_read(one: Instant, other: Instant) -> bool {
    one.max(other) - one.min(other) <= Duration::from_micros(2_500)
}

/// The size of queued frames at which the links stop reading.
const LINK_BYTES_MAX: usize = 32 << 20;

impl Inbox {
    /// An empty queue that accepts `client_bytes_max` of requests between two turns of the
    /// consensus thread.
    pub(crate) fn new(client_bytes_max: usize) -> Self {
        Self::with_budget(client_bytes_max, Budget::new(Budget::BYTES))
    }

    /// An empty queue whose results count in the budget of another one.
    pub(crate) fn with_budget(client_bytes_max: usize, budget: Arc<Budget>) -> Self {
        Self {
            state: Mutex::new(InboxState {
                messages: Vec::new(),
                reads_at: None,
                read_messages: 0,
                defers_reads: false,
                client_bytes: 0,
                link_bytes: 0,
                waker: None,
                due_since: None,
                closed: false,
            }),
            client_bytes_max,
            deadline: AtomicU64::new(u64::MAX),
            budget,
        }
    }

    /// Adds a message. After [`Inbox::close`] it is dropped, which reports the end to its
    /// sender.
    pub(crate) fn push(&self, message: Message) {
        // Dropped after the queue is unlocked, because an application's handler may use the queue
        // when it is dropped.
        let mut message = Some(message);
        self.change(|state| {
            if !state.closed {
                state.messages.extend(message.take());
            }
        });
    }

    /// Adds several events with one wake-up.
    pub(crate) fn push_events(&self, events: impl Iterator<Item = Event>) {
        self.change(|state| {
            if !state.closed {
                state.messages.extend(events.map(Message::event));
            }
        });
    }

    /// Adds frames of a link with a total size of `bytes`.
    pub(crate) fn push_frames(&self, frames: impl Iterator<Item = Event>, bytes: usize) {
        self.change(|state| {
            if !state.closed {
                state.link_bytes += bytes;
                state.messages.extend(frames.map(Message::event));
            }
        });
    }

    /// Adds a client's request, unless the queue is full. `runtime` delivers the answer.
    pub(crate) fn submit(
        &self,
        operation: Operation,
        runtime: Option<runtime::Handle>,
    ) -> Result<oneshot::Receiver<(Answer, Instant)>, RequestError> {
        let (channel, answered) = oneshot::channel();
        let client = Client::Task { channel, runtime };
        self.change(|state| state.submit(operation, client, self.client_bytes_max))?;
        Ok(answered)
    }

    /// Adds the requests of the port for clients with one wake-up. `mailbox` gets their answers.
    pub(crate) fn submit_all(
        &self,
        requests: impl Iterator<Item = (Ticket, Operation)>,
        mailbox: &Arc<Mailbox>,
    ) {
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

    /// Blocks the thread that applies commands while the port holds too many results. The port ends
    /// connections if that lasts.
    pub(crate) fn wait_for_budget(&self) {
        while self.budget.is_full() && !self.state.lock().closed {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Whether links should pause reading.
    pub(crate) fn is_full_of_frames(&self) -> bool {
        self.state.lock().link_bytes > LINK_BYTES_MAX
    }

    /// Sets whether reads may wait until the consensus thread wakes for another reason.
    pub(crate) fn defer_reads(&self, defers_reads: bool) {
        self.state.lock().defers_reads = defers_reads;
    }

    /// Ready if there are messages that cannot wait. Otherwise, `context` is woken by the next
    /// message.
    pub(crate) fn poll_waiting(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if self.needs_turn(&state) {
            return Poll::Ready(());
        }
        match &mut state.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Publishes the node's deadline.
    pub(crate) fn set_deadline(&self, deadline: Option<Time>) {
        self.deadline.store(deadline.map_or(u64::MAX, |deadline| deadline.0), Relaxed);
    }

    /// How long ago the published deadline has passed.
    pub(crate) fn overdue_by(&self, now: Time) -> Duration {
        Duration::from_micros(now.0.saturating_sub(self.deadline.load(Relaxed)))
    }

    /// Wakes the consensus thread if the node's deadline has passed. Returns whether it has.
    pub(crate) fn wake_if_due(&self, now: Time) -> bool {
        if now.0 < self.deadline.load(Relaxed) {
            return false;
        }
        let waker = self.state.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
        true
    }

    /// Moves all messages to `batch`, which must be empty. Returns since when they were due.
    pub(crate) fn take(&self, batch: &mut Vec<Message>) -> Option<Instant> {
        debug_assert!(batch.is_empty());
        let mut state = self.state.lock();
        std::mem::swap(&mut state.messages, batch);
        (state.reads_at, state.read_messages) = (None, 0);
        state.client_bytes = 0;
        state.link_bytes = 0;
        state.due_since.take()
    }

    /// Drops all messages, and accepts no more.
    pub(crate) fn close(&self) {
        self.set_deadline(None);
        let dropped = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.messages)
        };
        drop(dropped);
    }

    fn needs_turn(&self, state: &InboxState) -> bool {
        // Deferred reads must leave space for other requests.
        let may_defer = state.defers_reads && state.client_bytes < self.client_bytes_max / 2;
        state.messages.len() > if may_defer { state.read_messages } else { 0 }
    }

    fn change<R>(&self, change: impl FnOnce(&mut InboxState) -> R) -> R {
        let (result, waker) = {
            let mut state = self.state.lock();
            let result = change(&mut state);
            let waker = if self.needs_turn(&state) {
                state.due_since.get_or_insert_with(Instant::now);
                state.waker.take()
            } else {
                None
            };
            (result, waker)
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        result
    }
}

impl InboxState {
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
                self.messages.push(Message::Propose { command, deadline, client });
            }
            Operation::Read { deadline } => self.add_read(deadline, client),
            Operation::Other { request, .. } => {
                self.messages.push(Message::Request { request, client });
            }
        }
        Ok(())
    }

    /// The consensus thread determines the read index after it has taken the message, so one read
    /// index is valid for all reads in it.
    fn add_read(&mut self, deadline: Instant, client: Client) {
        if let Some(at) = self.reads_at
            && let Some(Message::Reads { deadline: common, clients }) = self.messages.get_mut(at)
            && can_share_read(*common, deadline)
        {
            clients.push(client);
        } else {
            self.reads_at = Some(self.messages.len());
            self.read_messages += 1;
            self.messages.push(Message::Reads { deadline, clients: vec![client] });
        }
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

/// Notifies the consensus thread if the thread that owns this value panics.
pub(crate) struct PanicGuard {
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) thread: &'static str,
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.inbox.push(Message::Panicked(self.thread));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::future::poll_fn;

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
            let count = |message: &Message| match message {
                Message::Reads { clients, .. } => clients.len(),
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
