//! The outcomes of commands, which the members compare (ADR 20).

use std::fmt;

/// The hashes of the outcome of one command or timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutcomeDigest {
    /// The command or the tick, numbered like [`Failure::command`](crate::Failure::command).
    pub command: Option<usize>,
    /// A hash of its failure, or of its changes. All programs must agree on it. It is 0 if there are none.
    pub changes: u64,
    /// A hash of its reply and its events. Only programs of one version must agree on it.
    pub reply: u64,
}

/// The state after a batch or a snapshot. Its events and the results of its queries wait for the node.
pub trait UnconfirmedState: fmt::Debug + Send {
    /// A majority has had all outcomes that have led to this state.
    fn confirm(&self);

    /// The state is in doubt, so the queries that wait now must fail.
    fn refuse(&self);
}
