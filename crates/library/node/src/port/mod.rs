//! The interface between a node and its environment.
//!
//! The environment owns the clock, the links, the thread of the log and the state machine. It
//! passes [`Event`]s to the node, executes the node's [`Action`]s in order, and reports the
//! result of each job as an event.

mod client;
mod election;
mod jobs;
mod leader_request;
pub(crate) mod machine;
mod members;
mod options;
mod report;
mod settings;
mod snapshot_jobs;
mod stop_reason;
mod upgrade;
mod waits;

pub use client::{Answer, ClientRequest, RequestError, RequestToken};
pub use election::Election;
pub(crate) use election::{ElectionReason, HandOver, Unfit};
pub use jobs::{LogDone, LogJob, ReadFailure};
pub use leader_request::{LeaderReply, LeaderRequestRefusal, ReplyTo};
pub use machine::{Condition, FreesSpace, Machine, Profile};
pub use members::{Member, MemberChange, MemberKind, Members, StartMode};
pub use options::NodeOptions;
pub use report::{FrameFault, Report, Status, VersionStatus, join_refusal};
pub use settings::{SettingError, StartError, check_log_options};
pub use snapshot_jobs::{
    Keeping, SavedState, SnapshotChunk, SnapshotDone, SnapshotFailure, SnapshotJob, Unused,
};
pub use stop_reason::StopReason;
pub use upgrade::{Upgrade, UpgradeWait};
pub use waits::{Wait, Waits};

use crate::apply::job::{ApplyJob, BatchOutcome};
use bytes::Bytes;
use driftless_raft::NodeId;

/// Identifies a connection. The environment chooses the numbers, and never reuses one within a
/// process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// Data to write to a link at once. It consists of shared buffers, which are not copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    /// The buffers, in order.
    pub parts: Vec<Bytes>,
}

impl Frame {
    /// The length in bytes.
    pub fn len(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// An input of the node.
#[derive(Debug)]
pub enum Event {
    /// The time of [`Node::deadline`](crate::Node) has come.
    Wake,
    /// A client of this node sent a request.
    Client(ClientRequest),
    /// A peer connected to this node. Its first frame must be a hello.
    Accepted {
        /// The new link. The node only reads from it, except that it replies to the hello.
        link: LinkId,
    },
    /// This node connected to `peer`. It only writes to the link, except that it reads the reply
    /// to its hello.
    Connected {
        /// The new link.
        link: LinkId,
        /// The member that was dialled.
        peer: NodeId,
    },
    /// A complete frame was received, with its header (see `codec::frame`).
    Frame {
        /// The link.
        link: LinkId,
        /// The frame.
        frame: Bytes,
    },
    /// A link was closed, by either end.
    Closed {
        /// The link.
        link: LinkId,
    },
    /// The log has a result.
    Log(LogDone),
    /// The state machine has applied the batch of the outstanding [`ApplyJob`].
    Applied(BatchOutcome),
    /// A snapshot job has a result.
    Snapshot(SnapshotDone),
    /// The application has replied to the request of an [`Action::PassRequest`], or has failed to.
    LeaderReply {
        /// From the action.
        to: ReplyTo,
        /// The reply.
        reply: LeaderReply,
    },
}

/// An output of the node. Actions must be executed in order.
#[derive(Debug)]
pub enum Action {
    /// Submit a job to the log. Jobs are executed in order. Waiting appends share one write and
    /// one sync (see [`crate::run_log_jobs`]).
    Log(LogJob),
    /// [Run](ApplyJob::run) a batch, then send [`Event::Applied`]. At most one batch is
    /// outstanding.
    Apply(Box<ApplyJob>),
    /// [Begin](SnapshotJob::begin) a snapshot job now, and then [run](crate::SnapshotPort::run) it after the earlier ones.
    Snapshot(SnapshotJob),
    /// Write a frame to a link. The frames of a link stay in order.
    Write {
        /// The link.
        link: LinkId,
        /// The frame.
        frame: Frame,
    },
    /// Close a link, after all frames were written to it.
    Close {
        /// The link.
        link: LinkId,
    },
    /// Answer a client's request.
    Answer {
        /// The request.
        token: RequestToken,
        /// The answer.
        answer: Answer,
    },
    /// Pass a request to this member's application, because this member leads. Then send
    /// [`Event::LeaderReply`], in any case.
    PassRequest {
        /// The request of an application on this or another member.
        request: Bytes,
        /// To return with the reply.
        reply_to: ReplyTo,
    },
    /// Keep a link to `peer` open at this address, which replaces the previous address. It may
    /// consist of several addresses, separated by commas: use one that answers.
    Dial {
        /// The peer.
        peer: NodeId,
        /// The address.
        address: String,
    },
    /// Try once to open a link to this address, on which the node asks for the members of the cluster. The peer
    /// there is unknown, so [`Event::Connected`] and [`Action::HangUp`] name this member instead.
    LookUp {
        /// The ID of this member.
        own: NodeId,
        /// The address.
        address: String,
    },
    /// Stop dialling `peer`, and close the link that was dialled.
    HangUp {
        /// The peer.
        peer: NodeId,
    },
    /// Notify watchers that the role, term or leader in [`Status`] has changed.
    StatusChanged,
    /// Notify watchers that [`Node::members`](crate::Node::members) has changed.
    MembersChanged,
    /// Notify watchers that [`Node::reached`](crate::Node::reached) has changed.
    ReachedChanged,
    /// [`Node::upgrade`](crate::Node::upgrade) may have changed, although the members and the links have not.
    UpgradeChanged,
    /// Log a message for operators.
    Report(Report),
    /// Stop this node, because it could break a promise otherwise, or has nothing left to do.
    Stop(StopReason),
}
