//! Keeps members with empty data directories from serving as a second cluster (ADR 16).
//!
//! Several initial members hold no election while a member of their list answers for an established cluster. If that
//! cluster is their own, they elect only a member that has its data. A *sole founder* lists no other member, so it can
//! only learn of that cluster when it is called. It listens for such a call before it bootstraps.

use super::cluster::{KNEW_ANOTHER_DISK, is_bootstrap_of_one};
use super::{LinkStage, Peers};
use crate::peers::dialling::MembershipView;
use crate::port::{Action, StopReason};
use driftless_codec::BootstrapId;
use driftless_codec::frame::{Hello, HelloReply};
use driftless_raft::{Index, NodeId};

impl Peers {
    /// Whether this member must not help to elect the first leader of its cluster now.
    pub(crate) fn delays_bootstrap(&self, view: MembershipView<'_>) -> bool {
        if !is_about_to_bootstrap(view) {
            return false;
        }
        // The first election takes only milliseconds, and could overtake a reply that waits for a disk.
        let awaits_reply =
            self.stages.values().any(|stage| matches!(stage, LinkStage::ReplyDue { .. }));
        awaits_reply && self.has_just_started()
            || view.in_force.iter().any(|peer| self.waits_beside(peer, view))
    }

    /// Whether this member must not help to elect an empty member, because a member of its list has data.
    pub(crate) fn awaits_data(&self, view: MembershipView<'_>) -> bool {
        is_about_to_bootstrap(view)
            && view.in_force.iter().any(|peer| self.cluster.has_reported_data(peer))
    }

    /// Whether this member bootstraps no cluster, because `peer` already has one.
    pub(super) fn waits_beside(&self, peer: NodeId, view: MembershipView<'_>) -> bool {
        is_about_to_bootstrap(view) && self.cluster.is_established_elsewhere(peer)
    }

    /// Whether the sender of `reply` has no entries yet, while this member's cluster is established. It then knows of no
    /// acknowledged write, and may belong to another deployment that has reused an address.
    pub(super) fn has_no_history(&self, reply: &HelloReply) -> bool {
        !BootstrapId(reply.founding).is_complete() && self.cluster.known.founding.is_complete()
    }

    /// Whether the sender of `reply` has bootstrapped a cluster alone, in the place of a member of this cluster.
    pub(super) fn has_displaced_member(
        &self,
        reply: &HelloReply,
        view: MembershipView<'_>,
    ) -> bool {
        is_bootstrap_of_one(reply)
            && view.in_force.contains(reply.node_id)
            && self.identities.knows_other_disk(reply.node_id, reply.disk)
    }

    /// Whether this member has begun with an empty state, and has always been alone.
    pub(super) fn is_sole_founder(&self, view: MembershipView<'_>) -> bool {
        view.in_force.iter().eq([view.me])
            && view.applied_members.removed().is_empty()
            && (self.has_begun_alone || self.lineage(view).is_successor == Some(false))
    }

    /// Whether the caller has entries of a cluster with this member, although this process has never had a peer.
    pub(super) fn is_from_earlier_cluster(&self, hello: &Hello, view: MembershipView<'_>) -> bool {
        self.has_begun_alone
            && self.is_sole_founder(view)
            && (hello.cluster_id, hello.to) == (self.identity.cluster_id, view.me)
            && hello.last > Index(0)
    }

    /// Stops this sole founder, unless the operator has chosen its cluster.
    pub(super) fn yield_to(&self, peer: NodeId, actions: &mut Vec<Action>) {
        if !self.replaces_earlier_cluster {
            actions.push(Action::Stop(StopReason::SecondCluster { peer }));
        }
    }

    /// Stops a sole founder, if `reply` is from an established cluster that knew another disk in its place.
    pub(super) fn stop_if_displacing(
        &self,
        reply: &HelloReply,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) {
        if reply.refusal == Some(KNEW_ANOTHER_DISK)
            && reply.cluster_id == self.identity.cluster_id
            && BootstrapId(reply.founding).is_complete()
            && self.is_sole_founder(view)
        {
            self.yield_to(reply.node_id, actions);
        }
    }
}

fn is_about_to_bootstrap(view: MembershipView<'_>) -> bool {
    view.last == Index(0) && view.in_force.contains(view.me)
}
