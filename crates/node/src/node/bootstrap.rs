//! The identity of the cluster and the addresses of its members, which every member copies from the
//! log to its data directory.
//!
//! The first leader writes the founding members, their addresses and the identity of the founding
//! ([`Founding`]) to the log. With the copy in its data directory, a member finds its peers
//! whatever its options contain. Members that join receive the same data. Members of two clusters
//! that were founded separately under one name refuse each other.

use crate::node::Node;
use crate::node::member_changes::RETRY_AFTER_US;
use crate::peers::dialling::MembershipView;
use crate::peers::{LinkChange, Links};
use crate::port::{Action, LinkId, LogJob, Report};
use bytes::Bytes;
use driftless_codec::frame::{HelloRefusal, HelloReply};
use driftless_codec::{EntryKind, Founders, Founding, PeerAddress};
use driftless_log::{KnownCluster, KnownPeer};
use driftless_raft::{Membership, Moment, NodeId, Position, Role};
use std::collections::BTreeMap;

/// The information about the cluster that this member has before it has applied any entry.
#[derive(Debug)]
pub(crate) struct ClusterView {
    /// The content of the data directory, including a write that is in progress.
    pub(crate) known: KnownCluster,
    /// The random half of the founding, in case this member has to add it as leader.
    random: u64,
    /// The foundings that peers have reported in their replies.
    reported_by_peers: BTreeMap<NodeId, Founding>,
    /// Peers of another founding, with the incarnations of their data directories.
    other_foundings: BTreeMap<NodeId, u64>,
    /// Peers that have replied as members of another cluster, with its ID and its founding.
    foreign: BTreeMap<NodeId, (u64, u64)>,
    /// Whether this member, as leader, is adding missing data about the cluster to the log.
    pub(crate) is_publishing: bool,
}

impl ClusterView {
    pub(crate) fn new(known: KnownCluster, random: u64) -> Self {
        let (reported_by_peers, other_foundings) = (BTreeMap::new(), BTreeMap::new());
        let foreign = BTreeMap::new();
        Self { known, random, reported_by_peers, other_foundings, foreign, is_publishing: false }
    }

    /// Notes the cluster of `peer`. Returns whether a quorum of `members` belongs to one cluster that
    /// is not this member's. Only then is it clear which side is wrong.
    pub(crate) fn is_outvoted(
        &mut self,
        peer: NodeId,
        reply: &HelloReply,
        cluster_id: u64,
        members: &Membership,
    ) -> bool {
        let theirs = (reply.cluster_id, reply.founding);
        if theirs.0 == cluster_id && !Founding(theirs.1).differs_from(self.known.founding) {
            self.foreign.remove(&peer);
            return false;
        }
        self.foreign.insert(peer, theirs);
        !members.voters.is_empty() && members.is_quorum(|id| self.foreign.get(&id) == Some(&theirs))
    }

    /// Whether `peer`, with this data directory, is known to belong to another founding.
    pub(crate) fn is_other_founding(&self, peer: NodeId, incarnation: u64) -> bool {
        self.other_foundings.get(&peer) == Some(&incarnation)
    }

    /// Whether `peer`, which has sent this reply, belongs to the same founding, as far as both know
    /// it.
    pub(crate) fn accepts_founding(&mut self, peer: NodeId, reply: &HelloReply) -> bool {
        let founding = Founding(reply.founding);
        self.reported_by_peers.insert(peer, founding);
        let is_admitted = !founding.differs_from(self.known.founding);
        if is_admitted {
            self.other_foundings.remove(&peer);
        } else {
            self.other_foundings.insert(peer, reply.disk.incarnation);
        }
        is_admitted
    }
}

impl Links {
    /// Closes the link to a peer of another founding. Neither of the two may accept the log of the
    /// other.
    pub(crate) fn disconnect_other_founding(
        &mut self,
        link: LinkId,
        peer: NodeId,
        reply: &HelloReply,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        actions.push(Action::Report(Report::FoundedSeparately { peer }));
        if reply.refusal.is_none() {
            // The peer has accepted this member, so it does not know yet that the foundings differ.
            self.reply(link, Some(HelloRefusal::Cluster), reply.version, view, actions);
        }
        self.forget_peer(peer, actions);
        actions.push(Action::Close { link });
        self.closed(link, actions)
    }

    /// Closes the link of a caller that has refused this member's reply because it belongs to
    /// another founding.
    pub(crate) fn refused_by_other_founding(
        &mut self,
        link: LinkId,
        reply: &HelloReply,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        let peer = reply.node_id;
        self.cluster.other_foundings.insert(peer, reply.disk.incarnation);
        actions.push(Action::Report(Report::FoundedSeparately { peer }));
        self.forget_peer(peer, actions);
        actions.push(Action::Close { link });
        self.closed(link, actions)
    }

    fn forget_peer(&mut self, peer: NodeId, actions: &mut Vec<Action>) {
        if self.peer_identities.forget(peer) {
            let known = KnownPeer::default();
            actions.push(Action::Log(LogJob::RememberPeer { peer, known }));
        }
    }
}

impl Node {
    /// Updates the data directory from the applied entries. As leader, also adds missing data about
    /// the cluster to the log.
    pub(crate) fn update_cluster(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let known = self.current_cluster();
        let before = &self.links.cluster.known;
        if (known.founding, &known.addresses) != (before.founding, &before.addresses) {
            self.links.cluster.known = known.clone();
            actions.push(Action::Log(LogJob::KnowCluster(known)));
        }
        self.links.cluster.is_publishing = self.publish_cluster(moment, actions);
    }

