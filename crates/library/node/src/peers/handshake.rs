//! The peer handshake: a hello from the member that opens the link, and the reply of the other.
//!
//! Each of the two stores the incarnation of the other's data directory durably before it accepts
//! any other frame. Later, it refuses a member with another incarnation, unless the cluster has
//! re-admitted the member with it. `admission.rs` has all reasons for a refusal.

use super::{LinkChange, LinkStage, Peers};
use crate::peers::admission::{CALL_AGAIN, Rejection};
use crate::peers::cluster::KNEW_ANOTHER_DISK;
use crate::peers::dialling::MembershipView;
use crate::port::{Action, FrameFault, LinkId, LogJob, Report, StopReason};
use driftless_codec::frame::{DiskId, DiskOrigin, Hello, HelloRefusal, HelloReply};
use driftless_codec::{PeerFrame, Version, Versions};
use driftless_log::{Identity, KnownPeer};
use driftless_raft::NodeId;

impl Peers {
    pub(crate) fn connected(
        &mut self,
        link: LinkId,
        peer: NodeId,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) {
        if peer == view.me {
            return self.send_lookup(link, actions);
        }
        self.stages.insert(link, LinkStage::ReplyDue { peer });
        self.record_origin(link, view);
        let hello = PeerFrame::Hello(Hello {
            cluster_id: self.identity.cluster_id,
            node_id: self.identity.node_id,
            disk: self.disk(view),
            to: peer,
            address: view.own_address(&self.cluster.known),
            setup: self.setup,
            term: view.term,
            last: view.last,
            version: Version::NEWEST,
        });
        self.write(link, &hello, actions);
    }

    /// The identity and the history of this member's data directory.
    fn disk(&self, view: MembershipView<'_>) -> DiskId {
        let Identity { incarnation, boots, replacement, boot_history, .. } = self.identity;
        let (membership, as_of) = view.committed;
        let origin = match (replacement, membership.readmitted.get(&view.me)) {
            (false, _) => DiskOrigin::First,
            (true, Some(disk)) if *disk == incarnation => DiskOrigin::Readmitted { as_of },
            (true, _) => DiskOrigin::Replacement,
        };
        DiskId { incarnation, boots, nonce: self.nonce, boot_history, origin }
    }

    /// Records whether this member still waits for its re-admission when the handshake on `link` begins.
    fn record_origin(&mut self, link: LinkId, view: MembershipView<'_>) {
        self.opened_as_replacement.retain(|link| self.stages.contains_key(link));
        if self.disk(view).origin == DiskOrigin::Replacement {
            self.opened_as_replacement.insert(link);
        }
    }

    /// Handles a frame on a link whose handshake is not complete.
    pub(crate) fn on_handshake(
        &mut self,
        link: LinkId,
        frame: &PeerFrame,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        match (self.stages.get(&link), frame) {
            // A refusal would stop that member, and a single upgraded member would then end a whole cluster.
            (
                Some(_),
                &(PeerFrame::Hello(Hello { node_id: peer, version, .. })
                | PeerFrame::HelloReply(HelloReply { node_id: peer, version, .. })),
            ) if version < Version::OLDEST_PEER => {
                actions.push(Action::Report(Report::PeerIsUnsupported { peer }));
                self.end_handshake(link, actions)
            }
            (Some(LinkStage::HelloDue), PeerFrame::Hello(hello)) => {
                self.on_hello(link, hello, view, actions)
            }
            (Some(LinkStage::HelloDue), PeerFrame::Lookup { address }) => {
                self.on_lookup(link, address, view, actions);
                LinkChange::None
            }
            (Some(LinkStage::LookupSent), PeerFrame::LookupReply { cluster_id, addresses, .. }) => {
                self.on_lookup_reply(link, *cluster_id, addresses, actions);
                LinkChange::None
            }
            (Some(LinkStage::ReplyDue { peer }), PeerFrame::HelloReply(reply)) => {
                let peer = *peer;
                self.on_reply(link, peer, reply, view, actions)
            }
            (Some(LinkStage::Refused), PeerFrame::HelloReply(reply)) => {
                self.stop_if_displacing(reply, view, actions);
                self.end_handshake(link, actions)
            }
            _ => self.close(link, FrameFault::OutOfTurn, actions),
        }
    }

