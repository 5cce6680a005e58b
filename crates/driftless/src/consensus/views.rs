//! The published state of a node, for handles.

use crate::consensus::leadership::{Leadership, followers_of};
use crate::consensus::wait_history::WaitHistory;
use driftless_node::Node;
use driftless_node::raft::{NodeId, Role, Term, Time};
use driftless_node::{
    Comparison, Election, FullDisks, Lineage, Members, Readmission, Status, Upgrade, VersionStatus,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::SystemTime;
use tokio::sync::watch;

/// The consensus thread's side.
pub(crate) struct StatusPublishers {
    pub(crate) status: watch::Sender<Status>,
    pub(crate) members: watch::Sender<Members>,
    pub(crate) lineage: watch::Sender<Lineage>,
    pub(crate) reached: watch::Sender<BTreeMap<NodeId, Time>>,
    pub(crate) versions: Published<VersionStatus>,
    pub(crate) upgrade: watch::Sender<Upgrade>,
    pub(crate) full_disks: Published<FullDisks>,
    pub(crate) comparison: Published<Comparison>,
    pub(crate) readmissions: Published<BTreeMap<NodeId, Readmission>>,
    /// Notifies when a leadership of this member begins or ends.
    pub(crate) leadership: watch::Sender<Option<Leadership>>,
    elections: watch::Sender<Vec<(SystemTime, Election)>>,
    pub(crate) waits: WaitHistory,
    term: Arc<AtomicU64>,
    /// The role and the term that were published last.
    last_role: Option<(Role, Term)>,
}

/// The handles' side.
pub(crate) struct StatusReceivers {
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) members: watch::Receiver<Members>,
    pub(crate) lineage: watch::Receiver<Lineage>,
    pub(crate) reached: watch::Receiver<BTreeMap<NodeId, Time>>,
    pub(crate) versions: watch::Receiver<VersionStatus>,
    pub(crate) upgrade: watch::Receiver<Upgrade>,
    pub(crate) full_disks: watch::Receiver<FullDisks>,
    pub(crate) comparison: watch::Receiver<Comparison>,
    pub(crate) readmissions: watch::Receiver<BTreeMap<NodeId, Readmission>>,
    pub(crate) leadership: watch::Receiver<Option<Leadership>>,
    pub(crate) elections: watch::Receiver<Vec<(SystemTime, Election)>>,
    pub(crate) waits: WaitHistory,
    term: Arc<AtomicU64>,
}

/// A value that each turn computes, but that rarely changes. It is compared with a copy, which needs no lock.
pub(crate) struct Published<T> {
    sender: watch::Sender<T>,
    copy: T,
}

impl<T: Clone + PartialEq> Published<T> {
    fn new(value: T) -> (Self, watch::Receiver<T>) {
        let (sender, receiver) = watch::channel(value.clone());
        (Self { sender, copy: value }, receiver)
    }

    pub(crate) fn set(&mut self, value: &T) {
        if self.copy != *value {
            self.copy.clone_from(value);
            self.sender.send_replace(value.clone());
        }
    }
}

/// Publishes `value`, and notifies the watchers if it has changed.
pub(crate) fn publish_change<T: PartialEq>(publisher: &watch::Sender<T>, value: T) {
    publisher.send_if_modified(|current| std::mem::replace(current, value) != *current);
}

impl StatusPublishers {
    /// Publishes the term and, on a leader, the progress of the followers.
    pub(crate) fn set_role(&mut self, node: &Node, status: &Status, now: Time) {
        let role = (status.role, status.term);
        let is_new = self.last_role.replace(role) != Some(role);
        if is_new {
            self.term.store(status.term.0, Relaxed);
        }
        if is_new || status.role == Role::Leader {
            self.set_leadership(node, status, now);
        }
    }

    fn set_leadership(&self, node: &Node, status: &Status, now: Time) {
        let term = (status.role == Role::Leader).then_some(status.term);
        self.leadership.send_if_modified(|current| {
            let changed = current.as_ref().map(|leadership| leadership.term) != term;
            if changed {
                *current = term.map(|term| Leadership {
                    term,
                    followers: Vec::new(),
                    successors: Vec::new(),
                });
            }
            if let Some(Leadership { followers, successors, .. }) = current {
                followers.clear();
                followers.extend(followers_of(node));
                successors.clear();
                successors.extend(node.successors(now));
            }
            changed
        });
    }

    /// Publishes the node's elections, the new ones with the current time. Returns the last if it is
    /// new.
    pub(crate) fn set_elections(&self, node: &Node) -> Option<Election> {
        let mut newest = None;
        self.elections.send_modify(|published| {
            let with_time = |election| {
                let known = published.iter().find(|(_, known)| *known == election);
                newest = known.is_none().then_some(election);
                known.copied().unwrap_or_else(|| (SystemTime::now(), election))
            };
            *published = node.elections().map(with_time).collect();
        });
        newest
    }
}

impl StatusReceivers {
    pub(crate) fn term(&self) -> Term {
        Term(self.term.load(Relaxed))
    }
}

/// Both sides, with the current state of `node`.
pub(crate) fn views(node: &Node) -> (StatusPublishers, StatusReceivers) {
    let (status, status_view) = watch::channel(node.status());
    let (members, members_view) = watch::channel(node.members());
    let (lineage, lineage_view) = watch::channel(node.lineage());
    let (reached, reached_view) = watch::channel(node.reached().clone());
    let (versions, versions_view) = Published::new(node.version_status());
    let (upgrade, upgrade_view) = watch::channel(node.upgrade());
    let (full_disks, full_disks_view) = Published::new(FullDisks::default());
    let (comparison, comparison_view) = Published::new(Comparison::default());
    let (readmissions, readmissions_view) = Published::new(node.readmissions());
    let (leadership, leadership_view) = watch::channel(None);
    let (elections, elections_view) = watch::channel(Vec::new());
    let waits = WaitHistory::default();
    let term = Arc::new(AtomicU64::new(node.status().term.0));
    let views = StatusReceivers {
        status: status_view,
        members: members_view,
        lineage: lineage_view,
        reached: reached_view,
        versions: versions_view,
        upgrade: upgrade_view,
        full_disks: full_disks_view,
        comparison: comparison_view,
        readmissions: readmissions_view,
        leadership: leadership_view,
        elections: elections_view,
        waits: waits.clone(),
        term: Arc::clone(&term),
    };
    (
        StatusPublishers {
            status,
            members,
            lineage,
            reached,
            versions,
            upgrade,
            full_disks,
            comparison,
            readmissions,
            leadership,
            elections,
            waits,
            term,
            last_role: None,
        },
        views,
    )
}
