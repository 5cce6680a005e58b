//! A single simulation: the cluster, its clients, its operator, the faults and the checks, driven by one
//! event queue.
//!
//! It is single-threaded and never blocks. Each round takes the next event from the queue, and passes it to
//! the part that handles it.

use crate::allowance::Allowance;
use crate::checks::final_state::check_final_state;
use crate::checks::{FinalChecks, stop_clients};
use crate::clients::Clients;
use crate::cluster::Cluster;
use crate::cluster::single::GROUP;
use crate::engine::event::{FaultEvent, OperatorEvent, Phase, SimEvent};
use crate::engine::trace::Narrator;
use crate::erased::Workloads;
use crate::faults::{Faults, Spoil, schedule_faults};
use crate::majority::HealthyMajority;
use crate::observer::{Observation, Observer};
use crate::operator::Operator;
use crate::outage::Outage;
use crate::progress::excuses::excuse;
use crate::property::{Breach, Failure, Property, Violated};
use crate::random::Random;
use crate::report::RunReport;
use crate::scenario::Sabotage;
use crate::scenario::Scenario;
use crate::situation::Situation;
use crate::stall::Stall;
use crate::system::System;
use driftless_node::NodeOptions;
use driftless_node::raft::NodeId;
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

/// The inputs of a simulation, as the methods of [`World`](crate::World) describe them.
pub(crate) struct Setup<'a> {
    pub(crate) scenario: Scenario,
    pub(crate) workloads: Workloads<'a>,
    pub(crate) narrator: Option<Narrator<'a>>,
    pub(crate) observer: Option<&'a mut dyn Observer>,
    pub(crate) spoil: Option<Spoil<'a>>,
    pub(crate) comparisons: Comparisons,
    pub(crate) violated: Violated,
}

/// Whether single members compare their states. Hosts always do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparisons {
    IfDiverging,
    /// At each start, after different replies, and every five minutes.
    AsByDefault,
    /// In addition, members stop gracefully and restart with changed programs.
    WithChangedPrograms,
}

/// Runs a simulation to its end.
pub(crate) fn run(setup: Setup<'_>) -> Outcome {
    Simulation::new(setup).run()
}

struct Simulation<'a> {
    system: System<'a>,
    faults: Faults<'a>,
    outage: Outage,
    majority: HealthyMajority,
    final_checks: FinalChecks,
    violated: Violated,
}

impl<'a> Simulation<'a> {
    fn new(setup: Setup<'a>) -> Self {
        let Setup { mut scenario, workloads, narrator, observer, spoil, comparisons, violated } =
            setup;
        if scenario.sabotage == Some(Sabotage::HideDrift) {
            // One clock runs far slower than the others.
            scenario.clock_rates_ppm.fill(1_600_000);
            if let Some(first) = scenario.clock_rates_ppm.first_mut() {
                *first = 400_000;
            }
            scenario.lease_drift_ppm = Some(200);
        }

        let mut random = Random::new(scenario.seed ^ 0x776f_726c_6421);
        let clients = Clients::new(&scenario, workloads, random.split());
        let operator = Operator::new(scenario.members + 1);
        let outage = Outage::new(scenario.outage.clone());
        let mut cluster = Cluster::new(scenario, random);
        let mut faults = Faults::new();

        cluster.trace.narrator = narrator;
        if let Some(observer) = observer {
            cluster.set_observer(observer);
        }
        if comparisons != Comparisons::IfDiverging {
            cluster.comparison_interval_us = Some(NodeOptions::new(NodeId(1)).compare_every_us);
        }
        cluster.changed_programs.are_enabled = comparisons == Comparisons::WithChangedPrograms;
        if let Some(spoil) = spoil {
            faults.add_divergence(&mut cluster, spoil);
        }

        let system = System { cluster, clients, operator };
        Self {
            system,
            faults,
            outage,
            majority: HealthyMajority::default(),
            final_checks: FinalChecks::default(),
            violated,
        }
    }

