//! A process that runs a host: the unmodified `HostCore`, with the real log on a disk in memory.

mod jobs;
mod log_work;
pub(crate) mod machine;
pub(super) mod start;
mod step;

use crate::cluster::host::machine::{NextMachine, SharedMachine};
use crate::engine::clock::WorldTime;
use driftless_host::{HostCore, LogPort, LogTask, METADATA_GROUP};
use driftless_node::raft::GroupId;
use driftless_node::{Node, RequestToken};
use std::collections::{BTreeMap, BTreeSet};

/// A host, and the work that it has requested.
pub(crate) struct SimHost {
    pub(crate) core: HostCore,
    pub(crate) log: LogPort,
    pub(crate) started_at: WorldTime,
    /// Whether it has begun to start or resume its members.
    pub(crate) is_serving: bool,
    /// Whether it runs the newer version of the application.
    pub(crate) is_upgraded: bool,
    /// The members of hosted groups that have started, and have not stopped.
    pub(crate) members: BTreeMap<GroupId, HostedMember>,
    /// The groups whose members the application has stopped in this turn. No action reports that.
    pub(crate) stopping: BTreeSet<GroupId>,
    /// The tasks of the log's current batch.
    pub(super) log_tasks: Vec<LogTask>,
    /// When that batch began.
    log_began_at: WorldTime,
    /// The tasks that have arrived since then. A sync cannot cover them.
    later_log_tasks: Vec<LogTask>,
    /// Whether a batch is in progress.
    pub(super) is_log_busy: bool,
    /// The log does no idle work before this time.
    log_idle_at: WorldTime,
    next_machine: NextMachine,
}

/// A running member of a hosted group.
pub(crate) struct HostedMember {
    pub(crate) machine: SharedMachine,
    pub(crate) started_at: WorldTime,
    /// Number of commands that the machine has applied.
    pub(crate) applied: usize,
    /// The requests that it has received and not answered.
    pub(crate) open_requests: BTreeSet<RequestToken>,
}

impl SimHost {
    /// The node of the member of `group`, if that member runs.
    pub(super) fn node(&self, group: GroupId) -> Option<&Node> {
        let runs = group == METADATA_GROUP || self.members.contains_key(&group);
        self.core.node(group).filter(|_| runs)
    }
}
