//! The state that the consensus thread of a host publishes, so that a lookup does not wake that thread.

use super::member_handle::MemberHandle;
use crate::metrics::Totals;
use driftless_node::raft::{GroupId, Index};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The state of a host, as of the last turn of its consensus thread.
///
/// Invariant: the metadata group's member is not in `members`, so no application gets its handle.
#[derive(Default)]
pub(super) struct View {
    /// `None` until the host serves, or has resumed its members without a majority.
    pub(super) progress: Option<MetadataProgress>,
    /// A member stays here until it is erased, even if it has stopped: its handle then reports why.
    pub(super) members: BTreeMap<GroupId, MemberStart>,
    /// With these, the counters of the host never decrease.
    pub(super) of_erased_members: Totals,
}

impl View {
    pub(super) fn started(&self) -> Vec<(GroupId, Arc<MemberHandle>)> {
        let started = self.members.iter().filter_map(|(group, start)| match start {
            MemberStart::Started(member) => Some((*group, member.clone())),
            MemberStart::Failed { .. } => None,
        });
        started.collect()
    }
}

/// The last entry of the metadata group for which hosts have begun to start and erase their members.
#[derive(Clone, Copy)]
pub(super) struct MetadataProgress {
    pub(super) this_host: Index,
    /// The lowest such index of all connected hosts.
    pub(super) all_hosts: Index,
}

/// The outcome of a member's start.
pub(super) enum MemberStart {
    Started(Arc<MemberHandle>),
    Failed { why: String },
}
