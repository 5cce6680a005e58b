//! Simulations of a typed state machine, in one call.
//!
//! They need no model and no search. Every member reports each call of `apply` with its number, and all
//! of them must report the same. The checks of every simulation show the rest: all members apply the
//! same commands in one order, each at most once, and no acknowledged command is lost. Commands
//! come from the members' own processes, and from clients through their ports.

use crate::campaign::Campaign;
use crate::describe::describe_call;
use crate::emitted::EventLog;
use crate::erased::{AnyReader, RemoteApp};
use crate::linearizable::Model;
use crate::property::{Failure, Property, Violated};
use crate::random::{Random, hash_bytes};
use crate::scenario::Fault;
use crate::scenario::Scenario;
use crate::workload::{Ask, Request, Workload, read_all};
use crate::world::World;
use bytes::Bytes;
use driftless_node::codec::Versions;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_typed::{
    Admitted, Backend, CallError, ClientAddress, Cursor, Done, Origin, Provisional, Reader, Step,
    TestDisk, TestDiskOf, Typed, admit, client_address_of, cursor_of, decode_request,
    encode_request, fingerprint, inspected, on_test_disk, reply_in, steps_of, succeeded, value_in,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Runs `A` in a simulated cluster for each of `seeds`, with crashes, power cuts, partitions, bad disks
/// and wrong clocks. Time is virtual: a run covers 6 to 40 seconds of faults, and a few hundred
/// commands.
///
/// Clients send what `command` generates. `invariant` sees the state after each command and timer, on
/// each member. A run also fails if `apply` panics or is not deterministic, or if a command, a reply,
/// an event or a state would not be decoded as it was. Clients subscribe to the topics that `apply` uses,
/// and must get each event or a gap. An application in SQLite is upgraded from its previous version in
/// half of the runs. A seed gives the same run within one release ([`Scenario::draw`]).
///
/// ```
/// # use driftless_typed::{App, Context};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Seats {
///     sold: u64,
/// }
///
/// impl App for Seats {
///     type Command = u64;
///     type Reply = bool;
///
///     fn apply(&mut self, wanted: u64, _: &mut Context<Self>) -> bool {
///         let fits = self.sold + wanted <= 100;
///         if fits {
///             self.sold += wanted;
///         }
///         fits
///     }
/// }
///
/// driftless_sim::simulate(0..2, |random| random.between(1, 4), |seats: &Seats| seats.sold <= 100)?;
/// # Ok::<(), driftless_sim::SimulationError>(())
/// ```
pub fn simulate<A: Backend>(
    seeds: Range<u64>,
    command: impl Fn(&mut Random) -> A::Command + Sync,
    invariant: impl Fn(&A) -> bool + Send + Sync + 'static,
) -> Result<(), SimulationError> {
    let invariant: Arc<Invariant<A>> = Arc::new(invariant);
    let campaign = Campaign::new(seeds.start, seeds.end.saturating_sub(seeds.start));
    let upgrades = TestDiskOf::<A>::HAS_MIGRATIONS;
    let run = |scenario| typed_world(scenario, &command, invariant.clone(), upgrades).run();
    let first = campaign.run_scenarios(run, |_| {}).failures.into_iter().next();
    first.map_or(Ok(()), |(seed, failure)| Err(SimulationError { seed, failure }))
}

/// The first run of [`simulate`] that has failed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed}: {failure}\n{}", suspect(failure))]
#[non_exhaustive]
pub struct SimulationError {
    /// The seed of the run.
    pub seed: u64,
    /// The violated property, and the time of the violation.
    pub failure: Failure,
}

/// Tells the user where to look for the cause.
fn suspect(failure: &Failure) -> &'static str {
    const APPLICATION: &str = "This points to your application, its commands or its invariant.";
    const DRIFTLESS: &str =
        "This points to Driftless, not to your application. Please report it with the seed.";
    match failure.property {
        Property::Machine | Property::SameState => APPLICATION,
        Property::NoPanic => {
            "The panic has printed its file, which shows whether your application or Driftless has failed."
        }
        _ => DRIFTLESS,
    }
}

