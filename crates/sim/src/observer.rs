//! Observers: they receive everything that happens in a simulation, for example to record it. An
//! observer cannot change the run, and a run without one does no work for it.

use crate::cluster::member::SimMember;
use crate::engine::clock::Clock;
use crate::engine::network::{ConnectionId, End, Network, Process};
use crate::plan::{Fault, Target};
use crate::property::Failure;
use crate::workload::Workload;
use crate::world::{Phase, World};
use bytes::Bytes;
use driftless_node::log::Record;
use driftless_node::machine::StateMachine;
use driftless_node::raft::{HardState, LogTerms, NodeId, Note, Ticket, Time};
use driftless_node::{Action, Event, LogDone, LogJob, Node};
use std::collections::{BTreeMap, BTreeSet};

/// Receives what happens in a simulation, in order.
pub trait Observer {
    /// Something happened at `at_us`, in virtual microseconds since the start of the run.
    fn observe(&mut self, at_us: u64, what: Observation<'_>);
}

/// Something that happened in a simulation.
#[derive(Debug)]
#[non_exhaustive]
pub enum Observation<'a> {
    /// The node of a member processed an input.
    Step {
        /// The member after the step.
        member: MemberView<'a>,
        /// The input.
        input: StepInput,
        /// The reasons for the decisions of the algorithm.
        notes: Vec<Note>,
        /// The records that the log will write because of this step.
        records: Vec<(Ticket, &'a Record)>,
    },
    /// A member changed without a step: it is new, or its process, disk or clock changed.
    Member(MemberView<'a>),
    /// A member sent a frame to another.
    Frame {
        /// Identifies the frame in this run.
        number: u64,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The encoded frame.
        frame: &'a Bytes,
        /// When it arrives, unless a fault prevents it.
        arrives_at_us: u64,
    },
    /// This frame will never arrive.
    FrameLost(u64),
    /// From now on, these directions between members are cut, and no others.
    Cut(&'a [(NodeId, NodeId)]),
    /// A fault, the end of one, or another event around the members.
    Event {
        /// Its kind.
        kind: EventKind,
        /// What happened, in English.
        text: String,
    },
    /// A client sent a request.
    Request {
        /// Identifies the request in this run.
        token: u64,
        /// The number of the client.
        client: u64,
        /// The member that receives the request.
        member: NodeId,
        /// The request, in English.
        text: String,
    },
    /// A member answered a request, or its client has given up waiting.
    Answer {
        /// The request.
        token: u64,
        /// The answer, in English.
        text: String,
    },
    /// A property is violated. This is the last observation.
    Failed(&'a Failure),
}

/// The kind of an event around the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A fault, or one of its consequences.
    Fault,
    /// The end of a fault.
    Repair,
    /// A new phase of the run.
    Phase,
}

/// The input of a node's step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StepInput {
    /// A frame arrived. `None`: a repetition.
    Frame(Option<u64>),
    /// A deadline may have passed.
    Wake,
    /// This record is durable.
    Durable(Ticket),
    /// This request arrived.
    Request(u64),
    /// Anything else.
    Other,
}

impl StepInput {
    pub(crate) fn of(event: &Event) -> Self {
        match event {
            Event::Frame { .. } => Self::Frame(None),
            Event::Wake => Self::Wake,
            Event::Log(LogDone::Appended { ticket, .. }) => Self::Durable(*ticket),
            Event::Client(request) => Self::Request(request.token().0),
            _ => Self::Other,
        }
    }
}

/// A member at a moment.
#[derive(Clone, Copy, Debug)]
pub struct MemberView<'a> {
    /// The member.
    pub id: NodeId,
    /// Its node, while a process runs.
    pub node: Option<&'a Node>,
    /// Whether the process or its machine is paused.
    pub is_paused: bool,
    /// Whether the member was removed from the cluster for good.
    pub is_removed: bool,
    /// Whether the member lost durable data, and has not recovered its role.
    pub has_lost_data: bool,
    /// Term, vote and commit index on disk.
    pub hard_state: HardState,
    /// The log on disk: positions without memberships.
    pub log: &'a LogTerms,
    /// Number of records that are not durable yet.
    pub pending_records: usize,
    /// Factor by which its disk is slower than normal.
    pub disk_slowness: u64,
    clock: Clock,
}

impl MemberView<'_> {
    /// The time on the member's clock at `at_us`.
    pub fn time_at(&self, at_us: u64) -> Time {
        self.clock.at(at_us)
    }

    /// When the member's clock shows `time`, or has shown it.
    pub fn when(&self, time: Time) -> u64 {
        self.clock.when(time)
    }

    /// Microseconds on the member's clock per million microseconds of the simulation.
    pub fn clock_rate_ppm(&self) -> u64 {
        self.clock.rate_ppm()
    }
}

impl<M: StateMachine> SimMember<M> {
    fn view(&self) -> MemberView<'_> {
        let running = self.running.as_ref();
        MemberView {
            id: self.id,
            node: running.map(|running| &running.node),
            is_paused: running.is_some_and(|running| running.paused),
            is_removed: self.is_removed,
            has_lost_data: self.lost.is_some(),
            hard_state: self.durable.hard_state(),
            log: self.durable.log_terms(),
            pending_records: self.durable.pending_count(),
            disk_slowness: self.disk_slowness,
            clock: self.clock,
        }
    }
}

/// An observer, and what it knows.
pub(crate) struct Observing<'a> {
    observer: &'a mut dyn Observer,
    /// The frames that no node has processed: in flight, or waiting for a paused process.
    frames: BTreeMap<u64, Option<Process>>,
    /// The frame that a node is about to process.
    arriving: Option<u64>,
    members: BTreeMap<NodeId, HostState>,
    cut: Vec<(NodeId, NodeId)>,
}

