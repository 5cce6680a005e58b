//! Members whose states and replays are changed, and members that stop gracefully.

use crate::chosen_seeds::{print_if_alone, seeds};
use crate::support::{Clients, Machine};
use bytes::Bytes;
use driftless_sim::node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_sim::node::raft::NodeId;
use driftless_sim::random::Random;
use driftless_sim::register::{Access, Registers, Seen};
use driftless_sim::scenario::{Fault, Target};
use driftless_sim::{Campaign, Request, Scenario, Workload, World};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::ops::Range;
use std::sync::Mutex;

/// The registers, and a number that stands for a mistake. It is a part of the state and of the digest of each reply.
struct Tainted {
    registers: Machine,
    taint: u64,
}

impl StateMachine for Tainted {
    type Reader = Machine;

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        self.registers.apply(batch)
    }

    fn reply_digest(&self, _: &Bytes) -> Option<u64> {
        Some(self.taint)
    }

    fn reader(&self) -> Machine {
        self.registers.reader()
    }

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        let mut bytes = self.taint.to_le_bytes().to_vec();
        self.registers.snapshot().read_chunk(usize::MAX, &mut bytes).unwrap();
        Box::new(Cursor::new(bytes))
    }

    fn state_to_compare(&mut self) -> Option<Box<dyn Snapshot>> {
        Some(self.snapshot())
    }

    fn restore(&mut self, snapshot: &mut dyn Read) -> Result<(), RestoreError> {
        let mut taint = [0; 8];
        snapshot.read_exact(&mut taint)?;
        self.taint = u64::from_le_bytes(taint);
        self.registers.restore(snapshot)
    }
}

#[derive(Default)]
struct TaintedClients(Clients);

impl Workload<Tainted> for TaintedClients {
    type Model = Registers<usize, u64>;

    fn model(&self) -> Self::Model {
        self.0.model()
    }

    fn machine(&mut self, member: NodeId) -> Tainted {
        Tainted { registers: self.0.machine(member), taint: 0 }
    }

    fn next(&mut self, random: &mut Random) -> Request<Access<usize, u64>> {
        self.0.next(random)
    }

    fn output(&mut self, input: &Access<usize, u64>, reply: &Bytes) -> Result<Seen<u64>, String> {
        self.0.output(input, reply)
    }

    fn read(&self, input: &Access<usize, u64>, reader: &Machine) -> Seen<u64> {
        self.0.read(input, reader)
    }

    fn last_reads(&self) -> Vec<Access<usize, u64>> {
        self.0.last_reads()
    }
}

/// The lines of the event log that each campaign must have.
const EVENTS: [&str; 6] = [
    "the state of",
    "the replay of",
    "PrepareStop",
    "has computed other results than a majority",
    "of the majority again",
    "ChooseState",
];

fn campaign(seeds: Range<u64>, adapt: fn(Scenario) -> Scenario) {
    let counts = Mutex::new(BTreeMap::from(EVENTS.map(|words| (words, 0))));
    let run = |scenario| {
        let mut scenario = adapt(scenario);
        // A damaged or older log may lack the comparison that would judge its replay.
        scenario.faults.retain(|planned| !damages_logs(planned.fault));
        let count = |line: &str| {
            print_if_alone(line, &seeds);
            for words in EVENTS.into_iter().filter(|words| line.contains(words)) {
                *counts.lock().unwrap().entry(words).or_default() += 1;
            }
        };
        let world = World::of_groups(scenario, TaintedClients::default).narrated(Box::new(count));
        world.diverging(|machine, number| machine.taint = number).changing_programs().run()
    };
    let verdict = Campaign::new(seeds.start, seeds.end - seeds.start).run_scenarios(run, |_| {});
    assert!(verdict.is_good(), "{:#?}", verdict.failures);
    let counts = counts.into_inner().unwrap();
    assert!(counts.values().all(|count| *count > 0), "{counts:?}");
}

fn damages_logs(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::Rot { .. }
            | Fault::RotEntries { .. }
            | Fault::LoseWrite { .. }
            | Fault::OldDisk { .. }
    )
}

#[test]
fn no_member_serves_a_changed_replay_and_all_agree_in_the_end() {
    campaign(seeds(0..40), |scenario| scenario);
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn no_host_serves_a_changed_replay_and_all_agree_in_the_end() {
    campaign(seeds(0..30), Scenario::on_hosts);
}

/// Member 3 is down, and falls behind the log, while the state of another member is changed once. Returns the lines of the
/// event log after that change.
fn dispute_with_a_lagging_member(seed: u64) -> Vec<String> {
    let mut scenario = Scenario::without_faults(seed);
    scenario.members = 3;
    scenario.snapshot_every_entries = 5;
    scenario.retained_entries = 0;
    scenario.active_us = 60 * scenario.election_timeout_us;
    let crash = Fault::Crash { target: Target::Member(3), for_us: scenario.active_us * 8 / 10 };
    scenario.add(scenario.active_us / 5, crash);

    let is_down = Cell::new(false);
    let is_spoiled = Cell::new(false);
    let lines = RefCell::new(Vec::new());
    let narrate = |line: &str| {
        is_down.set(is_down.get() || line.contains("FAULT"));
        if is_spoiled.get() {
            lines.borrow_mut().push(line.to_owned());
        }
    };
    let spoil = |machine: &mut Tainted, _| {
        if is_down.get() && !is_spoiled.replace(true) {
            machine.taint = 1;
        }
    };
    let world = World::of_groups(scenario, TaintedClients::default).narrated(Box::new(narrate));
    let outcome = world.diverging(spoil).run();
    assert!(outcome.failure.is_none(), "seed {seed}: {:?}", outcome.failure);
    lines.into_inner()
}

#[test]
fn a_lagging_member_saves_its_state_and_decides_no_dispute_with_a_copy() {
    let mut disputes = 0;
    for seed in 0..20 {
        let lines = dispute_with_a_lagging_member(seed);
        let find = |words: &str| lines.iter().position(|line| line.contains(words));
        let Some(undecided) = find("no majority agrees so far") else { continue };
        let Some(copied) = find("installed a snapshot").filter(|it| *it > undecided) else {
            continue;
        };
        disputes += 1;

        assert!(find("is kept in the file").is_some_and(|saved| saved < copied), "seed {seed}");
        let chosen = find("ChooseState").expect("the operator must choose");
        let verdict = find("differs from that of the majority");
        assert!(verdict.is_none_or(|verdict| chosen < verdict), "seed {seed}");
    }
    assert!(disputes >= 5, "{disputes}");
}
