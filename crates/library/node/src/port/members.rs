//! The members of a cluster, and changes of them.

use driftless_raft::{Change, Membership, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// How a member without data starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// As an initial member of a new cluster.
    Bootstrap,
    /// As a new member, which is added to a running cluster.
    Join,
    /// As a member that lost its disk. It does not vote before the cluster has re-admitted it.
    ReplaceDisk,
}

/// A change of the members and their addresses, made in one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberChange {
    /// The changes of members. Empty if only addresses change.
    pub changes: Vec<Change>,
    /// New peer addresses of members: `host:port` or a URL, or several separated by commas.
    /// Include the address of each member that is added.
    pub contacts: BTreeMap<NodeId, String>,
    /// Skip the checks that a quorum of the new voters is reachable and that promoted learners
    /// have caught up.
    pub forced: bool,
}

impl From<Change> for MemberChange {
    fn from(change: Change) -> Self {
        Self { changes: vec![change], ..Self::default() }
    }
}

/// The kind of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberKind {
    /// A voter votes, stores all data and can lead.
    Voter,
    /// A learner receives all data but does not vote.
    Learner,
    /// A witness votes but stores no data.
    Witness,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Whether the member is a voter, a learner or a witness.
    pub kind: MemberKind,
    /// The member's peer address according to the log. If the log has none, the address that this
    /// node was started with, which other members may not know.
    pub address: Option<String>,
}

/// The members of a cluster, as of the last entry that a node has applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The members, by ID.
    pub members: BTreeMap<NodeId, Member>,
    /// Whether the membership is joint. The cluster leaves it by itself.
    pub joint: bool,
    /// The removed members. Their IDs are never reused.
    pub removed: BTreeSet<NodeId>,
}

impl Members {
    /// The members in `membership`. `address` returns the address of each.
    pub fn of(membership: &Membership, address: impl Fn(NodeId) -> Option<String>) -> Self {
        let kind = |id| match () {
            () if membership.is_witness(id) => MemberKind::Witness,
            () if membership.is_voter(id) => MemberKind::Voter,
            () => MemberKind::Learner,
        };
        let member = |id| (id, Member { kind: kind(id), address: address(id) });
        Self {
            members: membership.iter().map(member).collect(),
            joint: membership.is_joint(),
            removed: BTreeSet::new(),
        }
    }
}
