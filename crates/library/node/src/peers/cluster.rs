//! The identity of the cluster and the addresses of its members, which every member copies from the
//! log to its data directory.
//!
//! The first leader writes the initial members, their addresses and the identity of the bootstrap
//! ([`BootstrapId`]) to the log. With the copy in its data directory, a member finds its peers
//! whatever its options contain. Members that join receive the same data. Members of two clusters
//! that were bootstrapped separately under one name refuse each other.

use crate::peers::dialling::MembershipView;
use crate::peers::{LinkChange, Peers};
use crate::port::{Action, LinkId, LogJob, Report};
use crate::retry::RETRY_AFTER_US;
use driftless_codec::frame::{DiskId, HelloRefusal, HelloReply};
use driftless_codec::{BootstrapId, Founders, PeerAddress, PeerFrame};
use driftless_log::{KnownCluster, KnownPeer};
use driftless_raft::{Index, Membership, NodeId, Raft, Time};
use std::collections::BTreeMap;

/// With this refusal, a caller says that it knew another disk at this address. The refusal `Incarnation` would also
/// stop a restored member of an earlier release.
pub(super) const KNEW_ANOTHER_DISK: HelloRefusal = HelloRefusal::NotMe;

/// The identity of a cluster among those with the same name, as a member tells it to its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The bootstrap ID, as far as the member knows it.
    pub bootstrap: BootstrapId,
    /// Whether a restore or a recovery has created the cluster. `None` until the member has applied that far.
    pub is_successor: Option<bool>,
}

/// Whether the sender of `reply` was the only initial member of its cluster.
pub(super) fn is_bootstrap_of_one(reply: &HelloReply) -> bool {
    !BootstrapId(reply.founding).differs_from(BootstrapId::by(&Membership::of([reply.node_id])))
}

/// The information about the cluster that this member has before it has applied any entry.
#[derive(Debug, Default)]
pub(super) struct ClusterView {
    /// The content of the data directory, including a write that is in progress.
    pub(super) known: KnownCluster,
    /// The random half of the bootstrap, in case this member has to add it as leader.
    random: u64,
    /// The bootstraps that peers have reported in their replies.
    reported_by_peers: BTreeMap<NodeId, BootstrapId>,
    /// The bootstraps that peers have sent ahead of their data. Their replies may be older than that data.
    offered_by_peers: BTreeMap<NodeId, BootstrapId>,
    /// Peers of another bootstrap, with their processes. A recovered copy has the incarnation of its original.
    other_bootstraps: BTreeMap<NodeId, DiskId>,
    /// Peers that have replied as members of another cluster, with its ID and its bootstrap.
    foreign: BTreeMap<NodeId, (u64, u64)>,
    /// The lineage that the application knows.
    announced: Lineage,
    /// Whether this member, as leader, is adding missing data about the cluster to the log.
    pub(super) is_publishing: bool,
    /// The earliest time to propose that data again.
    publish_at: Time,
}

impl ClusterView {
    pub(super) fn new(known: KnownCluster, random: u64) -> Self {
        Self { known, random, ..Self::default() }
    }

    /// Notes the cluster of `peer`. Returns whether a quorum of `members` belongs to one cluster that
    /// is not this member's. Only then is it clear which side is wrong.
    pub(super) fn is_outvoted(
        &mut self,
        peer: NodeId,
        reply: &HelloReply,
        cluster_id: u64,
        members: &Membership,
    ) -> bool {
        let theirs = (reply.cluster_id, reply.founding);
        if theirs.0 == cluster_id && !BootstrapId(theirs.1).differs_from(self.known.founding) {
            self.foreign.remove(&peer);
            return false;
        }
        self.foreign.insert(peer, theirs);
        self.has_quorum_in(theirs, members)
    }

    fn has_quorum_in(&self, theirs: (u64, u64), members: &Membership) -> bool {
        !members.voters.is_empty() && members.is_quorum(|id| self.foreign.get(&id) == Some(&theirs))
    }

    /// Whether the last reply of `peer` has come from another cluster, which has committed entries.
    pub(super) fn is_established_elsewhere(&self, peer: NodeId) -> bool {
        self.foreign.get(&peer).is_some_and(|(_, founding)| BootstrapId(*founding).is_complete())
    }

    /// Whether the last reply of `peer` has shown that it has committed entries, or a restored state.
    pub(super) fn has_reported_data(&self, peer: NodeId) -> bool {
        self.reported_by_peers.get(&peer).is_some_and(|id| id.is_complete())
    }

    /// Whether the last reply of `peer` has named another bootstrap than this member now has.
    pub(super) fn has_reported_other_bootstrap(&self, peer: NodeId) -> bool {
        self.reported_by_peers.get(&peer).is_some_and(|id| id.differs_from(self.known.founding))
    }

    /// Whether this process of `peer` is known to belong to another bootstrap.
    pub(super) fn is_other_bootstrap(&self, peer: NodeId, disk: DiskId) -> bool {
        let other = self.other_bootstraps.get(&peer);
        other
            .is_some_and(|other| (other.incarnation, other.nonce) == (disk.incarnation, disk.nonce))
    }

