//! An application as a state machine of the byte interface.

use crate::app::{App, Queries};
use crate::checks::Checks;
use crate::encoding::{decode_request, decode_tolerantly, encode_checked};
use crate::entry::{Entry, succeeded};
use crate::error::CallError;
use crate::frozen::{Freeze, MakeCopy, Purpose};
use crate::panics::catching;
use crate::replica::{Inspect, Output, Replica, Step, Ticks};
use crate::state::{Reader, State, Stopwatch};
use bytes::Bytes;
use driftless_machine::{
    Batch, Durable, Failure, ReplyDigest, RestoreError, Snapshot, StateMachine, Tick,
};
use parking_lot::RwLock;
use std::io::{self, Read};
use std::sync::{Arc, Weak};
use std::time::Duration;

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
    ticks: Ticks,
    reply_bytes_max: usize,
    next_timer: Option<Duration>,
    failure: Option<Failure>,
    /// Those of the last batch.
    reply_digests: Vec<ReplyDigest>,
    /// The requests for the current state.
    freezes: Vec<Weak<Freeze<A>>>,
    make_copy: Option<MakeCopy<A>>,
    checks: Option<Box<Checks<A>>>,
    inspect: Option<Box<Inspect<A>>>,
}

impl<A: App> Typed<A> {
    /// A machine in the initial state. A member restores the current state from its disk.
    pub fn new() -> Self {
        let (replica, mut state) = (Replica::<A>::default(), Vec::new());
        // A state that cannot be stored is reported with each attempt at a snapshot.
        let encoded = catching(|| encode_checked(&replica.app, &mut state)) == Ok(Ok(()));
        let initial = encoded.then(|| Entry::Begin { writer: A::VERSION, state: &state }.encode());
        let (feed, facts) = Default::default();
        let state = Arc::new(State { replica: RwLock::new(Ok(replica)), feed, facts });
        Self {
            reader: Reader { state, answer_query: None },
            initial,
            version: 0,
            ticks: Ticks::default(),
            reply_bytes_max: usize::MAX,
            next_timer: None,
            failure: None,
            reply_digests: Vec::new(),
            freezes: Vec::new(),
            make_copy: None,
            checks: None,
            inspect: None,
        }
    }

    /// A machine in the initial state that also answers the [`Queries`] of clients.
    pub fn with_queries() -> Self
    where
        A: Queries,
    {
        let mut machine = Self::new();
        machine.reader.answer_query = Some(|app, query, time| {
            let answer = app.query_at(decode_request(query)?, time);
            succeeded(&answer)
                .map_err(|why| CallError::Refused(format!("the answer cannot be encoded: {why}")))
        });
        machine
    }

    /// Takes snapshots and comparisons from a clone of the state. Commands then wait only for the clone,
    /// and not while the state is encoded.
    ///
    /// This helps if the large parts of the state are persistent collections, such as those of `imbl`,
    /// which are cloned in constant time. Timers and the stored replies of sessions are cloned one by
    /// one. A clone must not change when `apply` changes the original, as it would through an
    /// `Arc<Mutex<T>>`.
    #[must_use]
    pub fn with_frozen_copies(self) -> Self
    where
        A: Clone,
        A::Command: Clone,
    {
        Self { make_copy: Some(Replica::copy), ..self }
    }

    fn freeze(&mut self, purpose: Purpose) -> Box<dyn Snapshot> {
        let freeze = Freeze::new(self.reader.state.clone(), purpose, self.make_copy);
        self.freezes.retain(|freeze| freeze.strong_count() > 0);
        self.freezes.push(Arc::downgrade(&freeze));
        freeze.into_snapshot()
    }

    /// Returns the state, once no snapshot or comparison needs it to stay as it is.
    fn state_to_change(&mut self) -> Arc<State<A>> {
        self.freezes.drain(..).filter_map(|it| it.upgrade()).for_each(|it| it.capture());
        self.reader.state.clone()
    }

