//! The lifecycle of a node, from its start to its end.

use crate::membership::handlers::joining::Joining;
use crate::node::stopping::Stopping;
use driftless_raft::{Index, Time};

/// The phase of a node, and what it will do later.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    phase: Phase,
    /// When to check deadlines and retries next; `None` if there are none.
    pub(crate) housekeeping_at: Option<Time>,
    /// Set while the only initial member listens for an earlier cluster. It holds no election before this time.
    pub(crate) listens_until: Option<Time>,
    /// When this member stops because it was removed.
    pub(crate) stops_at: Option<Time>,
    /// Whether this member has received data in the form for witnesses, before it knew that it is a
    /// witness.
    pub(crate) joins_as_witness: bool,
    /// Set while this member adds itself to the cluster.
    pub(crate) joining: Option<Joining>,
    /// Set once a graceful stop has begun.
    pub(crate) stopping: Option<Stopping>,
    /// Whether the state machine was opened with the state of another member, which a snapshot will replace.
    pub(crate) replaces_foreign_state: bool,
    /// The end of the last batch with a command or a tick.
    pub(crate) last_change: Option<Index>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The node has not passed any job to the log yet.
    #[default]
    New,
    Running,
    Stopped,
}

impl Lifecycle {
    /// Starts the node. Returns false if it has been started before.
    pub(crate) fn start(&mut self) -> bool {
        let is_new = self.phase == Phase::New;
        if is_new {
            self.phase = Phase::Running;
        }
        is_new
    }

    pub(crate) fn stop(&mut self) {
        self.phase = Phase::Stopped;
    }

    pub(crate) fn has_started(&self) -> bool {
        self.phase != Phase::New
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Whether this member is stopping, and applies no further batch.
    pub(crate) fn has_drained(&self) -> bool {
        self.stopping.as_ref().is_some_and(|stopping| stopping.drains_until.is_none())
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.phase == Phase::Stopped
    }
}