    /// Whether `peer`, which has sent this reply, belongs to the same bootstrap, as far as both know
    /// it.
    pub(super) fn accepts_bootstrap(&mut self, peer: NodeId, reply: &HelloReply) -> bool {
        let founding = BootstrapId(reply.founding);
        self.reported_by_peers.insert(peer, founding);
        let is_admitted = !founding.differs_from(self.known.founding);
        if is_admitted {
            self.other_bootstraps.remove(&peer);
        } else {
            self.other_bootstraps.insert(peer, reply.disk);
        }
        is_admitted
    }
}

impl Peers {
    /// An outvoted member names no cluster, because it would keep clients from following a restore.
    pub(crate) fn lineage(&self, view: MembershipView<'_>) -> Lineage {
        if self.is_outvoted(view.in_force) {
            return Lineage::default();
        }
        let bootstrap = self.cluster.known.founding;
        let is_applied = bootstrap.is_complete() && view.applied_members.founding() == bootstrap;
        Lineage { bootstrap, is_successor: is_applied.then(|| view.applied_members.is_successor()) }
    }

    /// Whether the lineage has changed since the last call.
    pub(crate) fn has_new_lineage(&mut self, view: MembershipView<'_>) -> bool {
        let lineage = self.lineage(view);
        std::mem::replace(&mut self.cluster.announced, lineage) != lineage
    }

    /// Sends the bootstrap ID to `peer`, if that member has reported none.
    pub(crate) fn offer_bootstrap(&self, peer: NodeId, actions: &mut Vec<Action>) {
        let ClusterView { known, reported_by_peers, .. } = &self.cluster;
        let is_joining = reported_by_peers.get(&peer) == Some(&BootstrapId::UNKNOWN);
        if is_joining && known.founding.is_complete() {
            self.send(peer, &PeerFrame::Bootstrap(known.founding), actions);
        }
    }

    pub(crate) fn note_offered_bootstrap(&mut self, peer: NodeId, id: BootstrapId) {
        self.cluster.offered_by_peers.insert(peer, id);
    }

    /// A joining member is about to store its first data, which `sender` has sent. It takes the bootstrap ID of that
    /// peer, because the data may begin before a recovery. Earlier releases offer none, so the log then decides.
    pub(crate) fn adopt_bootstrap(&mut self, sender: NodeId, actions: &mut Vec<Action>) {
        let ClusterView { known, offered_by_peers, .. } = &mut self.cluster;
        let Some(&offered) = offered_by_peers.get(&sender) else { return };
        if known.founding != BootstrapId::UNKNOWN {
            return;
        }
        known.founding = offered;
        actions.push(Action::Log(LogJob::KnowCluster(known.clone())));
        self.mark_due();

        // As a delegate, this member may send the first data to those that join beside it.
        for &peer in self.outbound.keys() {
            self.offer_bootstrap(peer, actions);
        }
    }

    /// Whether `peer` was recovered in its own place, and has thereby removed this member.
    pub(super) fn is_removed_by_recovery(
        &self,
        peer: NodeId,
        reply: &HelloReply,
        view: MembershipView<'_>,
    ) -> bool {
        reply.refusal == Some(HelloRefusal::Removed)
            && is_bootstrap_of_one(reply)
            && view.in_force.contains(peer)
            && view.in_force.contains(view.me)
            && !self.identities.knows_other_disk(peer, reply.disk)
            && self.counted_links(peer).next().is_none()
    }

    pub(crate) fn has_met_other_bootstrap(&self) -> bool {
        !self.cluster.other_bootstraps.is_empty()
    }

    /// Whether the last replies of a quorum of `members` have come from one other cluster.
    pub(crate) fn is_outvoted(&self, members: &Membership) -> bool {
        self.cluster.foreign.values().any(|theirs| self.cluster.has_quorum_in(*theirs, members))
    }

    /// Closes the link to a peer of another bootstrap. Neither of the two may accept the log of the
    /// other.
    pub(super) fn disconnect_other_bootstrap(
        &mut self,
        link: LinkId,
        peer: NodeId,
        reply: &HelloReply,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        actions.push(Action::Report(Report::FoundedSeparately { peer }));
        if reply.node_id == peer && self.has_displaced_member(reply, view) {
            self.reply(link, Some(KNEW_ANOTHER_DISK), view, actions);
        } else if reply.refusal.is_none() {
            // The peer has accepted this member, so it does not know yet that the bootstraps differ.
            self.reply(link, Some(HelloRefusal::Cluster), view, actions);
        }
        self.forget_peer(peer, reply.disk, actions);
        actions.push(Action::Close { link });
        self.closed(link, actions)
    }

    /// Closes the link of a caller that has refused this member's reply because it belongs to
    /// another bootstrap.
    pub(super) fn refused_by_other_bootstrap(
        &mut self,
        link: LinkId,
        reply: &HelloReply,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        let peer = reply.node_id;
        self.cluster.other_bootstraps.insert(peer, reply.disk);
        actions.push(Action::Report(Report::FoundedSeparately { peer }));
        self.forget_peer(peer, reply.disk, actions);
        actions.push(Action::Close { link });
        self.closed(link, actions)
    }

