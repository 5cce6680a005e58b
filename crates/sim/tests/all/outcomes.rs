//! Confirmed outcomes: one member computes differently, and clients lose nothing that they have seen.

use crate::chosen_seeds::{print_if_alone, seeds};
use bytes::Bytes;
use driftless_sim::internal::{Unrelated, typed_world};
use driftless_sim::node::machine::StateMachine;
use driftless_sim::node::raft::NodeId;
use driftless_sim::random::Random;
use driftless_sim::scenario::{Fault, RequestedChange, Target};
use driftless_sim::{Ask, Campaign, Request, Scenario, Verdict, Workload, World};
use driftless_typed::{
    App, Context, Entry, Events, Reader, Step, Typed, cursor_of, encode, fingerprint, inspected,
    read_provisionally, reply_in, value_in,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Poll, Waker};
use std::time::Duration;

/// Each value depends on all earlier ones. It is the reply and the event of its command.
#[derive(Default, Serialize, Deserialize)]
struct Chain<const CONFIRMS: bool> {
    values: Vec<u64>,
    /// Only the unreliable member has this.
    #[serde(skip)]
    record: OnceLock<Arc<Mutex<Record>>>,
}

/// The number of a value, and the value.
type Link = (usize, u64);

impl<const CONFIRMS: bool> App for Chain<CONFIRMS> {
    type Command = u64;
    type Reply = Link;
    const VERSION: u32 = 1;

    fn apply(&mut self, command: u64, context: &mut Context<Self>) -> Link {
        if command % 8 == 7 {
            context.after(Duration::from_millis(command % 500), command + 1);
        }
        let slips = self.record.get().is_some_and(|it| it.lock().unwrap().slips(self.values.len()));
        let inputs = (self.values.last(), command, slips);
        let link = (self.values.len(), fingerprint(&inputs).unwrap());
        self.values.push(link.1);
        context.emit("links", &link);
        link
    }

    fn confirms_outcomes() -> bool {
        CONFIRMS
    }
}

impl<const CONFIRMS: bool> Events for Chain<CONFIRMS> {
    type Event = Link;
}

/// When the unreliable member computes a wrong value.
#[derive(Clone, Copy, Default, PartialEq)]
enum Slip {
    /// In a command that it applies for the first time.
    #[default]
    Live,
    /// In the replay after a power cut.
    InReplay,
}

/// The mistakes of the unreliable member, and the values that the clients have seen.
#[derive(Default)]
struct Record {
    slip: Slip,
    is_slip_due: bool,
    slips: u64,
    /// The number of values that the unreliable member has had, in any of its processes.
    computed: usize,
    seen: BTreeSet<Link>,
    sent: u64,
}

impl Record {
    /// Whether the value with this number is wrong.
    fn slips(&mut self, number: usize) -> bool {
        let kind = if number < self.computed { Slip::InReplay } else { Slip::Live };
        self.computed = self.computed.max(number + 1);
        let slips = kind == self.slip && std::mem::take(&mut self.is_slip_due);
        self.slips += u64::from(slips);
        slips
    }
}

struct Callers {
    unreliable: NodeId,
    record: Arc<Mutex<Record>>,
}

impl<const CONFIRMS: bool> Workload<Typed<Chain<CONFIRMS>>> for Callers {
    type Model = Unrelated;

    fn model(&self) -> Unrelated {
        Unrelated
    }

    fn machine(&mut self, member: NodeId) -> Typed<Chain<CONFIRMS>> {
        if member != self.unreliable {
            return Typed::new();
        }
        let record = self.record.clone();
        inspected(Typed::new(), move |step: Step<'_, Chain<CONFIRMS>>| {
            step.app.record.get_or_init(|| record.clone());
            Ok(())
        })
    }

    fn next(&mut self, random: &mut Random) -> Request<u64> {
        let mut record = self.record.lock().unwrap();
        record.sent += 1;
        if random.chance(1, 3) {
            return Request { input: record.sent, ask: Ask::Read };
        }
        let mut command = Vec::new();
        encode(&record.sent, &mut command).unwrap();
        let entry =
            Entry::Command { writer: 0, origin: None, fingerprint: None, command: &command };
        Request { input: record.sent, ask: Ask::Command(entry.encode()) }
    }

    fn output(&mut self, _: &u64, result: &Bytes) -> Result<(), String> {
        let link = value_in(result).and_then(|value| reply_in(&value));
        self.record.lock().unwrap().seen.insert(link.map_err(|error| error.to_string())?);
        Ok(())
    }

    /// Sees the last value if a query could show it now, and the recent events.
    fn read(&self, _: &u64, reader: &Reader<Chain<CONFIRMS>>) {
        let seen = &mut self.record.lock().unwrap().seen;
        let last = |chain: &Chain<CONFIRMS>| chain.values.iter().copied().enumerate().next_back();
        seen.extend(read_provisionally(reader, last).unwrap().if_confirmed().ok().flatten());

        let after = reader.read(|chain| chain.values.len() as u64).unwrap().saturating_sub(5);
        if let Poll::Ready(delivery) = cursor_of(reader, b"links", Some(after)).poll(Waker::noop())
        {
            seen.extend(delivery.events.iter().flatten().map(|it| reply_in::<Link>(it).unwrap()));
        }
    }

    fn last_reads(&self) -> Vec<u64> {
        vec![0]
    }

    fn digest(&self, machine: &mut Typed<Chain<CONFIRMS>>) -> u64 {
        machine.reader().read(|chain| fingerprint(&chain.values).unwrap()).unwrap()
    }

    fn examine(&self, reader: &Reader<Chain<CONFIRMS>>) -> Result<(), String> {
        let values = reader.read(|chain| chain.values.clone()).unwrap();
        let seen = &self.record.lock().unwrap().seen;
        match seen.iter().find(|(number, value)| values.get(*number) != Some(value)) {
            Some((number, _)) => Err(format!("{LOST}: value {number}")),
            None => Ok(()),
        }
    }
}

