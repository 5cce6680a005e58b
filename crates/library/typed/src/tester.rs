//! Runs an application in its tests, without a cluster. It drives the state machine of a real member.

use crate::admission::admit_own;
use crate::agenda::{micros, next_random};
use crate::backend::{Backend, Store, TestDiskOf};
use crate::backend_types::{BackendEvents, BackendQueries};
use crate::encoding::{decode_strictly, encode};
use crate::entry::{Entry, reply_in, value_in};
use crate::error::CallError;
use crate::failures::MemberError;
use crate::feed::Emitted;
use crate::machine::{Typed, inspected, on_test_disk};
use crate::state::failed;
use bytes::Bytes;
use driftless_machine::{AppliedPosition, Batch, BatchContext, StateMachine, Tick};
use driftless_node::codec::{Version, Versions};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The wall clock of a new tester: 1 January 2030.
const FIRST_DATE: Duration = Duration::from_hours(525_960);

/// An application for tests. It has no cluster and no thread, and its time passes only in [`advance`](Self::advance).
///
/// Use `Tester<YourApp>`, or `Tester<Sqlite<YourApp>>`. Each run has the same random numbers, and its wall clock begins on
/// 1 January 2030. A mistake that would stop a member, such as a panic in `apply`, becomes a [`CallError::Unavailable`] of
/// this call and of all later ones.
pub struct Tester<A: Backend> {
    machine: Typed<A>,
    /// The events of each call of `apply`, until they are taken. A database may repeat a call.
    events: Arc<Mutex<BTreeMap<u64, Vec<Emitted>>>>,
    cluster: Cluster,
}

/// The part of a tester that outlives its program.
#[derive(Clone, Copy, Default)]
struct Cluster {
    version: u32,
    batches: u64,
    /// The sum of all calls of `advance`. The ticks may be ahead by the resolution of timers.
    advanced: Duration,
    ticked: Duration,
}

impl<A: Backend> Tester<A> {
    /// A new cluster at the version of this program.
    ///
    /// # Panics
    ///
    /// If the application cannot start, for example because of a wrong schema.
    #[track_caller]
    pub fn new() -> Self {
        Self::at_version(A::RULES.version)
    }

    /// This program in a cluster that has agreed only on `version`, as during an upgrade. A database has the schema of that
    /// version.
    ///
    /// # Panics
    ///
    /// If the program has no such version, or if the application cannot start.
    #[track_caller]
    pub fn at_version(version: u32) -> Self {
        assert!(version <= A::RULES.version, "the newest version is {}", A::RULES.version);
        let mut tester = Self::open(Cluster { version, ..Cluster::default() });
        match tester.begin() {
            Ok(()) => tester,
            Err(error) => panic!("the application cannot start: {error}"),
        }
    }

    /// Applies a command, unless `check` or `since` refuses it.
    pub fn call(&mut self, command: A::Command) -> Result<A::Reply, CallError> {
        let agreed = Versions { protocol: Version::NEWEST, machine: self.cluster.version };
        let entry = admit_own::<A>(&command)?.entry(agreed)?;
        drop(command);
        let replies = self.apply(BatchContext::default(), &[entry])?;
        reply_in(&value_in(&replies[0])?)
    }

    /// Lets `time` pass, and fires each timer at its own moment. As in a cluster, a timer is a millisecond late, which adds up
    /// in a timer that sets itself again.
    pub fn advance(&mut self, time: Duration) -> Result<(), CallError> {
        self.cluster.advanced += time;
        while let Some(due) = self.machine.next_timer()
            && self.cluster.ticked + due <= self.cluster.advanced + Tick::RESOLUTION
        {
            self.tick(due)?;
        }
        self.tick(self.cluster.advanced.saturating_sub(self.cluster.ticked))
    }

    /// Runs the migrations of a database, and agrees on the version of this program. If a migration fails with
    /// [`CallError::Failed`], the previous version continues.
    pub fn upgrade(&mut self) -> Result<(), CallError> {
        let migrations = Typed::<A>::abilities().migrations;
        let migration = migrations(&self.machine).and_then(|it| it.next.clone());
        self.apply(BatchContext { migration, ..BatchContext::default() }, &[])?;
        if let Some(why) = migrations(&self.machine).and_then(|it| it.failure.clone()) {
            return Err(CallError::Failed(why));
        }

        self.cluster.version = A::RULES.version;
        self.apply(BatchContext::default(), &[]).map(drop)
    }

