//! The traits that an application in a struct implements.

use crate::agenda::AgreedTime;
use crate::backend_types::{BackendEvents, BackendQueries, BackendTypes, Rules};
use crate::context::Context;
use crate::error::CallError;
use serde::Serialize;
use serde::de::DeserializeOwned;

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

    /// Whether replies, events and the results of queries wait until a majority has computed the same replies and events.
    ///
    /// A member that computes differently then gives no caller a wrong result. Each command takes one more round trip.
    fn confirms_outcomes() -> bool {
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

impl<A: App> BackendTypes for A {
    type Command = <A as App>::Command;
    type Reply = <A as App>::Reply;

    const RULES: Rules<Self::Command> = Rules {
        version: A::VERSION,
        dropped_fields: A::DROPPED_FIELDS,
        check: A::check,
        since: A::since,
        frees_space: A::frees_space,
        confirms_outcomes: A::confirms_outcomes,
    };
}

impl<A: Queries> BackendQueries for A {
    type Query = <A as Queries>::Query;
    type Answer = <A as Queries>::Answer;

    fn answer_at(app: &A, query: Self::Query, time: AgreedTime) -> Result<Self::Answer, CallError> {
        Ok(app.query_at(query, time))
    }
}

impl<A: Events> BackendEvents for A {
    type Event = <A as Events>::Event;
}
