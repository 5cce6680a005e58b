//! One simulation: members, their disks, the network, clients, faults and time, driven by one
//! event queue.
//!
//! It is single-threaded and never blocks. Each round takes the next event from the queue,
//! passes it to its receiver, executes the actions that the node returns, and checks the
//! invariants.

use crate::clients::Clients;
use crate::clients::PendingRequest;
use crate::clients::leader_requests::LeaderRequests;
use crate::clients::ports::PortEvent;
use crate::clients::remote_clients::{Remote, RemoteEvent};
use crate::cluster::member::SimMember;
use crate::engine::clock::WorldTime;
use crate::engine::network::{Call, ConnectionId, End, Network, PeerAddress, Process};
use crate::engine::schedule::Schedule;
use crate::engine::trace::Trace;
use crate::faults::divergence::Divergence;
use crate::history::History;
use crate::invariants::InvariantChecker;
use crate::linearizable::Model;
use crate::observer::{EventKind, Observation, Observer, Observing};
use crate::operator::Operator;
use crate::operator::joining::JoinEvent;
use crate::operator::quorum_loss::QuorumLoss;
use crate::plan::distance::Distance;
use crate::plan::{Plan, Sabotage};
use crate::property::{Breach, Failure, Property};
use crate::random::Random;
use crate::report::{RunReport, Situation};
use crate::workload::Workload;
use bytes::Bytes;
use driftless_node::StartMode;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{Membership, NodeId};
use driftless_node::{Event, LinkId, RequestToken};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Number of events after which a simulation is considered to be in an endless loop.
const EVENTS_MAX: u64 = 20_000_000;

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

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum SimEvent {
    /// For a member's process.
    Node(Process, ToNode),
    /// A member dials another.
    Dial(Call),
    /// A call arrives at its target.
    CallArrives(Call),
    /// The next frames to this end are due.
    FramesArrive(ConnectionId, End),
    /// This end learns that its connection is closed.
    LinkEnds(ConnectionId, End),
    /// The keepalive time is over: a connection breaks if one of its directions is still cut.
    KeepAlive(ConnectionId),
    /// A client sends a request.
    NextClientRequest(usize),
    /// An answer reaches its client.
    AnswerArrives(RequestToken),
    /// A client gives up waiting.
    ClientTimeout(RequestToken),
    /// For a client of a typed state machine.
    Remote(RemoteEvent),
    /// The operator gives up waiting.
    OperatorTimeout(RequestToken),
    /// The application on a member sends a request to the leader.
    AskLeader,
    /// The application gives up waiting for the leader's reply.
    LeaderRequestTimeout(RequestToken),
    /// The operator checks a member that lost its disk.
    Readmit(NodeId),
    /// The operator adds a voter after the recovery from one survivor.
    AddMissingVoters,
    /// The operator repeats the new address of a member.
    AnnounceAddress(NodeId),
    /// Something happens to a member that adds itself.
    Join(JoinEvent),
    /// The planned fault with this number begins.
    Fault(usize),
    /// A fault ends.
    FaultEnd(FaultEnd),
    /// The state of a member is changed.
    Diverge,
    /// All faults end.
    EndFaults,
    /// Clients stop sending requests.
    StopClients,
    /// Check whether the cluster has recovered.
    CheckConvergence,
}

/// An event for a process, or a completed job of its node.
#[derive(Debug)]
pub(crate) enum ToNode {
    /// An event for the node itself.
    Event(Event),
    /// A frame arrived, with its number.
    Frame { link: LinkId, frame: Bytes, number: Option<u64> },
    /// The node's deadline may have passed.
    Wake,
    /// The queued events were handled: complete the batch.
    Flush,
    /// The log has completed its batch.
    LogWork,
    /// The log is idle.
    LogIdle,
    /// The machine has applied its batch.
    Apply,
    /// The application runs.
    Application,
    /// For the port of a typed state machine.
    Port(PortEvent),
    /// A part of a job for a comparison is complete.
    Compare,
    /// A snapshot job is complete.
    SnapshotWork,
}

/// The end of a fault.
#[derive(Debug)]
pub(crate) enum FaultEnd {
    Reconnect(Vec<(NodeId, NodeId)>),
    Start(NodeId),
    Resume(Process),
    RestoreOldDisk(NodeId),
    /// Not an end, but the delayed beginning of a fault.
    Isolate(NodeId, u64),
    DiskSpeed(NodeId),
    DiskSpace(NodeId),
    NetworkSpeed,
}

/// The phase of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Faults occur.
    Faults,
    /// Faults have ended, clients still send requests.
    NoFaults,
    /// Clients have stopped; all members must agree.
    Converging,
    /// The last membership change.
    FinalChange,
    /// All members answer the last requests.
    FinalRequests,
    /// The run has ended.
    Ended,
}

/// Receives the event log, line by line.
pub type Narrator<'a> = Box<dyn FnMut(&str) + 'a>;