/// Tests show it with `unwrap`.
impl fmt::Debug for SimulationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// About so many commands come from the members' own processes in a run.
const COMMANDS: u64 = 200;

/// A simulation in which each group runs `A`, with remote clients. If it `upgrades`, half of the runs begin with the
/// previous version of `A`. The other arguments are those of [`simulate`].
pub fn typed_world<A: Backend>(
    mut scenario: Scenario,
    command: &dyn Fn(&mut Random) -> A::Command,
    invariant: Arc<Invariant<A>>,
    upgrades: bool,
) -> World<'_, Typed<A>, impl Workload<Typed<A>> + use<'_, A>> {
    fit_to_any_app(&mut scenario);
    let violated = Violated::default();
    let (shared, seed) = (violated.clone(), scenario.seed);
    let callers = move || {
        let ledger = Arc::new(Mutex::new(Ledger { violated: shared.clone(), ..Ledger::default() }));
        Callers {
            command,
            invariant: invariant.clone(),
            ledger,
            sent: 0,
            disks: Disks::new(seed, upgrades),
        }
    };
    World::of_groups(scenario, callers).comparing().reporting(violated).with_remote_clients(
        |callers| {
            Box::new(Callers {
                invariant: callers.invariant.clone(),
                ledger: callers.ledger.clone(),
                disks: Disks::new(0, false),
                ..*callers
            })
        },
    )
}

fn fit_to_any_app(scenario: &mut Scenario) {
    // The recovery from one survivor may discard entries that other members have applied.
    scenario.faults.retain(|planned| !matches!(planned.fault, Fault::LoseQuorum { .. }));
    // The whole state is checked after each command, so the time grows with the square of their number.
    scenario.think_us_max =
        scenario.think_us_max.max(2 * scenario.active_us * scenario.clients / COMMANDS);
    // See `Allowance::LargeCommands`.
    scenario.unchecked.extend([Property::SurvivesOneLoss]);
    // Commands of any size must fit.
    scenario.pending_bytes_max = scenario.pending_bytes_max.max(64 << 20);
    // Large commands and states must pass the links in time.
    if scenario.latency_spread_us > 0 {
        scenario.snapshot_chunk_bytes *= 32;
    }
    if !scenario.loses_one_at_a_time() {
        for planned in &mut scenario.faults {
            if let Fault::Bandwidth { us_per_kib } = &mut planned.fault {
                *us_per_kib /= 32;
            }
        }
    }
}

type Invariant<A> = dyn Fn(&A) -> bool + Send + Sync;

/// The callers of one simulation.
struct Callers<'a, A: Backend> {
    command: &'a dyn Fn(&mut Random) -> A::Command,
    invariant: Arc<Invariant<A>>,
    ledger: Arc<Mutex<Ledger>>,
    sent: u64,
    disks: Disks<A>,
}

/// The files of the members' state machines, and the programs that use them.
struct Disks<A: Backend> {
    of_members: BTreeMap<NodeId, TestDiskOf<A>>,
    /// In a run with an upgrade: the members whose first process, which has the previous version, has started.
    started: Option<BTreeSet<NodeId>>,
    random: Random,
}

impl<A: Backend> Disks<A> {
    fn new(seed: u64, upgrades: bool) -> Self {
        let mut random = Random::new(seed ^ 0x6469_736b);
        let can_upgrade = upgrades && A::RULES.version > 0;
        let started = (can_upgrade && random.chance(1, 2)).then(BTreeSet::new);
        Self { of_members: BTreeMap::new(), started, random }
    }
}

/// The steps that the members have applied, and the results that the clients have received.
#[derive(Default)]
struct Ledger {
    /// The fingerprints of the state and the reply after each call of `apply`.
    steps: Vec<(u64, u64)>,
    /// The number of the step for each request of a client, by its session and its sequence number.
    applied: BTreeMap<(u64, u64), u64>,
    /// The requests of which a client knows that they may have been applied.
    acknowledged: BTreeSet<(u64, u64)>,
    /// The newest agreement that a member has applied.
    agreed: Versions,
    events: EventLog,
    violated: Violated,
}

