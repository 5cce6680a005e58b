//! The progress of the followers, which a member publishes while it leads.

use driftless_node::Node;
use driftless_node::raft::{Index, NodeId, Term};

/// Another member, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Follower {
    /// The follower's ID.
    pub id: NodeId,
    /// The last entry that the follower has stored durably. 0 until it has answered this leader.
    pub match_index: Index,
    /// The number of entries in the leader's log after `match_index`.
    pub lag: u64,
    /// Whether the leader has a connection to it.
    pub is_connected: bool,
}

/// The state of a member while it leads.
#[derive(Debug)]
pub(crate) struct Leadership {
    pub(crate) term: Term,
    pub(crate) followers: Vec<Follower>,
    /// The voters to which it would hand over, the best first.
    pub(crate) successors: Vec<NodeId>,
}

/// The other members, if this one leads.
pub(super) fn followers_of(node: &Node) -> impl Iterator<Item = Follower> {
    node.raft().followers().map(|(id, progress)| Follower {
        id,
        match_index: progress.match_index(),
        lag: node.raft().last().index.0.saturating_sub(progress.match_index().0),
        is_connected: node.reached().contains_key(&id),
    })
}
