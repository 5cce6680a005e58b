//! An application as a state machine of the byte interface.

use crate::app::App;
use crate::backend::{Backend, Purpose, Store, TestDisk, TestDiskOf};
use crate::backend_types::BackendQueries;
use crate::encoding::{decode_request, decode_tolerantly};
use crate::entry::{Entry, succeeded};
use crate::error::CallError;
use crate::failures::MemberError;
use crate::interrupt::Stopwatch;
use crate::panics::catching;
use crate::reader::Reader;
use crate::replica::{Inspect, Output, Replica, Step};
use crate::state::State;
use bytes::Bytes;
use driftless_machine::internal::{Abilities, Migrations, Replies};
use driftless_machine::{Batch, Durable, Failure, RestoreError, Snapshot, StateMachine, SyncJob};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The [`StateMachine`] for an [`App`], or for an application in SQLite.
///
/// The machine encodes commands and replies, runs the timers, and takes the snapshots. Pass a new
/// value to each member that you start. Use [`with_queries`](Self::with_queries) if clients in
/// other processes read the state.
///
// The example needs a cluster, so `driftless` runs it.
#[cfg_attr(not(doctest), doc = include_str!("examples/typed.md"))]
pub struct Typed<A: Backend> {
    reader: Reader<A>,
    store: A::Store,
    directory: Option<PathBuf>,
    /// The version of the program. A simulation may lower it.
    newest_version: u32,
    /// The entry with this program's `Default`, until the cluster has its initial state.
    initial: Option<Bytes>,
    migrations: Option<Arc<Migrations>>,
    next_timer: Option<Duration>,
    /// The number of calls of `apply` that have led to the state.
    steps: u64,
    failure: Option<Failure>,
    has_checks: bool,
    inspect: Option<Box<Inspect<A>>>,
}

impl<A: Backend> Typed<A> {
    /// A machine in the initial state. A member restores the current state from its disk.
    pub fn new() -> Self {
        let replica = Replica::new(A::Store::empty());
        let initial = initial_entry(&replica.app, A::RULES.version);
        let state = Arc::new(State::new(replica));
        Self {
            reader: Reader { state, answer_query: None },
            store: A::Store::default(),
            directory: None,
            newest_version: A::RULES.version,
            initial,
            migrations: None,
            next_timer: None,
            steps: 0,
            failure: None,
            has_checks: false,
            inspect: None,
        }
    }

    /// A machine in the initial state that also answers the [`Queries`](crate::Queries) of clients.
    pub fn with_queries() -> Self
    where
        A: BackendQueries,
    {
        let mut machine = Self::new();
        machine.reader.answer_query = Some(|app, query, time| {
            let answer = A::answer_at(app, decode_request(query)?, time)?;
            succeeded(&answer)
                .map_err(|why| CallError::Refused(format!("the answer cannot be encoded: {why}")))
        });
        machine
    }

    /// Applies a batch. After a failure, there are no replies, and no reader sees the state again.
    fn apply_batch(&mut self, batch: &Batch<'_>) -> Replies {
        self.store.release_state();
        let state = self.reader.state.clone();
        let mut locked = state.write();
        let Ok(replica) = locked.as_mut() else { return Replies::default() };

        match self.apply_to(replica, batch) {
            Ok(replies) => {
                // A subscriber that wakes up must find the state unlocked.
                drop(locked);
                if !(A::RULES.confirms_outcomes)() {
                    state.feed.advance(self.steps);
                }
                replies
            }
            Err(failure) => {
                state.facts.lock().failure = Some(failure.why.clone());
                *locked = Err(MemberError(failure.why.clone()));
                self.failure = Some(failure);
                Replies::default()
            }
        }
    }

    fn apply_to(
        &mut self,
        replica: &mut Replica<A>,
        batch: &Batch<'_>,
    ) -> Result<Replies, Failure> {
        let began = Stopwatch::now();
        let feed = &*self.reader.state.feed;
        if batch.context.discards_outcomes {
            self.reader.state.gate.replace_state();
            feed.restart(replica.steps, replica.agenda.stamp());
        }

        let mut output =
            Output::new(batch.commands.len(), self.has_checks || self.inspect.is_some());
        output.feed = Some(feed);
        output.inspect = self.inspect.as_deref();
        output.reply_bytes_left = batch.context.reply_bytes_max;

        self.store.apply(replica, batch, &mut output)?;

        // The events of a transaction become visible only after its commit.
        let Output { replies, digests, held, failed_timers, .. } = output;
        if failed_timers > 0 {
            self.reader.state.facts.lock().failed_timers += failed_timers;
        }
        if let Some(held) = held {
            feed.accept(held);
        }
        self.note_state(replica, began, batch.context.has_ticks());
        Ok(Replies { bytes: replies, digests })
    }

    /// The state has come from a snapshot or from the disk.
    fn note_loaded_state(&mut self) {
        let state = self.reader.state.clone();
        let position = state.read(|replica| {
            self.note_state(replica, Stopwatch::now(), true);
            (replica.steps, replica.agenda.stamp())
        });
        if let Ok((steps, stamp)) = position {
            state.feed.restart(steps, stamp);
        }
    }

