//! Simulates hosts with many groups, which are created, moved and deleted under the faults of a [`Plan`].
//!
//! The shared code of `driftless-host` runs unmodified, with the real log on disks in memory. Each group
//! has the invariants of a single cluster, and its history must be linearizable.

mod actions;
mod checks;
mod clients;
mod faults;
mod links;
mod machine;
mod oracle;
mod process;

use crate::engine::clock::WorldTime;
use crate::engine::network::{ConnectionId, End, Network, Process};
use crate::engine::schedule::Schedule;
use crate::engine::trace::{Narrator, Trace};
use crate::plan::{Fault, Plan};
use crate::property::{Breach, Check, Failure, Property};
use crate::random::Random;
use checks::Stage;
use clients::Clients;
use driftless_host::internal::{HostEvent, Job};
use driftless_node::raft::NodeId;
use faults::Repair;
use oracle::Oracle;
use process::SimHost;
use std::collections::BTreeMap;

/// The result of a simulation of hosts.
#[derive(Clone, Debug)]
pub struct HostsOutcome {
    /// How often each situation occurred.
    pub situations: BTreeMap<&'static str, u64>,
    /// A hash of all events in order.
    pub trace: u64,
    /// The violated property, if any.
    pub failure: Option<Failure>,
}

/// Runs the hosts of `plan`, with about `groups` groups at a time.
pub fn simulate_hosts(plan: Plan, groups: u64, narrator: Option<Narrator<'_>>) -> HostsOutcome {
    let mut world = World::new(plan, groups);
    world.trace.narrator = narrator;
    let failure = world.run().err();
    let failure =
        failure.map(|Breach(property, detail)| Failure { property, at_us: world.now, detail });
    HostsOutcome { situations: world.situations, trace: world.trace.digest.value(), failure }
}

struct World<'a> {
    plan: Plan,
    now: WorldTime,
    random: Random,
    schedule: Schedule<Event>,
    hosts: BTreeMap<NodeId, SimHost>,
    network: Network,
    oracle: Oracle,
    clients: Clients,
    stage: Stage,
    /// Whether the one fault of this run that loses durable data has occurred.
    has_lost_disk: bool,
    situations: BTreeMap<&'static str, u64>,
    trace: Trace<'a>,
}

#[expect(clippy::large_enum_variant, reason = "most events are large")]
enum Event {
    Process(Process, Step),
    Dial(Process, NodeId),
    FramesArrive(ConnectionId, End),
    LinkEnds(ConnectionId, End),
    Client,
    Operator,
    Fault(Fault),
    Repair(Repair),
    Check,
}

/// An event within one process, which waits while the process is paused.
#[expect(clippy::large_enum_variant, reason = "most events are large")]
enum Step {
    Event(HostEvent),
    Flush,
    Timer,
    RunLog,
    IdleLog,
    RunJob(Job),
}

impl World<'_> {
    fn new(plan: Plan, groups: u64) -> Self {
        let mut random = Random::new(plan.seed ^ 0x686f_7374_7321);
        let ids = (1..=plan.members).map(NodeId);
        Self {
            hosts: ids.map(|id| (id, SimHost::new(id, &plan, &mut random))).collect(),
            now: 0,
            schedule: Schedule::default(),
            network: Network::new(),
            oracle: Oracle::default(),
            clients: Clients::new(groups),
            stage: Stage::Faults,
            has_lost_disk: false,
            situations: BTreeMap::new(),
            trace: Trace::default(),
            random,
            plan,
        }
    }

    fn run(&mut self) -> Check {
        let plan = self.plan.clone();
        self.log(|| plan.to_string());
        (1..=plan.members).for_each(|id| self.after(0, Event::Repair(Repair::Start(NodeId(id)))));
        (0..2 * plan.clients).for_each(|_| self.after(0, Event::Client));
        plan.faults.iter().for_each(|it| self.after(it.at_us, Event::Fault(it.fault)));
        self.after(0, Event::Operator);
        self.after(plan.active_us, Event::Check);
        let mut at_once = 0;
        while self.stage != Stage::Ended {
            let (at, event) = self.schedule.next().expect("the checks repeat");
            at_once = if at == self.now { at_once + 1 } else { 0 };
            if at_once > 1_000_000 {
                return Err(Breach(Property::Liveness, "the time does not advance".into()));
            }
            self.now = at;
            self.trace.digest.word(at);
            match event {
                Event::Process(process, step) => self.step(process, step)?,
                Event::Dial(process, peer) => self.dial(process, peer),
                Event::FramesArrive(id, reader) => self.frames_arrive(id, reader)?,
                Event::LinkEnds(id, end) => self.link_ends(id, end)?,
                Event::Client => self.client(),
                Event::Operator => self.operator(),
                Event::Fault(fault) => self.inject(fault),
                Event::Repair(repair) => self.repair(repair)?,
                Event::Check => self.check()?,
            }
        }
        Ok(())
    }

    fn after(&mut self, delay_us: u64, event: Event) {
        self.schedule.add(self.now + delay_us, event);
    }

    fn count(&mut self, situation: &'static str) {
        *self.situations.entry(situation).or_default() += 1;
    }

    fn log(&mut self, what: impl FnOnce() -> String) {
        self.trace.log(self.now, what);
    }

    fn host(&mut self, id: NodeId) -> &mut SimHost {
        self.hosts.get_mut(&id).expect("a host of this world")
    }

    fn any_host(&mut self) -> NodeId {
        NodeId(self.random.between(1, self.hosts.len() as u64))
    }
}
