//! The published state of a node, for handles.

use crate::consensus::host::Host;
use driftless_node::raft::{NodeId, Term, Time};
use driftless_node::{Comparison, FullDisks, Members, Status, VersionStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::watch;

/// The consensus thread's side.
pub(crate) struct StatusPublishers {
    pub(crate) status: watch::Sender<Status>,
    pub(crate) members: watch::Sender<Members>,
    pub(crate) reached: watch::Sender<BTreeMap<NodeId, Time>>,
    pub(crate) versions: watch::Sender<VersionStatus>,
    pub(crate) full_disks: watch::Sender<FullDisks>,
    pub(crate) comparison: watch::Sender<Comparison>,
    term: Arc<AtomicU64>,
}

/// The handles' side.
pub(crate) struct StatusReceivers {
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) members: watch::Receiver<Members>,
    pub(crate) reached: watch::Receiver<BTreeMap<NodeId, Time>>,
    pub(crate) versions: watch::Receiver<VersionStatus>,
    pub(crate) full_disks: watch::Receiver<FullDisks>,
    pub(crate) comparison: watch::Receiver<Comparison>,
    term: Arc<AtomicU64>,
}

impl StatusPublishers {
    pub(crate) fn set_term(&self, term: Term) {
        // Each write removes the value from the caches of the other cores.
        if self.term.load(Relaxed) != term.0 {
            self.term.store(term.0, Relaxed);
        }
    }
}

impl StatusReceivers {
    pub(crate) fn term(&self) -> Term {
        Term(self.term.load(Relaxed))
    }
}

/// Both sides, with the current state of `node`.
pub(crate) fn views(node: &impl Host) -> (StatusPublishers, StatusReceivers) {
    let (status, status_view) = watch::channel(node.status());
    let (members, members_view) = watch::channel(node.members());
    let (reached, reached_view) = watch::channel(node.reached());
    let (versions, versions_view) = watch::channel(node.versions());
    let (full_disks, full_disks_view) = watch::channel(FullDisks::default());
    let (comparison, comparison_view) = watch::channel(Comparison::default());
    let term = Arc::new(AtomicU64::new(node.status().term.0));
    let views = StatusReceivers {
        status: status_view,
        members: members_view,
        reached: reached_view,
        versions: versions_view,
        full_disks: full_disks_view,
        comparison: comparison_view,
        term: Arc::clone(&term),
    };
    (StatusPublishers { status, members, reached, versions, full_disks, comparison, term }, views)
}