pub(crate) type ModelInput<M, W> = <<W as Workload<M>>::Model as Model>::Input;
pub(crate) type ModelOutput<M, W> = <<W as Workload<M>>::Model as Model>::Output;

pub(crate) type PendingRequests<M, W> =
    BTreeMap<RequestToken, PendingRequest<ModelInput<M, W>, ModelOutput<M, W>>>;

/// A simulation of the machine `M` under the workload `W`.
pub struct World<'a, M: StateMachine, W: Workload<M>> {
    pub(crate) plan: Plan,
    pub(crate) workload: W,
    pub(crate) now: WorldTime,
    pub(crate) phase: Phase,
    pub(crate) random: Random,
    pub(crate) members: BTreeMap<NodeId, SimMember<M>>,
    pub(crate) cluster: SimCluster,
    pub(crate) operator: Operator,
    pub(crate) quorum_loss: QuorumLoss,
    pub(crate) snapshots: SnapshotRecords,
    pub(crate) network: Network,
    pub(crate) distance: Distance,
    pub(crate) clients: Clients<M, W>,
    pub(crate) remote: Option<Remote<'a, M>>,
    pub(crate) leader_requests: LeaderRequests,
    /// Pending requests of applications, with their numbers.
    pub(crate) application_requests: BTreeMap<RequestToken, (Process, u64)>,
    pub(crate) history: History<ModelInput<M, W>, ModelOutput<M, W>>,
    pub(crate) invariants: InvariantChecker,
    pub(crate) report: RunReport,
    pub(crate) trace: Trace<'a>,
    pub(crate) observing: Option<Observing<'a>>,
    pub(crate) divergence: Option<Divergence<'a, M>>,
    schedule: Schedule,
}

/// The memberships of the simulated cluster.
pub(crate) struct SimCluster {
    pub(crate) initial: Membership,
    /// The newest committed membership.
    pub(crate) committed: Membership,
    /// Members that store no payloads.
    pub(crate) witnesses: BTreeSet<NodeId>,
}

/// Information about snapshots for mutations and situations.
#[derive(Default)]
pub(crate) struct SnapshotRecords {
    /// The first sidecar that was saved, for a mutation to save again.
    pub(crate) first_sidecar: Option<Bytes>,
    /// Members to which a follower failed to send a snapshot on behalf of the leader.
    pub(crate) without_delegate: BTreeSet<NodeId>,
}

impl<'a, M: StateMachine, W: Workload<M>> World<'a, M, W> {
    /// A simulation of `plan`.
    pub fn new(mut plan: Plan, workload: W) -> Self {
        if plan.sabotage == Some(Sabotage::HideDrift) {
            // One clock runs far slower than the others.
            plan.clock_rates_ppm.fill(1_600_000);
            if let Some(first) = plan.clock_rates_ppm.first_mut() {
                *first = 400_000;
            }
            plan.lease_drift_ppm = Some(200);
        }
        let mut random = Random::new(plan.seed ^ 0x776f_726c_6421);
        let ids = (1..=plan.members).map(NodeId);
        let client_random = random.split();
        let initial = Membership::of(ids.clone());
        let founder = |id| {
            let mut member = SimMember::new(id, &plan, StartMode::Bootstrap, random.split());
            let address = |member| (member, PeerAddress { member, moves: 0 }.to_string());
            member.known_addresses = initial.iter().map(address).collect();
            (id, member)
        };
        let members = ids.clone().map(founder).collect();
        Self {
            workload,
            now: 0,
            phase: Phase::Faults,
            members,
            cluster: SimCluster { committed: initial.clone(), initial, witnesses: BTreeSet::new() },
            operator: Operator::new(plan.members + 1),
            quorum_loss: QuorumLoss::default(),
            snapshots: SnapshotRecords::default(),
            network: Network::new(),
            distance: Distance::of(plan.seed),
            clients: Clients::new(&plan, client_random),
            remote: None,
            leader_requests: LeaderRequests::new(plan.seed),
            application_requests: BTreeMap::new(),
            history: History::new(),
            invariants: InvariantChecker::new(plan.zones),
            report: RunReport::of_one_world(),
            trace: Trace::default(),
            observing: None,
            divergence: None,
            schedule: Schedule::default(),
            random,
            plan,
        }
    }

    /// Replaces the distance that the seed has drawn.
    #[must_use]
    pub fn at_distance(self, distance: Distance) -> Self {
        Self { distance, ..self }
    }

    /// Passes the event log to `narrator`, line by line.
    #[must_use]
    pub fn narrated(mut self, narrator: Narrator<'a>) -> Self {
        self.trace.narrator = Some(narrator);
        self
    }

