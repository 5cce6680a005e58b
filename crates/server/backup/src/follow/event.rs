//! The events that [`follow`](super::follow) reports.

use crate::copy_error::CopyError;
use driftless_etcd_client::Endpoint;
use std::io;
use std::time::Duration;

/// Receives the events. An error ends following, except after a warning or the switch.
pub(super) type Reporter<'a> = &'a dyn Fn(FollowEvent) -> io::Result<()>;

/// The progress of [`follow`](super::follow). A state that lasts is reported again every ten seconds.
#[derive(Debug)]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum FollowEvent {
    /// A snapshot of this revision is being copied.
    Loading { revision: i64, keys: u64 },
    /// Changed users and roles were copied.
    UsersCopied,
    /// The standby has this revision, and lacks `behind` revisions of the member `source`.
    Following { source: String, revision: i64, behind: i64 },
    /// All keys are equal, and the source has had no write for `quiet_for`.
    Ready { revision: i64, keys: u64, quiet_for: Duration },
    /// The source, which has these endpoints, is about to refuse writes.
    Blocking { source: String },
    /// The switch has failed, and the source accepts writes again.
    Unblocked,
    /// The new cluster accepts writes after this revision.
    Switched { revision: i64, keys: u64 },
    /// A problem that does not end following.
    Warning(FollowWarning),
}

/// A problem that does not end following.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages show what the fields are")]
pub enum FollowWarning {
    /// The clusters have different IDs.
    #[error(
        "follow: the new cluster has the ID {own:x}, and the source {kept:x}. Clients of etcd do not \
         check it.\nTo keep the ID, start the new members with empty data directories and \
         --initial-cluster-id={kept:x}"
    )]
    OtherClusterId { own: u64, kept: u64 },
    /// A request got no answer, and is repeated.
    #[error("{}\nTrying again.", .0.to_string().trim_end())]
    Unanswered(CopyError),
    /// A member of the standby does not answer, and the next one is tried.
    #[error("follow: {endpoint} does not answer, trying again: {reason}")]
    StandbyUnanswered { endpoint: Endpoint, reason: String },
    /// The source has revisions that the new cluster lacks.
    #[error(
        "follow: warning: the source has accepted writes after the switch (revisions {first} to \
         {last}), which the new cluster does not have: stop the clients of the source"
    )]
    WritesAfterSwitch { first: i64, last: i64 },
}
