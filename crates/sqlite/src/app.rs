//! The traits that an application implements.

use crate::error::Result;
use crate::program::Function;
use crate::sql::Sql;
use crate::sqlite::Sqlite;
use driftless_typed::{AgreedTime, BackendEvents, BackendQueries, BackendTypes, CallError, Rules};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Time, timers, random numbers and events for [`SqlApp::apply`].
pub type Context<'a, D> = driftless_typed::Context<'a, Sqlite<D>>;

/// A replicated service whose state is an SQLite database. Every member applies the same commands in the same order.
///
/// Only the command, the database and the [`Context`] may influence `apply`. In SQL, `random()` and `'now'` are the same
/// on all members. The [crate](crate) has an example.
pub trait SqlApp: Sized + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// The SQL for each version of the program. The first entry creates the schema of version 0, and each further one
    /// migrates it to the next version.
    ///
    /// Append an entry for each change of the schema, the types or `apply`. It may be empty. A migration runs when all
    /// members have its version, so `apply` must also work with the schema before it: see [`Sql::version`].
    const SCHEMA: &[&str];

    /// The fields that commands of an earlier version had, and that this version drops, such as `"Transfer.memo"`.
    const DROPPED_FIELDS: &[&str] = &[];

    /// Further functions for statements. The schema cannot call them, so that other programs can open an export.
    ///
    /// Add a function together with a new entry of [`SCHEMA`](Self::SCHEMA), and never change its results.
    const FUNCTIONS: &[Function] = &[];

    /// Applies a command. If it returns an error, its statements, timers and events have no effect. A panic stops every
    /// member at this entry of the log.
    fn apply(
        sql: &Sql,
        command: Self::Command,
        context: &mut Context<'_, Self>,
    ) -> Result<Self::Reply>;

    /// Whether the command with this reply has failed. Its statements, timers and events then have no effect, and the caller
    /// still gets the reply. With `type Reply = Result<T, YourError>`, return `reply.is_err()`.
    ///
    /// Like `apply`, this function must keep its result for the commands of earlier versions.
    fn is_failure(reply: &Self::Reply) -> bool {
        let _ = reply;
        false
    }

    /// Refuses a command before it enters the log. The caller gets `CallError::Invalid`.
    fn check(command: &Self::Command) -> std::result::Result<(), String> {
        let _ = command;
        Ok(())
    }

    /// The first version that knows this command. It is refused until all members have that version.
    fn since(command: &Self::Command) -> u32 {
        let _ = command;
        0
    }

    /// Whether a command makes the database smaller. When disks are nearly full, only these are accepted.
    ///
    /// This function must not block, because it can run on the thread that sends heartbeats.
    fn frees_space(command: &Self::Command) -> bool {
        let _ = command;
        false
    }

    /// Whether replies, events and the results of queries wait until a majority has computed the same outcome.
    ///
    /// Returning false saves a round trip for each command. A member that computes differently can then acknowledge a command
    /// that the cluster loses.
    fn confirms_outcomes() -> bool {
        true
    }
}

/// Reads for clients in other processes. A member answers them if it was started with `Typed::with_queries`.
pub trait SqlQueries: SqlApp {
    /// A question about the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    /// Answers a query. All its statements see one state, and none can write.
    fn query(sql: &Sql, query: Self::Query) -> Result<Self::Answer>;

    /// Answers a query that depends on the agreed time. Members call only this function, which calls
    /// [`query`](Self::query) by default.
    fn query_at(sql: &Sql, query: Self::Query, time: AgreedTime) -> Result<Self::Answer> {
        let _ = time;
        Self::query(sql, query)
    }
}

/// Events for which callers can wait, instead of polling. `Context::emit` sends an event.
pub trait SqlEvents: SqlApp {
    /// The value that a subscriber receives.
    type Event: Serialize + DeserializeOwned;
}

impl<D: SqlApp> BackendTypes for Sqlite<D> {
    type Command = D::Command;
    type Reply = D::Reply;

    const RULES: Rules<D::Command> = Rules {
        version: D::SCHEMA.len().checked_sub(1).expect("`SCHEMA` needs an entry for version 0")
            as u32,
        dropped_fields: D::DROPPED_FIELDS,
        check: D::check,
        since: D::since,
        frees_space: D::frees_space,
        confirms_outcomes: D::confirms_outcomes,
    };
}

impl<D: SqlQueries> BackendQueries for Sqlite<D> {
    type Query = D::Query;
    type Answer = D::Answer;

    fn answer_at(
        state: &Self,
        query: D::Query,
        time: AgreedTime,
    ) -> std::result::Result<D::Answer, CallError> {
        D::query_at(state, query, time).map_err(|error| CallError::Failed(error.to_string()))
    }
}

impl<D: SqlEvents> BackendEvents for Sqlite<D> {
    type Event = D::Event;
}
