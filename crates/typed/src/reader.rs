//! A member's state, and its readers (ADR 10).

use crate::agenda::AgreedTime;
use crate::app::App;
use crate::entry::ClientAddress;
use crate::error::{CallError, unavailable};
use crate::feed::{Cursor, EventBudget, Feed};
use crate::panics::refusing_panics;
use crate::replica::Replica;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) type AnswerQuery<A> = fn(&A, &[u8], AgreedTime) -> Result<Bytes, CallError>;

/// Reads the state of a [`Typed`](crate::Typed) machine from any thread.
pub struct Reader<A: App> {
    pub(crate) state: Arc<State<A>>,
    pub(crate) answer_query: Option<AnswerQuery<A>>,
}

/// The parts of a machine that it shares with its readers.
pub(crate) struct State<A: App> {
    /// After a failure has left the state half changed, this is the cause.
    pub(crate) replica: RwLock<Result<Replica<A>, String>>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) facts: Mutex<Facts>,
}

/// The facts about the state that the port and the metrics need. They never wait for a command or a
/// query.
#[derive(Default)]
pub(crate) struct Facts {
    pub(crate) addresses: BTreeMap<u64, ClientAddress>,
    pub(crate) sessions: u64,
    pub(crate) timers: u64,
    /// The size of the state when it was last encoded, compared or restored.
    pub(crate) bytes: usize,
    pub(crate) apply_time: Duration,
    /// The time of the last tick, and since when this member has it.
    pub(crate) time: Option<(AgreedTime, Stopwatch)>,
    pub(crate) failure: Option<String>,
    pub(crate) is_answering: bool,
}

#[expect(clippy::disallowed_types, reason = "only queries and metrics use it, never `apply`")]
pub(crate) type Stopwatch = std::time::Instant;

thread_local!(static IS_READING: Cell<bool> = const { Cell::new(false) });

/// Restores `IS_READING`, also after a panic.
struct Reading(bool);

impl Drop for Reading {
    fn drop(&mut self) {
        IS_READING.set(self.0);
    }
}

impl<A: App> State<A> {
    pub(crate) fn read<T>(&self, read: impl FnOnce(&Replica<A>) -> T) -> Result<T, CallError> {
        let outer = Reading(IS_READING.replace(true));
        // A read lets a waiting command go first, unless that command waits for an outer read.
        let replica = if outer.0 { self.replica.read_recursive() } else { self.replica.read() };
        replica.as_ref().map(read).map_err(|why| failed(why, false))
    }
}

fn failed(why: &str, may_be_done: bool) -> CallError {
    unavailable(format!("the state machine of this member has failed: {why}"), may_be_done)
}

// These functions are no methods, because applications see all methods of a `Reader`.

/// Whether a query has the state, and does not wait for its lock.
pub fn is_answering<A: App>(reader: &Reader<A>) -> bool {
    reader.state.facts.lock().is_answering
}

/// Replaces the error of a call with its cause, if the state machine has failed.
pub fn explain<A: App>(reader: &Reader<A>, error: CallError) -> CallError {
    match (&reader.state.facts.lock().failure, error) {
        (Some(why), CallError::Unavailable { may_be_done, .. }) => failed(why, may_be_done),
        (_, error) => error,
    }
}

/// Counts the events of this state machine in `budget`.
pub fn share_events<A: App>(reader: &Reader<A>, budget: Arc<EventBudget>) {
    reader.state.feed.share(budget);
}

/// The result of an encoded query.
pub fn answer_query<A: App>(reader: &Reader<A>, query: &[u8]) -> Result<Bytes, CallError> {
    let why = "the member answers no queries: start it with `Typed::with_queries`";
    let answer = reader.answer_query.ok_or_else(|| CallError::Refused(why.into()))?;
    let answer = reader.read(|app| {
        reader.state.facts.lock().is_answering = true;
        refusing_panics(|| answer(app, query, reader.time()))
    });
    reader.state.facts.lock().is_answering = false;
    answer?
}

/// The number of calls of [`App::apply`] that have led to the state.
pub fn steps_of<A: App>(reader: &Reader<A>) -> Option<u64> {
    reader.state.read(|replica| replica.steps).ok()
}

/// Reads the events of `topic` after a step, or else from now on. Call it after a read barrier.
pub fn cursor_of<A: App>(reader: &Reader<A>, topic: &[u8], after: Option<u64>) -> Cursor {
    reader.state.feed.cursor(topic, after)
}

/// Where a member listens for clients.
pub fn client_address_of<A: App>(reader: &Reader<A>, member: u64) -> Option<ClientAddress> {
    reader.state.facts.lock().addresses.get(&member).cloned()
}

impl<A: App> Reader<A> {
    /// Reads the state as this member has it now, which may be outdated. Commands wait meanwhile.
    /// `read` may itself call this method.
    pub fn read<T>(&self, read: impl FnOnce(&A) -> T) -> Result<T, CallError> {
        self.state.read(|replica| read(&replica.app))
    }

    /// The agreed time as this member estimates it now.
    pub fn time(&self) -> AgreedTime {
        let time = self.state.facts.lock().time;
        time.map(|(time, since)| time.after(since.elapsed())).unwrap_or_default()
    }

    #[rustfmt::skip]
    pub(crate) fn metrics(&self) -> Vec<(&'static str, &'static str, f64)> {
        let (subscribers, it) = (self.state.feed.cursors(), self.state.facts.lock());
        vec![
            ("driftless_sessions", "Open sessions of clients in the cluster.", it.sessions as f64),
            ("driftless_subscribers", "Subscriptions at this member.", subscribers as f64),
            ("driftless_timers", "Timers that have not fired yet.", it.timers as f64),
            ("driftless_state_bytes", "The encoded size of the state at the last snapshot or comparison.", it.bytes as f64),
            ("driftless_apply_seconds_total", "Time spent applying commands and timers.", it.apply_time.as_secs_f64()),
        ]
    }
}

impl<A: App> Clone for Reader<A> {
    fn clone(&self) -> Self {
        Self { state: self.state.clone(), answer_query: self.answer_query }
    }
}