    fn run(mut self) -> Outcome {
        let run = catch_unwind(AssertUnwindSafe(|| self.run_to_the_end()));
        let run = run.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
            Err(Breach::new(Property::NoPanic, text.unwrap_or_default()))
        });
        let System { mut cluster, clients, .. } = self.system;
        let failure = run.err().map(|Breach { property, stall, detail }| Failure {
            stall,
            property: self.violated.get().copied().unwrap_or(property),
            at_us: cluster.now,
            detail,
        });
        if let Some(failure) = &failure {
            cluster.log(|| format!("FAILED: {failure}"));
            cluster.observe_changes();
            cluster.observe(Observation::Failed(failure));
        }
        cluster.report.count_progress(cluster.scenario.has_default_options, &cluster.allowances);
        cluster.report.virtual_us = cluster.now;
        cluster.report.operations = clients.operation_count() as u64;
        Outcome { report: cluster.report, trace: cluster.trace.digest.value(), failure }
    }

    fn run_to_the_end(&mut self) -> Result<(), Breach> {
        self.begin()?;
        while self.system.cluster.phase != Phase::Ended {
            let Some(event) = self.system.cluster.next_event() else {
                let text = "the event queue is empty before the end of the run";
                return Err(Stall::Run.because(text));
            };
            Stall::Run.unless(self.system.cluster.report.events <= EVENTS_MAX, || {
                format!("it has more than {EVENTS_MAX} events")
            })?;
            if let Err(breach) = self.process_event(event) {
                let allowance = self.forgive(breach)?;
                let System { cluster, clients, .. } = &mut self.system;
                if cluster.phase != Phase::Outage || allowance == Allowance::MissedPromotion {
                    // The members will not agree, but what they have answered must be right.
                    return clients.check_histories(cluster);
                }
                self.outage.cancel();
                cluster.after(0, FaultEvent::EndFaults);
            }
            self.system.cluster.observe_changes();
            self.faults.after_event(&mut self.system.cluster);
        }
        check_final_state(&mut self.system)
    }

    /// The allowance that forgives `breach`. Without one, the run fails.
    fn forgive(&mut self, breach: Breach) -> Result<Allowance, Breach> {
        let cluster = &mut self.system.cluster;
        let Some(allowance) = breach.stall.and_then(|stall| excuse(cluster, stall)) else {
            return Err(breach);
        };
        cluster.log(|| format!("FORGIVEN: {}\n  {}", breach.detail, allowance.statement()));
        cluster.allow(allowance);
        cluster.count(Situation::Forgiven);
        Ok(allowance)
    }

    fn begin(&mut self) -> Result<(), Breach> {
        let system = &mut self.system;
        let title = system.cluster.scenario.to_string();
        system.cluster.log(|| title);
        if let Some(settings) = system.cluster.scenario.host_settings {
            system.cluster.log(|| settings.to_string());
            system.start_initial_members()?;
            system.cluster.after(0, OperatorEvent::ChangeGroups);
            system.cluster.after(0, SimEvent::BackUp);
        } else {
            system.clients.add_group(&mut system.cluster, GROUP);
            system.start_initial_members()?;
            system.clients.begin(&mut system.cluster, GROUP);
        }
        schedule_faults(&mut system.cluster);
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
            SimEvent::Fault(FaultEvent::EndFaults) => self.end_faults(),
            SimEvent::BackUp => {
                system.operator.backups.on_timer(&mut system.cluster, system.clients.workloads())
            }
            SimEvent::Majority => self.majority.advance(system),
            SimEvent::Outage => self.outage.advance(system),
            SimEvent::Fault(event) => self.faults.on_event(system, event),
            SimEvent::StopClients => {
                stop_clients(&mut system.cluster);
                Ok(())
            }
            SimEvent::CheckConvergence => self.final_checks.check_convergence(system),
        }
    }

    /// The random faults or the lasting ones have ended. Begins the next part of the run.
    fn end_faults(&mut self) -> Result<(), Breach> {
        let system = &mut self.system;
        let cluster = &system.cluster;
        let were_random = cluster.phase == Phase::Faults;
        if were_random && cluster.has_spoiled_state {
            cluster.allow(Allowance::ChangedState);
            self.outage.cancel();
        } else if were_random && cluster.scenario.has_default_options {
            return self.majority.advance(system);
        } else if were_random && !self.outage.is_planned() {
            cluster.allow(Allowance::NoLastingFaults);
        }

        self.faults.on_event(system, FaultEvent::EndFaults)?;
        let cluster = &mut system.cluster;
        if self.outage.is_planned() {
            let pause_us = cluster.random.below(NO_FAULTS_US);
            cluster.after(pause_us, SimEvent::Outage);
        } else {
            cluster.after(NO_FAULTS_US, SimEvent::StopClients);
        }
        Ok(())
    }
}
