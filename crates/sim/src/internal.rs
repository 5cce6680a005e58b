//! The items for the other packages of Driftless. They may change in any version.

pub use crate::neighbours::run_with_neighbours;
pub use crate::plan::defaults::DEFAULT_OPTIONS_SEEDS;
pub use crate::stall::failure_kind;
pub use crate::typed::typed_world;

use crate::plan::scenario::Scenario;
use crate::report::RunReport;
use crate::workload::Workload;
use crate::world::World;
use driftless_node::machine::StateMachine;

/// Makes each member of `scenario` a host. Run the result with [`world_of_groups`] or [`typed_world`].
pub fn on_hosts(scenario: Scenario) -> Scenario {
    scenario.on_hosts()
}

/// Whether `scenario` is a result of [`on_hosts`].
pub fn has_hosts(scenario: &Scenario) -> bool {
    scenario.host_settings.is_some()
}

/// A simulation in which each group runs a workload that `workload` returns.
pub fn world_of_groups<'a, M: StateMachine, W: Workload<M>>(
    scenario: Scenario,
    workload: impl FnMut() -> W + 'a,
) -> World<'a, M, W> {
    World::of_groups(scenario, workload)
}

/// The number of faults that [`Scenario::with_faults`] chooses from.
pub fn fault_count(scenario: &Scenario) -> usize {
    scenario.fault_times_us().len()
}

/// The situations of hosts that never occurred.
pub fn missing_on_hosts(report: &RunReport) -> Vec<&'static str> {
    report.of_hosts().filter(|(_, count)| *count == 0).map(|(text, _)| text).collect()
}
