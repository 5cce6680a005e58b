//! The other members: the links (connections) to them, their handshakes and their identities.
//!
//! Each member connects to every other member, and sends only on the links that it has opened
//! itself. The other end only reads from such a link, except that it replies to the hello.

mod admission;
pub(crate) mod cluster;
mod copies;
pub(crate) mod dialling;
mod empty_members;
pub(crate) mod handlers;
mod handshake;
mod identities;
mod lookups;

use crate::peers::cluster::ClusterView;
use crate::peers::copies::CopyChecks;
use crate::peers::dialling::{Dialling, MembershipView};
use crate::peers::identities::PeerIdentities;
use crate::peers::lookups::Search;
use crate::port::{Action, Frame, FrameFault, LinkId, LogJob, Report};
use driftless_codec::frame::Setup;
use driftless_codec::{PeerFrame, Versions};
use driftless_log::{Identity, KnownPeer};
use driftless_raft::{GroupId, NodeId, Time};
use std::collections::{BTreeMap, BTreeSet};

/// The state of a link's handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkStage {
    /// The peer has opened the link, and must send its hello.
    HelloDue,
    /// This member has opened the link, and waits for the reply to its hello.
    ReplyDue { peer: NodeId },
    /// The peer's incarnation is being written to disk.
    Persisting { peer: NodeId, inbound: bool },
    /// This member reads from the link.
    Inbound { peer: NodeId },
    /// This member writes to the link.
    Outbound { peer: NodeId },
    /// This member has opened the link, and waits for the reply to its lookup.
    LookupSent,
    /// This member has refused the caller, but still reads its reply (`empty_members.rs`).
    Refused,
}

#[derive(Debug)]
pub(crate) struct Peers {
    identity: Identity,
    /// Distinguishes this process from others that use the same data directory.
    nonce: u64,
    /// The settings of this member, which its hello contains.
    setup: Setup,
    /// The settings of peers, from their hellos.
    setups: BTreeMap<NodeId, Setup>,
    /// The newest version that this member's state machine supports. Replies to a hello contain it.
    machine_version: u32,
    /// The newest versions that peers support, from their replies.
    versions: BTreeMap<NodeId, Versions>,
    group: GroupId,
    /// The peers that frames can be sent to, and since when.
    reached: BTreeMap<NodeId, Time>,
    /// Whether members or addresses may have changed, so that links must be updated.
    due: bool,
    cluster: ClusterView,
    pub(crate) identities: PeerIdentities,
    /// `None` in a hosted group.
    copies: Option<CopyChecks>,
    dialling: Dialling,
    search: Option<Search>,
    /// The address of this member that its hellos contain.
    own_address: String,
    /// Links on which an earlier address was sent.
    outdated: BTreeSet<LinkId>,
    stages: BTreeMap<LinkId, LinkStage>,
    outbound: BTreeMap<NodeId, LinkId>,
    inbound: BTreeMap<NodeId, LinkId>,
    /// Peers that have refused this member's data directory and have not accepted it since.
    refused_by: BTreeSet<NodeId>,
    /// Links that were opened while this member waited for its re-admission. A refusal on such a link is about that
    /// time, even if it arrives after the re-admission.
    opened_as_replacement: BTreeSet<LinkId>,
    /// In a closed cluster, the members whose removal was committed before this process started.
    pub(crate) former_members: Option<BTreeSet<NodeId>>,
    /// Whether this process has started with an empty log, as the only initial member.
    pub(crate) has_begun_alone: bool,
    /// Whether the operator has decided that no earlier cluster may stop this member.
    pub(crate) replaces_earlier_cluster: bool,
}

/// How a change of links affects the rest of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkChange {
    /// There is no effect.
    None,
    /// A link from this peer is open. This member may have to connect to the peer in turn.
    Called(NodeId),
    /// Frames can be sent to this peer from now on.
    Reached(NodeId),
    /// A link with this peer has closed.
    Lost(NodeId),
    /// This peer has lost its disk, and its hello was refused. It waits to be re-admitted.
    PeerLostDisk(NodeId),
}

impl Peers {
    pub(crate) fn new(
        identity: Identity,
        nonce: u64,
        setup: Setup,
        group: GroupId,
        known: BTreeMap<NodeId, KnownPeer>,
    ) -> Self {
        Self {
            cluster: ClusterView::new(identity.cluster.clone(), nonce),
            identity,
            nonce,
            setup,
            setups: BTreeMap::new(),
            machine_version: 0,
            versions: BTreeMap::new(),
            group,
            reached: BTreeMap::new(),
            due: true,
            identities: PeerIdentities::new(known),
            copies: Some(CopyChecks::new()),
            dialling: Dialling::default(),
            search: None,
            own_address: String::new(),
            outdated: BTreeSet::new(),
            stages: BTreeMap::new(),
            outbound: BTreeMap::new(),
            inbound: BTreeMap::new(),
            refused_by: BTreeSet::new(),
            opened_as_replacement: BTreeSet::new(),
            former_members: None,
            has_begun_alone: false,
            replaces_earlier_cluster: false,
        }
    }

