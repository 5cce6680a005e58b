//! The messages between the host and the log's thread.

use crate::metadata::Slot;
use driftless_node::log::Room;
use driftless_node::raft::{Index, Membership};
use driftless_node::{LogDone, LogJob};

/// A task for the log.
#[derive(Debug)]
pub enum LogTask {
    /// Adds a member with this initial membership.
    Create(Slot, Membership),
    /// A job of a member.
    Job(Slot, LogJob),
    /// Removes a member with all of its records. No task of it follows.
    Remove(Slot),
    /// Works on freeing the oldest segment, and reports the members that prevent it.
    Clean,
    /// A reported member cannot take a snapshot. It does not read the entries up to this index.
    Rewrite(Slot, Index),
}

/// The results of one run.
#[derive(Debug, Default)]
pub struct LogReport {
    /// The results for the members.
    pub done: Vec<MemberResult>,
    /// The size of the records that no longer wait, because they are written or their member is removed.
    pub(crate) settled_bytes: u64,
    /// The space for new records after this run.
    pub(crate) free_space: Room,
    /// Whether [`LogTask::Clean`] has work.
    pub(crate) is_oversized: bool,
    /// The answer to [`LogTask::Clean`], once the log can do no more without its members.
    pub(crate) releases: Option<Vec<Release>>,
    /// A member that can neither take a snapshot nor have its entries written again.
    pub(crate) stuck: Option<Slot>,
    /// The reason why the log has failed. The host must stop.
    pub(crate) failure: Option<String>,
}

/// The result of a [`LogTask::Job`].
#[derive(Debug)]
pub struct MemberResult {
    /// The member.
    pub slot: Slot,
    /// The result for its node.
    pub done: LogDone,
}

/// Asks a member to release its entries in the oldest segment, usually by taking a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) slot: Slot,
    /// The member's last entry in that segment.
    pub(crate) through: Index,
}
