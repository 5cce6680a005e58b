//! The interface between a host and its environment.

use crate::calls::{HostRequest, HostResponse};
use crate::files::GroupDisk;
use crate::job::{Job, JobDone};
use crate::log::{LogReport, LogTask};
use crate::report::MachineRange;
use bytes::Bytes;
use driftless_node::Machine;
use driftless_node::codec::Versions;
use driftless_node::machine::Snapshot;
use driftless_node::raft::{GroupId, Index, NodeId, Position};
use driftless_node::{
    Action, ClientRequest, Frame, LeaderReply, LinkId, NodeOptions, ReplyTo, SnapshotPort,
    StopReason,
};
use std::any::Any;
use std::sync::Arc;

/// The value of [`Settings::waking_max`] in real hosts.
pub const WAKING_MAX: usize = 256;

/// Creates the state machine for a member of a group. `None`: the program has none for the group.
pub type Factory = Arc<dyn Fn(GroupId, NodeId) -> Option<Box<dyn Machine>> + Send + Sync>;

type Throttle = dyn Fn(Box<dyn Snapshot>) -> Box<dyn Snapshot> + Send + Sync;

/// The settings of a host.
#[derive(Clone)]
pub struct Settings {
    /// The options of the metadata group's node, from which those of the other nodes follow. The limits of
    /// the memory are those of all groups together.
    pub options: NodeOptions,
    /// Creates the state machines.
    pub factory: Factory,
    /// The groups that the factory knows. Empty if the program cannot tell.
    pub machines: Vec<MachineRange>,
    /// Returns a problem that only the environment can see. The text continues the words "host 3".
    pub problem: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    /// The address for clients; empty if there is none.
    pub client_address: String,
    /// Whether the host asks the others to add it.
    pub adds_itself: bool,
    /// How many groups may elect a leader or connect at once, unless requests wait for them.
    pub waking_max: usize,
    /// Wraps a frozen state before it is saved.
    pub throttle: Arc<Throttle>,
}

/// An input of the host. Each connection must have a [`LinkId`] that no earlier connection had.
pub enum HostEvent {
    /// Another host has connected to this host.
    Accepted(LinkId),
    /// This host has connected to another host.
    Connected(LinkId, NodeId),
    /// A complete frame was received.
    Frame(LinkId, Bytes),
    /// A connection was closed, by either end.
    Closed(LinkId),
    /// The log has results.
    Log(LogReport),
    /// A job is done.
    Done {
        /// Its result.
        done: Box<JobDone>,
        /// How long it has worked.
        busy_us: u64,
    },
    /// An input for the member of a group. It is ignored unless that member runs.
    Member(GroupId, MemberEvent),
    /// A request to this or another host, with a number that no earlier request had.
    Request(u64, NodeId, HostRequest),
}

/// An input of one member.
pub enum MemberEvent {
    /// A request. Its token must be below 2^62.
    Request(ClientRequest),
    /// See [`Event::LeaderReply`](driftless_node::Event::LeaderReply).
    LeaderReply(ReplyTo, LeaderReply),
    /// Stop the member until the host restarts.
    Stop,
    /// Take a snapshot of all applied entries.
    Snapshot,
    /// Write a new snapshot, even if the newest one covers all applied entries.
    NewFile,
    /// Call this function in a job, while no other job uses the member's snapshots.
    ReadSnapshots(ReadSnapshots),
    /// Begin with an export, unless the member has entries already.
    Import(Box<Import>),
}

/// The export whose checksum is in the record of a group.
pub struct Import {
    /// Its last entry.
    pub last: Position,
    /// The versions that its cluster had agreed on.
    pub agreed: Versions,
    /// The snapshot of the state machine.
    pub state: Box<dyn Snapshot>,
    /// Gets the result, once the member has a copy on its disk.
    pub report: Box<dyn FnOnce(Result<(), String>) + Send>,
}

/// See [`MemberEvent::ReadSnapshots`].
pub(crate) type ReadSnapshots = Box<dyn FnOnce(&SnapshotPort<GroupDisk>) + Send>;

/// An output of the host. The tasks for the log must keep their order, and so must the actions for one
/// connection, and those for the application of one member.
pub enum HostAction {
    /// Pass a task to [`LogPort::run`](crate::LogPort::run).
    Log(LogTask),
    /// Run a job in its pool, in any order, and then send [`HostEvent::Done`].
    Run(Job),
    /// Write a frame to a connection.
    Write(LinkId, Frame),
    /// Close a connection, after all frames were written to it.
    Close(LinkId),
    /// Keep a connection to this host open, at this address.
    Dial(NodeId, String),
    /// See [`Action::LookUp`].
    LookUp(NodeId, String),
    /// Stop dialling this host.
    HangUp(NodeId),
    /// A member of this group has started. The value is the reader of its state machine.
    Started(GroupId, Box<dyn Any + Send>),
    /// A member of this group cannot start, for this reason.
    NotStarted(GroupId, String),
    /// An action of a member that concerns its application: an answer, a request to the leader, a
    /// notification, a report or its stop.
    Member(GroupId, Action),
    /// A member has ended a turn, so its status may have changed.
    Worked(GroupId),
    /// The log cannot be freed until the member of this group takes a snapshot, or is gone.
    LogPinned(GroupId),
    /// The member of this group is gone, with its data.
    Erased(GroupId),
    /// The host serves. This action is repeated whenever one of its indexes changes.
    Serving {
        /// The last entry of the metadata group that this host has applied.
        applied: Index,
        /// The last entry that this host and all connected, serving hosts have applied.
        applied_by_all: Index,
    },
    /// The response to the [`HostEvent::Request`] with this number.
    Response(u64, HostResponse),
    /// The whole host must stop.
    Stop(StopReason),
}
