//! etcd's messages for the events that scripts wait for. A log record names its message in the key `label`.

use driftless::Report;

pub(crate) const PEER_ACTIVE: &str = "peer became active";
pub(crate) const REMOVED: &str = "the member has been permanently removed from the cluster";
pub(crate) const TRANSFERRED: &str = "leadership transfer finished";
pub(crate) const SIGNALLED: &str = "received signal; shutting down";
pub(crate) const SLOW_REQUEST: &str = "request stats";
pub(crate) const SLOW_APPLY: &str = "apply request took too long";
pub(crate) const STOPPED: &str = "closed etcd server";

/// etcd's message for the event that the node reports.
pub(crate) fn of_report(report: &Report) -> Option<&'static str> {
    match report {
        Report::PeerReached { .. } => Some(PEER_ACTIVE),
        Report::PeerLost { .. } => Some("peer became inactive (message send to peer failed)"),
        Report::SnapshotSaved { .. } => Some("saved snapshot to disk"),
        Report::SnapshotInstalled { .. } => Some("restored snapshot"),
        Report::SnapshotSent { .. } => Some("sent database snapshot"),
        _ => None,
    }
}
