//! The node's inbox: a queue that tasks and threads fill, and that the shard empties at once.
//!
//! All messages that are waiting form one batch; nothing waits for a batch to fill. Only the
//! first message in an empty queue wakes the shard, so a burst causes one wake-up. Reads cause none
//! while the node confirms earlier ones.

pub(crate) mod answers;
pub(crate) mod outbox;

use crate::consensus::application::RequestHandler;
use crate::inbox::answers::AnswerSender;
use bytes::Bytes;
use driftless_node::raft::Time;
use driftless_node::{ClientRequest, Event, Frame, LinkId, RequestError, RequestToken};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::runtime;

/// A link to a peer, as the shard uses it.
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

/// A message for the shard.
pub(crate) enum Message {
    /// An event. (Boxed to keep the more frequent requests small.)
    Event(Box<Event>),
    /// A new link. The event contains its direction.
    Opened(Box<(Arc<dyn PeerLink>, Event)>),
    /// A client's command.
    Propose { command: Bytes, deadline: Instant, answer: AnswerSender },
    /// Reads of clients, which are confirmed together.
    Reads { deadline: Instant, answers: Vec<AnswerSender> },
    /// A less frequent request of a client.
    Request { request: MakeRequest, answer: AnswerSender },
    /// The application's handler for requests to the leader, and the runtime for it.
    Handler(RequestHandler, runtime::Handle),
    /// The result of a job for a comparison, and the time that the work on it took.
    Compared(Box<(driftless_node::ComparisonDone, Duration)>),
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

/// A command of a client, or a read if there is no command.
pub(crate) struct Request {
    pub(crate) command: Option<Bytes>,
    pub(crate) deadline: Instant,
    pub(crate) answer: AnswerSender,
}

/// Creates a request with the token that the shard assigns.
pub(crate) type MakeRequest = Box<dyn FnOnce(RequestToken) -> ClientRequest + Send>;

/// The queue.
pub(crate) struct Inbox {
    state: Mutex<State>,
    client_bytes_max: usize,
    /// The node's deadline at the end of its last turn; `u64::MAX`: none.
    deadline: AtomicU64,
}

struct State {
    messages: Vec<Message>,
    /// The position of the last [`Message::Reads`], which further reads can join.
    reads_at: Option<usize>,
    /// The number of [`Message::Reads`], and whether they wait until the shard wakes for another reason.
    read_messages: usize,
    defers_reads: bool,
    /// The size of the commands in `messages`, including the overhead of each request.
    client_bytes: usize,
    /// The size of the peers' frames in `messages`.
    link_bytes: usize,
    /// The waker of the shard while it waits.
    shard: Option<Waker>,
    closed: bool,
}

/// The memory that a request needs in addition to its command.
const REQUEST_OVERHEAD_BYTES: usize = 256;

/// Whether reads with these deadlines are confirmed together. An outbox and the inbox both combine
/// reads, so a read can fail 5 ms too early or too late.
pub(crate) fn can_share_read(one: Instant, other: Instant) -> bool {
    one.max(other) - one.min(other) <= Duration::from_micros(2_500)
}

/// The size of queued frames at which the links stop reading.
const LINK_BYTES_MAX: usize = 32 << 20;

impl Inbox {
    /// An empty queue that accepts `client_bytes_max` of requests between two turns of the
    /// shard.
    pub(crate) fn new(client_bytes_max: usize) -> Self {
        Self {
            state: Mutex::new(State {
                messages: Vec::new(),
                reads_at: None,
                read_messages: 0,
                defers_reads: false,
                client_bytes: 0,
                link_bytes: 0,
                shard: None,
                closed: false,
            }),
            client_bytes_max,
            deadline: AtomicU64::new(u64::MAX),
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

    /// Adds commands and reads with one wake-up. Those that do not fit are answered with an error.
    pub(crate) fn push_requests(&self, requests: impl IntoIterator<Item = Request>) {
        let mut refused = Vec::new();
        self.change(|state| {
            for Request { command, deadline, answer } in requests {
                let bytes = command.as_ref().map_or(0, Bytes::len);
                match (state.check_space(bytes, self.client_bytes_max), command) {
                    (Err(error), _) => refused.push((answer, error)),
                    (Ok(()), None) => state.add_read(deadline, answer),
                    (Ok(()), Some(command)) => {
                        state.messages.push(Message::Propose { command, deadline, answer });
                    }
                }
            }
        });
        for (answer, error) in refused {
            answer.refuse(error);
        }
    }

    /// Adds a client's request of `bytes`, unless the queue is full.
    pub(crate) fn push_request(&self, bytes: usize, message: Message) -> Result<(), RequestError> {
        self.change(|state| {
            state.check_space(bytes, self.client_bytes_max)?;
            state.messages.push(message);
            Ok(())
        })
    }

    /// Whether links should pause reading.
    pub(crate) fn is_full_of_frames(&self) -> bool {
        self.state.lock().link_bytes > LINK_BYTES_MAX
    }

    /// Sets whether reads may wait until the shard wakes for another reason.
    pub(crate) fn defer_reads(&self, defers_reads: bool) {
        self.state.lock().defers_reads = defers_reads;
    }

    /// Ready if there are messages that cannot wait. Otherwise, `context` is woken by the next one.
    pub(crate) fn poll_waiting(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if self.needs_turn(&state) {
            return Poll::Ready(());
        }
        match &mut state.shard {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Publishes the node's deadline.
    pub(crate) fn set_deadline(&self, deadline: Option<Time>) {
        self.deadline.store(deadline.map_or(u64::MAX, |deadline| deadline.0), Relaxed);
    }

    /// Wakes the shard if the node's deadline has passed. Returns whether it has.
    pub(crate) fn wake_if_due(&self, now: Time) -> bool {
        if now.0 < self.deadline.load(Relaxed) {
            return false;
        }
        let shard = self.state.lock().shard.take();
        if let Some(shard) = shard {
            shard.wake();
        }
        true
    }

    /// Moves all messages to `batch`, which must be empty.
    pub(crate) fn take(&self, batch: &mut Vec<Message>) {
        debug_assert!(batch.is_empty());
        let mut state = self.state.lock();
        std::mem::swap(&mut state.messages, batch);
        (state.reads_at, state.read_messages) = (None, 0);
        state.client_bytes = 0;
        state.link_bytes = 0;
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

    fn needs_turn(&self, state: &State) -> bool {
        // Deferred reads must leave space for other requests.
        let may_defer = state.defers_reads && state.client_bytes < self.client_bytes_max / 2;
        state.messages.len() > if may_defer { state.read_messages } else { 0 }
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let (result, shard) = {
            let mut state = self.state.lock();
            let result = change(&mut state);
            let shard = if self.needs_turn(&state) { state.shard.take() } else { None };
            (result, shard)
        };
        if let Some(shard) = shard {
            shard.wake();
        }
        result
    }
}

impl State {
    /// The shard determines the read index after it has taken the message, so one read index is valid
    /// for all reads in it.
    fn add_read(&mut self, deadline: Instant, answer: AnswerSender) {
        self.client_bytes += (answer.count() as usize - 1) * REQUEST_OVERHEAD_BYTES;
        if let Some(at) = self.reads_at
            && let Some(Message::Reads { deadline: common, answers }) = self.messages.get_mut(at)
            && can_share_read(*common, deadline)
        {
            answers.push(answer);
        } else {
            self.reads_at = Some(self.messages.len());
            self.read_messages += 1;
            self.messages.push(Message::Reads { deadline, answers: vec![answer] });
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

/// Notifies the shard if the thread that owns this value panics.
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
    use crate::inbox::answers::answer_channel;
    use std::future::poll_fn;

    fn push(inbox: &Inbox, command: Option<Bytes>, timeout_s: u64) {
        let deadline = Instant::now() + Duration::from_secs(timeout_s);
        inbox.push_requests([Request { command, deadline, answer: answer_channel().0 }]);
    }

    /// Whether `action` wakes a shard that waits.
    async fn wakes(inbox: &Arc<Inbox>, action: impl FnOnce()) -> bool {
        let shared = Arc::clone(inbox);
        let shard = tokio::spawn(poll_fn(move |context| shared.poll_waiting(context)));
        tokio::task::yield_now().await;
        assert!(!shard.is_finished(), "the shard waits");
        action();
        tokio::task::yield_now().await;
        let is_woken = shard.is_finished();
        shard.abort();
        is_woken
    }

    #[tokio::test]
    async fn deferred_reads_are_taken_with_the_next_other_message() {
        let inbox = Arc::new(Inbox::new(1 << 20));
        inbox.defer_reads(true);
        for _ in 0..2 {
            assert!(!wakes(&inbox, || (1..=3).for_each(|s| push(&inbox, None, s))).await);
            assert!(wakes(&inbox, || push(&inbox, Some("command".into()), 1)).await);
            let mut batch = Vec::new();
            inbox.take(&mut batch);
            assert_eq!(batch.len(), 4);
        }
        assert!(!wakes(&inbox, || push(&inbox, None, 1)).await);
        inbox.defer_reads(false);
        assert!(inbox.poll_waiting(&mut Context::from_waker(Waker::noop())).is_ready());
        inbox.take(&mut Vec::new());
        assert!(wakes(&inbox, || push(&inbox, None, 1)).await);
    }

    #[tokio::test]
    async fn deferred_reads_do_not_fill_the_inbox() {
        let inbox = Arc::new(Inbox::new(20 * REQUEST_OVERHEAD_BYTES));
        inbox.defer_reads(true);
        assert!(!wakes(&inbox, || (0..9).for_each(|_| push(&inbox, None, 1))).await);
        assert!(wakes(&inbox, || push(&inbox, None, 1)).await);
    }
}