    fn on_hello(
        &mut self,
        link: LinkId,
        hello: &Hello,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        self.record_origin(link, view);
        let caller = hello.node_id;
        if self.is_from_earlier_cluster(hello, view) {
            self.reply(link, Some(HelloRefusal::Cluster), view, actions);
            let change = self.end_handshake(link, actions);
            self.yield_to(caller, actions);
            return change;
        }
        if let Some(rejection) = self.check_caller(hello, view) {
            actions.extend(rejection.report.map(Action::Report));
            self.reply(link, Some(rejection.refusal), view, actions);
            if self.is_sole_founder(view) {
                self.stages.insert(link, LinkStage::Refused);
            } else {
                self.end_handshake(link, actions);
            }
            let has_lost_disk = self.identities.has_lost_its_disk(caller);
            return if has_lost_disk { LinkChange::PeerLostDisk(caller) } else { LinkChange::None };
        }
        if hello.version < view.applied_members.agreed().protocol {
            self.refuse_older(link, caller, hello.version, view, actions);
            return LinkChange::None;
        }

        self.dialling.set_reported_address(caller, &hello.address);
        self.setups.insert(caller, hello.setup);
        self.complete_handshake(link, caller, hello.disk, true, view, actions)
    }

    fn on_reply(
        &mut self,
        link: LinkId,
        peer: NodeId,
        reply: &HelloReply,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        let is_outvoted =
            self.cluster.is_outvoted(peer, reply, self.identity.cluster_id, view.in_force);
        // The reply may have changed the lineage.
        self.mark_due();
        if is_outvoted {
            actions.push(Action::Report(Report::MajorityInOtherCluster));
        }
        if self.waits_beside(peer, view) {
            actions.push(Action::Report(Report::ClusterExists { peer }));
        }
        let has_same_name = reply.cluster_id == self.identity.cluster_id;
        if has_same_name
            && !self.cluster.accepts_bootstrap(peer, reply)
            && !self.is_removed_by_recovery(peer, reply, view)
        {
            return self.disconnect_other_bootstrap(link, peer, reply, view, actions);
        }

        let is_peer = has_same_name && reply.node_id == peer;
        if is_peer {
            self.note_answer(peer, reply.disk);
        }
        if reply.is_too_old {
            return self.refused_as_older(link, reply, actions);
        }
        if let Some(refusal) = reply.refusal {
            let is_being_checked = refusal == CALL_AGAIN && view.in_force.contains(view.me);
            if is_being_checked || self.is_known_copy(peer, reply.disk) {
                return self.end_handshake(link, actions);
            }
            return self.refused(link, peer, reply, refusal, view, actions);
        }
        if !is_peer {
            let HelloReply { node_id: answered, cluster_id, .. } = *reply;
            actions.push(Action::Report(Report::WrongPeer { peer, answered, cluster_id }));
            return self.end_handshake(link, actions);
        }

        if let Some(Rejection { refusal, report }) = self.check_callee(peer, reply.disk, view) {
            if let Some(report) = report {
                actions.push(Action::Report(report));
                // Inform the peer. Possibly no member that it connects to can do so.
                self.reply(link, Some(refusal), view, actions);
            }
            return self.end_handshake(link, actions);
        }
        if reply.version < view.applied_members.agreed().protocol {
            self.refuse_older(link, peer, reply.version, view, actions);
            return LinkChange::None;
        }
        let machine = reply.machine_version.unwrap_or_default();
        self.versions.insert(peer, Versions { protocol: reply.version, machine });
        self.complete_handshake(link, peer, reply.disk, false, view, actions)
    }

