//! Part of the simulator: the workloads that `driftless sim` runs.
//!
//! `clients/` has the clients of the store, and the model of their results. `recorder/` observes a run,
//! and passes it to `driftless-play` for the lesson "Watch Raft decide". Hosts run the typed state
//! machine in `bank.rs` instead of the store. `search.rs` tries new seeds, for `cargo xtask seeds`.
//!
//! The functions are not generic, so the simulator is compiled for each workload once, in this package.

#![forbid(unsafe_code)]

mod bank;
mod clients;
mod recorder;
pub mod search;

pub use recorder::SimRecorder;

use bank::Bank;
use clients::KvWorkload;
use driftless_sim::campaign::Verdict;
use driftless_sim::internal::{has_hosts, typed_world};
use driftless_sim::node::machine::StateMachine;
use driftless_sim::shrink::{Shrunk, shrink_scenario};
use driftless_sim::{Campaign, Outcome, Progress, Scenario, Workload, World};
use std::sync::Arc;

/// Simulates one cluster, and passes a line for each event to `narrate`. Only single members are recorded.
pub fn run(
    scenario: Scenario,
    narrate: Option<fn(&str)>,
    recorder: Option<&mut SimRecorder>,
) -> Outcome {
    if has_hosts(&scenario) {
        return run_bank(scenario, narrate);
    }
    let workload = KvWorkload::new(&scenario.plan);
    let world = World::of_scenario(scenario, workload);
    match recorder {
        Some(recorder) => run_world(world.observed(recorder), narrate),
        None => run_world(world, narrate),
    }
}

/// Simulates the typed state machine, as `simulate` does. The members may be hosts.
pub fn run_bank(scenario: Scenario, narrate: Option<fn(&str)>) -> Outcome {
    run_world(typed_world(scenario, &bank::draw_command, Arc::new(Bank::is_balanced)), narrate)
}

fn run_world<M: StateMachine>(
    world: World<'_, M, impl Workload<M>>,
    narrate: Option<fn(&str)>,
) -> Outcome {
    match narrate {
        Some(narrate) => world.narrated(Box::new(narrate)).run(),
        None => world.run(),
    }
}

/// Simulates the clusters of a campaign, after `adapt` has changed the scenario of each.
pub fn run_campaign(
    campaign: &Campaign,
    adapt: &(dyn Fn(Scenario) -> Scenario + Sync),
    on_progress: &(dyn Fn(Progress) + Sync),
) -> Verdict {
    campaign.run_scenarios(|scenario| run(adapt(scenario), None, None), on_progress)
}

/// Removes faults as long as the run fails, with at most `runs_max` runs. `None` if it does not fail.
pub fn shrink(scenario: &Scenario, runs_max: u64) -> Option<Shrunk> {
    shrink_scenario(scenario, |scenario| run(scenario, None, None), runs_max)
}