    fn forget_peer(&mut self, peer: NodeId, disk: DiskId, actions: &mut Vec<Action>) {
        if self.identities.is_known_process(peer, disk) && self.identities.forget(peer) {
            let known = KnownPeer::default();
            actions.push(Action::Log(LogJob::RememberPeer { peer, known }));
        }
    }

    /// Updates the data directory from the entries up to `applied`.
    pub(crate) fn update_cluster(
        &mut self,
        view: MembershipView<'_>,
        raft: &Raft,
        applied: Index,
        actions: &mut Vec<Action>,
    ) {
        let (known, before) = (self.current_cluster(view, raft, applied), &self.cluster.known);
        if (known.founding, &known.addresses) != (before.founding, &before.addresses) {
            self.cluster.known = known.clone();
            actions.push(Action::Log(LogJob::KnowCluster(known)));
        }
    }

    /// Sets whether this member, as leader, is adding missing data about the cluster to the log.
    pub(crate) fn set_publishing(&mut self, is_publishing: bool) {
        self.cluster.is_publishing = is_publishing;
    }

    /// Returns whether such data may be proposed now, because none was recently. If so, it counts
    /// as proposed.
    pub(crate) fn begin_publishing(&mut self, now: Time) -> bool {
        let is_due = self.cluster.publish_at <= now;
        if is_due {
            self.cluster.publish_at = now.after(RETRY_AFTER_US);
        }
        is_due
    }

    /// The entry that names the founders.
    pub(crate) fn founders(&self, view: MembershipView<'_>) -> Founders {
        let membership = view.applied_members.membership().clone();
        let mut addresses: Vec<_> =
            membership.iter().filter_map(|id| self.peer_address(view, id)).collect();
        addresses.push(self.bootstrap_to_publish().to_peer_address());
        Founders { membership, contacts: addresses }
    }

    fn current_cluster(
        &self,
        view: MembershipView<'_>,
        raft: &Raft,
        applied: Index,
    ) -> KnownCluster {
        let ClusterView { known: before, reported_by_peers, .. } = &self.cluster;
        // A member that has stored entries of a leader has accepted that leader's log.
        let leader = raft.leader().filter(|_| raft.last().term == raft.term());
        let leaders = leader.and_then(|leader| reported_by_peers.get(&leader)).copied();
        let founding =
            before.founding.or(view.applied_members.founding()).or(leaders.unwrap_or_default());
        let mut now = KnownCluster { founding, ..before.clone() };
        // The data directory includes entries that are not applied yet, which may contain newer
        // addresses.
        if applied < before.through {
            return now;
        }
        now.through = applied;
        let named = view.named;
        let address = |id: NodeId| {
            let applied_members = view.applied_members.address(id).map(str::to_owned);
            let known = || before.addresses.get(&id).or_else(|| named.get(&id)).cloned();
            Some((id, applied_members.or_else(known)?))
        };
        let (applied, in_force) = (view.applied_members.membership(), view.in_force);
        now.addresses = if applied.iter().chain(in_force.iter()).next().is_none() {
            // A joining member knows only the addresses in its options, and may be restarted
            // without them.
            named.clone().into_iter().chain(before.addresses.clone()).collect()
        } else {
            applied.iter().chain(in_force.iter()).filter_map(address).collect()
        };
        now
    }

    /// The addresses and the bootstrap that this member knows and that are missing in the log. In a
    /// cluster of the first release, the log contains none of them until the members change.
    pub(crate) fn missing_addresses(&self, view: MembershipView<'_>) -> Vec<PeerAddress> {
        let members = view.applied_members.membership().iter();
        let lacking = members.filter(|id| view.applied_members.address(*id).is_none());
        let mut missing: Vec<PeerAddress> =
            lacking.filter_map(|id| self.peer_address(view, id)).collect();
        if !view.applied_members.founding().is_complete() {
            missing.push(self.bootstrap_to_publish().to_peer_address());
        }
        missing
    }

    fn bootstrap_to_publish(&self) -> BootstrapId {
        let ClusterView { known, random, .. } = &self.cluster;
        known.founding.completed(*random)
    }

    /// The address of `id` from the applied entries, or else from the data directory or the
    /// options.
    pub(crate) fn address<'a>(&'a self, view: MembershipView<'a>, id: NodeId) -> Option<&'a str> {
        let known = self.cluster.known.addresses.get(&id);
        let elsewhere = || known.or_else(|| view.named.get(&id)).map(String::as_str);
        view.applied_members.address(id).or_else(elsewhere)
    }

    /// The address of `id` as an entry for the log. If it is not known otherwise, it is the one
    /// that `id` reported when it connected.
    fn peer_address(&self, view: MembershipView<'_>, id: NodeId) -> Option<PeerAddress> {
        let address = self.address(view, id).or_else(|| self.dialling.reported_address(id))?;
        Some(PeerAddress { node_id: id, address: address.to_owned() })
    }
}
