//! The search for seeds on which the simulator fails: `cargo xtask seeds`.

use crate::workspace::Workspace;
use crate::{Failure, Findings};
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::process::Command;

const MANUAL: &str = "docs/contributors/simulation.md";
/// A random search begins below this seed. From 700,000,000 on, each range always has one kind of run.
const FIRST_SEED_MAX: u64 = 690_000_000;

/// Searches for this number of minutes, from the seed `first` or from a random seed.
pub(crate) fn search(
    workspace: &Workspace,
    minutes: &str,
    first: Option<&str>,
) -> Result<Findings, Failure> {
    let minutes: NonZeroU32 = minutes
        .parse()
        .map_err(|_| format!("{minutes} is not a whole number of minutes above 0"))?;
    let first = match first {
        Some(seed) => parse_seed(seed)?,
        None => RandomState::new().hash_one(()) % FIRST_SEED_MAX,
    };
    println!(
        "the first seed is {first}; repeat the search with: cargo xtask seeds {minutes} {first}"
    );
    let seconds = 60 * u64::from(minutes.get());
    run(workspace, &[&first.to_string(), &seconds.to_string()])
}

/// Prints the events of one seed of the typed state machine.
pub(crate) fn replay_typed(workspace: &Workspace, seed: &str) -> Result<Findings, Failure> {
    run(workspace, &[&parse_seed(seed)?.to_string()])
}

fn parse_seed(seed: &str) -> Result<u64, String> {
    seed.parse().map_err(|_| format!("{seed} is not a seed: use only digits"))
}

fn run(workspace: &Workspace, arguments: &[&str]) -> Result<Findings, Failure> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["run", "--release", "--package", "driftless-workload", "--example", "seeds", "--"]);
    if cargo.args(arguments).current_dir(workspace.path("")).status()?.success() {
        Ok(Findings::new())
    } else {
        Ok(vec![format!("the build or the search has failed; {MANUAL} says how to find the cause")])
    }
}
