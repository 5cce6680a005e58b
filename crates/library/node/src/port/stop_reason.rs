//! Why a node stops.

use driftless_codec::Versions;
use driftless_raft::{Index, NodeId, Position};
use std::fmt;

/// Why a node stopped by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The disk failed. The member can be restarted once the disk works again.
    LogFailed(String),
    /// The snapshot could not be loaded into the state machine.
    SnapshotUnusable(String),
    /// An entry is damaged on this disk. After a restart, the member gets it from the other
    /// members.
    EntryDamaged(Position),
    /// A peer knows this member with another data directory. That directory was lost or replaced,
    /// so this member does not remember its votes.
    UnknownIncarnation {
        /// The peer.
        peer: NodeId,
    },
    /// A peer knows a later state of this member's data directory. The directory was restored
    /// from an older copy, which lacks later votes and acknowledged entries.
    OlderDisk {
        /// The peer.
        peer: NodeId,
    },
    /// This member received the entry without its data, as witnesses do, but it is not a witness.
    WithoutData(Position),
    /// This program does not support the versions that the members have agreed on.
    OlderProgram {
        /// The versions that this program supports.
        supported: Versions,
        /// The versions that the members have agreed on.
        agreed: Versions,
    },
    /// A peer refuses this member, because this program does not support the versions that the
    /// members have agreed on.
    RefusedAsOlder {
        /// The peer.
        peer: NodeId,
    },
    /// The state machine did not return one reply for each command.
    WrongReplies {
        /// The number of commands.
        commands: usize,
        /// The number of replies.
        replies: usize,
    },
    /// The state machine cannot continue with this program.
    MachineFailed {
        /// The entry that it could not apply, or the last entry in the snapshot that it could not
        /// load.
        entry: Index,
        /// The cause and the remedy.
        why: String,
    },
    /// This member was removed from the cluster. This is not a failure.
    Removed,
    /// The leader lacks entries that this member has committed, because a majority was restored from
    /// older copies of its data directories. This member keeps its entries.
    LeaderLacksCommitted {
        /// The leader.
        leader: NodeId,
    },
    /// This member has started with an empty disk, as the only initial member. But a cluster of the same name already has
    /// a member with its ID and address.
    SecondCluster {
        /// The member of that cluster.
        peer: NodeId,
    },
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogFailed(why) => write!(
                f,
                "the log failed ({why}), so this member cannot acknowledge writes any more: check \
                 the disk, then restart this member"
            ),
            Self::SnapshotUnusable(why) => write!(
                f,
                "the snapshot could not be loaded ({why}): keep this member's data directory, \
                 which may be the only copy. If the other members continue without it, restart it \
                 with another, empty directory, as a replacement for a lost disk"
            ),
            Self::EntryDamaged(position) => write!(
                f,
                "entry {position} is damaged on this disk: check the disk, then restart this \
                 member; it gets the entry from another member that still has it"
            ),
            Self::UnknownIncarnation { peer } => write!(
                f,
                "member {peer} knows this member with another data directory, which was lost or \
                 replaced; without the votes and entries in it, this member could cause the loss \
                 of acknowledged writes: restore the old data directory, or follow the \
                 procedure for a lost disk"
            ),
            Self::OlderDisk { peer } => write!(
                f,
                "member {peer} knows a later state of this member's data directory: the directory \
                 is a copy whose original still runs, or was restored from an older copy; without \
                 the later votes and entries, this member could cause the loss of acknowledged \
                 writes. If the original runs, do not start this copy again: to test a backup, \
                 restore it as a cluster with another name or token, and other addresses. Keep \
                 this directory if other members were restored too, because it may be the newest copy. \
                 If only this member's original is lost, re-admit this member as a replacement \
                 for a lost disk"
            ),
            Self::SecondCluster { peer } => write!(
                f,
                "this member has started a new cluster on an empty disk, but member {peer} belongs \
                 to an earlier cluster that has the same name, and a member at this address. To \
                 return to the earlier cluster, move this directory aside, and start this member \
                 as a replacement for a lost disk. If you have reset the cluster on purpose, run \
                 `driftless data keep-cluster` on this directory, and start this member again"
            ),
            Self::LeaderLacksCommitted { leader } => write!(
                f,
                "the leader, member {leader}, lacks entries that this member has committed: a \
                 majority was probably restored from older copies of its data directories. Keep \
                 this directory: its entries are unchanged, and it may be the newest copy"
            ),
            Self::WithoutData(position) => write!(
                f,
                "this member received entry {position} without its data, as witnesses do, but it \
                 is not a witness: remove this member, and add another one"
            ),
            Self::OlderProgram { supported, agreed } => write!(
                f,
                "this program supports version {supported}, but the members have agreed on version \
                 {agreed}: upgrade this member"
            ),
            Self::RefusedAsOlder { peer } => write!(
                f,
                "member {peer} refuses this member, because the members have agreed on a newer \
                 version than this program supports: upgrade this member"
            ),
            Self::WrongReplies { commands, replies } => write!(
                f,
                "the state machine returned {replies} replies to {commands} commands: it must \
                 return one reply for each command, in order, even if the command is invalid"
            ),
            Self::MachineFailed { entry, why } => {
                write!(f, "the state machine cannot continue at entry {entry}: {why}")
            }
            Self::Removed => f.write_str(
                "this member was removed from the cluster, and can return only as a new member, with a \
                 new data directory",
            ),
        }
    }
}
