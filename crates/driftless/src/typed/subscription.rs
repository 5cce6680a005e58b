//! Subscriptions to the events of a typed state machine, in the process of a member or through a client.

use super::connection::CallerTask;
use crate::handle::{Handle, TIMEOUT_MAX};
use bytes::Bytes;
use driftless_typed::{
    Backend, BackendEvents, CallError, Cursor, Delivery, Typed, Wish, cursor_of, decode_tolerantly,
    read_error, unavailable,
};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The events of one topic, in the order of the log. [`Handle::subscribe`] and
/// [`Client::subscribe`](crate::Client::subscribe) return it.
///
/// Subscribe first, and then check the state or try a command. No later change is missed then.
///
/// # Examples
///
/// A subscriber waits for the changes of a counter, without polling.
///
/// ```
/// use driftless::{App, Context, Events, LocalCluster, Notice, Typed};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Counter(u64);
///
/// impl App for Counter {
///     type Command = u64;
///     type Reply = ();
///
///     fn apply(&mut self, amount: u64, context: &mut Context<Self>) {
///         self.0 += amount;
///         context.emit("total", &self.0);
///     }
/// }
///
/// impl Events for Counter {
///     type Event = u64;
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = LocalCluster::start(3, |_| Typed::<Counter>::new())?;
/// let counter = cluster.leader().await;
/// let mut totals = counter.subscribe("total").await?;
/// counter.call(5).await?;
/// assert_eq!(totals.next().await?, Notice::Events(vec![5]));
/// # Ok(()) }
/// ```
pub struct Subscription<A: Backend + BackendEvents>(Source<A>);

/// The next item of a [`Subscription`]: events, or a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice<E> {
    /// The next events. There is at least one.
    Events(Vec<E>),
    /// Events may have been lost, so read the state again. The subscription continues with later events.
    Gap,
}

enum Source<A: Backend + BackendEvents> {
    Member(Handle<Typed<A>>, Cursor),
    Client(Remote),
}

struct Remote {
    task: Arc<CallerTask>,
    topic: Bytes,
    /// The last step that was delivered, and its mark.
    after: (u64, u64),
    /// The request outlasts a cancelled [`Subscription::next`], so that it is not sent again.
    waiting: Option<Waiting>,
}

type Waiting = Pin<Box<dyn Future<Output = Result<Bytes, CallError>> + Send + Sync>>;

impl<A: Backend + BackendEvents> Handle<Typed<A>> {
    /// Subscribes to the events that [`Context::emit`](crate::Context::emit) sends to `topic` from
    /// now on. The events arrive when this member applies them, and so not while it is cut off.
    pub async fn subscribe(&self, topic: impl AsRef<[u8]>) -> Result<Subscription<A>, CallError> {
        self.read_barrier(self.deadline()).await.map_err(read_error)?;
        Ok(Subscription(Source::Member(
            self.clone(),
            cursor_of(self.reader(), topic.as_ref(), None),
        )))
    }
}

impl<A: Backend + BackendEvents> Subscription<A> {
    pub(super) async fn through(
        task: Arc<CallerTask>,
        topic: Bytes,
        timeout: Duration,
    ) -> Result<Self, CallError> {
        let Delivery { through, mark, .. } = decoded(&task.fulfil(Wish::Position, timeout).await?)?;
        Ok(Self(Source::Client(Remote { task, topic, after: (through, mark), waiting: None })))
    }

    /// Waits for the next events, also through failovers and outages of any length. Dropping the future
    /// loses no event, so it can be used with a timeout or in `select!`.
    ///
    /// Fails if the member of a [`Handle`] has stopped, or if a member refuses a client, for
    /// example because the topic is larger than a command may be. The call also fails if this
    /// program cannot decode an event. The next call then continues after the events that arrived
    /// with that event.
    pub async fn next(&mut self) -> Result<Notice<A::Event>, CallError> {
        let delivery = match &mut self.0 {
            Source::Member(handle, cursor) => tokio::select! {
                biased;
                delivery = poll_fn(|context| cursor.poll(context.waker())) => delivery,
                _ = handle.ended() => return Err(unavailable("the member has stopped", false)),
            },
            Source::Client(remote) => remote.next().await?,
        };
        let Some(events) = delivery.events else { return Ok(Notice::Gap) };
        events.iter().map(|event| decoded(event)).collect::<Result<_, _>>().map(Notice::Events)
    }
}

impl Remote {
    async fn next(&mut self) -> Result<Delivery, CallError> {
        loop {
            let waiting = self.waiting.get_or_insert_with(|| {
                let (task, (after, mark)) = (self.task.clone(), self.after);
                let wish = Wish::Wait(after, mark, self.topic.clone());
                Box::pin(async move { task.fulfil(wish, TIMEOUT_MAX).await })
            });
            let result = waiting.await;
            self.waiting = None;
            let delivery: Delivery = decoded(&result?)?;
            self.after = (delivery.through, delivery.mark);
            if delivery.events != Some(Vec::new()) {
                return Ok(delivery);
            }
        }
    }
}

fn decoded<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    decode_tolerantly(bytes)
        .map_err(|why| CallError::Refused(format!("this program cannot decode an event: {why}")))
}

impl<A: Backend + BackendEvents> fmt::Debug for Subscription<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}