const LOST: &str = "a client has seen an outcome that the cluster has lost";

/// Whether a fault could make the cluster serve unconfirmed, or discard entries.
fn ends_confirmation(fault: Fault) -> bool {
    match fault {
        Fault::Change { requested, .. } => matches!(
            requested,
            RequestedChange::AddWitness
                | RequestedChange::Demote(_)
                | RequestedChange::Remove(_)
                | RequestedChange::ReplaceVoters
        ),
        fault => matches!(fault, Fault::LoseQuorum { .. } | Fault::LoseOneBesideWitness { .. }),
    }
}

/// Returns the verdict, and the number of slips.
fn with_unreliable_member<const CONFIRMS: bool>(seeds: Range<u64>, slip: Slip) -> (Verdict, u64) {
    let slips = AtomicU64::new(0);
    let run = |mut scenario: Scenario| {
        while scenario.members < 3 {
            scenario = Scenario::draw(scenario.seed.wrapping_add(1 << 32));
        }
        scenario.faults.retain(|planned| !ends_confirmation(planned.fault));
        scenario.think_us_max =
            scenario.think_us_max.max(scenario.active_us * scenario.clients / 200);
        let unreliable = 1 + scenario.seed % scenario.members;
        if slip == Slip::InReplay {
            for part in 1..5 {
                let fault = Fault::PowerCut { target: Target::Member(unreliable), for_us: 300_000 };
                scenario.add(scenario.active_us * part / 5, fault);
            }
        }

        let record = Arc::new(Mutex::new(Record { slip, ..Record::default() }));
        let make_due = |_: &mut _, _| record.lock().unwrap().is_slip_due = true;
        let narrate = |line: &str| {
            // The last commands of a run must succeed.
            if line.contains("all faults have ended") {
                record.lock().unwrap().is_slip_due = false;
            }
            print_if_alone(line, &seeds);
        };
        let callers = Callers { unreliable: NodeId(unreliable), record: record.clone() };
        let world = World::<Typed<Chain<CONFIRMS>>, _>::of_scenario(scenario, callers);
        let outcome = world.diverging(make_due).narrated(Box::new(narrate)).run();
        slips.fetch_add(record.lock().unwrap().slips, Relaxed);
        outcome
    };
    let verdict = Campaign::new(seeds.start, seeds.end - seeds.start).run_scenarios(run, |_| {});
    (verdict, slips.load(Relaxed))
}

fn assert_loses_nothing(slip: Slip) {
    let seeds = seeds(0..40);
    let (verdict, slips) = with_unreliable_member::<true>(seeds.clone(), slip);
    println!("{slips} slips");
    assert!(verdict.failures.is_empty(), "{:#?}", verdict.failures);
    assert!(slips >= (seeds.end - seeds.start) / 3, "{slips} slips");
}

#[test]
fn a_member_that_computes_differently_loses_nothing_that_a_client_has_seen() {
    assert_loses_nothing(Slip::Live);
}

#[test]
fn a_member_that_replays_differently_loses_nothing_that_a_client_has_seen() {
    assert_loses_nothing(Slip::InReplay);
}

#[test]
fn without_confirmation_the_same_mistake_loses_acknowledged_commands() {
    let (verdict, _) = with_unreliable_member::<false>(seeds(0..20), Slip::Live);
    let kinds: BTreeMap<_, _> =
        verdict.failures.iter().map(|(seed, it)| (seed, it.to_string().contains(LOST))).collect();
    assert!(!kinds.is_empty() && kinds.values().all(|is_lost| *is_lost), "{:#?}", verdict.failures);
}

/// The checks of every typed simulation count each alarm and each long outage as a failure.
fn assert_no_alarm(seeds: Range<u64>, adapt: fn(Scenario) -> Scenario) {
    let command = |random: &mut Random| random.below(1_000);
    let run = |scenario| {
        let scenario = adapt(scenario);
        // Hosts have their own procedure for an upgrade.
        let upgrades = !scenario.has_hosts();
        let world = typed_world::<Chain<true>>(scenario, &command, Arc::new(|_| true), upgrades);
        world.narrated(Box::new(|line| print_if_alone(line, &seeds))).run()
    };
    let verdict = Campaign::new(seeds.start, seeds.end - seeds.start).run_scenarios(run, |_| {});
    assert!(verdict.failures.is_empty(), "{:#?}", verdict.failures);
}

#[test]
fn correct_members_confirm_each_other_through_faults_and_upgrades() {
    assert_no_alarm(seeds(0..20), |scenario| scenario);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn correct_hosts_confirm_each_other_through_faults_and_upgrades() {
    assert_no_alarm(seeds(0..20), Scenario::on_hosts);
}
