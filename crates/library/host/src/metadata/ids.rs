//! The numbers that identify the metadata group, hosts and members.

use driftless_node::raft::{GroupId, NodeId};

/// The ID of the metadata group.
pub const METADATA_GROUP: GroupId = GroupId(u64::MAX);

/// The highest ID of a host.
pub const HOST_ID_MAX: u64 = 999_999;

/// The host of a member. A group never reuses the ID of a member, so its first member on host 3 has the
/// ID 3, and the next ones have 1,000,003, 2,000,003 and so on.
pub fn host_of(member: NodeId) -> NodeId {
    NodeId(member.0 % (HOST_ID_MAX + 1))
}

/// The first ID of a member on `host` that is not among the `removed` members of its group.
pub(super) fn first_unremoved_id(host: NodeId, removed: &[NodeId]) -> NodeId {
    let mut member = host_of(host);
    while removed.contains(&member) {
        member.0 += HOST_ID_MAX + 1;
    }
    member
}

/// Identifies a member among those of all groups. The log stores the member under this number, so that
/// the data of an earlier member of the group is never mistaken for the data of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(pub u64);

impl Slot {
    /// The slot of each host's member of the metadata group.
    pub const METADATA: Self = Self(METADATA_GROUP.0);

    /// The member whose records the log stores as `group`.
    pub(crate) fn from_log(group: GroupId) -> Self {
        Self(group.0)
    }

    /// The group of the log that has the member's records.
    pub fn in_log(self) -> GroupId {
        GroupId(self.0)
    }
}
