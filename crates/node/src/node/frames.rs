//! Handles the frames of peers.

use crate::comparison::tally::ComparisonEntry;
use crate::envelope::{ENVELOPE_BYTES, OpenSession};
use crate::node::Node;
use crate::peers::LinkChange;
use crate::peers::dialling::MembershipView;
use crate::port::{Action, FrameFault, LinkId};
use crate::snapshots::Sender;
use bytes::Bytes;
use driftless_codec::frame::{ForwardRefusal, Setup};
use driftless_codec::{Entry, EntryKind, PeerAddress, PeerFrame};
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Input, Message, Moment, NodeId, Role, Term, Zone};

impl Node {
    pub(crate) fn frame(
        &mut self,
        moment: Moment,
        link: LinkId,
        frame: Bytes,
        actions: &mut Vec<Action>,
    ) {
        if !self.links.is_open(link) {
            return;
        }
        let change = match PeerFrame::decode_owned(frame) {
            Ok((group, _)) if group != self.links.group() => {
                self.links.close(link, FrameFault::WrongGroup(group), actions)
            }
            Ok((_, frame)) => {
                if let Some(peer) = self.links.sender(link) {
                    self.peer_frame(moment, link, peer, frame, actions);
                    return;
                }
                // The hello may come from a member that must be re-admitted.
                self.changes.due = true;
                let view = MembershipView::of(&self.raft, &self.applied_members, &self.options);
                self.links.on_handshake(link, &frame, view, actions)
            }
            Err(error) => self.links.close(link, FrameFault::Malformed(error), actions),
        };
        self.links_changed(moment, change, actions);
    }

    fn peer_frame(
        &mut self,
        moment: Moment,
        link: LinkId,
        peer: NodeId,
        frame: PeerFrame,
        actions: &mut Vec<Action>,
    ) {
        if self.is_repairing() && !is_allowed_during_repair(&frame) {
            return;
        }
        let other = match frame.into_message() {
            Ok((Message::InstallSnapshot { .. }, _)) if !self.may_be_witness() => {
                // A data member must receive the chunks of the snapshot first.
                let change = self.links.close(link, FrameFault::OutOfTurn, actions);
                self.links_changed(moment, change, actions);
                return;
            }
            Ok((message, entries)) => {
                self.lifecycle.joins_as_witness |=
                    matches!(message, Message::InstallSnapshot { .. });
                self.receive(moment, peer, message, entries, actions);
                return;
            }
            Err(other) => other,
        };
        match other {
            PeerFrame::Forward { entries } => {
                if !entries.iter().all(|(kind, payload)| may_forward(peer, *kind, payload)) {
                    let change = self.links.close(link, FrameFault::OutOfTurn, actions);
                    self.links_changed(moment, change, actions);
                    return;
                }
                self.replication.notices.forwarded(peer, moment.now);
                let entries = entries.into_iter();
                self.forwarded.add(entries.map(|(kind, payload)| (peer, kind, payload)));
                if self.raft.role() != Role::Leader {
                    self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
                }
            }
            PeerFrame::ForwardRefused { refusal: ForwardRefusal::DiskFull, sequences }
                if sequences.is_empty() =>
            {
                self.peer_is_full(moment.now, peer);
            }
            PeerFrame::ForwardRefused { refusal, sequences } => {
                self.forward_refused(moment, refusal, &sequences, actions);
            }
            PeerFrame::SnapshotChunk {
                term,
                leader,
                last,
                membership,
                maker,
                offset,
                done,
                bytes,
            } => {
                let meta = SnapshotMeta { last, membership };
                let (sender, piece) =
                    (Sender { from: peer, term, leader }, (maker, offset, bytes, done));
                self.chunk_arrived(moment, sender, meta, piece, actions);
            }
            PeerFrame::SnapshotAck { term, last, received, done } => {
                self.chunk_acknowledged(moment, (peer, term), (last, received), done, actions);
            }
            PeerFrame::AskChange { request, changes, forced } => {
                self.on_change_request(moment, (peer, request), changes, forced, actions);
            }
            PeerFrame::ChangeAnswer { request, answer } => {
                self.on_change_reply(moment, request, answer, actions);
            }
            PeerFrame::AskEntries { first, last } => {
                self.on_repair_request(peer, (first, last), actions);
            }
            PeerFrame::GiveEntries { first, given } => {
                self.on_repair_reply(moment, peer, (first, given), actions);
            }
            PeerFrame::AskSnapshot { term, least } => {
                self.on_snapshot_request(moment, peer, (term, least), actions);
            }
            PeerFrame::LeaderRequests { requests } => {
                self.on_leader_requests(moment, peer, requests, actions);
            }
            PeerFrame::LeaderReplies { replies } => {
                self.on_leader_replies(moment.now, peer, replies, actions);
            }
            PeerFrame::HelloReply(reply) => {
                let view = MembershipView::of(&self.raft, &self.applied_members, &self.options);
                let change = self.links.refused_by_caller(link, &reply, view, actions);
                self.links_changed(moment, change, actions);
            }
            _ => {
                let change = self.links.close(link, FrameFault::OutOfTurn, actions);
                self.links_changed(moment, change, actions);
            }
        }
    }

