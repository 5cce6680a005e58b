//! Observers: they receive everything that happens in a simulation, for example to record it. An
//! observer cannot change the run, and a run without one does no work for it.

use crate::engine::clock::Clock;
use crate::property::Failure;
use bytes::Bytes;
use driftless_node::log::Record;
use driftless_node::raft::{HardState, LogTerms, NodeId, Note, Ticket, Time};
use driftless_node::{Event, LogDone, Node};

/// Receives what happens in a simulation, in order.
///
/// ```
/// # #[path = "../tests/all/support/mod.rs"] mod registers;
/// # use registers::Clients;
/// use driftless_sim::internal::{Observation, Observer};
/// use driftless_sim::{Scenario, World};
///
/// struct FrameCounter(u64);
///
/// impl Observer for FrameCounter {
///     fn observe(&mut self, _at_us: u64, what: Observation<'_>) {
///         self.0 += u64::from(matches!(what, Observation::Frame { .. }));
///     }
/// }
///
/// let mut frames = FrameCounter(0);
/// World::of_scenario(Scenario::draw(7), Clients::default()).observed(&mut frames).run();
/// assert!(frames.0 > 0);
/// ```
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
    /// A fault, the end of a fault, or another event around the members.
    Event {
        /// Its kind.
        kind: EventKind,
        /// The event, in English.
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
    pub(crate) clock: Clock,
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
