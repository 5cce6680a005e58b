//! Sets up a single simulation of a state machine, and runs it.

pub use crate::engine::trace::Narrator;
pub use crate::simulation::Outcome;

use crate::erased::{GroupWorkload, RemoteApp, Workloads, downcast, erase_workload};
use crate::faults::Spoil;
use crate::observer::Observer;
use crate::property::Violated;
use crate::scenario::Scenario;
use crate::simulation::{self, Comparisons, Setup};
use crate::workload::Workload;
use driftless_node::machine::StateMachine;
use std::marker::PhantomData;

/// A simulation of the machine `M` under the workload `W`.
///
/// Create it from a [`Scenario`], add an event log if you need one, and
/// [`run`](Self::run) it. Here, `Clients` is the [`Workload`] of `examples/registers`.
///
/// ```
/// # #[path = "../tests/all/support/mod.rs"] mod registers;
/// # use registers::Clients;
/// use driftless_sim::{Scenario, World};
///
/// let mut log = Vec::new();
/// let world = World::of_scenario(Scenario::draw(7), Clients::default());
/// let outcome = world.narrated(Box::new(|line| log.push(line.to_owned()))).run();
/// assert_eq!(outcome.failure, None);
/// assert!(log.iter().any(|line| line.contains("LEADS")));
///
/// // A seed always gives the same run.
/// assert_eq!(World::of_scenario(Scenario::draw(7), Clients::default()).run().trace, outcome.trace);
/// ```
pub struct World<'a, M: StateMachine, W: Workload<M>> {
    scenario: Scenario,
    source: WorkloadSource<'a, W>,
    remote_app_of: Option<RemoteAppOf<'a, W>>,
    narrator: Option<Narrator<'a>>,
    observer: Option<&'a mut dyn Observer>,
    spoil: Option<Spoil<'a>>,
    comparisons: Comparisons,
    violated: Violated,
    machine: PhantomData<fn() -> M>,
}

/// Returns the interface that remote clients need to the typed workload of a group.
type RemoteAppOf<'a, W> = fn(&W) -> Box<dyn RemoteApp + 'a>;

enum WorkloadSource<'a, W> {
    /// `None` once the group has its workload.
    OneGroup(Option<Box<W>>),
    AnyGroup(Box<dyn FnMut() -> W + 'a>),
}

impl<W> WorkloadSource<'_, W> {
    fn next(&mut self) -> W {
        match self {
            Self::OneGroup(workload) => *workload.take().expect("only hosts have further groups"),
            Self::AnyGroup(create) => create(),
        }
    }
}

impl<'a, M: StateMachine, W: Workload<M>> World<'a, M, W> {
    /// A simulation of `scenario`.
    pub fn of_scenario(scenario: Scenario, workload: W) -> Self {
        assert!(scenario.host_settings.is_none(), "hosts need a workload for each group");
        Self::with_source(scenario, WorkloadSource::OneGroup(Some(Box::new(workload))))
    }

    /// A simulation in which each group runs a workload that `create` returns.
    #[doc(hidden)]
    pub fn of_groups(scenario: Scenario, create: impl FnMut() -> W + 'a) -> Self {
        Self::with_source(scenario, WorkloadSource::AnyGroup(Box::new(create)))
    }

    fn with_source(scenario: Scenario, source: WorkloadSource<'a, W>) -> Self {
        Self {
            scenario,
            source,
            remote_app_of: None,
            narrator: None,
            observer: None,
            spoil: None,
            comparisons: Comparisons::IfDiverging,
            violated: Violated::default(),
            machine: PhantomData,
        }
    }

    /// Passes the event log to `narrator`, line by line.
    #[must_use]
    pub fn narrated(mut self, narrator: Narrator<'a>) -> Self {
        self.narrator = Some(narrator);
        self
    }

    /// Reports everything that happens to `observer`. The run remains the same.
    #[doc(hidden)]
    #[must_use]
    pub fn observed(mut self, observer: &'a mut dyn Observer) -> Self {
        self.observer = Some(observer);
        self
    }

    /// Lets the members compare their states ([`StateMachine::state_to_compare`]), and calls `spoil`
    /// with the machine of some member now and then. It gets a number that is different each time,
    /// and must change a part of the state that clients do not use.
    ///
    /// At the end, the members must have the same state again. If no majority agrees, the operator chooses one.
    #[must_use]
    pub fn diverging(mut self, mut spoil: impl FnMut(&mut M, u64) + 'a) -> Self {
        self.spoil = Some(Box::new(move |machine: &mut dyn driftless_node::Machine, number| {
            spoil(downcast(machine), number);
        }));
        self
    }

    /// With [`diverging`](Self::diverging): members also stop gracefully, and `spoil` changes their replays. Regular
    /// comparisons are five minutes apart, so the digests of the machine's replies must show each change.
    #[doc(hidden)]
    #[must_use]
    pub fn changing_programs(self) -> Self {
        Self { comparisons: Comparisons::WithChangedPrograms, ..self }
    }

    /// Lets the members compare their states as they do by default.
    pub(crate) fn comparing(self) -> Self {
        Self { comparisons: Comparisons::AsByDefault, ..self }
    }

    /// A failure of the run has the property that the workload has put into `violated`, if any.
    pub(crate) fn reporting(mut self, violated: Violated) -> Self {
        self.violated = violated;
        self
    }

    /// Gives each member a port, and adds clients for the ports.
    pub(crate) fn with_remote_clients(mut self, app_of: RemoteAppOf<'a, W>) -> Self {
        self.remote_app_of = Some(app_of);
        self
    }

    /// Runs the simulation to its end.
    pub fn run(mut self) -> Outcome {
        // `W` need not outlive `'a`, so the casts shorten that lifetime to this call.
        let create = move || {
            let workload = self.source.next();
            let remote_app = self.remote_app_of.map(|app_of| app_of(&workload) as _);
            GroupWorkload { workload: erase_workload(workload), remote_app }
        };
        simulation::run(Setup {
            scenario: self.scenario,
            workloads: Workloads::new(Box::new(create)),
            narrator: self.narrator,
            observer: self.observer.map(|observer| observer as _),
            spoil: self.spoil,
            comparisons: self.comparisons,
            violated: self.violated,
        })
    }
}