    /// Closes a link whose handshake has failed.
    fn end_handshake(&mut self, link: LinkId, actions: &mut Vec<Action>) -> LinkChange {
        actions.push(Action::Close { link });
        self.closed(link, actions)
    }

    /// Handles a peer's refusal of this member, whichever of the two has opened the link.
    pub(super) fn refused(
        &mut self,
        link: LinkId,
        peer: NodeId,
        reply: &HelloReply,
        refusal: HelloRefusal,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        actions.push(Action::Report(Report::RefusedBy { peer, refusal }));
        actions.push(Action::Close { link });
        let change = self.closed(link, actions);
        // Only members of the same cluster can know an earlier state of this member.
        let stop = match refusal {
            _ if reply.cluster_id != self.identity.cluster_id || self.is_outsider(peer, view) => {
                None
            }
            _ if self.has_no_history(reply) => None,
            HelloRefusal::Removed => Some(StopReason::Removed),
            HelloRefusal::OlderDisk => Some(StopReason::OlderDisk { peer }),
            HelloRefusal::Incarnation if self.opened_as_replacement.contains(&link) => None,
            HelloRefusal::Incarnation if self.is_sole_founder(view) => {
                self.yield_to(peer, actions);
                None
            }
            HelloRefusal::Incarnation => {
                let origin = self.disk(view).origin;
                // Refusals from before a re-admission must not count after it.
                self.refused_by.extend((origin != DiskOrigin::Replacement).then_some(peer));
                let is_unknown = match origin {
                    DiskOrigin::First => true,
                    // A member with a replaced disk waits until it is re-admitted.
                    DiskOrigin::Replacement => false,
                    // A peer that refuses a re-admitted member may not know of the re-admission
                    // yet. But a quorum knows of it. Therefore this member stops only if the
                    // members that have not refused it are no quorum.
                    DiskOrigin::Readmitted { .. } => {
                        !view.in_force.is_quorum(|id| !self.refused_by.contains(&id))
                    }
                };
                is_unknown.then_some(StopReason::UnknownIncarnation { peer })
            }
            _ => None,
        };
        actions.extend(stop.map(Action::Stop));
        change
    }

    /// Refuses `peer`, whose program is too old for the version that the members have agreed on.
    fn refuse_older(
        &mut self,
        link: LinkId,
        peer: NodeId,
        supported: Version,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) {
        let agreed = view.applied_members.agreed().protocol;
        actions.push(Action::Report(Report::PeerIsOlder { peer, supported, agreed }));
        let reply = HelloReply { is_too_old: true, ..self.hello_reply(None, view) };
        self.write(link, &PeerFrame::HelloReply(reply), actions);
        actions.push(Action::Close { link });
        self.stages.remove(&link);
    }

    /// Handles a refusal because this program is too old for the version that the members have
    /// agreed on.
    fn refused_as_older(
        &mut self,
        link: LinkId,
        reply: &HelloReply,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        actions.push(Action::Close { link });
        let change = self.closed(link, actions);
        if reply.cluster_id == self.identity.cluster_id {
            actions.push(Action::Stop(StopReason::RefusedAsOlder { peer: reply.node_id }));
        }
        change
    }

