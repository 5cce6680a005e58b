//! The errors of the operations on groups and hosts.

use driftless_host::Reply;
use driftless_node::RequestError;
use driftless_node::raft::{GroupId, NodeId};

/// Why an operation of a [`Host`](crate::Host) has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// The hosts have not answered. A change may still be made, if [`RequestError::may_be_done`] says so.
    /// Every operation can be repeated.
    #[error("{0}")]
    Request(#[from] RequestError),
    /// The group was never created.
    #[error("group {} does not exist: create it first", .0.0)]
    Unknown(GroupId),
    /// The group was deleted.
    #[error("group {} was deleted, and its ID cannot be used again", .0.0)]
    Deleted(GroupId),
    /// The group was created before, on other hosts.
    #[error("group {} was created on other hosts: move it, or choose another ID", .0.0)]
    Exists(GroupId),
    /// This host has no member of the group. These hosts have one.
    #[error("this host has no member of group {}: use a `HostClient`, or one of the hosts {}", .0.0, list(.1))]
    Elsewhere(GroupId, Vec<NodeId>),
    /// This host's member of the group could not start, for this reason. The other members continue.
    #[error("the member of group {} on this host has not started: {}", .0.0, .1)]
    NotStarted(GroupId, String),
    /// The arguments are wrong, for this reason, and the call has changed nothing.
    ///
    /// The exception is a [move](crate::Host::move_group) that a later move of the group has replaced.
    /// The replaced move was committed, and may already have added or removed members.
    #[error("{0}")]
    Invalid(String),
    /// An operation on many groups or on a file is incomplete, for this reason. It can be repeated.
    #[error("{0}")]
    Incomplete(String),
}

fn list(hosts: &[NodeId]) -> String {
    hosts.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(", ")
}

/// The error for the reason why the metadata group has refused to find or change `group`.
pub(super) fn refusal(group: GroupId, reply: Reply) -> GroupError {
    match reply {
        Reply::Exists => GroupError::Exists(group),
        Reply::Deleted => GroupError::Deleted(group),
        Reply::Unknown | Reply::Done | Reply::Retired => GroupError::Unknown(group),
    }
}
