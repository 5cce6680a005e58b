//! A single simulation: the cluster, its clients, its operator, the faults and the checks, driven by one
//! event queue.
//!
//! It is single-threaded and never blocks. Each round takes the next event from the queue, and passes it to
//! the part that handles it.

pub use crate::engine::trace::Narrator;

use crate::checks::final_state::check_final_state;
use crate::checks::{FinalChecks, stop_clients};
use crate::clients::{Clients, RemoteAppOf};
use crate::cluster::Cluster;
use crate::cluster::single::GROUP;
use crate::engine::event::{FaultEvent, OperatorEvent, Phase, SimEvent};
use crate::faults::{Faults, schedule_plan};
use crate::observer::{Observation, Observer};
use crate::operator::Operator;
use crate::outage::Outage;
use crate::plan::distance::Distance;
use crate::plan::scenario::Scenario;
use crate::plan::{Plan, Sabotage};
use crate::property::{Breach, Failure, Property};
use crate::random::Random;
use crate::report::RunReport;
use crate::stall::Stall;
use crate::system::System;
use crate::workload::Workload;
use crate::workloads::Workloads;
use driftless_node::machine::StateMachine;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Number of events after which a simulation is considered to be in an endless loop.
const EVENTS_MAX: u64 = 20_000_000;

/// How long clients go on after the faults have ended.
const NO_FAULTS_US: u64 = 2_000_000;

/// The result of a simulation.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The situations that occurred.
    pub report: RunReport,
    /// A hash of all events in order: equal runs have equal hashes.
    pub trace: u64,
    /// The violated property, if any.
    pub failure: Option<Failure>,
}

/// A simulation of the machine `M` under the workload `W`.
///
/// Create it from a [`Scenario`] or a [`Plan`], add an event log or an observer if you need them, and
/// [`run`](Self::run) it. Here, `Clients` is the [`Workload`] of `examples/registers`.
///
/// ```
/// # #[path = "../tests/all/support/mod.rs"] mod registers;
/// # use registers::Clients;
/// use driftless_sim::{Plan, World};
///
/// let mut log = Vec::new();
/// let world = World::new(Plan::draw(7), Clients::default());
/// let outcome = world.narrated(Box::new(|line| log.push(line.to_owned()))).run();
/// assert_eq!(outcome.failure, None);
/// assert!(log.iter().any(|line| line.contains("LEADS")));
///
/// // A seed always gives the same run.
/// assert_eq!(World::new(Plan::draw(7), Clients::default()).run().trace, outcome.trace);
/// ```
pub struct World<'a, M: StateMachine, W: Workload<M>> {
    system: System<'a, M, W>,
    faults: Faults<'a, M>,
    outage: Outage,
    final_checks: FinalChecks,
}

impl<'a, M: StateMachine, W: Workload<M>> World<'a, M, W> {
    /// A simulation of `plan`.
    pub fn new(plan: Plan, workload: W) -> Self {
        Self::of_scenario(plan.into(), workload)
    }

    /// A simulation of `scenario`.
    pub fn of_scenario(scenario: Scenario, workload: W) -> Self {
        assert!(scenario.host_settings.is_none(), "hosts need a workload for each group");
        Self::with_workloads(scenario, Workloads::for_one_group(GROUP, workload))
    }

    pub(crate) fn with_workloads(mut scenario: Scenario, workloads: Workloads<'a, W>) -> Self {
        let plan = &mut scenario.plan;
        if plan.sabotage == Some(Sabotage::HideDrift) {
            // One clock runs far slower than the others.
            plan.clock_rates_ppm.fill(1_600_000);
            if let Some(first) = plan.clock_rates_ppm.first_mut() {
                *first = 400_000;
            }
            plan.lease_drift_ppm = Some(200);
        }
        let mut random = Random::new(plan.seed ^ 0x776f_726c_6421);
        let clients = Clients::new(plan, workloads, random.split());
        let operator = Operator::new(plan.members + 1);
        let outage = Outage::new(scenario.outage.clone());
        let system = System { cluster: Cluster::new(scenario, random), clients, operator };
        Self { system, faults: Faults::new(), outage, final_checks: FinalChecks::default() }
    }

    /// Replaces the distance that the seed has drawn.
    #[must_use]
    pub fn at_distance(mut self, distance: Distance) -> Self {
        self.system.cluster.distance = distance;
        self
    }

    /// Passes the event log to `narrator`, line by line.
    #[must_use]
    pub fn narrated(mut self, narrator: Narrator<'a>) -> Self {
        self.system.cluster.trace.narrator = Some(narrator);
        self
    }

    /// Reports everything that happens to `observer`. The run remains the same.
    #[must_use]
    pub fn observed(mut self, observer: &'a mut dyn Observer) -> Self {
        self.system.cluster.set_observer(observer);
        self
    }