    /// Handles a caller that refuses this member because of the reply to its hello. The refusal
    /// counts unless the caller was removed. A caller that is unknown here was added after the end
    /// of this member's log, so it knows more: IDs are never reused.
    pub(crate) fn refused_by_caller(
        &mut self,
        link: LinkId,
        reply: &HelloReply,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        let is_about_disk =
            |it: &HelloRefusal| matches!(it, HelloRefusal::Incarnation | HelloRefusal::OlderDisk);
        let is_accepted = |peer| !view.is_removed(peer);
        if reply.is_too_old
            && self.sender(link) == Some(reply.node_id)
            && is_accepted(reply.node_id)
        {
            return self.refused_as_older(link, reply, actions);
        }
        if matches!(reply.refusal, Some(HelloRefusal::Cluster | KNEW_ANOTHER_DISK))
            && self.sender(link) == Some(reply.node_id)
        {
            self.stop_if_displacing(reply, view, actions);
            return self.refused_by_other_bootstrap(link, reply, actions);
        }
        match (self.sender(link), reply.refusal.filter(is_about_disk)) {
            (Some(peer), Some(refusal)) if peer == reply.node_id && is_accepted(peer) => {
                self.refused(link, peer, reply, refusal, view, actions)
            }
            _ => self.close(link, FrameFault::OutOfTurn, actions),
        }
    }

    /// Completes the handshake if the peer's identity is unchanged. Otherwise, the new identity is
    /// written to disk first.
    fn complete_handshake(
        &mut self,
        link: LinkId,
        peer: NodeId,
        disk: DiskId,
        inbound: bool,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        if let Some(known) = self.identities.register(peer, disk) {
            self.forget_suspects(peer);
            actions.push(Action::Log(LogJob::RememberPeer { peer, known }));
        }
        if self.identities.is_unpersisted(peer) {
            self.stages.insert(link, LinkStage::Persisting { peer, inbound });
            return LinkChange::None;
        }
        self.open(link, peer, inbound, view, actions)
    }

    /// The identity of `peer` is on disk. Completes the handshakes that have waited for it.
    pub(crate) fn peer_persisted(
        &mut self,
        peer: NodeId,
        known: KnownPeer,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> Vec<LinkChange> {
        if !self.identities.persisted(peer, known) {
            return Vec::new();
        }
        let waiting: Vec<(LinkId, bool)> = self
            .stages
            .iter()
            .filter_map(|(link, stage)| match stage {
                LinkStage::Persisting { peer: p, inbound } if *p == peer => Some((*link, *inbound)),
                _ => None,
            })
            .collect();
        let open = |(link, inbound)| self.open(link, peer, inbound, view, actions);
        waiting.into_iter().map(open).collect()
    }

    pub(super) fn open(
        &mut self,
        link: LinkId,
        peer: NodeId,
        inbound: bool,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) -> LinkChange {
        let stage =
            if inbound { LinkStage::Inbound { peer } } else { LinkStage::Outbound { peer } };
        self.stages.insert(link, stage);
        self.refused_by.remove(&peer);
        let current = if inbound { &mut self.inbound } else { &mut self.outbound };
        if let Some(older) = current.insert(peer, link) {
            // Only the newer link is kept. Frames that still arrive on the older link may be older
            // than those that have arrived on the newer one.
            self.stages.remove(&older);
            actions.push(Action::Close { link: older });
        }
        if inbound {
            self.reply(link, None, view, actions);
            return LinkChange::Called(peer);
        }
        actions.push(Action::Report(Report::PeerReached { peer }));
        LinkChange::Reached(peer)
    }

    /// Sends the reply to a hello.
    pub(crate) fn reply(
        &self,
        link: LinkId,
        refusal: Option<HelloRefusal>,
        view: MembershipView<'_>,
        actions: &mut Vec<Action>,
    ) {
        let reply = PeerFrame::HelloReply(self.hello_reply(refusal, view));
        self.write(link, &reply, actions);
    }

    pub(super) fn hello_reply(
        &self,
        refusal: Option<HelloRefusal>,
        view: MembershipView<'_>,
    ) -> HelloReply {
        HelloReply {
            cluster_id: self.identity.cluster_id,
            node_id: self.identity.node_id,
            disk: self.disk(view),
            refusal,
            is_too_old: false,
            version: Version::NEWEST,
            machine_version: Some(self.machine_version),
            founding: self.cluster.known.founding.0,
        }
    }
}
