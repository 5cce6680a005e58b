//! The readers of a member's state.

use crate::agenda::AgreedTime;
use crate::backend::{Backend, Store};
use crate::confirmation::Provisional;
use crate::entry::ClientAddress;
use crate::error::CallError;
use crate::feed::{Cursor, EventBudget};
use crate::interrupt::Interrupt;
use crate::panics::refusing_panics;
use crate::state::{State, failed};
use bytes::Bytes;
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

/// A read hangs if it continues for this long after its interrupt.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// The time for a query in a database that has no view for it, so that commands and other queries wait.
const WITHOUT_VIEW: Duration = Duration::from_millis(100);

pub(crate) type AnswerQuery<A> = fn(&A, &[u8], AgreedTime) -> Result<Bytes, CallError>;

/// Reads the state of a [`Typed`](crate::Typed) machine from any thread.
pub struct Reader<A: Backend> {
    pub(crate) state: Arc<State<A>>,
    pub(crate) answer_query: Option<AnswerQuery<A>>,
}

// These functions are no methods, because applications see all methods of a `Reader`.

/// Whether a query has the state, and does not wait for its lock.
pub fn is_answering<A: Backend>(reader: &Reader<A>) -> bool {
    !reader.state.facts.lock().reads.is_empty()
}

/// Whether commands go on during a read.
pub fn has_views<A: Backend>() -> bool {
    A::Store::HAS_FILES
}

/// Replaces the error of a call with its cause, if the state machine has failed.
pub fn explain<A: Backend>(reader: &Reader<A>, error: CallError) -> CallError {
    match (&reader.state.facts.lock().failure, error) {
        (Some(why), CallError::Unavailable { may_be_done, .. }) => failed(why, may_be_done),
        (_, error) => error,
    }
}

/// Counts the events of this state machine in `budget`.
pub fn share_events<A: Backend>(reader: &Reader<A>, budget: Arc<EventBudget>) {
    reader.state.feed.share(budget);
}

/// The result of an encoded query.
pub fn answer_query<A: Backend>(
    reader: &Reader<A>,
    query: &[u8],
    interrupt: &Interrupt,
) -> Provisional<Result<Bytes, CallError>> {
    let Some(answer) = reader.answer_query else {
        let why = "the member answers no queries: start it with `Typed::with_queries`";
        return Err(CallError::Refused(why.into())).into();
    };
    read_until(reader, interrupt, |app| refusing_panics(|| answer(app, query, reader.time())))
        .unwrap_or_else(|error| Err(error).into())
}

/// Like [`Reader::read`], for a result that waits until its state is confirmed.
pub fn read_provisionally<A: Backend, T>(
    reader: &Reader<A>,
    read: impl FnOnce(&A) -> T,
) -> Result<Provisional<T>, CallError> {
    reader.read_noting_view(|app, _| read(app))
}

/// Like [`read_provisionally`], but statements fail once `interrupt` is raised. The result is then [`CallError::Busy`].
pub fn read_until<A: Backend, T>(
    reader: &Reader<A>,
    interrupt: &Interrupt,
    read: impl FnOnce(&A) -> T,
) -> Result<Provisional<T>, CallError> {
    let result = reader.read_noting_view(|app, has_view| {
        if has_views::<A>() && !has_view {
            interrupt.raise_in(WITHOUT_VIEW);
        }
        let key = reader.state.facts.lock().reads.insert(interrupt.clone());
        let _registered = Registered { state: &reader.state, key };
        let _attached = interrupt.attach();
        read(app)
    })?;
    // The application may have ignored the error of a statement.
    if interrupt.is_raised() { Err(CallError::Busy) } else { Ok(result) }
}

/// Removes a read from the facts, also after a panic.
struct Registered<'a, A: Backend> {
    state: &'a State<A>,
    key: usize,
}

impl<A: Backend> Drop for Registered<'_, A> {
    fn drop(&mut self) {
        self.state.facts.lock().reads.remove(self.key);
    }
}