    fn receive(
        &mut self,
        moment: Moment,
        from: NodeId,
        mut message: Message,
        mut entries: Vec<Entry>,
        actions: &mut Vec<Action>,
    ) {
        if matches!(message, Message::TimeoutNow { .. }) && self.stalls.has_just_resumed(moment.now)
        {
            // The sender has given up this transfer long ago, and still leads. If it has not, it
            // repeats the request with its next heartbeat.
            return;
        }
        self.drop_unfitting(moment.now, from, &mut message, &mut entries, actions);
        let acknowledged = self.acknowledged_by(&message);
        self.payloads.offer(entries.into());
        self.step(moment, Input::Receive { from, message }, actions);
        self.payloads.end_offer();
        if let Some(acknowledged) = acknowledged {
            let commit_index = self.raft.commit_index();
            self.links.peer_identities.record_acknowledged(from, acknowledged, commit_index);
        }
        self.serve_reads(actions);
    }

    /// The state that the sender of a message must have on disk to send it: its term and, if this
    /// member leads in that term, the entries up to the returned index.
    fn acknowledged_by(&self, message: &Message) -> Option<(Term, Index)> {
        match *message {
            Message::AppendStored { term, last } => {
                let leads = self.raft.role() == Role::Leader && self.raft.term() == term;
                Some((term, if leads { last } else { Index(0) }))
            }
            Message::Append { term, .. }
            | Message::RequestVote { term, .. }
            | Message::VoteReply { term, vote_granted: true } => Some((term, Index(0))),
            _ => None,
        }
    }

    /// Whether this member is a witness, or may be one without knowing it yet.
    pub(crate) fn may_be_witness(&self) -> bool {
        self.is_witness() || !self.raft.membership().contains(self.raft.id())
    }

    /// Tells the algorithm the zone of a peer, if entries must be stored in several zones.
    fn set_zone(
        &mut self,
        moment: Moment,
        peer: NodeId,
        zone: Option<Zone>,
        actions: &mut Vec<Action>,
    ) {
        if self.options.raft.commit_zones_min > 1 {
            self.step(moment, Input::Located { peer, zone }, actions);
        }
    }

    pub(crate) fn links_changed(
        &mut self,
        moment: Moment,
        change: LinkChange,
        actions: &mut Vec<Action>,
    ) {
        match change {
            LinkChange::None => {}
            LinkChange::Called(peer) => {
                self.links.due = true;
                if self.raft.leader() == Some(peer) {
                    // Replies may have been lost with the previous link.
                    self.leader_requests.requeue_all();
                }
                let Some(Setup { promise_us, zone }) = self.links.setup_of(peer) else { return };
                if self.options.raft.lease_drift_ppm.is_some() {
                    self.step(moment, Input::Promises { peer, promise_us }, actions);
                }
                self.set_zone(moment, peer, Some(zone), actions);
            }
            LinkChange::PeerLostDisk(peer) => self.set_zone(moment, peer, None, actions),
            LinkChange::Reached(peer) => {
                self.links.reached.insert(peer, moment.now);
                actions.push(Action::ReachedChanged);
                self.changes.due = true;
                self.versions.due = true;
                self.links.due = true;
                self.replication.reconnected(peer);
                self.repair.request_now(moment.now);
                if self.raft.leader() == Some(peer) {
                    self.proposals.requeue_all();
                    self.reads.abandon();
                    self.leader_requests.requeue_all();
                }
            }
            LinkChange::Lost(peer) => {
                if !self.links.reaches(peer) && self.links.reached.remove(&peer).is_some() {
                    actions.push(Action::ReachedChanged);
                }
                self.links.due = true;
                if let Some(term) = self.snapshots.sending.get(&peer).map(|sending| sending.term) {
                    let why = "the connection was lost".into();
                    self.sending_failed(moment, peer, term, why, actions);
                }
                self.step(moment, Input::Disconnected { peer }, actions);
                self.serve_reads(actions);
            }
        }
    }
}

/// Whether a member accepts this frame while its log is being repaired.
fn is_allowed_during_repair(frame: &PeerFrame) -> bool {
    matches!(
        frame,
        PeerFrame::AskEntries { .. }
            | PeerFrame::GiveEntries { .. }
            | PeerFrame::AskSnapshot { .. }
            | PeerFrame::SnapshotChunk { .. }
            | PeerFrame::SnapshotAck { .. }
            | PeerFrame::HelloReply(_)
    )
}

/// Whether a peer may forward this entry: a command, the request for a session of its own, the
/// address of a member, or its step in a comparison.
fn may_forward(peer: NodeId, kind: EntryKind, payload: &Bytes) -> bool {
    match kind {
        EntryKind::Noop => ComparisonEntry::decode(payload).is_some_and(|entry| match entry {
            ComparisonEntry::Begin { .. } => true,
            ComparisonEntry::Digest { member, .. } => member == peer,
        }),
        EntryKind::Membership
        | EntryKind::Founders
        | EntryKind::Placeholder
        | EntryKind::Versions => false,
        EntryKind::PeerAddress => PeerAddress::decode(payload).is_ok(),
        EntryKind::Command => payload.len() >= ENVELOPE_BYTES,
        EntryKind::Session => OpenSession::decode(payload).is_ok_and(|open| open.node == peer),
    }
}