    /// Reports everything that happens to `observer`. The run remains the same.
    #[must_use]
    pub fn observed(mut self, observer: &'a mut dyn Observer) -> Self {
        self.observing = Some(Observing::new(observer));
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
        let failure =
            run.err().map(|Breach(property, detail)| Failure { property, at_us: self.now, detail });
        if let Some(failure) = &failure {
            self.log(|| format!("FAILED: {failure}"));
            self.observe_changes();
            self.observe(Observation::Failed(failure));
        }
        self.report.virtual_us = self.now;
        self.report.operations = self.history.operations().len() as u64;
        Outcome { report: self.report, trace: self.trace.digest.value(), failure }
    }

    fn run_to_the_end(&mut self) -> Result<(), Breach> {
        self.begin()?;
        while self.phase != Phase::Ended {
            let Some((at, what)) = self.schedule.next() else {
                return Err(Breach(
                    Property::Liveness,
                    "the event queue is empty before the end of the run".into(),
                ));
            };
            assert!(at >= self.now, "time went back");
            self.now = at;
            self.report.events += 1;
            self.trace.digest.word(at);
            if self.report.events > EVENTS_MAX {
                return Err(Breach(Property::Liveness, "the run does not end".into()));
            }
            self.process_event(what)?;
            self.observe_changes();
            self.record_progress_after_loss();
        }
        self.check_final_state()
    }

    fn begin(&mut self) -> Result<(), Breach> {
        let plan = self.plan.to_string();
        self.log(|| plan);
        for id in self.cluster.initial.voters.clone() {
            self.start(id)?;
        }
        for client in 0..self.clients.all.len() {
            let at = self.clients.random.below(self.plan.election_timeout_us * 3);
            self.after(at, SimEvent::NextClientRequest(client));
        }
        if self.plan.asks_leader {
            self.after(0, SimEvent::AskLeader);
        }
        for (number, planned) in self.plan.faults.clone().into_iter().enumerate() {
            self.after(planned.at_us, SimEvent::Fault(number));
        }
        self.after(self.plan.active_us, SimEvent::EndFaults);
        Ok(())
    }

    fn process_event(&mut self, what: SimEvent) -> Result<(), Breach> {
        match what {
            SimEvent::Node(process, what) => return self.deliver(process, what),
            SimEvent::CallArrives(call) => return self.accept_call(call),
            SimEvent::FramesArrive(connection, end) => return self.deliver_frames(connection, end),
            SimEvent::LinkEnds(connection, end) => return self.link_ends(connection, end),
            SimEvent::OperatorTimeout(token) => return self.on_operator_timeout(token),
            SimEvent::ClientTimeout(token) => return self.on_client_timeout(token),
            SimEvent::LeaderRequestTimeout(token) => return self.on_leader_request_timeout(token),
            SimEvent::Remote(event) => return self.on_remote_event(event),
            SimEvent::FaultEnd(end) => return self.end_fault(end),
            SimEvent::Fault(number) => return self.inject(self.plan.faults[number].fault),
            SimEvent::Join(event) => return self.on_join_event(&event),
            SimEvent::EndFaults => return self.end_all_faults(),
            SimEvent::CheckConvergence => return self.check_convergence(),
            SimEvent::Dial(call) => self.dial(call),
            SimEvent::Readmit(id) => self.readmit(id),
            SimEvent::AnnounceAddress(id) => self.announce_address(id),
            SimEvent::AddMissingVoters => self.add_missing_voters(),
            SimEvent::KeepAlive(connection) => self.keep_alive(connection),
            SimEvent::AskLeader => self.ask_leader(),
            SimEvent::Diverge => self.diverge(),
            SimEvent::NextClientRequest(client) => self.send_client_request(client),
            SimEvent::AnswerArrives(token) => self.on_answer_arrival(token),
            SimEvent::StopClients => {
                self.phase = Phase::Converging;
                let text = || "clients stop; all members must agree".into();
                self.announce(EventKind::Phase, text);
                self.after(0, SimEvent::CheckConvergence);
            }
        }
        Ok(())
    }

    /// The result of a check, or `otherwise` if its property is not checked in this run.
    pub(crate) fn enforce<T>(&self, check: Result<T, Breach>, otherwise: T) -> Result<T, Breach> {
        match check {
            Err(Breach(property, _)) if self.plan.unchecked.contains(&property) => Ok(otherwise),
            check => check,
        }
    }

    /// Schedules `what`, `delay_us` from now.
    pub(crate) fn after(&mut self, delay_us: u64, what: SimEvent) {
        self.at(self.now + delay_us, what);
    }

    pub(crate) fn at(&mut self, at: WorldTime, what: SimEvent) {
        self.schedule.add(at, what);
    }

    pub(crate) fn count(&mut self, situation: Situation) {
        self.report.count(situation);
    }

    /// Writes a line to the event log, if there is one.
    pub(crate) fn log(&mut self, what: impl FnOnce() -> String) {
        self.trace.log(self.now, what);
    }

    pub(crate) fn has_event_log(&self) -> bool {
        self.trace.narrator.is_some()
    }
}
