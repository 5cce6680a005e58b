//! Requests to a host itself, and not to a group. They need no majority. Surveys and backups are made of them.

mod encoding;

use crate::report::HostReport;
use driftless_node::raft::{GroupId, Position, Time};
use driftless_node::{LinkId, SnapshotChunk};

/// A request to a host. It can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostRequest {
    /// Asks for the reports of all members.
    Members,
    /// Asks for the first chunk of a snapshot that has all commands that the group has acknowledged so far.
    Export(GroupId),
    /// Asks for the chunk at this offset. If the snapshot is gone, the response has the first chunk of a newer one.
    Chunk(GroupId, Position, u64),
}

/// The response to a [`HostRequest`].
#[derive(Clone, Debug)]
pub enum HostResponse {
    /// The state of the host and its members.
    Members(Box<HostReport>),
    /// A part of a snapshot file.
    Chunk(Box<SnapshotChunk>),
    /// The request has failed. The text continues the words "host 3".
    Failed(String),
}

/// Identifies a request at both of its ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId {
    /// The connection. `None` if a host asks itself.
    pub(crate) link: Option<LinkId>,
    pub(crate) number: u64,
}

impl HostRequest {
    /// When the sender gives up. It does so earlier if the other host becomes silent.
    pub(crate) fn deadline(self, now: Time, election_timeout_us: u64) -> Time {
        /// Saving a large state takes minutes.
        const SNAPSHOT_US: u64 = 30 * 60 * 1_000_000;
        match self {
            Self::Members => now.after(4 * election_timeout_us),
            Self::Export(_) | Self::Chunk(..) => now.after(SNAPSHOT_US),
        }
    }
}