    fn current_cluster(&self) -> KnownCluster {
        let ClusterView { known: before, reported_by_peers, .. } = &self.links.cluster;
        // A member that has stored entries of a leader has accepted that leader's log.
        let leader = self.raft.leader().filter(|_| self.raft.last().term == self.raft.term());
        let leaders = leader.and_then(|leader| reported_by_peers.get(&leader)).copied();
        let founding =
            before.founding.or(self.applied_members.founding()).or(leaders.unwrap_or_default());
        let mut now = KnownCluster { founding, ..before.clone() };
        let applied = self.applier.applied.index;
        // The data directory includes entries that are not applied yet, which may contain newer
        // addresses.
        if applied < before.through {
            return now;
        }
        now.through = applied;
        let named = &self.options.addresses;
        let address = |id: NodeId| {
            let applied_members = self.applied_members.address(id).map(str::to_owned);
            let known = || before.addresses.get(&id).or_else(|| named.get(&id)).cloned();
            Some((id, applied_members.or_else(known)?))
        };
        let (applied, in_force) = (self.applied_members.membership(), self.raft.membership());
        now.addresses = if applied.iter().chain(in_force.iter()).next().is_none() {
            // A joining member knows only the addresses in its options, and may be restarted
            // without them.
            named.clone().into_iter().chain(before.addresses.clone()).collect()
        } else {
            applied.iter().chain(in_force.iter()).filter_map(address).collect()
        };
        now
    }

    /// As leader: writes the founders, the founding and the addresses of members to the log, as far
    /// as they are missing there. Returns whether some of them are not applied yet.
    fn publish_cluster(&mut self, moment: Moment, actions: &mut Vec<Action>) -> bool {
        if self.raft.role() != Role::Leader {
            return false;
        }
        let missing = self.missing_addresses();
        if self.applied_members.is_founded() && missing.is_empty() {
            return false;
        }
        // An earlier leader may have written them in entries that are not applied yet.
        let (log_terms, term) = (self.raft.log_terms(), self.raft.term());
        let is_first =
            log_terms.base() == Position::ZERO && log_terms.runs().iter().all(|it| it.term == term);
        let may_publish = is_first || self.applier.applied.term == term;
        if !may_publish || self.changes.founders_retry_at > moment.now {
            return true;
        }
        if !self.applied_members.is_founded() {
            if !self.has_founders_in_log() {
                self.publish_founders(moment, actions);
            }
            return true;
        }
        self.changes.founders_retry_at = moment.now.after(RETRY_AFTER_US);
        let missing: Vec<Bytes> = missing.iter().map(PeerAddress::encode).collect();
        self.propose_own(moment, EntryKind::PeerAddress, &missing, actions);
        true
    }

    /// The addresses and the founding that this member knows and that are missing in the log. In a
    /// group of the first release, the log contains none of them until the members change.
    fn missing_addresses(&self) -> Vec<PeerAddress> {
        let members = self.applied_members.membership().iter();
        let lacking = members.filter(|id| self.applied_members.address(*id).is_none());
        let mut missing: Vec<PeerAddress> =
            lacking.filter_map(|id| self.peer_address(id)).collect();
        if !self.applied_members.founding().is_complete() {
            missing.push(self.founding_to_publish().to_peer_address());
        }
        missing
    }

    fn founding_to_publish(&self) -> Founding {
        let ClusterView { known, random, .. } = &self.links.cluster;
        known.founding.completed(*random)
    }

    /// The address of `id` from the applied entries, or else from the data directory or the
    /// options.
    pub(crate) fn address(&self, id: NodeId) -> Option<&str> {
        let known = self.links.cluster.known.addresses.get(&id);
        let elsewhere = || known.or_else(|| self.options.addresses.get(&id)).map(String::as_str);
        self.applied_members.address(id).or_else(elsewhere)
    }

    /// The address of `id` as an entry for the log. If it is not known otherwise, it is the one
    /// that `id` reported when it connected.
    fn peer_address(&self, id: NodeId) -> Option<PeerAddress> {
        let address = self.address(id).or_else(|| self.links.dialling.reported_address(id))?;
        Some(PeerAddress { node_id: id, address: address.to_owned() })
    }

    /// Writes the founders to the log. This must happen before the first membership change.
    pub(crate) fn publish_founders(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.changes.founders_retry_at > moment.now {
            return; // Proposed recently.
        }
        self.changes.founders_retry_at = moment.now.after(RETRY_AFTER_US);
        let membership = self.applied_members.membership().clone();
        let mut addresses: Vec<_> =
            membership.iter().filter_map(|id| self.peer_address(id)).collect();
        addresses.push(self.founding_to_publish().to_peer_address());
        let founders = Founders { membership, contacts: addresses }.encode();
        self.propose_own(moment, EntryKind::Founders, &[founders], actions);
    }

    /// Whether the log names the founders in an entry that is not applied yet. The entry need not
    /// be committed, because the membership change follows it in the log. Possibly no entry can be
    /// committed before that change.
    pub(crate) fn has_founders_in_log(&self) -> bool {
        let (first, last) = (self.applier.applied.index.next(), self.raft.last().index);
        let entries = self.payloads.range(first, last, u64::MAX);
        entries.is_some_and(|entries| entries.iter().any(|it| it.kind == EntryKind::Founders))
    }
}