    /// Notes what the member and the readers ask for after each change of the state.
    fn note_state(&mut self, replica: &Replica<A>, began: Stopwatch, has_new_time: bool) {
        self.next_timer = replica.agenda.next_timer();
        self.steps = replica.steps;
        A::Store::update_migrations(replica, self.newest_version, &mut self.migrations);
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

impl<A: App> Typed<A> {
    /// Takes snapshots and comparisons from a clone of the state. Commands then wait only for the clone,
    /// and not while the state is encoded.
    ///
    /// This helps if the large parts of the state are persistent collections, such as those of `imbl`,
    /// which are cloned in constant time. Timers and the stored replies of sessions are cloned one by
    /// one. A clone must not change when `apply` changes the original, as it would through an
    /// `Arc<Mutex<T>>`.
    #[must_use]
    pub fn with_frozen_copies(mut self) -> Self
    where
        A: Clone,
        A::Command: Clone,
    {
        self.store.make_copy = Some(Replica::copy);
        self
    }
}

impl<A: Backend> Default for Typed<A> {
    fn default() -> Self {
        Self::new()
    }
}

/// Calls `inspect` after each command and timer. Its error stops the member.
pub fn inspected<A: Backend>(
    machine: Typed<A>,
    inspect: impl Fn(Step<'_, A>) -> Result<(), MemberError> + Send + 'static,
) -> Typed<A> {
    Typed { inspect: Some(Box::new(inspect)), ..machine }
}

fn initial_entry<A: Backend>(app: &A, writer: u32) -> Option<Bytes> {
    A::Store::initial_state(app).map(|state| Entry::Begin { writer, state: &state }.encode())
}

/// Lets a machine of a simulation use `disk`. If it `is_older`, it supports only the previous version.
pub fn on_test_disk<A: Backend>(
    mut machine: Typed<A>,
    disk: &mut TestDiskOf<A>,
    is_older: bool,
) -> Typed<A> {
    if let Ok(replica) = &mut *machine.reader.state.write() {
        disk.attach(&mut replica.app);
        if is_older {
            machine.newest_version = machine.newest_version.saturating_sub(1);
            machine.initial = initial_entry(&replica.app, machine.newest_version);
        }
    }
    machine
}

impl<A: Backend> StateMachine for Typed<A> {
    type Reader = Reader<A>;

    fn use_directory(&mut self, directory: &Path) {
        self.directory = Some(directory.to_owned());
    }

    fn open(&mut self) -> Durable {
        match self.store.open(&self.reader.state, self.directory.as_deref()) {
            Ok(durable) if durable.position.index > 0 => {
                self.note_loaded_state();
                return durable;
            }
            Ok(_) => {}
            Err(MemberError(why)) => self.failure = Some(Failure { command: None, why }),
        }
        Durable::default()
    }

    fn sync_job(&mut self) -> Option<SyncJob> {
        self.store.sync_job()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        self.apply_batch(batch).bytes
    }

    /// Any command can take long: a `HashMap` with a million keys needs a second to grow.
    fn try_apply(&mut self, _: &Batch<'_>) -> Option<Vec<Bytes>> {
        None
    }

    fn reader(&self) -> Reader<A> {
        self.reader.clone()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        self.store.freeze(&self.reader.state, Purpose::Snapshot)
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.store.freeze(&self.reader.state, Purpose::Comparison))
    }

    fn frees_space(entry: &Bytes) -> bool {
        // Without a session, no client could send a command that does.
        let Some(Entry::Command { command, .. }) = Entry::decode(entry) else { return true };
        catching(|| decode_tolerantly(command).is_ok_and(|it| (A::RULES.frees_space)(&it)))
            == Ok(true)
    }

    fn newest_version(&self) -> u32 {
        self.newest_version
    }

    fn time_since(&self) -> Option<u32> {
        Some(0)
    }

    fn next_timer(&self) -> Option<Duration> {
        self.next_timer
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    /// The checkpoint of a database does not depend on its size.
    fn snapshot_bytes(&self) -> u64 {
        if A::Store::HAS_FILES { 0 } else { self.reader.state.facts.lock().bytes as u64 }
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut snapshot = Watched { snapshot, error: None };
        let Err(MemberError(why)) = self.store.restore(&self.reader.state, &mut snapshot) else {
            self.note_loaded_state();
            return Ok(());
        };
        if let Some(error) = snapshot.error {
            return Err(error.into());
        }

        // The file is intact, so the snapshot of another member would not help.
        self.failure = Some(Failure { command: None, why: why.clone() });
        Err(io::Error::new(io::ErrorKind::InvalidData, why).into())
    }

    fn abilities() -> Abilities<Self> {
        Abilities {
            apply: Self::apply_batch,
            takes_later_ticks: true,
            takes_any_bytes: false,
            initial_command: |machine| machine.initial.clone(),
            enable_checks: |machine| {
                machine.has_checks = true;
                machine.store.enable_checks();
            },
            confirms_outcomes: (A::RULES.confirms_outcomes)(),
            hashes_changes: A::Store::HAS_FILES,
            unconfirmed_state: |Self { reader: Reader { state, .. }, steps, .. }| {
                (A::RULES.confirms_outcomes)().then(|| state.gate.state(state.feed.clone(), *steps))
            },
            needs_directory: A::Store::HAS_FILES,
            needs_verified_snapshot: false,
            may_repeat_sync: true,
            checkpoint_files: |_| None,
            check_database: |file| A::Store::check_database(file).map_err(io::Error::other),
            export: |reader| A::Store::export(&reader.state).map_err(io::Error::other),
            digest_of_migrations: |machine| A::Store::digest_of_migrations(machine.newest_version),
            migrations: |machine| machine.migrations.clone(),
            try_migrations: |reader| {
                A::Store::try_migrations(&reader.state).map_err(io::Error::other)
            },
            metrics: Reader::metrics,
            warning: Reader::warning,
        }
    }
}

/// Keeps the error of a snapshot file apart from those of its content.
struct Watched<'a> {
    snapshot: &'a mut dyn Read,
    error: Option<io::Error>,
}

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.snapshot.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            _ => self.error.insert(error).kind().into(),
        })
    }
}
