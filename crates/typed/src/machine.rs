//! An application as a state machine of the byte interface.

use crate::app::{App, Queries};
use crate::encoding::{decode_request, decode_tolerantly, fingerprint};
use crate::entry::{ClientAddress, Entry, Origin, succeeded};
use crate::error::CallError;
use crate::journal::{Content, Journal};
use crate::replica::{Inspect, Output, Replica, Step, catching};
use bytes::Bytes;
use driftless_machine::{Batch, Durable, Failure, RestoreError, Snapshot, StateMachine, Tick};
use parking_lot::RwLock;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

/// The state, or `None` after a failure has left it half changed.
type State<A> = Option<Replica<A>>;
type AnswerQuery<A> = fn(&Reader<A>, &[u8]) -> Result<Bytes, CallError>;

/// The [`StateMachine`] for an [`App`].
pub struct Typed<A: App> {
    reader: Reader<A>,
    journal: Journal,
    version: u32,
    tick: Option<Tick>,
    next_timer: Option<Duration>,
    failure: Option<Failure>,
    inspect: Option<Box<Inspect<A>>>,
}

/// Reads the state of a [`Typed`] machine from any thread.
pub struct Reader<A: App> {
    state: Arc<RwLock<State<A>>>,
    answer_query: Option<AnswerQuery<A>>,
}

impl<A: App> Typed<A> {
    /// A machine in the initial state. A member restores the current one from its disk.
    pub fn new() -> Self {
        let state = Arc::new(RwLock::new(Some(Replica::default())));
        Self {
            reader: Reader { state, answer_query: None },
            journal: Journal::default(),
            version: 0,
            tick: None,
            next_timer: None,
            failure: None,
            inspect: None,
        }
    }

    /// The same, which also answers the [`Queries`] of clients.
    pub fn with_queries() -> Self
    where
        A: Queries,
    {
        let mut machine = Self::new();
        machine.reader.answer_query = Some(|reader, query| {
            let query = decode_request(query)?;
            let answer = reader.read(|app| app.query(query))?;
            let encoded = fingerprint(&answer).and_then(|_| succeeded(&answer, &mut Vec::new()));
            encoded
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

    /// The entry for an encoded command, if every member can apply it.
    #[doc(hidden)]
    pub fn admit(command: &[u8], origin: Option<Origin>, agreed: u32) -> Result<Bytes, CallError> {
        let needed = refusing_panics(|| {
            let decoded = decode_request(command)?;
            A::check(&decoded).map_err(CallError::Invalid)?;
            Ok(A::since(&decoded))
        })?;
        if needed > agreed {
            return Err(CallError::NotAgreed { needed, agreed });
        }
        Ok(Entry::Command { writer: A::VERSION, origin, command }.encode())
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
        let mut state = self.reader.state.write();
        let Some(replica) = state.as_mut() else { return Vec::new() };
        let (tick, entries) = (self.tick.take(), batch.commands.iter().map(|entry| &**entry));
        let mut output = Output::new(batch.commands.len(), self.inspect.as_deref());
        if let Err(failure) = replica.apply(self.version, tick, entries, &mut output) {
            (*state, self.failure) = (None, Some(failure));
            return Vec::new();
        }
        self.next_timer = replica.agenda.next_timer();
        drop(state);
        self.journal.record(self.version, tick, batch, output.hash);
        output.replies
    }

    /// Any command can take long: a `HashMap` with a million keys needs a second to grow.
    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Vec<Bytes>> {
        None
    }

    fn reader(&self) -> Reader<A> {
        self.reader.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.journal.freeze::<A>(Content::Snapshot)
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.journal.freeze::<A>(Content::Fingerprint))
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

    fn needs_verified_snapshot(&self) -> bool {
        false
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes)?;
        let replica = Replica::<A>::decode(&bytes).map_err(|why| {
            // The file is intact, so the snapshot of another member would not help.
            self.failure = Some(Failure { command: None, why: why.clone() });
            io::Error::new(io::ErrorKind::InvalidData, why)
        })?;
        self.next_timer = replica.agenda.next_timer();
        self.journal = Journal::after(bytes.into());
        // The old state is freed without the lock.
        let _old = self.reader.state.write().replace(replica);
        Ok(())
    }
}

impl<A: App> Reader<A> {
    /// Reads the state as this member has it now, which may be outdated. Commands wait meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&A) -> T) -> Result<T, CallError> {
        let why = || "the state machine of this member has failed".into();
        let failed = || CallError::Unavailable { why: why(), may_be_done: false };
        Ok(read(&self.state.read().as_ref().ok_or_else(failed)?.app))
    }

    /// The result of an encoded query.
    #[doc(hidden)]
    pub fn answer(&self, query: &[u8]) -> Result<Bytes, CallError> {
        let why = "the member answers no queries: start it with `Typed::with_queries`";
        let answer = self.answer_query.ok_or_else(|| CallError::Refused(why.into()))?;
        refusing_panics(|| answer(self, query))
    }

    /// Where a member listens for clients.
    #[doc(hidden)]
    pub fn client_address(&self, member: u64) -> Option<ClientAddress> {
        self.state.read().as_ref()?.addresses.get(&member).cloned()
    }
}

impl<A: App> Clone for Reader<A> {
    fn clone(&self) -> Self {
        Self { state: self.state.clone(), answer_query: self.answer_query }
    }
}

/// Runs code of the application that changes nothing.
fn refusing_panics<T>(work: impl FnOnce() -> Result<T, CallError>) -> Result<T, CallError> {
    let panicked =
        |message| CallError::Invalid(format!("the member has panicked on it: {message}"));
    catching(work).map_err(panicked)?
}
