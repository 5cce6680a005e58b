//! The state machine in simulated worlds.

use crate::journal::Journal;
use driftless::Bytes;
use driftless_sim::linearizable::Model;
use driftless_sim::node::raft::NodeId;
use driftless_sim::random::Random;
use driftless_sim::{Ask, Campaign, Outcome, Plan, Request, Workload, World};
use std::sync::{Arc, Mutex};

/// What a journal means: each line is counted once.
struct Counted;

#[derive(Clone, Debug, PartialEq)]
enum Input {
    Append,
    Count,
}

impl Model for Counted {
    type State = u64;
    type Input = Input;
    type Output = u64;
    type Key = ();

    fn key(&self, _: &Input) {}

    fn initial(&self, (): &()) -> u64 {
        0
    }

    fn step(&self, count: &u64, input: &Input, output: Option<&u64>) -> Option<u64> {
        let next = if *input == Input::Append { count + 1 } else { *count };
        output.is_none_or(|output| *output == next).then_some(next)
    }

    fn reads_only(&self, input: &Input, _: Option<&u64>) -> bool {
        *input == Input::Count
    }
}

struct Clients;

impl Workload<Journal> for Clients {
    type Model = Counted;

    fn model(&self) -> Counted {
        Counted
    }

    fn machine(&mut self, _: NodeId) -> Journal {
        Journal::default()
    }

    fn next(&mut self, random: &mut Random) -> Request<Input> {
        if random.chance(3, 10) {
            Request { input: Input::Count, ask: Ask::Read }
        } else {
            Request { input: Input::Append, ask: Ask::Command("line".into()) }
        }
    }

    fn output(&mut self, _: &Input, reply: &Bytes) -> Result<u64, String> {
        String::from_utf8_lossy(reply).parse().map_err(|_| format!("{reply:?} is no count"))
    }

    fn read(&self, _: &Input, reader: &Arc<Mutex<Vec<String>>>) -> u64 {
        reader.lock().unwrap().len() as u64
    }

    fn last_reads(&self) -> Vec<Input> {
        vec![Input::Count]
    }
}

#[test]
fn worlds_are_told_and_counted() {
    let mut told = 0;
    let world = World::<Journal, _>::new(Plan::draw(3), Clients);
    let Outcome { report, trace: _, failure } = world.narrated(Box::new(|_| told += 1)).run();
    assert!(failure.is_none() && told > 0 && report.events > 0, "{failure:?}");
    let verdict = Campaign::new(0, 3).run::<Journal, _>(|_| Clients, |_| {});
    assert!(verdict.failures.is_empty(), "{:#?}", verdict.failures);
}
