//! The messages of an application, wherever its state is.

use crate::agenda::AgreedTime;
use crate::error::CallError;
use crate::failures::CommandError;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The commands and replies of a [`Backend`](crate::Backend). Applications do not implement this trait.
pub trait BackendTypes: Sized + Send + Sync + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send + Sync + 'static;
    /// The result of a command.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    #[doc(hidden)]
    const RULES: Rules<Self::Command>;
}

/// A [`Backend`](crate::Backend) whose application has queries.
#[diagnostic::on_unimplemented(
    note = "implement `Queries` for an `App`, or `SqlQueries` for an `SqlApp`"
)]
pub trait BackendQueries: BackendTypes {
    /// A question about the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned;

    #[doc(hidden)]
    fn answer_at(
        state: &Self,
        query: Self::Query,
        time: AgreedTime,
    ) -> Result<Self::Answer, CallError>;
}

/// A [`Backend`](crate::Backend) whose application has events.
#[diagnostic::on_unimplemented(
    note = "implement `Events` for an `App`, or `SqlEvents` for an `SqlApp`"
)]
pub trait BackendEvents: BackendTypes {
    /// The value that a subscriber receives.
    type Event: Serialize + DeserializeOwned;
}

/// The items of an application that need no state. [`App`](crate::App) explains them.
#[expect(missing_docs, reason = "they have the names of those items")]
pub struct Rules<C> {
    pub version: u32,
    pub dropped_fields: &'static [&'static str],
    pub check: fn(&C) -> Result<(), String>,
    pub since: fn(&C) -> u32,
    pub frees_space: fn(&C) -> bool,
    pub confirms_outcomes: fn() -> bool,
}

/// The reply to a command, or the error for its caller. A command with an error has no effect.
pub type Outcome<A> = Result<<A as BackendTypes>::Reply, CommandError>;
