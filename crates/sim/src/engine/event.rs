//! The events in the queue, grouped by the part of the simulation that handles them.

use crate::engine::clock::WorldTime;
use crate::engine::network::{Call, ConnectionId, End, Process, Replica};
use bytes::Bytes;
use driftless_host::{HostEvent, Job, JobDone, JobKind};
use driftless_node::raft::{GroupId, NodeId};
use driftless_node::{ClientRequest, Event, LinkId, ReplyTo, RequestError, RequestToken};
use driftless_typed::Ticket;

/// An event in the queue.
pub(crate) enum SimEvent {
    /// It waits while the process is paused, and is dropped if the process has ended.
    Process(Process, ToProcess),
    Link(LinkEvent),
    /// For the clients of one group.
    Client(GroupId, ClientEvent),
    /// For the client's end of a connection to a host.
    Socket(SocketEvent),
    Operator(OperatorEvent),
    Fault(FaultEvent),
    /// The operator of hosts begins a backup, and rehearses a recovery.
    BackUp,
    /// The outage continues.
    Outage,
    /// The check of a healthy majority continues.
    Majority,
    /// Clients stop sending requests.
    StopClients,
    /// Check whether the cluster has recovered.
    CheckConvergence,
}

/// An event for a process.
pub(crate) enum ToProcess {
    Input(Input),
    /// The deadline of the process may have passed.
    Wake,
    /// The queued events were handled: complete the batch.
    Flush,
    /// The application beside the member of this group runs.
    Application(GroupId),
    /// For the port of a typed member. A host closes idle ports, and `generation` tells them apart.
    Port {
        group: GroupId,
        generation: u64,
        event: PortEvent,
    },
    /// For the host's end of a client's connection.
    Socket(SocketEvent),
    Single(SingleWork),
    Host(HostWork),
}

/// An input from a peer, a client or the application. Single members and hosts get the same inputs.
pub(crate) enum Input {
    Accepted(LinkId),
    Connected {
        link: LinkId,
        peer: NodeId,
    },
    /// A frame arrived, with its number.
    Frame {
        link: LinkId,
        frame: Bytes,
        number: Option<u64>,
    },
    Closed(LinkId),
    Request(GroupId, ClientRequest),
    LeaderReply {
        group: GroupId,
        to: ReplyTo,
        asked_at: WorldTime,
        reply: Bytes,
    },
}

/// Work of a single member whose virtual time is over.
pub(crate) enum SingleWork {
    /// The log has completed its batch.
    LogWork,
    /// The log is idle.
    LogIdle,
    /// The machine has applied its batch.
    Apply,
    /// A part of a job for a comparison is complete.
    Compare,
    /// A snapshot job is complete.
    SnapshotWork,
    /// A mutation reports this result before the work is done.
    EarlyResult(Box<Event>),
}

/// Work of a host whose virtual time is over.
pub(crate) enum HostWork {
    /// The log has completed its batch.
    LogWork,
    /// The log is idle.
    LogIdle,
    Job(Job),
    /// A job has saved a slow snapshot.
    LateResult(Box<JobDone>),
    /// An input from the operator.
    Operator(Box<HostEvent>),
}

impl SimEvent {
    pub(crate) fn input(process: Process, input: Input) -> Self {
        Self::Process(process, ToProcess::Input(input))
    }

    pub(crate) fn request(receiver: Replica, request: ClientRequest) -> Self {
        Self::input(receiver.process, Input::Request(receiver.group, request))
    }

    pub(crate) fn single(process: Process, work: SingleWork) -> Self {
        Self::Process(process, ToProcess::Single(work))
    }

    pub(crate) fn host(process: Process, work: HostWork) -> Self {
        Self::Process(process, ToProcess::Host(work))
    }

    pub(crate) fn remote(group: GroupId, event: RemoteEvent) -> Self {
        Self::Client(group, ClientEvent::Remote(event))
    }
}

impl ToProcess {
    /// Whether the event waits while the disk is stalled.
    pub(crate) fn needs_disk(&self) -> bool {
        match self {
            Self::Single(SingleWork::LogWork | SingleWork::LogIdle | SingleWork::SnapshotWork)
            | Self::Host(HostWork::LogWork | HostWork::LogIdle) => true,
            Self::Host(HostWork::Job(job)) => job.kind == JobKind::Files,
            _ => false,
        }
    }

    /// Whether the event ends a batch of a state machine.
    pub(crate) fn is_batch(&self) -> bool {
        match self {
            Self::Single(SingleWork::Apply) => true,
            Self::Host(HostWork::Job(job)) => job.kind == JobKind::Apply,
            _ => false,
        }
    }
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
    /// A member that adds itself has removed the record of the join.
    JoinRecordRemoved(Process),
    /// The operator of hosts creates, moves or deletes a group.
    ChangeGroups,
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
    Restart(Process),
    RestoreOldDisk(NodeId),
    /// The operator replaces the old disk of a process that does not stop by itself.
    ReplaceOldDisk(Process),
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
    /// Faults stay, and probes send requests. `NoFaults` follows once more.
    Outage,
    /// Clients have stopped; all members must agree.
    Converging,
    /// The last membership change, or the last new groups of hosts.
    FinalChange,
    /// All members answer the last requests.
    FinalRequests,
    /// The groups of hosts must become idle, and survive the loss of a host.
    IdleGroups,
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
    QueryDone(Ticket),
    /// Bytes of a client; none if it has closed the connection. The first bytes open it.
    Arrives(Pipe, Bytes),
    Answered(Ticket, Result<Bytes, RequestError>),
}

/// An event for one end of a connection between a client and a host.
pub(crate) struct SocketEvent {
    /// The number of the connection.
    pub(crate) socket: u64,
    pub(crate) end: End,
    pub(crate) input: SocketInput,
}

pub(crate) enum SocketInput {
    Bytes(Bytes),
    /// The connection is closed or broken.
    Ended,
    /// The host looks again for the members that new streams wait for.
    Route,
}

/// One direction of a connection, or of a stream on a connection.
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
