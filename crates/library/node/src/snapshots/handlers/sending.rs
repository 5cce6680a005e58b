//! Sending a snapshot, as the leader or as its delegate (Figure 13).
//!
//! The sender keeps a window of chunks in flight. The receiver acknowledges how much it has, so an interrupted
//! transfer continues where it stopped.

use crate::Node;
use crate::port::SnapshotFailure;
use crate::port::{Action, Report, SnapshotChunk, SnapshotJob};
use crate::snapshots::{ChunkAck, SnapshotRequest, Window};
use driftless_codec::PeerFrame;
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Input, Moment, NodeId, SnapshotOutcome, Term, Time};

const NO_RECENT_SNAPSHOT: &str = "there is no snapshot that is recent enough";

impl Node {
    /// Starts to send a snapshot. If the newest one is too old, takes another one first.
    pub(crate) fn begin_sending_snapshot(
        &mut self,
        moment: Moment,
        request: SnapshotRequest,
        actions: &mut Vec<Action>,
    ) {
        let SnapshotRequest { to, term, least: must_cover, .. } = request;
        let has_snapshot = self.snapshots.can_send(must_cover);
        let can_provide_snapshot = has_snapshot || self.can_take_snapshot(must_cover);
        // The receiver must be able to acknowledge the chunks. It has a link to its leader, but
        // may not have dialled members that it does not know yet.
        if !self.peers.is_connected_both_ways(to) || !can_provide_snapshot {
            self.steps.then(Input::SnapshotSent { to, term, outcome: SnapshotOutcome::Failed });
            return;
        }

        self.snapshots.begin_sending(moment.now, request);
        if has_snapshot {
            self.read_chunk(to, actions);
        } else {
            self.advance_state_machine(actions);
        }
    }

    /// Whether this member can take a snapshot that covers `index`, without much cost for others.
    fn can_take_snapshot(&self, index: Index) -> bool {
        let has_resources = !self.storage.space.is_low() && !self.snapshots.is_paused();
        !self.is_witness()
            && (has_resources || self.snapshots.can_stream())
            && !self.has_unproven_replay()
            && self.applier.applied().index >= index
    }

    /// A snapshot was saved or has failed. Starts the transfers that wait for it, or lets them
    /// fail.
    pub(super) fn begin_waiting_transfers(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        for SnapshotRequest { to, term, least: must_cover, .. } in self.snapshots.waiting() {
            if self.snapshots.can_send(must_cover) {
                self.snapshots.end_waiting(moment.now, to);
                self.read_chunk(to, actions);
            } else {
                self.sending_failed(moment, to, term, NO_RECENT_SNAPSHOT.into(), actions);
            }
        }
    }

    /// Reads the next chunk for a follower, if its window has room.
    fn read_chunk(&mut self, to: NodeId, actions: &mut Vec<Action>) {
        let next = self.snapshots.window(to).and_then(Window::begin_read);
        let Some((snapshot, offset)) = next else { return };
        let bytes_max = self.options.snapshot_chunk_bytes;
        actions.push(Action::Snapshot(SnapshotJob::ReadChunk { to, snapshot, offset, bytes_max }));
    }

    /// A chunk was read. Sends it to the follower, if the transfer is still in progress.
    pub(super) fn chunk_read(
        &mut self,
        moment: Moment,
        to: NodeId,
        result: Result<SnapshotChunk, SnapshotFailure>,
        actions: &mut Vec<Action>,
    ) {
        let Some(request) = self.snapshots.sending_chunks_to(to) else { return };
        let SnapshotRequest { term, least: must_cover, .. } = request;

        match result {
            Ok(_) if self.has_differing_state() => {
                let why = "the state of this member differs from that of the majority".into();
                self.sending_failed(moment, to, term, why, actions);
            }
            Ok(chunk) if chunk.meta.last.index < must_cover => {
                self.sending_failed(moment, to, term, NO_RECENT_SNAPSHOT.into(), actions);
            }
            Ok(chunk) => {
                self.send_chunk(moment.now, &request, chunk, actions);
                self.read_chunk(to, actions);
            }
            Err(failure) => {
                let why = failure.to_string();
                if self.snapshots.lose_sent_file() {
                    actions.push(Action::Report(Report::SnapshotLost(why.clone())));
                }
                self.sending_failed(moment, to, term, why, actions);
                self.advance_state_machine(actions);
            }
        }
    }