    /// Whether only members can add members.
    pub(crate) fn is_closed(&self) -> bool {
        self.former_members.is_some()
    }

    /// Whether `peer` cannot be a member of this closed cluster, not even by an entry that this
    /// member lacks. The only voter lacks none.
    fn is_outsider(&self, peer: NodeId, view: MembershipView<'_>) -> bool {
        let Some(former) = &self.former_members else { return false };
        !view.in_force.contains(peer) && (view.is_only_voter() || former.contains(&peer))
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn set_machine_version(&mut self, version: u32) {
        self.machine_version = version;
    }

    /// Sets addresses of peers whose IDs are not known.
    pub(crate) fn set_unassigned_addresses(&mut self, addresses: &[String]) {
        self.dialling.unassigned = addresses.join(",");
    }

    /// Members or addresses may have changed, so that the links must be updated.
    pub(crate) fn mark_due(&mut self) {
        self.due = true;
    }

    pub(crate) fn take_due(&mut self) -> bool {
        std::mem::take(&mut self.due)
    }

    /// The peers that frames can be sent to, and since when.
    pub(crate) fn reached(&self) -> &BTreeMap<NodeId, Time> {
        &self.reached
    }

    pub(crate) fn mark_reached(&mut self, now: Time, peer: NodeId) {
        self.reached.insert(peer, now);
    }

    /// A link with `peer` has closed. Returns whether that has changed [`Peers::reached`].
    pub(crate) fn mark_lost(&mut self, peer: NodeId) -> bool {
        !self.reaches(peer) && self.reached.remove(&peer).is_some()
    }

    pub(crate) fn accepted(&mut self, link: LinkId) {
        self.stages.insert(link, LinkStage::HelloDue);
    }

    /// Opens and closes links according to the members and their addresses. Returns the changes
    /// that result from the closed links.
    pub(crate) fn update(
        &mut self,
        now: Time,
        election_timeout_us: u64,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> Vec<LinkChange> {
        // Include peers whose identity is not persisted yet.
        let caller = |stage: &LinkStage| match stage {
            LinkStage::Inbound { peer } | LinkStage::Persisting { peer, inbound: true } => {
                Some(*peer)
            }
            _ => None,
        };
        let callers = self.stages.values().filter_map(caller).collect();
        let known = &self.cluster.known;
        let mut gone =
            self.dialling.update(now, election_timeout_us, view, known, &callers, actions);
        gone.extend(self.identities.take_replaced_members(view.in_force));
        // A new member has accepted these peers before it knew its own bootstrap ID.
        let is_other = |peer: &&NodeId| self.cluster.has_reported_other_bootstrap(**peer);
        gone.extend(self.outbound.keys().filter(is_other));
        let links_with = |peer| [self.inbound.get(&peer), self.outbound.get(&peer)];
        let mut to_close: Vec<LinkId> =
            gone.into_iter().flat_map(links_with).flatten().copied().collect();
        to_close.extend(self.outdated_links(view.own_address(&self.cluster.known)));
        to_close.extend(self.advance_copy_checks(now, election_timeout_us, actions));
        let close = |link| {
            actions.push(Action::Close { link });
            self.closed(link, actions)
        };
        to_close.into_iter().map(close).collect()
    }

    /// Links to peers that have no link to this member and have received an outdated address of it.
    /// Such a peer may be unable to reply, so this member must connect to it again.
    fn outdated_links(&mut self, own_address: String) -> Vec<LinkId> {
        if own_address != self.own_address {
            self.own_address = own_address;
            let dialled = |stage: &LinkStage| match stage {
                LinkStage::ReplyDue { .. } | LinkStage::Outbound { .. } => true,
                LinkStage::Persisting { inbound, .. } => !inbound,
                LinkStage::HelloDue
                | LinkStage::LookupSent
                | LinkStage::Refused
                | LinkStage::Inbound { .. } => false,
            };
            let links = self.stages.iter().filter(|(_, stage)| dialled(stage));
            self.outdated.extend(links.map(|(link, _)| *link));
        }
        self.outdated.retain(|link| self.stages.contains_key(link));
        let cannot_reply = |link: &&LinkId| match self.stages.get(link) {
            Some(LinkStage::Outbound { peer }) => !self.inbound.contains_key(peer),
            _ => false,
        };
        self.outdated.iter().filter(cannot_reply).copied().collect()
    }

    /// The group whose frames the links carry.
    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    /// The incarnation of this member's data directory.
    pub(crate) fn incarnation(&self) -> u64 {
        self.identity.incarnation
    }

    /// Whether there is nothing to do later, such as closing a link.
    pub(crate) fn is_idle(&self) -> bool {
        self.dialling.is_idle()
            && !self.cluster.is_publishing
            && self.copies.as_ref().is_none_or(CopyChecks::is_idle)
    }

    /// The links on which this member has accepted a process of `peer`.
    fn counted_links(&self, peer: NodeId) -> impl Iterator<Item = LinkId> {
        let accepted =
            self.stages.iter().filter(|(_, stage)| !matches!(stage, LinkStage::ReplyDue { .. }));
        accepted.map(|(link, _)| *link).filter(move |link| self.peer(*link) == Some(peer))
    }

    /// The peer that sends frames on this link, once the handshake is complete.
    pub(crate) fn sender(&self, link: LinkId) -> Option<NodeId> {
        match self.stages.get(&link) {
            Some(LinkStage::Inbound { peer }) => Some(*peer),
            _ => None,
        }
    }

    /// The peer to which this member writes on this link, once the handshake is complete.
    pub(crate) fn receiver(&self, link: LinkId) -> Option<NodeId> {
        match self.stages.get(&link) {
            Some(LinkStage::Outbound { peer }) => Some(*peer),
            _ => None,
        }
    }

    /// Whether `link` is still open for this node.
    pub(crate) fn is_open(&self, link: LinkId) -> bool {
        self.stages.contains_key(&link)
    }

    /// The settings of a peer, from the last of its hellos that was accepted.
    pub(crate) fn setup_of(&self, peer: NodeId) -> Option<Setup> {
        self.setups.get(&peer).copied()
    }

    /// The newest versions that a peer supports, while there is a link to it.
    pub(crate) fn versions_of(&self, peer: NodeId) -> Option<Versions> {
        self.versions.get(&peer).copied().filter(|_| self.reaches(peer))
    }

    /// The address that a caller has reported for itself.
    pub(crate) fn reported_address(&self, caller: NodeId) -> Option<&str> {
        self.dialling.reported_address(caller)
    }

    pub(crate) fn reaches(&self, peer: NodeId) -> bool {
        self.outbound.contains_key(&peer)
    }

    /// Whether there is a link from this peer.
    pub(crate) fn is_called_by(&self, peer: NodeId) -> bool {
        self.inbound.contains_key(&peer)
    }

    /// Whether there are links to this peer and from it.
    pub(crate) fn is_connected_both_ways(&self, peer: NodeId) -> bool {
        self.outbound.contains_key(&peer) && self.inbound.contains_key(&peer)
    }

    /// Sends a frame, if there is a link to the peer. Any frame may be lost.
    pub(crate) fn send(&self, peer: NodeId, frame: &PeerFrame, actions: &mut Vec<Action>) {
        if let Some(link) = self.outbound.get(&peer) {
            self.write(*link, frame, actions);
        }
    }

    /// Sends a frame that is already encoded, if there is a link to the peer.
    pub(crate) fn send_frame(&self, peer: NodeId, frame: Frame, actions: &mut Vec<Action>) {
        if let Some(&link) = self.outbound.get(&peer) {
            actions.push(Action::Write { link, frame });
        }
    }

    fn write(&self, link: LinkId, frame: &PeerFrame, actions: &mut Vec<Action>) {
        actions.push(Action::Write { link, frame: Frame { parts: frame.encode(self.group) } });
    }

    /// Closes a link because of an invalid frame.
    pub(crate) fn close(
        &mut self,
        link: LinkId,
        error: FrameFault,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        actions.push(Action::Report(Report::BadFrame { link, peer: self.peer(link), error }));
        actions.push(Action::Close { link });
        self.closed(link, actions)
    }

    fn peer(&self, link: LinkId) -> Option<NodeId> {
        match self.stages.get(&link)? {
            LinkStage::HelloDue | LinkStage::LookupSent | LinkStage::Refused => None,
            LinkStage::ReplyDue { peer }
            | LinkStage::Persisting { peer, .. }
            | LinkStage::Inbound { peer }
            | LinkStage::Outbound { peer } => Some(*peer),
        }
    }

    /// Handles the end of a link.
    pub(crate) fn closed(&mut self, link: LinkId, actions: &mut Vec<Action>) -> LinkChange {
        match self.stages.remove(&link) {
            Some(LinkStage::Inbound { peer }) => {
                self.inbound.remove(&peer);
                if let Some(known) = self.identities.disconnected(peer) {
                    actions.push(Action::Log(LogJob::RememberPeer { peer, known }));
                }
                LinkChange::Lost(peer)
            }
            // Only outbound links are reported when they open.
            Some(LinkStage::Outbound { peer }) => {
                self.outbound.remove(&peer);
                actions.push(Action::Report(Report::PeerLost { peer }));
                LinkChange::Lost(peer)
            }
            _ => LinkChange::None,
        }
    }
}

#[cfg(test)]
mod cluster_tests;
#[cfg(test)]
mod identities_tests;
#[cfg(test)]
mod tests;
