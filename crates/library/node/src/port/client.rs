//! Requests of clients, and the answers to them.

use super::members::MemberChange;
use bytes::Bytes;
use driftless_raft::{ChangeRefusal, NodeId, Position, Time, TransferRefusal};

/// Identifies a request until it is answered. The environment chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestToken(pub u64);

/// A request of a client. It is answered exactly once.
#[derive(Clone, Debug)]
pub enum ClientRequest {
    /// Replicate and apply a command, once.
    Propose {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The command for the state machine.
        command: Bytes,
        /// The request is answered by this time at the latest.
        deadline: Time,
    },
    /// Wait until this node's state machine contains all writes that any member acknowledged
    /// before this request.
    Read {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The request is answered by this time at the latest.
        deadline: Time,
    },
    /// Change the members or their addresses. Any member accepts this request, and forwards it to
    /// the leader. It is done when this member has applied the change and has left a joint
    /// membership, if that was necessary.
    Change {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The requested change.
        change: MemberChange,
        /// The request is answered by this time at the latest.
        deadline: Time,
    },
    /// Pass a request to the application on the leader, and return its reply. The request has no
    /// entry in the log, and may reach the application more than once.
    AskLeader {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The request for the application.
        request: Bytes,
        /// The request is answered by this time at the latest.
        deadline: Time,
    },
    /// Transfer leadership to `to`. Only the leader accepts this request.
    Transfer {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The next leader.
        to: NodeId,
        /// The transfer is aborted if it is not done by this time.
        deadline: Time,
    },
    /// Promote these learners as soon as they have caught up. Only the leader accepts this request,
    /// and answers it at once. The list replaces the previous list, and is discarded when this
    /// leadership ends.
    PromoteWhenReady {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The learners.
        learners: Vec<NodeId>,
    },
    /// Make the state of this member that of the cluster, if the states differ and no majority agrees.
    ChooseState {
        /// Identifies the request in the answer.
        token: RequestToken,
        /// The request is answered by this time at the latest.
        deadline: Time,
    },
    /// Take the next step of an upgrade, although it is held or its migration has failed. The request is answered at once, and
    /// may be lost on its way to the leader.
    CompleteUpgrade {
        /// Identifies the request in the answer.
        token: RequestToken,
    },
    /// Serve no more clients, and save the state. The member can stop when this is answered.
    PrepareStop {
        /// Identifies the request in the answer.
        token: RequestToken,
    },
}

impl ClientRequest {
    /// The token that identifies the request in the answer.
    pub fn token(&self) -> RequestToken {
        match self {
            Self::Propose { token, .. }
            | Self::Read { token, .. }
            | Self::Change { token, .. }
            | Self::AskLeader { token, .. }
            | Self::Transfer { token, .. }
            | Self::PromoteWhenReady { token, .. }
            | Self::ChooseState { token, .. }
            | Self::CompleteUpgrade { token }
            | Self::PrepareStop { token } => *token,
        }
    }
}

