//! Part of the simulator: the workloads that `driftless sim` runs.
//!
//! This crate is internal: its items may change in any version.
//!
//! `clients/` has the clients of the store, and the model of their results. `value_file.rs` puts the values of the store on the simulated disk. `recorder/` observes a run,
//! and passes it to `driftless-play` for the lesson "Watch Raft decide". Hosts run the typed state
//! machine in `bank.rs` instead of the store. `search.rs` tries new seeds, for `cargo xtask seeds`.
//!
//! The functions are not generic, so the workloads are compiled once, with the optimisation of this package.

#![forbid(unsafe_code)]

mod bank;
mod clients;
mod recorder;
pub mod search;
mod value_file;

pub use clients::LeaseEvents;
pub use recorder::{RecordedPart, STEPS_MAX, SimRecorder};
pub use value_file::SyncFault;

use bank::Bank;
use clients::KvWorkload;
use driftless_kv::Store;
use driftless_sim::internal::{Observer, Shrunk, typed_world};
use driftless_sim::random::Random;
use driftless_sim::{Campaign, Narrator, Outcome, Progress, Scenario, Verdict, World};
use std::sync::Arc;

/// Simulates one cluster, and passes a line for each event to `narrate`. Only single members are recorded.
pub fn run(
    scenario: Scenario,
    narrate: Option<fn(&str)>,
    recorder: Option<&mut SimRecorder>,
) -> Outcome {
    if scenario.has_hosts() {
        return run_bank(scenario, narrate);
    }
    let narrator = narrate.map(|narrate| Box::new(narrate) as Narrator<'_>);
    let observer = recorder.map(|recorder| recorder as &mut dyn Observer);
    // The other runs take whole snapshots, as most state machines do.
    let has_value_file = Random::new(scenario.seed ^ u64::from_le_bytes(*b"valuefil")).chance(1, 2);
    run_store(scenario, StoreRun { narrator, observer, has_value_file, ..StoreRun::default() })
}

/// The additions to a simulation of the store.
#[derive(Default)]
pub struct StoreRun<'a> {
    /// Gets the event log.
    pub narrator: Option<Narrator<'a>>,
    /// Gets everything that happens.
    pub observer: Option<&'a mut dyn Observer>,
    /// See [`World::diverging`].
    pub spoil: Option<fn(&mut Store, u64)>,
    /// A deliberate fault: the lessors assume exact clocks.
    pub ignores_drift: bool,
    /// Whether the stores keep their values on the simulated disks, and write checkpoints.
    pub has_value_file: bool,
    /// A deliberate fault of that file.
    pub sync_fault: Option<SyncFault>,
    /// Counts the renewals and expiries of leases.
    pub lease_events: Arc<LeaseEvents>,
}

/// Simulates members of the store.
pub fn run_store(scenario: Scenario, run: StoreRun<'_>) -> Outcome {
    let workload = KvWorkload::new(&scenario, &run);
    let mut world = World::of_scenario(scenario, workload);
    if let Some(observer) = run.observer {
        world = world.observed(observer);
    }
    if let Some(spoil) = run.spoil {
        world = world.diverging(spoil);
    }
    if let Some(narrator) = run.narrator {
        world = world.narrated(narrator);
    }
    world.run()
}

/// Simulates the typed state machine, as `simulate` does. The members may be hosts.
pub fn run_bank(scenario: Scenario, narrate: Option<fn(&str)>) -> Outcome {
    // Hosts have their own procedure for an upgrade.
    let upgrades = scenario.host_settings.is_none();
    let world = typed_world(scenario, &bank::draw_command, Arc::new(Bank::is_balanced), upgrades);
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
    driftless_sim::internal::shrink(scenario, |scenario| run(scenario, None, None), runs_max)
}
