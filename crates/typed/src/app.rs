//! The traits that an application implements, and the context of `apply`.

use crate::agenda::{Agenda, AgreedTime, TimerId};
use crate::encoding::{encode, encode_checked, fingerprint};
use crate::feed::{Emitted, Feed};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The state of a replicated service. A new cluster begins with the [`Default::default`] of one member,
/// and every member applies the same commands in the same order.
///
/// Only the command, the state and the [`Context`] may influence `apply`. Do not use the system's
/// clock, other random numbers, or the order of a `HashMap`. Every member applies a command, and again
/// after a restart, so `apply` must have no effects outside of the state.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/app.md"))]
pub trait App: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// The version of this program. Increase it with each change of the types or of `apply`.
    const VERSION: u32 = 0;

    /// The fields that an earlier version has stored, and whose data this version drops, such as `"Queue.notes"`. A
    /// member stops if the state or a command of an earlier version has any other field that its type lacks.
    const DROPPED_FIELDS: &[&str] = &[];

    /// Applies a command. A panic stops every member at this entry of the log.
    fn apply(&mut self, command: Self::Command, context: &mut Context<'_, Self>) -> Self::Reply;

    /// Rebuilds the fields that are not serialized, such as an index, after the state was decoded. It
    /// must not change the other fields.
    fn after_restore(&mut self) {}

    /// Refuses a command before it enters the log. The caller gets [`CallError::Invalid`](crate::CallError).
    fn check(command: &Self::Command) -> Result<(), String> {
        let _ = command;
        Ok(())
    }

    /// The first version that knows this command. It is refused until all members have that version.
    fn since(command: &Self::Command) -> u32 {
        let _ = command;
        0
    }

    /// Whether a command makes the state smaller. When disks are nearly full, only these are accepted.
    ///
    /// This function must not block, because it can run on the thread that sends heartbeats.
    fn frees_space(command: &Self::Command) -> bool {
        let _ = command;
        false
    }
}

/// Reads for clients in other processes. They get no entry in the log. A member answers them if its
/// state machine was created [`with_queries`](crate::Typed::with_queries).
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/queries.md"))]
pub trait Queries: App {
    /// A question about the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// Answers a query. Commands wait meanwhile.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Answers a query that depends on the agreed time. Members call only this method, which calls
    /// [`query`](Self::query) by default.
    fn query_at(&self, query: Self::Query, time: AgreedTime) -> Self::Answer {
        let _ = time;
        self.query(query)
    }
}

/// Events for which callers can wait, instead of polling. [`Context::emit`] sends an event.
///
/// `driftless::Subscription` has an example.
pub trait Events: App {
    /// The value that a subscriber receives. Use `()` if the subscriber only has to wake up.
    type Event: Serialize + DeserializeOwned;
}

/// Time, timers, random numbers and events for [`App::apply`]. They are the same on every member.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/context.md"))]
pub struct Context<'a, A: App> {
    pub(crate) agenda: &'a mut Agenda<A::Command>,
    pub(crate) version: u32,
    /// The number of this call of `apply`.
    pub(crate) step: u64,
    pub(crate) timer: Option<TimerId>,
    /// `None` in the copy that checks the state.
    pub(crate) feed: Option<&'a Feed>,
    /// The events of this call, if they are checked.
    pub(crate) inspected: Option<Vec<Emitted>>,
}

impl<A: App> Context<'_, A> {
    /// The time that the cluster has run, to a millisecond. It never goes back, and does not depend on
    /// any wall clock. Without a pending timer, restarts can lose the time since the last command.
    pub fn elapsed(&self) -> Duration {
        self.agenda.elapsed()
    }

    /// The wall clock of the leader. It is as wrong as that clock, and may go back.
    #[expect(clippy::disallowed_types, reason = "the value comes from the log")]
    pub fn now(&self) -> std::time::SystemTime {
        self.agenda.time().now()
    }

    /// A random number. It is not fit for secrets.
    pub fn random(&mut self) -> u64 {
        self.agenda.random()
    }

    /// The newest [`App::VERSION`] that all members have. Decide by it if a command has another effect
    /// since some version.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Applies `command` once, when `delay` has passed: never earlier, and later if the cluster has no
    /// leader then. Its reply is dropped.
    pub fn after(&mut self, delay: Duration, command: A::Command) -> TimerId {
        self.agenda.schedule(delay, command)
    }

    /// The timer whose command is being applied. `None`: a caller has sent the command.
    pub fn timer(&self) -> Option<TimerId> {
        self.timer
    }

    /// Cancels a timer. Returns false if it has fired or was cancelled already.
    pub fn cancel(&mut self, timer: TimerId) -> bool {
        self.agenda.cancel(timer)
    }

    /// Sends `event` to the subscribers of `topic`, on all members. It is not a part of the state. If it
    /// cannot be encoded, they get a gap.
    pub fn emit(&mut self, topic: impl AsRef<[u8]>, event: &A::Event)
    where
        A: Events,
    {
        let mut bytes = Vec::new();
        let hash = match self.inspected {
            Some(_) => encode_checked(event, &mut bytes).and_then(|()| fingerprint(event)),
            None => encode(event, &mut bytes).map(|()| 0),
        };
        let content = hash.map(|hash| (bytes.into_boxed_slice().into(), hash));
        let emitted =
            Emitted { step: self.step, topic: Bytes::copy_from_slice(topic.as_ref()), content };
        self.inspected.iter_mut().for_each(|events| events.push(emitted.clone()));
        self.feed.inspect(|feed| feed.push(emitted));
    }
}