/// The answer to a [`ClientRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The command was applied.
    Applied {
        /// The position of the command in the log.
        position: Position,
        /// The reply of the state machine.
        reply: Bytes,
    },
    /// The state machine of this node is recent enough for the read.
    ReadReady,
    /// This node has applied the requested change.
    Changed,
    /// This node knows the requested member as the leader.
    Transferred,
    /// The application on the leader has replied.
    Replied(Bytes),
    /// The request failed.
    Refused(RequestError),
}

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// Too many requests are in progress. Nothing was done. Retry in a moment.
    #[error("too many requests are in flight; try again in a moment")]
    Busy,
    /// The command is larger than this cluster accepts. Nothing was done.
    #[error("the command has {bytes} bytes, the limit is {bytes_max}")]
    TooLarge {
        /// The command's size in bytes.
        bytes: usize,
        /// The largest accepted size.
        bytes_max: usize,
    },
    /// The disk of the leader is full, or so many disks are full that no quorum could store the
    /// command. Nothing was done. Reads still work.
    #[error("the leader's disk is full, or too many others are: free space; reads still work")]
    DiskFull,
    /// The deadline passed before a leader was asked. Nothing was done.
    #[error("no leader was found before the deadline")]
    NoLeader,
    /// The deadline passed after the command was sent. The command may still be applied, or
    /// never. For a read, this only means that it was not confirmed in time.
    #[error("no answer before the deadline; the outcome is unknown")]
    TimedOut,
    /// The command was applied, but its reply is no longer stored.
    #[error("the command was applied; its reply is no longer stored")]
    ReplyLost,
    /// This member fell so far behind that the outcome of the command is no longer stored. The
    /// command was applied, or never will be.
    #[error("this member was too far behind; the outcome of the command is unknown")]
    SessionLost,
    /// The node is stopping. A command that was sent may still be applied.
    #[error("the node is stopping")]
    Stopped,
    /// The change of members was refused. The membership is unchanged, but new addresses in the
    /// same request may have been applied.
    #[error("{0}")]
    Change(ChangeRefusal),
    /// A member with this ID was removed. IDs are never reused, because late messages of the
    /// removed member could be taken for messages of the new member.
    #[error("member {0} was removed from the cluster: add it under a new name")]
    IdRemoved(NodeId),
    /// This member is a witness, which stores no data and accepts no commands. Use another
    /// member.
    #[error("this member is a witness and stores no data: use another member")]
    Witness,
    /// The addresses of this member are longer than allowed.
    #[error("the addresses of member {0} are too long")]
    AddressTooLong(NodeId),
    /// Only the leader accepts this request. Nothing was done.
    #[error("this member is not the leader{}", leader.map_or(", and knows no leader".into(), |id| format!(": use member {id}")))]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Leadership was not transferred.
    #[error("{0}")]
    Transfer(TransferRefusal),
    /// The application on the leader answers no requests: it has registered no handler, or it
    /// uses an older version of Driftless. The one on an earlier leader may have got the request.
    #[error(
        "the application on the leader, member {leader}, answers no requests: register a \
         handler there, or upgrade it"
    )]
    NoHandler {
        /// The leader.
        leader: NodeId,
    },
    /// The application on the leader did not answer the request: its handler panicked, or its
    /// reply was larger than a command may be.
    #[error(
        "the application on the leader did not answer: its handler panicked, or its reply \
         was too large"
    )]
    HandlerFailed,
    /// The state of this member differs from that of the majority, and it has not recovered yet.
    /// Nothing was done. Use another member.
    #[error(
        "the state of this member differs from that of the majority: use another member \
         until it has recovered"
    )]
    Corrupt,
    /// The states of the members differ, and no majority agrees. Nothing was done.
    #[error(
        "the states of the members differ, and no majority agrees: start all voters, or run \
         `choose-state` on the member whose state shall win"
    )]
    Undecided,
    /// This member has computed another outcome or state than a majority had. Nothing was done.
    #[error(
        "this member has computed other results than a majority had, and waits for the state of \
         another member. If all members say so, run the previous program: when `apply` changes, \
         increase `VERSION`, and keep the old effects while `context.version()` is older. To accept \
         this member's state, run `driftless app choose-state`"
    )]
    ReplayMismatch,
    /// This member has applied the command, but no majority has confirmed its outcome.
    #[error("no majority has confirmed the outcome of the command on this member")]
    Unconfirmed,
    /// No state was chosen, because the members agree, or a majority of them does.
    #[error("there is nothing to choose: the members agree on their state, or a majority does")]
    NothingToChoose,
    /// No state was chosen, because the members have not compared their states in time.
    #[error(
        "no state was chosen, because the members have not compared their states: check \
         that a majority runs, and that all members run the same version"
    )]
    DigestsMissing,
    /// The upgrade was not completed, because this member has an older program or is not connected.
    #[error("member {0} does not run the newest program: upgrade and start it, or remove it")]
    NotUpgraded(NodeId),
    /// The upgrade was not completed, because this member has other migrations for the same version.
    #[error(
        "member {0} has other migrations for the new version: give all members the same program"
    )]
    OtherMigrations(NodeId),
    /// The upgrade was not completed, and the previous version still serves. [`Upgrade::waits_for`](crate::Upgrade::waits_for) has the cause.
    #[error("the migration has failed, and has changed nothing")]
    MigrationFailed,
    /// The state machine is typed, and takes no bytes. Nothing was done.
    #[error("a typed state machine takes no bytes: use `call` instead of `propose`")]
    NotTyped,
    /// A new member of a group would run on this host, which does not exist or is being removed. Nothing was done.
    #[error("host {} does not exist, or is being removed: get the member's ID from `Host::member_id`", .0.0)]
    NoSuchHost(NodeId),
}

impl RequestError {
    /// Whether the request may have been executed, or may still be. Retry it only if it is
    /// idempotent.
    pub fn may_be_done(&self) -> bool {
        matches!(
            self,
            Self::TimedOut
                | Self::ReplyLost
                | Self::Unconfirmed
                | Self::SessionLost
                | Self::Stopped
                | Self::NoHandler { .. }
                | Self::HandlerFailed
        )
    }
}