    /// Sends `chunk`, unless the receiver has asked for another place in the file while it was read.
    fn send_chunk(
        &mut self,
        now: Time,
        request: &SnapshotRequest,
        chunk: SnapshotChunk,
        actions: &mut Vec<Action>,
    ) {
        let SnapshotRequest { to, term, leader, .. } = *request;
        let SnapshotChunk { meta, maker, offset, bytes, done } = chunk;
        let SnapshotMeta { last, membership } = meta;
        let length = bytes.len() as u64;

        if let Some(window) = self.snapshots.window(to)
            && window.end_read(now, (last, offset + length), length, done)
        {
            let frame = PeerFrame::SnapshotChunk {
                term,
                leader,
                last,
                membership,
                maker,
                offset,
                done,
                bytes,
            };
            if self.is_disputed_for(to) {
                self.peers.send(to, &PeerFrame::Disputed, actions);
            }
            self.peers.send(to, &frame, actions);
        }
    }

    /// The follower `from` has acknowledged a chunk.
    pub(crate) fn chunk_acknowledged(
        &mut self,
        moment: Moment,
        from: NodeId,
        ack: ChunkAck,
        actions: &mut Vec<Action>,
    ) {
        let ChunkAck { term: followers_term, last, received, done } = ack;
        // While a transfer waits for its snapshot, acknowledgements belong to an earlier one.
        let Some(request) = self.snapshots.sending_chunks_to(from) else { return };
        let SnapshotRequest { term, leader, .. } = request;
        let has_discarded_chunks = self.snapshots.record_ack(moment.now, from, received);
        let progress = Input::SnapshotProgress { to: from, term, snapshot: last, received };

        if followers_term > term {
            let why = format!("the follower is already in term {followers_term}");
            self.sending_failed(moment, from, term, why, actions);
        } else if has_discarded_chunks && leader != self.raft.id() {
            // If two members send snapshots, each makes the receiver discard the chunks of the other. Only the leader
            // continues then. A delegate may not know that the leader has replaced it.
            let why = "the receiver has begun another snapshot".into();
            self.sending_failed(moment, from, term, why, actions);
        } else if done {
            // A late answer to an earlier transfer only ends this one early. The leader counts nothing before the
            // follower has acknowledged the installation.
            self.snapshots.end_sending(from);
            let for_leader = self.delegating_leader(&request);
            actions.push(Action::Report(Report::SnapshotSent { to: from, for_leader }));
            // The leader derives the follower's lag from the progress, and a small snapshot has no earlier chunk.
            self.step(moment, progress, actions);
            let outcome = SnapshotOutcome::Delivered;
            self.step(moment, Input::SnapshotSent { to: from, term, outcome }, actions);
        } else {
            // The chunks in flight may delay other frames by this much.
            let delay_us = self.options.raft.heartbeat_interval_us / 4;
            if let Some(window) = self.snapshots.window(from) {
                window.acknowledge(moment.now, (last, received), delay_us);
            }
            self.read_chunk(from, actions);
            self.step(moment, progress, actions);
        }
    }

    /// Ends the transfer to the follower `to`, so that the leader begins another one.
    pub(crate) fn sending_failed(
        &mut self,
        moment: Moment,
        to: NodeId,
        term: Term,
        why: String,
        actions: &mut Vec<Action>,
    ) {
        let Some(request) = self.snapshots.end_sending(to) else { return };
        let for_leader = self.delegating_leader(&request);
        actions.push(Action::Report(Report::SnapshotNotSent { to, for_leader, why }));

        let outcome = SnapshotOutcome::Failed;
        self.step(moment, Input::SnapshotSent { to, term, outcome }, actions);
    }

    /// The leader on whose behalf this member sends, unless that leader is the sender or the receiver.
    fn delegating_leader(&self, request: &SnapshotRequest) -> Option<NodeId> {
        let is_third_member = request.leader != self.raft.id() && request.leader != request.to;
        is_third_member.then_some(request.leader)
    }
}
