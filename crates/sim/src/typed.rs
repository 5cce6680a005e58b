//! Simulations of a typed state machine, in one call.
//!
//! They need no model and no search. Every member reports each call of `apply` with its number, and all
//! of them must report the same. The checks of every simulation show the rest: all members apply the
//! same commands in one order, each at most once, and no acknowledged one is lost.

use crate::campaign::Campaign;
use crate::fault::Fault;
use crate::linearizable::Model;
use crate::plan::Plan;
use crate::property::Failure;
use crate::random::{Random, hash_bytes};
use crate::workload::{Ask, Request, Workload};
use bytes::Bytes;
use driftless_node::machine::StateMachine;
use driftless_node::raft::NodeId;
use driftless_typed::internal::{Step, encode_request, fingerprint};
use driftless_typed::{App, CallError, Reader, Typed};
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

/// Runs `A` in a simulated cluster for each of `seeds`, with crashes, power cuts, partitions, bad disks
/// and wrong clocks. Time is virtual: a run covers 6 to 20 seconds of faults, and a few hundred
/// commands.
///
/// Clients send what `command` generates. `invariant` sees the state after each command and timer, on
/// each member. A run also fails if `apply` panics or is not deterministic, or if a snapshot does not
/// restore the state. A seed always gives the same run.
pub fn simulate<A: App>(
    seeds: Range<u64>,
    command: impl Fn(&mut Random) -> A::Command + Sync,
    invariant: impl Fn(&A) -> bool + Send + Sync + 'static,
) -> Result<(), SimulationError> {
    let invariant: Arc<Invariant<A>> = Arc::new(invariant);
    let campaign = Campaign::new(seeds.start, seeds.end.saturating_sub(seeds.start));
    let callers = |_: &Plan| Callers::new(&command, invariant.clone());
    let verdict = campaign.run_plans(plan, callers, |_| {});
    let first = verdict.failures.into_iter().next();
    first.map_or(Ok(()), |(seed, failure)| Err(SimulationError { seed, failure }))
}

/// The first run of [`simulate`] that has failed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("seed {seed}: {failure}")]
#[non_exhaustive]
pub struct SimulationError {
    /// Its seed.
    pub seed: u64,
    /// What went wrong, and when.
    pub failure: Failure,
}

/// Tests show it with `unwrap`.
impl fmt::Debug for SimulationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// About so many commands are sent in a run.
const COMMANDS: u64 = 300;

/// The recovery from one survivor may discard entries that other members have applied.
fn plan(seed: u64) -> Plan {
    let mut plan = Plan::draw(seed);
    plan.faults.retain(|planned| !matches!(planned.fault, Fault::LoseQuorum { .. }));
    // The whole state is checked after each command, so the time grows with the square of their number.
    plan.think_us_max = plan.think_us_max.max(2 * plan.active_us * plan.clients / COMMANDS);
    // Commands of any size must fit.
    plan.pending_bytes_max = plan.pending_bytes_max.max(64 << 20);
    plan
}

type Invariant<A> = dyn Fn(&A) -> bool + Send + Sync;

/// The clients of one simulation.
struct Callers<'a, A: App> {
    command: &'a dyn Fn(&mut Random) -> A::Command,
    invariant: Arc<Invariant<A>>,
    /// The fingerprints of the state and the reply after each call of `apply`.
    steps: Arc<Mutex<Vec<(u64, u64)>>>,
    sent: u64,
}

impl<'a, A: App> Callers<'a, A> {
    fn new(command: &'a dyn Fn(&mut Random) -> A::Command, invariant: Arc<Invariant<A>>) -> Self {
        Self { command, invariant, steps: Arc::default(), sent: 0 }
    }
}

fn check<A: App>(
    step: &Step<'_, A>,
    invariant: &Invariant<A>,
    steps: &mut Vec<(u64, u64)>,
) -> Result<(), String> {
    let state =
        fingerprint(step.app).map_err(|why| format!("the state cannot be stored: {why}"))?;
    let what = match steps.get(step.number as usize - 1) {
        None if invariant(step.app) => {
            steps.push((state, step.reply));
            return Ok(());
        }
        None => return Err("the invariant does not hold after it".into()),
        Some((first, _)) if *first != state => "state",
        Some((_, first)) if *first != step.reply => "reply",
        // Fields that are not serialized may differ.
        Some(_) if invariant(step.app) => return Ok(()),
        Some(_) => "result of the invariant",
    };
    Err(format!(
        "`apply` is not deterministic: this member has another {what} than the one that applied the \
         entry first; look for a clock, random numbers, the order of a HashMap, or a field that is \
         not serialized"
    ))
}

impl<A: App> Workload<Typed<A>> for Callers<'_, A> {
    type Model = Unrelated;

    fn model(&self) -> Unrelated {
        Unrelated
    }

    fn machine(&mut self, _: NodeId) -> Typed<A> {
        let (invariant, steps) = (self.invariant.clone(), self.steps.clone());
        Typed::new().inspected(move |step| {
            check(&step, &*invariant, &mut steps.lock().unwrap_or_else(PoisonError::into_inner))
        })
    }

    fn next(&mut self, random: &mut Random) -> Request<u64> {
        let mut encoded = Vec::new();
        encode_request(&(self.command)(random), &mut encoded).expect("a command can be encoded");
        let ask = match Typed::<A>::admit(&encoded, None, A::VERSION) {
            Ok(entry) => Ask::Command(entry),
            Err(CallError::Invalid(_)) if is_refused_by_check::<A>(&encoded) => Ask::Read,
            Err(error) => panic!("no member accepts a generated command: {error}"),
        };
        self.sent += 1;
        Request { input: self.sent, ask }
    }

    fn output(&mut self, _: &u64, _: &Bytes) -> Result<(), String> {
        Ok(())
    }

    fn read(&self, _: &u64, _: &Reader<A>) {}

    fn last_reads(&self) -> Vec<u64> {
        vec![0]
    }

    fn digest(&self, machine: &mut Typed<A>) -> u64 {
        let mut bytes = Vec::new();
        let mut frozen = machine.state_to_compare().expect("a typed machine is compared");
        if let Err(error) = frozen.read_chunk(usize::MAX, &mut bytes) {
            panic!("{error}");
        }
        assert_eq!(bytes.len(), 8, "`apply` gives other replies when it runs again for a snapshot");
        hash_bytes(&bytes)
    }
}

fn is_refused_by_check<A: App>(encoded: &[u8]) -> bool {
    driftless_typed::internal::decode_request(encoded).is_ok_and(|it| A::check(&it).is_err())
}

/// A model in which no request affects another one.
struct Unrelated;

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
