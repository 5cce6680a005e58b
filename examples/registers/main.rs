//! For development: simulates a small state machine. `cargo run --release -p registers -- SEED`
//! prints the event log of one simulation; without a seed it runs a hundred.

#[path = "../../crates/sim/tests/all/support/mod.rs"]
mod support;

use driftless_sim::{RunReport, Scenario, World};
use std::process::ExitCode;
use support::Clients;

fn main() -> ExitCode {
    let numbers: Vec<u64> = std::env::args().skip(1).flat_map(|text| text.parse()).collect();
    if let [seed] = numbers[..] {
        let log = Box::new(|line: &str| println!("{line}"));
        let outcome =
            World::of_scenario(Scenario::draw(seed), Clients::default()).narrated(log).run();
        return ExitCode::from(u8::from(outcome.failure.is_some()));
    }
    let mut all = RunReport::default();
    let mut failed = 0;
    let (from, until) = if let [from, until] = numbers[..] { (from, until) } else { (0, 100) };
    for seed in from..until {
        let outcome = World::of_scenario(Scenario::draw(seed), Clients::default()).run();
        all.add(&outcome.report);
        if let Some(failure) = outcome.failure {
            failed += 1;
            println!("seed {seed}: {failure}");
        }
    }
    println!("{all}{failed} failed");
    ExitCode::from(u8::from(failed > 0))
}
