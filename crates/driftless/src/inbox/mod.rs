//! The node's inbox: a queue that tasks and threads fill, and that the consensus thread empties at
//! once.
//!
//! All messages that are waiting form one batch; nothing waits for a batch to fill. Only the
//! first message in an empty queue wakes the consensus thread, so a burst causes one wake-up. Reads
//! cause none while the node confirms earlier ones.
//!
//! The type of the messages says which senders an inbox has:
//!
//! | inbox of | message | senders |
//! |---|---|---|
//! | a member of a single group | [`Message`] | its application, its links and its threads |
//! | a member on a host | [`ApplicationMessage`] | its application |
//! | a host | `HostMessage` | its links, its threads, and the inboxes of its members |
//!
//! Handles and links are the same in both runtimes, so they send through the traits
//! [`ApplicationInbox`] and [`LinkInbox`].

pub(crate) mod answers;
mod application;
mod links;
pub(crate) mod mailbox;

pub use application::RequestHandler;
pub(crate) use application::{ApplicationInbox, ApplicationMessage, Operation, Request};
pub(crate) use links::{LinkInbox, LinkMessage, PeerLink};

use application::MemberMessage;
use driftless_node::raft::Time;
use driftless_node::{ComparisonDone, Event};
use driftless_typed::Budget;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// A message for the consensus thread of a single group.
pub(crate) enum Message {
    Application(ApplicationMessage),
    Link(LinkMessage),
    /// The result of work on another thread. (Boxed to keep the more frequent requests small.)
    Event(Box<Event>),
    /// The result of a job for a comparison, and the time that the work on it took.
    Compared {
        done: Box<ComparisonDone>,
        busy: Duration,
    },
    /// The apply thread has frozen the state machine, and returned it.
    Frozen,
    /// A thread of this node panicked, so the node must stop.
    Panicked(&'static str),
}

impl From<LinkMessage> for Message {
    fn from(message: LinkMessage) -> Self {
        Self::Link(message)
    }
}

impl MemberMessage for Message {
    fn wrap(message: ApplicationMessage) -> Self {
        Self::Application(message)
    }

    fn as_request(&mut self) -> Option<&mut Request> {
        match self {
            Self::Application(message) => message.as_request(),
            _ => None,
        }
    }
}

/// A queue of messages of the type `M`.
pub(crate) struct Inbox<M = Message> {
    state: Mutex<InboxState<M>>,
    client_bytes_max: usize,
    /// The node's deadline at the end of its last turn; `u64::MAX`: none.
    deadline: AtomicU64,
    /// The memory of the results that the port for clients has not sent yet.
    pub(crate) budget: Arc<Budget>,
}

struct InboxState<M> {
    messages: Vec<M>,
    /// The position of the last [`Request::Reads`], which further reads can join.
    reads_at: Option<usize>,
    /// The number of [`Request::Reads`], and whether they wait until the consensus thread wakes for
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

impl Inbox {
    /// Adds several events with one wake-up.
    pub(crate) fn push_events(&self, events: impl Iterator<Item = Event>) {
        self.change(|state| {
            if !state.closed {
                state.messages.extend(events.map(|event| Message::Event(Box::new(event))));
            }
        });
    }
}

impl<M> Inbox<M> {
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
    pub(crate) fn push(&self, message: M) {
        // Dropped after the queue is unlocked, because an application's handler may use the queue
        // when it is dropped.
        let mut message = Some(message);
        self.change(|state| {
            if !state.closed {
                state.messages.extend(message.take());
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

    /// Moves all messages to `batch`, which must be empty. Returns since when they were due.
    pub(crate) fn take(&self, batch: &mut Vec<M>) -> Option<Instant> {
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

    fn needs_turn(&self, state: &InboxState<M>) -> bool {
        // Deferred reads must leave space for other requests.
        let may_defer = state.defers_reads && state.client_bytes < self.client_bytes_max / 2;
        state.messages.len() > if may_defer { state.read_messages } else { 0 }
    }

    fn change<R>(&self, change: impl FnOnce(&mut InboxState<M>) -> R) -> R {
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

/// Notifies the consensus thread if the thread that owns this value panics.
pub(crate) struct PanicGuard<M> {
    inbox: Arc<Inbox<M>>,
    /// `None` once it is sent.
    message: Option<M>,
}

impl<M> PanicGuard<M> {
    pub(crate) fn new(inbox: Arc<Inbox<M>>, message: M) -> Self {
        Self { inbox, message: Some(message) }
    }
}

impl<M> Drop for PanicGuard<M> {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(message) = self.message.take()
        {
            self.inbox.push(message);
        }
    }
}

/// Closes the inbox even if the node panics, so that no client waits forever.
pub(crate) struct CloseInbox<M>(pub(crate) Arc<Inbox<M>>);

impl<M> Drop for CloseInbox<M> {
    fn drop(&mut self) {
        self.0.close();
    }
}
