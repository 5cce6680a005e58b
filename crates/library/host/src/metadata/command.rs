//! The commands of the metadata group, and its replies.

use driftless_node::raft::{GroupId, NodeId};
use std::collections::BTreeSet;

/// A change of the metadata group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// A host has started with another disk or another address than before.
    Register {
        /// The host.
        host: NodeId,
        /// The incarnation of its data directory.
        incarnation: u64,
        /// Its address for clients, or an empty text.
        client_address: String,
    },
    /// Creates a group with a voter on each of these hosts.
    Create(GroupId, BTreeSet<NodeId>),
    /// Deletes a group.
    Delete(GroupId),
    /// Makes the leader move the group to these hosts. It replaces a move that is in progress.
    Move(GroupId, BTreeSet<NodeId>),
    /// The leader has completed the move with this number.
    Moved(GroupId, u64),
    /// The leader is adding this member.
    Place(GroupId, NodeId),
    /// The group has removed this member.
    Remove(GroupId, NodeId),
    /// A host without members is about to be removed. No group is created on it or moved to it any more.
    Retire(NodeId),
    /// The removal of a host was refused. This cancels one `Retire`; that of another caller stays.
    Keep(NodeId),
    /// Creates a group whose members begin with the export that has this checksum. Since [`VERSION`].
    Import(GroupId, BTreeSet<NodeId>, u64),
    /// Drops all members of a group but this survivor, which continues alone, and moves the group to these hosts. Since
    /// [`VERSION`].
    Recover(GroupId, NodeId, BTreeSet<NodeId>),
    /// The survivor leads its group alone.
    Recovered(GroupId),
    /// A command whose sender knows of this many recoveries of the group. Without it, a sender knows of none.
    AfterRecoveries(u64, Box<Command>),
}

/// The newest version of the metadata group's state machine. Hosts of 0.1.4 have version 0.
pub const VERSION: u32 = 1;

/// The reply to a [`Command`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The command is in effect.
    Done,
    /// The group was created before on other hosts, or the host to retire has a member.
    Exists,
    /// The group was deleted.
    Deleted,
    /// The group was never created, or the command is invalid.
    Unknown,
    /// One of the hosts has retired, or all hosts but the one to retire.
    Retired,
}

impl Command {
    /// The command of a sender that knows of this many recoveries of the group.
    pub(crate) fn after_recoveries(self, recoveries: u64) -> Self {
        if recoveries == 0 { self } else { Self::AfterRecoveries(recoveries, Box::new(self)) }
    }

    /// Whether the command follows from the members of a group, so that a recovery makes it outdated.
    pub(super) fn depends_on_members(&self) -> bool {
        matches!(
            self,
            Self::Moved(..)
                | Self::Place(..)
                | Self::Remove(..)
                | Self::Recover(..)
                | Self::Recovered(_)
        )
    }

    /// The group whose record the command may change.
    pub(super) fn group(&self) -> Option<GroupId> {
        match *self {
            Self::Register { .. } | Self::Retire(_) | Self::Keep(_) => None,
            Self::AfterRecoveries(_, ref command) => command.group(),
            Self::Import(group, ..)
            | Self::Recover(group, ..)
            | Self::Recovered(group)
            | Self::Create(group, _)
            | Self::Delete(group)
            | Self::Move(group, _)
            | Self::Moved(group, _)
            | Self::Place(group, _)
            | Self::Remove(group, _) => Some(group),
        }
    }
}