fn lock(ledger: &Mutex<Ledger>) -> MutexGuard<'_, Ledger> {
    ledger.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Ledger {
    fn check<A: Backend>(
        &mut self,
        step: &Step<'_, A>,
        invariant: &Invariant<A>,
    ) -> Result<(), String> {
        let has_same_events = self.events.record(step.number, step.events)?;
        let Some(&(state, reply)) = self.steps.get(step.number as usize - 1) else {
            (step.check_encodings)().map_err(|why| why.0)?;
            self.steps.push(((step.fingerprint)().map_err(|why| why.0)?, step.reply));
            if let Some(Origin { session, sequence, .. }) = step.origin
                && let Some(first) = self.applied.insert((session, sequence), step.number)
            {
                self.violated.get_or_init(|| Property::AppliedAtMostOnce);
                return Err(format!(
                    "the request of a client was applied twice, first in step {first}"
                ));
            }
            return invariant(step.app)
                .then_some(())
                .ok_or("the invariant does not hold after it".into());
        };
        let what = match () {
            () if (step.fingerprint)() != Ok(state) => "state",
            () if step.reply != reply => "reply",
            () if !has_same_events => "event",
            // Fields that are not serialized may differ.
            () if invariant(step.app) => return Ok(()),
            () => "result of the invariant",
        };
        Err(format!(
            "`apply` is not deterministic: this member has another {what} than the one that applied the \
             entry first; look for a clock, random numbers, the order of a HashMap, or a field that is \
             not serialized and that `App::after_restore` does not rebuild"
        ))
    }
}

