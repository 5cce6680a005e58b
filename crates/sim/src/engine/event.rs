//! The events in the queue, grouped by the part of the simulation that handles them.

use crate::engine::clock::WorldTime;
use crate::engine::network::{Call, ConnectionId, End, Process};
use bytes::Bytes;
use driftless_node::raft::NodeId;
use driftless_node::{Event, LinkId, RequestError, RequestToken};
use driftless_typed::internal::Ticket;

/// An event in the queue.
#[derive(Debug)]
pub(crate) enum SimEvent {
    /// For a member's process.
    Node(Process, ToNode),
    Link(LinkEvent),
    Client(ClientEvent),
    Operator(OperatorEvent),
    Fault(FaultEvent),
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

/// An event for a connection between members.
#[derive(Debug)]
pub(crate) enum LinkEvent {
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
}

/// An event for the clients.
#[derive(Debug)]
pub(crate) enum ClientEvent {
    /// A client sends a request.
    NextClientRequest(usize),
    /// An answer reaches its client.
    AnswerArrives(RequestToken),
    /// A client gives up waiting.
    ClientTimeout(RequestToken),
    /// For a client of a typed state machine.
    Remote(RemoteEvent),
    /// The application on a member sends a request to the leader.
    AskLeader,
    /// The application gives up waiting for the leader's reply.
    LeaderRequestTimeout(RequestToken),
}

/// An event for the operator.
#[derive(Debug)]
pub(crate) enum OperatorEvent {
    /// The operator gives up waiting.
    OperatorTimeout(RequestToken),
    /// The operator checks a member that lost its disk.
    Readmit(NodeId),
    /// The operator adds a voter after the recovery from one survivor.
    AddMissingVoters,
    /// The operator repeats the new address of a member.
    AnnounceAddress(NodeId),
    /// The host of a member that adds itself has removed the record of the join.
    JoinRecordRemoved(Process),
}

/// The beginning or the end of a fault.
#[derive(Debug)]
pub(crate) enum FaultEvent {
    /// The planned fault with this number begins.
    Planned(usize),
    /// A fault hits this member, which adds itself, or the leader.
    DuringJoin(NodeId),
    /// A fault ends.
    End(FaultEnd),
    /// The state of a member is changed.
    Diverge,
    /// All faults end.
    EndFaults,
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

/// An event for a client.
#[derive(Debug)]
pub(crate) enum RemoteEvent {
    Turn(usize),
    Wake(usize),
    /// Bytes of a member; none if it has closed the connection.
    Arrives(Pipe, Bytes),
}

/// An event for the port of a process.
#[derive(Debug)]
pub(crate) enum PortEvent {
    Tick,
    HasEvents,
    /// A slow client has read the last output of the connection with this ID.
    Written(u64),
    QueryDone(Bytes),
    /// Bytes of a client; none if it has closed the connection. The first bytes open it.
    Arrives(Pipe, Bytes),
    Answered(Ticket, Result<Bytes, RequestError>),
}

/// One direction of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pipe {
    pub(crate) client: usize,
    /// Identifies the connection among all.
    pub(crate) number: u64,
    /// When the last bytes arrive. `None`: none do any more.
    pub(crate) busy_until: Option<WorldTime>,
}

impl From<LinkEvent> for SimEvent {
    fn from(event: LinkEvent) -> Self {
        Self::Link(event)
    }
}

impl From<ClientEvent> for SimEvent {
    fn from(event: ClientEvent) -> Self {
        Self::Client(event)
    }
}

impl From<OperatorEvent> for SimEvent {
    fn from(event: OperatorEvent) -> Self {
        Self::Operator(event)
    }
}

impl From<FaultEvent> for SimEvent {
    fn from(event: FaultEvent) -> Self {
        Self::Fault(event)
    }
}

impl From<FaultEnd> for SimEvent {
    fn from(end: FaultEnd) -> Self {
        Self::Fault(FaultEvent::End(end))
    }
}

impl From<RemoteEvent> for SimEvent {
    fn from(event: RemoteEvent) -> Self {
        Self::Client(ClientEvent::Remote(event))
    }
}