    /// Lets the members compare their states ([`StateMachine::state_to_compare`]), and calls `spoil`
    /// with the machine of some member now and then. It gets a number that is different each time,
    /// and must change a part of the state that clients do not use.
    ///
    /// At the end, the members must have the same state again, or report that no majority agrees.
    #[must_use]
    pub fn diverging(mut self, spoil: impl FnMut(&mut M, u64) + 'a) -> Self {
        self.faults.add_divergence(&mut self.system.cluster, Box::new(spoil));
        self
    }

    /// Gives each member a port, and adds clients for the ports.
    pub(crate) fn with_remote_clients(mut self, app_of: RemoteAppOf<'a, M, W>) -> Self {
        self.system.clients.add_remote(app_of);
        self
    }

    /// Runs the simulation to its end.
    pub fn run(mut self) -> Outcome {
        let run = catch_unwind(AssertUnwindSafe(|| self.run_to_the_end()));
        let run = run.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
            Err(Breach(Property::NoPanic, text.unwrap_or_default()))
        });
        let System { mut cluster, clients, .. } = self.system;
        let failure = run.err().map(|Breach(property, detail)| Failure {
            property,
            at_us: cluster.now,
            detail,
        });
        if let Some(failure) = &failure {
            cluster.log(|| format!("FAILED: {failure}"));
            cluster.observe_changes();
            cluster.observe(Observation::Failed(failure));
        }
        cluster.report.virtual_us = cluster.now;
        cluster.report.operations = clients.operation_count() as u64;
        Outcome { report: cluster.report, trace: cluster.trace.digest.value(), failure }
    }

    fn run_to_the_end(&mut self) -> Result<(), Breach> {
        self.begin()?;
        while self.system.cluster.phase != Phase::Ended {
            let Some(event) = self.system.cluster.next_event() else {
                let text = "the event queue is empty before the end of the run";
                return Err(Breach(Property::Liveness, Stall::Run.because(text)));
            };
            Stall::Run.unless(self.system.cluster.report.events <= EVENTS_MAX, || {
                format!("it has more than {EVENTS_MAX} events")
            })?;
            self.process_event(event)?;
            self.system.cluster.observe_changes();
            self.faults.after_event(&self.system.cluster);
        }
        check_final_state(&mut self.system)
    }

    fn begin(&mut self) -> Result<(), Breach> {
        let system = &mut self.system;
        let plan = system.cluster.plan.to_string();
        system.cluster.log(|| plan);
        let further = system.cluster.impairments.len() + system.cluster.distance.losses.len();
        if further > 0 {
            system.cluster.log(|| {
                format!("further faults of snapshots, state machines and links: {further}")
            });
        }
        if let Some(settings) = system.cluster.host_settings {
            system.cluster.log(|| settings.to_string());
            system.start_initial_members()?;
            system.cluster.after(0, OperatorEvent::ChangeGroups);
            system.cluster.after(0, SimEvent::BackUp);
        } else {
            system.clients.add_group(&mut system.cluster, GROUP);
            system.start_initial_members()?;
            system.clients.begin(&mut system.cluster, GROUP);
        }
        schedule_plan(&mut system.cluster);
        Ok(())
    }

    fn process_event(&mut self, event: SimEvent) -> Result<(), Breach> {
        let system = &mut self.system;
        match event {
            SimEvent::Process(process, what) => system.deliver(process, what),
            SimEvent::Link(event) => system.on_link_event(&event),
            SimEvent::Client(group, event) => {
                let check = system.clients.on_event(&mut system.cluster, group, event);
                system.cluster.in_group(group, check)
            }
            SimEvent::Socket(event) => system.clients.on_socket(&mut system.cluster, event),
            SimEvent::Operator(event) => system.operator.on_event(&mut system.cluster, &event),
            SimEvent::Fault(event @ FaultEvent::EndFaults) => {
                self.faults.on_event(system, event)?;
                let cluster = &mut system.cluster;
                if self.outage.is_planned(cluster) {
                    let pause_us = cluster.random.below(NO_FAULTS_US);
                    cluster.after(pause_us, SimEvent::Outage);
                } else {
                    cluster.after(NO_FAULTS_US, SimEvent::StopClients);
                }
                Ok(())
            }
            SimEvent::BackUp => {
                system.operator.backups.on_timer(&mut system.cluster, system.clients.workloads())
            }
            SimEvent::Outage => self.outage.advance(system),
            SimEvent::Fault(event) => self.faults.on_event(system, event),
            SimEvent::StopClients => {
                stop_clients(&mut system.cluster);
                Ok(())
            }
            SimEvent::CheckConvergence => self.final_checks.check_convergence(system),
        }
    }
}
