//! An application as a state machine of the byte interface.

use crate::app::{App, Queries};
use crate::copies::Copies;
use crate::encoding::{decode_request, decode_tolerantly, encode_checked};
use crate::entry::{ClientAddress, Entry, succeeded};
use crate::error::CallError;
use crate::feed::Cursor;
use crate::journal::Purpose;
use crate::panics::{catching, refusing_panics};
use crate::replica::{Inspect, Replica, Step};
use bytes::Bytes;
use driftless_machine::{Batch, Durable, Failure, RestoreError, Snapshot, StateMachine, Tick};
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

type AnswerQuery<A> = fn(&Reader<A>, &[u8]) -> Result<Bytes, CallError>;

/// The [`StateMachine`] for an [`App`].
///
/// The machine encodes commands and replies, runs the timers, and takes the snapshots. Pass a new
/// value to each member that you start. Use [`with_queries`](Self::with_queries) if clients in
/// other processes read the state.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/typed.md"))]
pub struct Typed<A: App> {
    reader: Reader<A>,
    /// The entry with this program's `Default`, until the cluster has its initial state.
    initial: Option<Bytes>,
    version: u32,
    tick: Option<Tick>,
    next_timer: Option<Duration>,
    failure: Option<Failure>,
    inspect: Option<Box<Inspect<A>>>,
}

/// Reads the state of a [`Typed`] machine from any thread.
pub struct Reader<A: App> {
    copies: Arc<Copies<A>>,
    answer_query: Option<AnswerQuery<A>>,
}

impl<A: App> Typed<A> {
    /// A machine in the initial state. A member restores the current state from its disk.
    pub fn new() -> Self {
        let (replica, mut state) = (Replica::<A>::default(), Vec::new());
        // A state that cannot be stored is reported with each attempt at a snapshot.
        let encoded = catching(|| encode_checked(&replica.app, &mut state)) == Ok(Ok(()));
        Self {
            reader: Reader { copies: Arc::new(Copies::new(replica)), answer_query: None },
            initial: encoded.then(|| Entry::Begin { writer: A::VERSION, state: &state }.encode()),
            version: 0,
            tick: None,
            next_timer: None,
            failure: None,
            inspect: None,
        }
    }

    /// A machine in the initial state that also answers the [`Queries`] of clients.
    pub fn with_queries() -> Self
    where
        A: Queries,
    {
        let mut machine = Self::new();
        machine.reader.answer_query = Some(|reader, query| {
            let query = decode_request(query)?;
            let answer = reader.read(|app| app.query(query))?;
            succeeded(&answer, &mut Vec::new())
                .map_err(|why| CallError::Refused(format!("the answer cannot be encoded: {why}")))
        });
        machine
    }

    /// Calls `inspect` after each command and timer. Its error stops the member.
    #[doc(hidden)]
    #[must_use]
    pub fn inspected(
        self,
        inspect: impl Fn(Step<'_, A>) -> Result<(), String> + Send + 'static,
    ) -> Self {
        Self { inspect: Some(Box::new(inspect)), ..self }
    }

    /// Notes what the member asks for after each change of the state.
    fn note_state(&mut self) {
        if let Some(replica) = self.reader.copies.serving.read().as_ref() {
            self.next_timer = replica.agenda.next_timer();
            self.initial.take_if(|_| replica.has_begun);
        }
    }
}

impl<A: App> Default for Typed<A> {
    fn default() -> Self {
        Self::new()
    }
}

impl<A: App> StateMachine for Typed<A> {
    type Reader = Reader<A>;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let agreed = (self.version, self.tick.take());
        let applied = self.reader.copies.apply(agreed, batch, self.inspect.as_deref());
        self.note_state();
        applied.map_err(|failure| self.failure = Some(failure)).unwrap_or_default()
    }

    /// Any command can take long: a `HashMap` with a million keys needs a second to grow.
    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Vec<Bytes>> {
        None
    }

    fn reader(&self) -> Reader<A> {
        self.reader.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.reader.copies.freeze(Purpose::Snapshot)
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.reader.copies.freeze(Purpose::Comparison))
    }

    fn frees_space(entry: &Bytes) -> bool {
        // Without a session, no client could send a command that does.
        let Some(Entry::Command { command, .. }) = Entry::decode(entry) else { return true };
        catching(|| decode_tolerantly(command).is_ok_and(|it| A::frees_space(&it))) == Ok(true)
    }

    fn newest_version(&self) -> u32 {
        A::VERSION
    }

    fn use_version(&mut self, version: u32) {
        self.version = version;
    }

    fn time_since(&self) -> Option<u32> {
        Some(0)
    }

    fn use_tick(&mut self, tick: Tick) {
        self.tick = Some(tick);
    }

    fn next_timer(&self) -> Option<Duration> {
        self.next_timer
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    fn snapshot_doubt(&self) -> Option<Arc<OnceLock<String>>> {
        Some(self.reader.copies.doubt.clone())
    }

    fn initial_command(&self) -> Option<Bytes> {
        self.initial.clone()
    }

    fn takes_any_bytes() -> bool {
        false
    }

    fn needs_verified_snapshot(&self) -> bool {
        false
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        self.reader.copies.restore(&bytes).map_err(|why| {
            // The file is intact, so the snapshot of another member would not help.
            self.failure = Some(Failure { command: None, why: why.clone() });
            io::Error::new(io::ErrorKind::InvalidData, why)
        })?;
        self.note_state();
        Ok(())
    }
}

impl<A: App> Reader<A> {
    /// Reads the state as this member has it now, which may be outdated. Commands wait meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&A) -> T) -> Result<T, CallError> {
        let why = || "the state machine of this member has failed".into();
        let failed = || CallError::Unavailable { why: why(), may_be_done: false };
        Ok(read(&self.copies.serving.read().as_ref().ok_or_else(failed)?.app))
    }

    /// The result of an encoded query.
    #[doc(hidden)]
    pub fn answer(&self, query: &[u8]) -> Result<Bytes, CallError> {
        let why = "the member answers no queries: start it with `Typed::with_queries`";
        let answer = self.answer_query.ok_or_else(|| CallError::Refused(why.into()))?;
        refusing_panics(|| answer(self, query))
    }

    /// The number of calls of [`App::apply`] that have led to the state.
    #[doc(hidden)]
    pub fn steps(&self) -> Option<u64> {
        Some(self.copies.serving.read().as_ref()?.steps)
    }

    /// Reads the events of `topic` after a step, or else from now on. Call it after a read barrier.
    #[doc(hidden)]
    pub fn cursor(&self, topic: &[u8], after: Option<u64>) -> Cursor {
        self.copies.feed.cursor(topic, after)
    }

    /// Where a member listens for clients.
    #[doc(hidden)]
    pub fn client_address(&self, member: u64) -> Option<ClientAddress> {
        self.copies.serving.read().as_ref()?.addresses.get(&member).cloned()
    }
}

impl<A: App> Clone for Reader<A> {
    fn clone(&self) -> Self {
        Self { copies: self.copies.clone(), answer_query: self.answer_query }
    }
}