    /// Starts the program `B` from a snapshot of this state, at the same agreed version. `B` may be this program, a newer one or
    /// an older one.
    pub fn restart_as<B: Backend>(&mut self) -> Result<Tester<B>, CallError> {
        let (mut snapshot, mut bytes) = (self.machine.snapshot(), Vec::new());
        loop {
            let before = bytes.len();
            let read = snapshot.read_chunk(1 << 20, &mut bytes);
            read.map_err(|error| failed(&error.to_string(), false))?;
            if bytes.len() == before {
                break;
            }
        }

        let mut tester = Tester::<B>::open(self.cluster);
        tester.check()?;
        let restored = tester.machine.restore(&mut &bytes[..]);
        tester.check()?;
        restored.expect("the machine reports all failures but those of the file");
        Ok(tester)
    }

    /// Reads the state.
    ///
    /// # Panics
    ///
    /// If an earlier call has stopped the application.
    #[track_caller]
    pub fn read<T>(&self, read: impl FnOnce(&A) -> T) -> T {
        self.machine.reader().read(read).expect("the application runs")
    }

    /// Answers a query.
    pub fn query(&self, query: A::Query) -> Result<A::Answer, CallError>
    where
        A: BackendQueries,
    {
        let reader = self.machine.reader();
        let time = reader.state.read(|replica| replica.agenda.time())?;
        reader.read(|app| A::answer_at(app, query, time))?
    }

    /// Takes the events of `topic` that no earlier call has taken.
    ///
    /// # Panics
    ///
    /// If a subscriber could not decode one of them.
    #[track_caller]
    pub fn events(&mut self, topic: impl AsRef<[u8]>) -> Vec<A::Event>
    where
        A: BackendEvents,
    {
        let mut taken = Vec::new();
        self.events.lock().retain(|_, events| {
            taken.extend(events.extract_if(.., |event| event.topic == topic.as_ref()));
            !events.is_empty()
        });
        let decoded = taken.into_iter().map(|event| decode_strictly(&event.content?.0));
        decoded.collect::<Result<_, _>>().expect("each event can be encoded and decoded")
    }

    /// The commands of the pending timers, in the order in which they fire. Each has the rest of its delay.
    ///
    /// # Panics
    ///
    /// If an earlier call has stopped the application, or if a command cannot be stored.
    #[track_caller]
    pub fn timers(&self) -> Vec<(Duration, A::Command)> {
        let mut bytes = Vec::new();
        let reader = self.machine.reader();
        let encoded =
            reader.state.read(|it| encode(&Vec::from_iter(it.agenda.pending()), &mut bytes));
        let decoded = encoded.expect("the application runs").and_then(|()| decode_strictly(&bytes));
        decoded.expect("the command of each timer can be stored")
    }

    fn open(cluster: Cluster) -> Self {
        let events = Arc::<Mutex<BTreeMap<_, _>>>::default();
        let emitted = Arc::clone(&events);
        let machine = inspected(Typed::new(), move |step| {
            let mut emitted = emitted.lock();
            emitted.split_off(&step.number);
            if !step.events.is_empty() {
                emitted.insert(step.number, step.events.to_vec());
            }
            Ok::<_, MemberError>(())
        });

        let mut machine = on_test_disk(machine, &mut TestDiskOf::<A>::default(), false);
        (Typed::<A>::abilities().enable_checks)(&mut machine);
        machine.open();
        Self { machine, events, cluster }
    }

    fn begin(&mut self) -> Result<(), CallError> {
        self.check()?;
        let state = self.machine.reader().state.read(|it| A::Store::initial_state(&it.app))?;
        let state = state.ok_or_else(|| failed("its `Default` cannot be stored", false))?;
        self.tick(Duration::ZERO)?;
        self.apply(
            BatchContext::default(),
            &[Entry::Begin { writer: self.cluster.version, state: &state }.encode()],
        )?;
        Ok(())
    }

    fn tick(&mut self, passed: Duration) -> Result<(), CallError> {
        let passed = Duration::from_micros(micros(passed));
        self.cluster.ticked += passed;
        let since_epoch = FIRST_DATE + self.cluster.ticked;
        let random = next_random(&mut { self.cluster.batches });
        let tick = Some(Tick { passed, since_epoch, random });
        self.apply(BatchContext { tick, ..BatchContext::default() }, &[]).map(drop)
    }

    fn apply(&mut self, context: BatchContext, entries: &[Bytes]) -> Result<Vec<Bytes>, CallError> {
        self.check()?;
        self.cluster.batches += 1;
        let Cluster { version, batches, .. } = self.cluster;
        let context = &BatchContext { version, protocol: Version::NEWEST.0, ..context };
        let through = AppliedPosition { term: 1, index: batches };

        let replies = self.machine.apply(&Batch { through, context, ..Batch::new(entries) });
        self.check().map(|()| replies)
    }

    fn check(&self) -> Result<(), CallError> {
        self.machine.failure().map_or(Ok(()), |failure| Err(failed(&failure.why, false)))
    }
}

impl<A: Backend> Default for Tester<A> {
    #[track_caller]
    fn default() -> Self {
        Self::new()
    }
}