/// The part of a member's state that changes without its node.
#[derive(Clone, Copy, PartialEq)]
struct HostState {
    process: Option<Process>,
    is_paused: bool,
    is_removed: bool,
    has_lost_data: bool,
    disk_slowness: u64,
    clock: Clock,
}

impl<'a> Observing<'a> {
    pub(crate) fn new(observer: &'a mut dyn Observer) -> Self {
        Self {
            observer,
            frames: BTreeMap::new(),
            arriving: None,
            members: BTreeMap::new(),
            cut: Vec::new(),
        }
    }

    /// The frames that are neither in flight nor waiting for a running process any more.
    fn take_lost_frames(
        &mut self,
        network: &Network,
        is_running: impl Fn(Process) -> bool,
    ) -> Vec<u64> {
        let waiting = self.frames.values().flatten();
        let is_complete = waiting.clone().all(|process| is_running(*process))
            && network.in_flight().count() + waiting.count() == self.frames.len();
        if is_complete {
            return Vec::new();
        }
        let in_flight: BTreeSet<u64> = network.in_flight().collect();
        let is_lost = |number: u64, waits_for: &Option<Process>| match waits_for {
            Some(process) => !is_running(*process),
            None => !in_flight.contains(&number),
        };
        let mut lost = Vec::new();
        self.frames.retain(|number, waits_for| {
            let is_kept = !is_lost(*number, waits_for);
            lost.extend((!is_kept).then_some(*number));
            is_kept
        });
        lost
    }
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// Reports something to the observer, if there is one.
    pub(crate) fn observe(&mut self, what: Observation<'_>) {
        if let Some(observing) = &mut self.observing {
            observing.observer.observe(self.now, what);
        }
    }

    /// Writes a line to the event log, and reports it to the observer, if there are any.
    pub(crate) fn announce(&mut self, kind: EventKind, what: impl FnOnce() -> String) {
        if self.observing.is_none() {
            return self.log(what);
        }
        let text = what();
        self.log(|| text.clone());
        self.observe(Observation::Event { kind, text });
    }

    /// Reports a fault that begins, with the member that it affects.
    pub(crate) fn observe_fault(&mut self, mut fault: Fault) {
        if self.observing.is_none() {
            return;
        }
        if let Some(target) = fault.target_mut() {
            *target = Target::Member(self.resolve_target(*target).0);
        }
        self.observe(Observation::Event { kind: EventKind::Fault, text: fault.to_string() });
    }

    /// Reports a step of a node, before its actions are executed.
    pub(crate) fn observe_step(&mut self, process: Process, input: StepInput, actions: &[Action]) {
        let Some(observing) = &mut self.observing else { return };
        let Some(member) = self.members.get_mut(&process.member) else { return };
        let Some(running) = &mut member.running else { return };
        let notes = running.node.take_notes();
        let input = match input {
            StepInput::Frame(_) => StepInput::Frame(observing.arriving.take()),
            input => input,
        };
        let record = |action| match action {
            &Action::Log(LogJob::Append { ticket, ref record }) => Some((ticket, record)),
            _ => None,
        };
        let records = actions.iter().filter_map(record).collect();
        let step = Observation::Step { member: member.view(), input, notes, records };
        observing.observer.observe(self.now, step);
    }

    /// Reports a frame that was written to a connection.
    pub(crate) fn observe_frame(
        &mut self,
        id: ConnectionId,
        reader: End,
        number: u64,
        frame: &Bytes,
    ) {
        let Some(observing) = &mut self.observing else { return };
        let Some(connection) = self.network.get(id) else { return };
        let member = |end: End| connection.process[end as usize].member;
        observing.frames.insert(number, None);
        let sent = Observation::Frame {
            number,
            from: member(reader.other()),
            to: member(reader),
            frame,
            arrives_at_us: connection.towards[reader as usize].last_due(),
        };
        observing.observer.observe(self.now, sent);
    }

    /// A frame is about to be processed.
    pub(crate) fn observe_arrival(&mut self, number: Option<u64>) {
        if let Some(observing) = &mut self.observing {
            observing.arriving = number;
            if let Some(number) = number {
                observing.frames.remove(&number);
            }
        }
    }

    /// A frame arrived at a paused process.
    pub(crate) fn observe_waiting_frame(&mut self, process: Process, number: Option<u64>) {
        if let (Some(observing), Some(number)) = (&mut self.observing, number) {
            observing.frames.insert(number, Some(process));
        }
    }

    /// Reports what an event has changed outside of the nodes.
    pub(crate) fn observe_changes(&mut self) {
        // The final checks stop all members.
        if self.phase == Phase::Ended {
            return;
        }
        let Some(observing) = &mut self.observing else { return };
        let (now, members) = (self.now, &self.members);
        for member in members.values() {
            let view = member.view();
            let state = HostState {
                process: member.process(),
                is_paused: view.is_paused,
                is_removed: view.is_removed,
                has_lost_data: view.has_lost_data,
                disk_slowness: view.disk_slowness,
                clock: view.clock,
            };
            if observing.members.insert(member.id, state) != Some(state) {
                observing.observer.observe(now, Observation::Member(view));
            }
        }
        if !self.network.cut_directions().eq(observing.cut.iter().copied()) {
            observing.cut = self.network.cut_directions().collect();
            observing.observer.observe(now, Observation::Cut(&observing.cut));
        }
        let is_running = |process: Process| {
            members.get(&process.member).and_then(SimMember::process) == Some(process)
        };
        for number in observing.take_lost_frames(&self.network, is_running) {
            observing.observer.observe(now, Observation::FrameLost(number));
        }
    }
}
