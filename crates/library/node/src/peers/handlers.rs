//! Handles the frames of peers.

use crate::Node;
use crate::apply::tally::ComparisonEntry;
use crate::envelope::{ENVELOPE_BYTES, OpenSession};
use crate::peers::LinkChange;
use crate::peers::dialling::MembershipView;
use crate::port::{Action, FrameFault, LinkId, SnapshotChunk, StopReason};
use crate::snapshots::{ChunkAck, ChunkSender};
use bytes::Bytes;
use driftless_codec::frame::{ForwardRefusal, Setup};
use driftless_codec::{Entry, EntryKind, Fitness, PeerAddress, PeerFrame};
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
        if !self.peers.is_open(link) {
            return;
        }
        let change = match PeerFrame::decode_owned(frame) {
            Ok((group, _)) if group != self.peers.group() => {
                self.peers.close(link, FrameFault::WrongGroup(group), actions)
            }
            Ok((_, frame)) => {
                if let Some(peer) = self.peers.sender(link) {
                    self.peer_frame(moment, link, peer, frame, actions);
                    return;
                }
                // The hello may come from a member that must be re-admitted.
                self.changes.mark_due();
                let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
                self.peers.on_handshake(link, &frame, view, actions)
            }
            Err(error) => self.peers.close(link, FrameFault::Malformed(error), actions),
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
        if self.storage.repair.is_repairing() && !is_allowed_during_repair(&frame) {
            return;
        }
        let is_empty = self.raft.last().index == Index(0);
        if is_empty && self.sharing.is_alone() && !self.admits_while_empty(peer, &frame, actions) {
            return;
        }

        let other = match frame.into_message() {
            Ok((Message::InstallSnapshot { .. }, _)) if !self.may_be_witness() => {
                // A data member must receive the chunks of the snapshot first.
                let change = self.peers.close(link, FrameFault::OutOfTurn, actions);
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
                    let change = self.peers.close(link, FrameFault::OutOfTurn, actions);
                    self.links_changed(moment, change, actions);
                    return;
                }
                self.replication.notices.forwarded(peer, moment.now);
                let entries = entries.into_iter();
                self.requests.forwarded.add(entries.map(|(kind, payload)| (peer, kind, payload)));
                if self.raft.role() != Role::Leader {
                    self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
                } else if self.raft.is_quiesced() {
                    // The follower expects heartbeats now, also if its commands are refused.
                    self.end_quiescence(moment, actions);
                }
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
                self.timekeeper.received_snapshot(moment.now);
                let meta = SnapshotMeta { last, membership };
                let chunk = SnapshotChunk { meta, maker, offset, bytes, done };
                self.chunk_arrived(
                    moment,
                    ChunkSender { from: peer, term, leader },
                    chunk,
                    actions,
                );
            }
            PeerFrame::SnapshotAck { term, last, received, done } => {
                let ack = ChunkAck { term, last, received, done };
                self.chunk_acknowledged(moment, peer, ack, actions);
            }
            PeerFrame::AskChange { request, changes, forced } => {
                self.replication.notices.forwarded(peer, moment.now);
                self.on_change_request(moment, peer, request, changes, forced, actions);
            }
            PeerFrame::ChangeAnswer { request, answer } => {
                let applied = self.applier.applied().index;
                actions.extend(self.changes.on_reply(moment.now, applied, request, answer));
            }
            PeerFrame::AskEntries { first, last } => {
                self.on_repair_request(peer, first, last, actions);
            }
            PeerFrame::GiveEntries { first, given } => {
                self.on_repair_reply(moment, peer, first, given, actions);
            }
            PeerFrame::AskSnapshot { term, least } => {
                self.on_snapshot_request(moment, peer, term, least, actions);
            }
            PeerFrame::LeaderRequests { requests } => {
                self.on_leader_requests(moment, peer, requests, actions);
            }
            PeerFrame::LeaderReplies { replies } => {
                self.on_leader_replies(moment.now, peer, replies, actions);
            }
            PeerFrame::HelloReply(reply) => {
                let view = MembershipView::of(&self.raft, self.applier.members(), &self.options);
                let change = self.peers.refused_by_caller(link, &reply, view, actions);
                self.links_changed(moment, change, actions);
            }
            PeerFrame::Outcomes(outcomes) => self.outcomes.received(peer, outcomes),
            PeerFrame::ApplyProbe(probe) => self.on_apply_probe(moment, peer, probe, actions),
            PeerFrame::SnapshotClaim(claim) => self.turns.received(moment.now, peer, claim),
            PeerFrame::Disputed => self.comparer.disputed_copy.announce(),
            PeerFrame::DiskFull => self.storage.space.peer_is_full(moment.now, peer),
            PeerFrame::Fitness(fitness) => self.set_fitness_of(peer, fitness),
            PeerFrame::Migrations(digest) => self.on_migrations(peer, digest, actions),
            PeerFrame::CompleteUpgrade => self.changes.versions.request(),
            PeerFrame::Bootstrap(id) => self.peers.note_offered_bootstrap(peer, id),
            PeerFrame::Ping(number) => {
                self.peers.send(peer, &PeerFrame::Pong(number), actions);
            }
            PeerFrame::Pong(number) => self.peers.on_pong(peer, number),
            PeerFrame::Hello(_)
            | PeerFrame::Lookup { .. }
            | PeerFrame::LookupReply { .. }
            | PeerFrame::Raft(_)
            | PeerFrame::Append { .. } => {
                let change = self.peers.close(link, FrameFault::OutOfTurn, actions);
                self.links_changed(moment, change, actions);
            }
        }
    }

    pub(crate) fn receive(
        &mut self,
        moment: Moment,
        from: NodeId,
        mut message: Message,
        mut entries: Vec<Entry>,
        actions: &mut Vec<Action>,
    ) {
        if matches!(message, Message::TimeoutNow { .. })
            && self.storage.stalls.has_just_resumed(moment.now)
        {
            // The sender has given up this transfer long ago, and still leads. If it has not, it
            // repeats the request with its next heartbeat.
            return;
        }
        if self.raft.contradicts_committed(&message) {
            actions.push(Action::Stop(StopReason::LeaderLacksCommitted { leader: from }));
            return;
        }
        if let Message::Append { leader_commit, .. } = message {
            self.comparer.note_leader_commit(leader_commit);
        }
        if self.lifecycle.is_stopping() && !self.refuse_new_commands(&mut message, &mut entries) {
            return;
        }
        self.drop_unfitting(moment.now, from, &mut message, &mut entries, actions);
        let acknowledged = self.acknowledged_by(&message);
        self.timekeeper.received(moment.now, &entries);
        self.storage.payloads.offer(entries.into());
        self.step(moment, Input::Receive { from, message }, actions);
        self.storage.payloads.end_offer();
        if let Some((term, stored)) = acknowledged {
            let commit_index = self.raft.commit_index();
            self.peers.identities.record_acknowledged(from, term, stored, commit_index);
        }
        self.serve_reads(actions);
    }

    /// How many of the first `entries` of an append this member has already.
    pub(crate) fn held_entries(&self, message: &Message, entries: &[Entry]) -> usize {
        let Message::Append { prev_log, runs, .. } = message else { return entries.len() };
        let first_missing = self.raft.log_terms().first_missing(runs);
        first_missing.map_or(entries.len(), |first| (first.0 - prev_log.index.0 - 1) as usize)
    }

    /// Makes an append look as if the leader had sent only its first `count` entries.
    pub(crate) fn shorten_append(message: &mut Message, entries: &mut Vec<Entry>, count: usize) {
        let Message::Append { prev_log, runs, memberships, leader_commit, .. } = message else {
            return;
        };
        let last = Index(prev_log.index.0 + count as u64);
        entries.truncate(count);
        runs.cut_after(last);
        memberships.cut_after(last);
        *leader_commit = (*leader_commit).min(last);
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
                self.set_fitness_of(peer, Fitness::default());
                self.outcomes.forget(peer);
                self.changes.versions.migrator.set_digest_of(peer, None);
                self.announce_migrations(peer, actions);
                self.peers.mark_due();
                if self.raft.leader() == Some(peer) {
                    // Replies may have been lost with the previous link.
                    self.requests.leader_requests.requeue_all();
                }
                let Some(Setup { promise_us, zone }) = self.peers.setup_of(peer) else { return };
                if self.options.raft.lease_drift_ppm.is_some() {
                    self.step(moment, Input::Promises { peer, promise_us }, actions);
                }
                self.set_zone(moment, peer, Some(zone), actions);
            }
            LinkChange::PeerLostDisk(peer) => self.set_zone(moment, peer, None, actions),
            LinkChange::Reached(peer) => {
                self.peers.mark_reached(moment.now, peer);
                actions.push(Action::ReachedChanged);
                self.changes.mark_due();
                self.changes.versions.mark_due();
                self.peers.mark_due();
                self.replication.reconnected(peer);
                if self.sharing.is_alone() {
                    self.peers.offer_bootstrap(peer, actions);
                }
                self.repeat_fitness(peer, actions);
                self.announce_migrations(peer, actions);
                self.outcomes.announcer.repeat(peer);
                self.report_connected(moment, peer, actions);
                self.storage.repair.request_now(moment.now);
                if self.raft.leader() == Some(peer) {
                    self.requests.requeue_all();
                }
            }
            LinkChange::Lost(peer) => {
                self.changes.versions.migrator.set_digest_of(peer, None);
                if self.peers.mark_lost(peer) {
                    actions.push(Action::ReachedChanged);
                }
                self.peers.mark_due();
                if let Some(term) = self.snapshots.sending_to(peer).map(|request| request.term) {
                    let why = "the connection was lost".into();
                    self.sending_failed(moment, peer, term, why, actions);
                }
                self.step(moment, Input::Disconnected { peer }, actions);
                self.report_connected(moment, peer, actions);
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
            | PeerFrame::Disputed
            | PeerFrame::HelloReply(_)
            | PeerFrame::Fitness(_)
            | PeerFrame::Outcomes(_)
            | PeerFrame::Migrations(_)
            | PeerFrame::Ping(_)
            | PeerFrame::Pong(_)
    )
}

/// Whether a peer may forward this entry: a command, the request for a session of its own, the
/// address of a member, or its step in a comparison.
fn may_forward(peer: NodeId, kind: EntryKind, payload: &Bytes) -> bool {
    match kind {
        EntryKind::Noop => ComparisonEntry::decode(payload).is_some_and(|entry| match entry {
            ComparisonEntry::Begin { .. } => true,
            ComparisonEntry::Digest { member, .. } | ComparisonEntry::Choice { member, .. } => {
                member == peer
            }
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