    fn apply_to(
        &mut self,
        replica: &mut Replica<A>,
        commands: &[Bytes],
    ) -> Result<Vec<Bytes>, Failure> {
        let (mut ticks, began) = (std::mem::take(&mut self.ticks), Stopwatch::now());
        let is_checked = self.checks.is_some() || self.inspect.is_some();
        let mut output = Output::new(commands.len(), is_checked);
        (output.feed, output.inspect) = (Some(&*self.reader.state.feed), self.inspect.as_deref());
        output.reply_bytes_left = self.reply_bytes_max;
        output.digests = std::mem::take(&mut self.reply_digests);
        output.digests.clear();
        replica.apply(self.version, &ticks, commands, &mut output)?;
        let Output { replies, digests, hash, .. } = output;
        self.reply_digests = digests;
        if replies.len() < commands.len() {
            ticks.later.retain(|(commands_before, _)| *commands_before < replies.len());
        }
        if let Some(checks) = &mut self.checks {
            checks.check(replica, (self.version, &ticks, &commands[..replies.len()]), hash)?;
        }
        self.note_state(replica, began, ticks.first.is_some() || !ticks.later.is_empty());
        Ok(replies)
    }

    /// Notes what the member and the readers ask for after each change of the state.
    fn note_state(&mut self, replica: &Replica<A>, began: Stopwatch, has_new_time: bool) {
        self.next_timer = replica.agenda.next_timer();
        self.initial.take_if(|_| replica.has_begun);
        let mut facts = self.reader.state.facts.lock();
        (facts.sessions, facts.timers) = (replica.sessions.count(), replica.agenda.timers());
        facts.apply_time += began.elapsed();
        if has_new_time {
            facts.time = Some((replica.agenda.time(), began));
        }
        if facts.addresses != replica.addresses {
            facts.addresses.clone_from(&replica.addresses);
        }
    }
}

impl<A: App> Default for Typed<A> {
    fn default() -> Self {
        Self::new()
    }
}

/// Calls `inspect` after each command and timer. Its error stops the member.
pub fn inspected<A: App>(
    machine: Typed<A>,
    inspect: impl Fn(Step<'_, A>) -> Result<(), String> + Send + 'static,
) -> Typed<A> {
    Typed { inspect: Some(Box::new(inspect)), ..machine }
}

impl<A: App> StateMachine for Typed<A> {
    type Reader = Reader<A>;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        let state = self.state_to_change();
        let mut locked = state.replica.write();
        let Ok(replica) = locked.as_mut() else { return Vec::new() };
        let (applied, steps) = (self.apply_to(replica, batch.commands), replica.steps);
        match applied {
            Ok(replies) => {
                // A subscriber that wakes up must find the state unlocked.
                drop(locked);
                state.feed.advance(steps);
                replies
            }
            Err(failure) => {
                state.facts.lock().failure = Some(failure.why.clone());
                (*locked, self.failure) = (Err(failure.why.clone()), Some(failure));
                Vec::new()
            }
        }
    }

    /// Any command can take long: a `HashMap` with a million keys needs a second to grow.
    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Vec<Bytes>> {
        None
    }

    fn reader(&self) -> Reader<A> {
        self.reader.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.freeze(Purpose::Snapshot)
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.freeze(Purpose::Comparison))
    }

    fn reply_digests(&self, out: &mut Vec<ReplyDigest>) {
        out.extend_from_slice(&self.reply_digests);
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
        self.ticks.first = Some(tick);
    }

    fn takes_later_ticks(&self) -> bool {
        true
    }

    fn use_later_ticks(&mut self, ticks: Vec<(usize, Tick)>) {
        self.ticks.later = ticks;
    }

    fn next_timer(&self) -> Option<Duration> {
        self.next_timer
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    fn use_reply_limit(&mut self, bytes_max: usize) {
        self.reply_bytes_max = bytes_max;
    }

    fn enable_checks(&mut self) {
        self.checks = Some(Box::new(Checks::new()));
    }

    fn metrics(reader: &Reader<A>) -> Vec<(&'static str, &'static str, f64)> {
        reader.metrics()
    }

    fn snapshot_bytes(&self) -> u64 {
        self.reader.state.facts.lock().bytes as u64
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
        let state = self.state_to_change();
        let replica = Replica::decode(&bytes).map_err(|why| {
            // The file is intact, so the snapshot of another member would not help.
            self.failure = Some(Failure { command: None, why: why.clone() });
            io::Error::new(io::ErrorKind::InvalidData, why)
        })?;
        let (steps, stamp) = (replica.steps, replica.agenda.stamp());
        self.checks.iter_mut().for_each(|checks| **checks = Checks::new());
        self.note_state(&replica, Stopwatch::now(), true);
        state.facts.lock().bytes = bytes.len();
        // The old state is freed without the lock.
        let _old = std::mem::replace(&mut *state.replica.write(), Ok(replica));
        state.feed.restart(steps, stamp);
        Ok(())
    }
}