impl<A: Backend> Workload<Typed<A>> for Callers<'_, A> {
    type Model = Unrelated;

    fn model(&self) -> Unrelated {
        Unrelated
    }

    fn machine(&mut self, id: NodeId) -> Typed<A> {
        let (invariant, ledger) = (self.invariant.clone(), self.ledger.clone());
        let is_upgraded = lock(&ledger).agreed.machine == A::RULES.version;
        let is_older = !is_upgraded && self.disks.started.as_mut().is_some_and(|it| it.insert(id));
        let disk = self.disks.of_members.entry(id).or_default();
        let mut machine = on_test_disk(Typed::new(), disk, is_older);
        if id == NodeId(1) {
            driftless_node::Machine::enable_checks(&mut machine);
        }
        inspected(machine, move |step| Ok(lock(&ledger).check(&step, &*invariant)?))
    }

    fn process_ends(&mut self, id: NodeId, loses_power: bool) {
        if let Some(disk) = self.disks.of_members.get_mut(&id).filter(|_| loses_power) {
            disk.cut_power(self.disks.random.draw());
        }
    }

    fn disk_lost(&mut self, id: NodeId) {
        self.disks.of_members.remove(&id);
    }

    fn next(&mut self, random: &mut Random) -> Request<u64> {
        let admitted = admit::<A>(&self.command(random), None);
        let entry = admitted.and_then(|command| command.entry(lock(&self.ledger).agreed));
        self.sent += 1;
        Request { input: self.sent, ask: entry.map_or(Ask::Read, Ask::Command) }
    }

    fn output(&mut self, _: &u64, result: &Bytes) -> Result<(), String> {
        match value_in(result).and_then(|value| reply_in::<A::Reply>(&value)) {
            Ok(_) | Err(CallError::Failed(_)) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn read(&self, _: &u64, _: &Reader<A>) {}

    fn last_reads(&self) -> Vec<u64> {
        vec![0]
    }

    fn digest(&self, machine: &mut Typed<A>) -> u64 {
        hash_bytes(&read_all(machine.state_to_compare().expect("a typed machine is compared")))
    }

    fn examine(&self, _: &Reader<A>) -> Result<(), String> {
        let ledger = lock(&self.ledger);
        let unknown = ledger.applied.iter().find(|(it, _)| !ledger.acknowledged.contains(it));
        let Some((_, step)) = unknown else { return Ok(()) };
        ledger.violated.get_or_init(|| Property::AppliedAtMostOnce);
        Err(format!(
            "in step {step}, a command was applied whose client was told that it has no effect"
        ))
    }
}

impl<A: Backend> RemoteApp for Callers<'_, A> {
    fn command(&self, random: &mut Random) -> Bytes {
        let mut encoded = Vec::new();
        let accepted = encode_request(&(self.command)(random), &mut encoded).and_then(|()| {
            let is_refused = (A::RULES.check)(&decode_request(&encoded)?).is_err();
            if is_refused { Ok(()) } else { admit::<A>(&encoded, None).map(drop) }
        });
        if let Err(error) = accepted {
            lock(&self.ledger).violated.get_or_init(|| Property::Machine);
            panic!("no member accepts a generated command: {error}");
        }
        encoded.into()
    }

    fn admit(&self, command: &[u8], origin: Origin) -> Result<Admitted, CallError> {
        admit::<A>(command, Some(origin))
    }

    fn announced(&self, reader: &AnyReader, member: NodeId) -> Option<ClientAddress> {
        client_address_of(reader.downcast::<Reader<A>>(), member.0)
    }

    fn count_steps(&self, reader: &AnyReader) -> Provisional<Bytes> {
        steps_of(reader.downcast::<Reader<A>>()).map(|it| succeeded(&it).expect("it is a number"))
    }

    fn cursor(&self, reader: &AnyReader, topic: &[u8], after: Option<u64>) -> Cursor {
        cursor_of(reader.downcast::<Reader<A>>(), topic, after)
    }

    fn with_events(&self, read: &mut dyn FnMut(&EventLog)) {
        read(&lock(&self.ledger).events);
    }

    fn observe_agreement(&self, agreed: Versions) {
        let mut ledger = lock(&self.ledger);
        ledger.agreed = ledger.agreed.max(agreed);
    }

    fn judge(&self, done: &Done) -> Result<Option<u64>, String> {
        let mut ledger = lock(&self.ledger);
        let request = done.origin.map(|origin| (origin.session, origin.sequence));
        if done.result.as_ref().err().is_none_or(CallError::may_be_done) {
            ledger.acknowledged.extend(request);
        }
        let Ok(value) = &done.result else { return Ok(None) };
        let reply: A::Reply = reply_in(value).map_err(|error| error.to_string())?;
        match request.and_then(|request| ledger.applied.get(&request)) {
            Some(&step) if Ok(ledger.steps[step as usize - 1].1) == fingerprint(&reply) => {
                Ok(Some(step))
            }
            _ => Err(format!(
                "a client has got a reply that `apply` has not given to it: {}",
                describe_call(done)
            )),
        }
    }
}

/// A model in which no request affects another request.
pub struct Unrelated;

impl Model for Unrelated {
    type State = ();
    type Input = u64;
    type Output = ();
    type Key = u64;

    fn key(&self, request: &u64) -> u64 {
        *request
    }

    fn initial(&self, _: &u64) {}

    fn step(&self, (): &(), _: &u64, _: Option<&()>) -> Option<()> {
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_typed::{App, Context};

    #[derive(Default, serde::Serialize, serde::Deserialize)]
    struct Idle;

    impl App for Idle {
        type Command = u8;
        type Reply = ();

        fn apply(&mut self, _: Self::Command, _: &mut Context<Self>) {}
    }

    #[test]
    fn a_check_inside_the_state_machine_can_point_to_driftless() {
        let failure_with = |property: Option<Property>| {
            let violated = Violated::default();
            let world = typed_world::<Idle>(Scenario::draw(1), &|_| 0, Arc::new(|_| false), false);
            if let Some(property) = property {
                violated.get_or_init(|| property);
            }
            let failure = world.reporting(violated).run().failure.expect("the invariant fails");
            SimulationError { seed: 1, failure }.to_string()
        };
        assert!(failure_with(None).contains("points to your application"));
        assert!(failure_with(Some(Property::AppliedAtMostOnce)).contains("points to Driftless"));
    }
}
