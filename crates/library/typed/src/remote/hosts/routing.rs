//! A host's decision about a new stream: serve it, redirect its client, or refuse it.
//!
//! A caller gives up when all of its addresses have answered with [`CallError::Refused`]. So a host
//! refuses only if a retry cannot help.

use crate::error::{CallError, unavailable};
use crate::remote::wire::{Welcome, refusal_frame, welcome_frame};
use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The facts that a host has found about the group of a stream. The first variant that applies counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupLookup {
    /// The client has named another cluster.
    OtherCluster,
    /// The group is the metadata group, which a new client names to check its connection.
    Metadata,
    /// The host or its member is still starting after [`WAIT`](Self::WAIT). Or the host does not know
    /// the group, and cannot confirm that its metadata is current.
    NotCurrent,
    /// The group was never created, or was deleted.
    NoSuchGroup {
        /// The message for the client.
        why: String,
    },
    /// This host has started a member whose state machine works on bytes.
    UntypedMember,
    /// This host runs a typed member, which has applied its own addition to the group.
    TypedMember,
    /// This host has no member of the group that can serve.
    Elsewhere {
        /// The client addresses of the hosts on which the metadata group has placed the group.
        hosts: BTreeMap<NodeId, String>,
    },
}

impl GroupLookup {
    /// How long a stream waits for a host or a member that is starting, before its client tries another
    /// host.
    pub const WAIT: Duration = Duration::from_millis(400);
}

/// The result of [`route_stream`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Routing {
    /// The stream becomes a connection of the member's `Port`.
    Serve,
    /// The host writes these bytes to the stream, and closes it.
    Answer(Vec<u8>),
}

/// Decides what `this_host` does with a stream to `group`.
pub fn route_stream(this_host: NodeId, group: GroupId, lookup: GroupLookup) -> Routing {
    let refuse = |why: String| refusal_frame(&CallError::Refused(why));
    let answer = match lookup {
        GroupLookup::TypedMember => return Routing::Serve,
        GroupLookup::Metadata => welcome_frame(&Welcome::default()),
        GroupLookup::Elsewhere { hosts } => redirection(this_host, hosts),
        GroupLookup::NotCurrent => {
            let why = "the host is starting, or reaches no majority of the hosts";
            refusal_frame(&unavailable(why, false))
        }
        GroupLookup::OtherCluster => {
            refuse("the host belongs to a cluster with another name".into())
        }
        GroupLookup::NoSuchGroup { why } => refuse(why),
        GroupLookup::UntypedMember => {
            refuse(format!("group {} has no typed state machine", group.0))
        }
    };
    Routing::Answer(answer)
}

/// The answer for [`GroupLookup::Elsewhere`], which sends a client to the other hosts of its group.
pub fn redirection(this_host: NodeId, mut hosts: BTreeMap<NodeId, String>) -> Vec<u8> {
    // The metadata group also lists a member that has failed, or that is not ready yet.
    hosts.remove(&this_host);
    let members = hosts.into_iter().map(|(host, address)| (host.0, address)).collect();
    welcome_frame(&Welcome { members, is_elsewhere: true, ..Welcome::default() })
}
