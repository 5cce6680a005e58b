//! The lifecycle of a node, from its start to its end.

use crate::node::joining::Joining;
use crate::port::RequestToken;
use driftless_raft::{Index, Time};

/// The phase of a node, and what it will do later.
#[derive(Debug, Default)]
pub(super) struct Lifecycle {
    phase: Phase,
    /// When to check deadlines and retries next; `None` if there are none.
    pub(super) housekeeping_at: Option<Time>,
    /// When this member stops because it was removed.
    pub(super) stops_at: Option<Time>,
    /// Whether this member has received data in the form for witnesses, before it knew that it is a
    /// witness.
    pub(super) joins_as_witness: bool,
    /// Set while this member adds itself to the cluster.
    pub(super) joining: Option<Joining>,
    /// Set once a graceful stop has begun: the requests that wait for the last snapshot.
    pub(super) stop_requests: Option<Vec<RequestToken>>,
    /// The end of the last batch with a command or a tick.
    pub(super) last_change: Option<Index>,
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
    pub(super) fn start(&mut self) -> bool {
        let is_new = self.phase == Phase::New;
        if is_new {
            self.phase = Phase::Running;
        }
        is_new
    }

    pub(super) fn stop(&mut self) {
        self.phase = Phase::Stopped;
    }

    pub(super) fn has_started(&self) -> bool {
        self.phase != Phase::New
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stop_requests.is_some()
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.phase == Phase::Stopped
    }
}