/// The number of calls of `apply` that have led to the state.
pub fn steps_of<A: Backend>(reader: &Reader<A>) -> Provisional<Option<u64>> {
    let state = &reader.state;
    let steps =
        state.read(|replica| Provisional::new(Some(replica.steps), state.awaited_by(replica)));
    steps.unwrap_or_else(|_| None.into())
}

/// Reads the events of `topic` after a step, or else from now on. Call it after a read barrier.
pub fn cursor_of<A: Backend>(reader: &Reader<A>, topic: &[u8], after: Option<u64>) -> Cursor {
    reader.state.feed.cursor(topic, after)
}

/// Where a member listens for clients.
pub fn client_address_of<A: Backend>(reader: &Reader<A>, member: u64) -> Option<ClientAddress> {
    reader.state.facts.lock().addresses.get(&member).cloned()
}

impl<A: Backend> Reader<A> {
    /// Reads the state as this member has it now, which may be outdated or unconfirmed. Commands wait meanwhile,
    /// if the state is a struct. `read` may itself call this method.
    pub fn read<T>(&self, read: impl FnOnce(&A) -> T) -> Result<T, CallError> {
        read_provisionally(self, read).map(Provisional::into_unchecked)
    }

    fn read_noting_view<T>(
        &self,
        read: impl FnOnce(&A, bool) -> T,
    ) -> Result<Provisional<T>, CallError> {
        let checked = |app: &A, has_view| {
            let result = read(app, has_view);
            A::Store::check_read(app).map(|()| result).map_err(|why| failed(&why.0, false))
        };
        let (awaited, begun) = self.state.read(|replica| {
            let awaited = self.state.awaited_by(replica);
            match A::Store::view(&replica.app) {
                Some(view) => (awaited, Continue((checked, view))),
                None => (awaited, Break(checked(&replica.app, false))),
            }
        })?;
        let result = match begun {
            Continue((checked, view)) => checked(&view, true),
            Break(result) => result,
        };
        Ok(Provisional::new(result?, awaited))
    }

    /// The agreed time as this member estimates it now.
    pub fn time(&self) -> AgreedTime {
        let time = self.state.facts.lock().time;
        time.map_or_default(|(time, since)| time.after(since.elapsed()))
    }

    pub(crate) fn warning(&self) -> Option<String> {
        let facts = self.state.facts.lock();
        let longest = facts.reads.iter().filter_map(|(_, read)| read.raised_for()).max();
        if let Some(late) = longest.filter(|late| *late >= HANGS_AFTER) {
            return Some(format!(
                "a query still runs {} s after its caller has given up: look for an endless loop in the \
                 application, and restart the member",
                late.as_secs()
            ));
        }
        let why = facts.comparison_error.as_ref()?;
        Some(format!("its state cannot be compared with that of the others: {why}"))
    }

    #[rustfmt::skip]
    pub(crate) fn metrics(&self) -> Vec<(&'static str, &'static str, f64)> {
        let (subscribers, it) = (self.state.feed.cursors(), self.state.facts.lock());
        vec![
            ("driftless_sessions", "Open sessions of clients in the cluster.", it.sessions as f64),
            ("driftless_subscribers", "Subscriptions at this member.", subscribers as f64),
            ("driftless_timers", "Timers that have not fired yet.", it.timers as f64),
            ("driftless_timer_failures_total", "Timers whose command has failed.", it.failed_timers as f64),
            ("driftless_state_bytes", "The encoded size of the state at the last snapshot or comparison.", it.bytes as f64),
            ("driftless_apply_seconds_total", "Time spent applying commands and timers.", it.apply_time.as_secs_f64()),
        ]
    }
}

impl<A: Backend> Clone for Reader<A> {
    fn clone(&self) -> Self {
        Self { state: self.state.clone(), answer_query: self.answer_query }
    }
}
