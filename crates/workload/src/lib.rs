//! Part of the simulator: the workload of the key-value store, which `driftless sim` runs.
//!
//! `clients/` has the clients of the store, and the model of their results. `recorder/` observes a run,
//! and passes it to `driftless-play` for the lesson "Watch Raft decide".
//!
//! The functions are not generic, so the simulator is compiled for the store once, in this package.

#![forbid(unsafe_code)]

mod clients;
mod recorder;

pub use recorder::SimRecorder;

use clients::KvWorkload;
use driftless_sim::campaign::Verdict;
use driftless_sim::shrink::{Shrunk, shrink_within};
use driftless_sim::{Campaign, Outcome, Plan, Progress, World};

/// Simulates one cluster, and passes a line for each event to `narrate`.
pub fn run(plan: Plan, narrate: fn(&str), recorder: Option<&mut SimRecorder>) -> Outcome {
    let workload = KvWorkload::new(&plan);
    let world = World::new(plan, workload).narrated(Box::new(narrate));
    match recorder {
        Some(recorder) => world.observed(recorder).run(),
        None => world.run(),
    }
}

/// Simulates the clusters of a campaign.
pub fn run_campaign(campaign: &Campaign, on_progress: &(dyn Fn(Progress) + Sync)) -> Verdict {
    campaign.run(KvWorkload::new, on_progress)
}

/// Removes faults as long as the run fails, with at most `runs_max` runs. `None` if it does not fail.
pub fn shrink(plan: &Plan, runs_max: u64) -> Option<Shrunk> {
    shrink_within(plan, KvWorkload::new, runs_max)
}
