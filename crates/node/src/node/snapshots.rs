//! Taking, sending and receiving snapshots: the node's part of Figure 13.
//!
//! The leader or its delegate sends a window of chunks. The receiver acknowledges how much it
//! has, so an interrupted transfer continues where it stopped. The algorithm learns of a received
//! snapshot only when all of it is durable.

use crate::apply::sidecar;
use crate::node::Node;
use crate::port::{Action, LogJob, Report, SnapshotChunk, SnapshotDone, SnapshotJob, StopReason};
use crate::snapshots::{ChunkAck, ChunkSender, SnapshotRequest, Window};
use bytes::Bytes;
use driftless_codec::{PeerFrame, Version, Versions};
use driftless_log::SnapshotMeta;
use driftless_raft::{Index, Input, Message, Moment, NodeId, Position, SnapshotOutcome, Term};

impl Node {
    /// Takes a snapshot as soon as possible, unless the newest one covers all applied entries.
    /// Returns the last of them. [`Status::snapshot`](crate::Status) shows when it is covered.
    pub fn demand_snapshot(&mut self, actions: &mut Vec<Action>) -> Index {
        let least = self.applier.applied().index;
        if !self.lifecycle.has_stopped() {
            self.snapshots.demand(least);
            self.advance_state_machine(actions);
        }
        least
    }

    /// Starts to send a snapshot, as the leader or as its delegate.
    pub(super) fn begin_sending_snapshot(
        &mut self,
        moment: Moment,
        request: SnapshotRequest,
        actions: &mut Vec<Action>,
    ) {
        let SnapshotRequest { to, term, least, .. } = request;
        let has = self.snapshots.can_send(least);
        // The receiver must be able to acknowledge the chunks. It has a link to its leader, but
        // may not have dialled members that it does not know yet.
        if !self.peers.is_connected_both_ways(to) || !has && !self.can_take_snapshot(least) {
            let outcome = SnapshotOutcome::Failed;
            self.steps.then(Input::SnapshotSent { to, term, outcome });
            return;
        }
        self.snapshots.begin_sending(moment.now, request);
        if has {
            self.read_chunk(to, actions);
        } else {
            self.advance_state_machine(actions);
        }
    }

    /// Whether this member can take a snapshot that covers `least`, without much cost for others.
    fn can_take_snapshot(&self, least: Index) -> bool {
        !self.is_witness()
            && !self.storage.space.is_low()
            && !self.snapshots.is_paused()
            && self.applier.applied().index >= least
    }

    /// A snapshot was saved or has failed. Starts the transfers that wait for it, or lets them
    /// fail.
    fn begin_waiting_transfers(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        for SnapshotRequest { to, term, least, .. } in self.snapshots.waiting() {
            if self.snapshots.can_send(least) {
                self.snapshots.end_waiting(moment.now, to);
                self.read_chunk(to, actions);
            } else {
                let why = "there is no snapshot that is recent enough".into();
                self.sending_failed(moment, to, term, why, actions);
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

    pub(super) fn sending_failed(
        &mut self,
        moment: Moment,
        to: NodeId,
        term: Term,
        why: String,
        actions: &mut Vec<Action>,
    ) {
        let Some(sending) = self.snapshots.end_sending(to) else { return };
        let for_leader = self.other_than_me(sending.leader).filter(|leader| *leader != to);
        actions.push(Action::Report(Report::SnapshotNotSent { to, for_leader, why }));
        let outcome = SnapshotOutcome::Failed;
        self.step(moment, Input::SnapshotSent { to, term, outcome }, actions);
    }

    fn other_than_me(&self, leader: NodeId) -> Option<NodeId> {
        Some(leader).filter(|&leader| leader != self.raft.id())
    }

    /// The follower `from` has acknowledged a chunk.
    pub(super) fn chunk_acknowledged(
        &mut self,
        moment: Moment,
        from: NodeId,
        ack: ChunkAck,
        actions: &mut Vec<Action>,
    ) {
        let ChunkAck { term, last, received, done } = ack;
        // While a transfer waits for its snapshot, acknowledgements belong to an earlier one.
        let Some(sending) = self.snapshots.sending_chunks_to(from) else { return };
        let (ours, leader) = (sending.term, sending.leader);
        // If two members send snapshots, each makes the receiver discard the chunks of the other. Only the leader
        // continues then. A delegate may not know that the leader has replaced it.
        let is_crossed =
            self.snapshots.acknowledged(moment.now, from, received) && leader != self.raft.id();
        let progress = Input::SnapshotProgress { to: from, term: ours, snapshot: last, received };
        if term > ours {
            let why = format!("the follower is already in term {term}");
            self.sending_failed(moment, from, ours, why, actions);
        } else if is_crossed {
            let why = "the receiver has begun another snapshot".into();
            self.sending_failed(moment, from, ours, why, actions);
        } else if done {
            self.snapshots.end_sending(from);
            let for_leader = self.other_than_me(leader).filter(|leader| *leader != from);
            actions.push(Action::Report(Report::SnapshotSent { to: from, for_leader }));
            // The leader derives the follower's lag from the progress, and a small snapshot has no earlier chunk.
            self.step(moment, progress, actions);
            let outcome = SnapshotOutcome::Delivered;
            self.step(moment, Input::SnapshotSent { to: from, term: ours, outcome }, actions);
        } else {
            let has_window = |it: Versions| it.protocol >= Version::SNAPSHOT_WINDOW;
            let has_window = self.peers.versions_of(from).is_some_and(has_window);
            let delay_us = has_window.then_some(self.options.raft.heartbeat_interval_us / 4);
            if let Some(window) = self.snapshots.window(from) {
                window.acknowledge(moment.now, (last, received), delay_us);
            }
            self.read_chunk(from, actions);
            self.step(moment, progress, actions);
        }
    }

    /// A chunk of a snapshot arrived (Figure 13, receiver).
    pub(super) fn chunk_arrived(
        &mut self,
        moment: Moment,
        sender: ChunkSender,
        chunk: SnapshotChunk,
        actions: &mut Vec<Action>,
    ) {
        let (meta, offset) = (&chunk.meta, chunk.offset);
        let current_term = self.raft.term();
        self.storage.repair.defer_request(moment.now, self.options.raft.snapshot_stall_us);
        if sender.term < current_term {
            // Reply immediately, as the algorithm does for the whole snapshot (IS.1).
            let (last, received) = (meta.last, 0);
            let ack = PeerFrame::SnapshotAck { term: current_term, last, received, done: false };
            self.peers.send(sender.from, &ack, actions);
        } else if self.raft.commit_index() >= meta.last.index
            && !self.storage.repair.needs(meta.last.index)
        {
            // This member already has all entries that the snapshot covers. The algorithm reports
            // this to the leader.
            self.snapshot_arrived(moment, sender, meta, offset, actions);
        } else if self.snapshots.begin_writing(sender, &chunk) {
            let SnapshotChunk { meta, maker, offset, bytes, done } = chunk;
            // `SnapshotPort` follows the rules IS.2, IS.3 and IS.5, which concern the file.
            let job = SnapshotJob::WriteChunk { meta, maker, offset, bytes, done };
            actions.push(Action::Snapshot(job));
        }
    }

    /// Requests the chunk that was not accepted, because this member was saving a snapshot or
    /// writing another sender's chunk. Otherwise, its sender would wait until the transfer times
    /// out.
    fn request_refused_chunk(&mut self, actions: &mut Vec<Action>) {
        if let Some((ChunkSender { from, term, .. }, last)) = self.snapshots.take_refused_chunk() {
            // From the beginning: the next acknowledgement says how much this member really has.
            let ack = PeerFrame::SnapshotAck { term, last, received: 0, done: false };
            self.peers.send(from, &ack, actions);
        }
    }

    /// The whole snapshot is durable. The algorithm decides what it replaces.
    fn snapshot_arrived(
        &mut self,
        moment: Moment,
        sender: ChunkSender,
        meta: &SnapshotMeta,
        received: u64,
        actions: &mut Vec<Action>,
    ) {
        let ChunkSender { from, term, leader } = sender;
        let SnapshotMeta { last, membership } = meta.clone();
        let ack = PeerFrame::SnapshotAck { term, last, received, done: true };
        self.peers.send(from, &ack, actions);
        if self.adopt_snapshot(moment, meta, actions) {
            return;
        }
        let membership = Box::new(membership);
        let message = Message::InstallSnapshot { term, leader, last, membership };
        self.step(moment, Input::Receive { from, message }, actions);
        self.forget_covered_damage(moment, actions);
    }

    pub(super) fn snapshot_done(
        &mut self,
        moment: Moment,
        done: SnapshotDone,
        actions: &mut Vec<Action>,
    ) {
        match done {
            SnapshotDone::Saved { result } => {
                self.saved(moment, result, actions);
                self.begin_waiting_transfers(moment, actions);
                self.request_refused_chunk(actions);
                if self.snapshots.is_demanded() {
                    self.advance_state_machine(actions);
                }
            }
            SnapshotDone::Loaded { result } => self.loaded(moment, result, actions),
            SnapshotDone::Chunk { to, result } => self.chunk_read(moment, to, result, actions),
            SnapshotDone::Written { meta, received, done } => {
                let Some(sender) = self.snapshots.end_writing() else { return };
                // Rule IS.4: reply and wait for more data chunks, unless this was the last one.
                if done {
                    self.snapshot_arrived(moment, sender, &meta, received, actions);
                } else {
                    let (last, ChunkSender { from, term, .. }) = (meta.last, sender);
                    let ack = PeerFrame::SnapshotAck { term, last, received, done: false };
                    self.peers.send(from, &ack, actions);
                }
                self.request_refused_chunk(actions);
            }
            SnapshotDone::WriteFailed { error, .. } => {
                // The sender gets no answer, and the leader tries again.
                self.snapshots.end_writing();
                actions.push(Action::Report(Report::SnapshotFailed(error)));
                self.request_refused_chunk(actions);
            }
        }
    }

    /// A chunk was read. Sends it to the follower, if the transfer is still in progress.
    fn chunk_read(
        &mut self,
        moment: Moment,
        to: NodeId,
        result: Result<SnapshotChunk, String>,
        actions: &mut Vec<Action>,
    ) {
        let Some(sending) = self.snapshots.sending_chunks_to(to) else {
            return;
        };
        let SnapshotRequest { term, leader, least, .. } = sending;
        match result {
            Ok(_) if self.has_differing_state() => {
                let why = "the state of this member differs from that of the majority".into();
                self.sending_failed(moment, to, term, why, actions);
            }
            Ok(chunk) if chunk.meta.last.index < least => {
                let why = "there is no snapshot that is recent enough".into();
                self.sending_failed(moment, to, term, why, actions);
            }
            Ok(chunk) => {
                let SnapshotMeta { last, membership } = chunk.meta;
                let bytes = chunk.bytes.len() as u64;
                let end = (last, chunk.offset + bytes);
                let window = self.snapshots.window(to);
                let is_next =
                    window.is_some_and(|it| it.end_read(moment.now, end, bytes, chunk.done));
                let frame = PeerFrame::SnapshotChunk {
                    term,
                    leader,
                    last,
                    membership,
                    maker: chunk.maker,
                    offset: chunk.offset,
                    done: chunk.done,
                    bytes: chunk.bytes,
                };
                if is_next {
                    self.peers.send(to, &frame, actions);
                }
                self.read_chunk(to, actions);
            }
            Err(why) => {
                if self.snapshots.lose_newest() {
                    actions.push(Action::Report(Report::SnapshotLost(why.clone())));
                }
                self.sending_failed(moment, to, term, why, actions);
                self.advance_state_machine(actions);
            }
        }
    }

    /// Saving a snapshot is done. If it is durable, the log can be compacted.
    fn saved(
        &mut self,
        moment: Moment,
        result: Result<SnapshotMeta, String>,
        actions: &mut Vec<Action>,
    ) {
        let meta = match result {
            Ok(meta) => meta,
            Err(why) => {
                self.snapshots.failed(moment.now, &self.options, self.storage.space.is_low());
                actions.push(Action::Report(Report::SnapshotFailed(why)));
                return;
            }
        };
        let frees_space = self.snapshots.saved_for_space(moment.now, self.storage.space.is_low());
        let before = self.snapshots.newest().map_or(Index(0), |newest| newest.last.index);
        if before > meta.last.index {
            return; // A newer snapshot from a leader was installed meanwhile.
        }
        actions.push(Action::Report(Report::SnapshotSaved { last: meta.last }));
        let retained = if frees_space { 0 } else { self.options.retained_entries };
        let keep_from = Index(meta.last.index.0.saturating_sub(retained));
        self.snapshots.set_newest(meta);
        // Entries from before the previous snapshot are not kept: they may be large, and only the
        // entries between two snapshots are limited in size. The exception is for followers that
        // answer and are not far behind. Without these entries, they would need a snapshot.
        let needed = self.raft.log_needed_from(moment.now).previous();
        let needed = if self.storage.space.is_low() {
            Index(u64::MAX)
        } else if frees_space {
            // A transfer of a snapshot can need any number of entries.
            let last = self.raft.log_terms().last().index;
            needed.max(Index(last.0.saturating_sub(self.raft.config().catch_up_entries_max)))
        } else {
            needed
        };
        self.compact(moment, keep_from.max(before).min(needed), actions);
    }

    /// Removes the log up to `through`, which the newest snapshot covers.
    pub(super) fn compact(&mut self, moment: Moment, through: Index, actions: &mut Vec<Action>) {
        let Some(snapshot) = self.snapshots.newest().cloned() else { return };
        let log_terms = self.raft.log_terms();
        let through = log_terms.position_at(through).unwrap_or(log_terms.base());
        // Also if no entry is removed, because a restart begins at the snapshot that the log names.
        actions.push(Action::Log(LogJob::Compact { snapshot, through }));
        self.step(moment, Input::Compacted { through }, actions);
    }

    /// A witness does not need the entries that it has applied.
    pub(super) fn compact_as_witness(&mut self, actions: &mut Vec<Action>) {
        if !self.snapshots.due_as_witness(&self.options, self.storage.space.is_low()) {
            return;
        }
        self.snapshots.begin_saving();
        self.snapshots.saved();
        let last = self.applier.applied();
        let membership = self.raft.log_terms().membership_at(last.index).clone();
        let snapshot = SnapshotMeta { last, membership };
        self.snapshots.set_newest(snapshot.clone());
        actions.push(Action::Log(LogJob::Compact { snapshot, through: last }));
        self.steps.then(Input::Compacted { through: last });
    }

    /// A snapshot has replaced the log of a witness, which has nothing to load.
    pub(super) fn witness_restored(&mut self, meta: SnapshotMeta, actions: &mut Vec<Action>) {
        self.applier.restored_as_witness(&meta);
        self.storage.payloads.mark_applied(meta.last.index);
        self.snapshots.set_newest(meta);
        self.members_changed(actions);
    }

    /// The disk has become nearly full. Removes the entries that were kept for followers that
    /// lag. The next snapshot, which is due sooner now, removes others.
    pub(super) fn save_space(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        self.compact_covered(moment, actions);
        self.advance_state_machine(actions);
    }

    /// Removes all entries that the newest snapshot covers.
    pub(super) fn compact_covered(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        let covered = self.snapshots.to_send().map(|newest| newest.last.index);
        if let Some(covered) = covered
            && covered > self.raft.log_terms().base().index
            && !self.snapshots.must_load()
        {
            self.compact(moment, covered, actions);
        }
    }

    /// Loading a snapshot into the state machine is done.
    fn loaded(
        &mut self,
        moment: Moment,
        result: Result<Option<Bytes>, String>,
        actions: &mut Vec<Action>,
    ) {
        let Some(meta) = self.snapshots.end_loading() else { return };
        if result == Ok(None) && self.may_be_witness() {
            // A data member has the snapshot on disk before its log refers to it. So this member
            // received the snapshot as a witness, and the process stopped before the log said
            // that it is one.
            self.lifecycle.joins_as_witness = true;
            self.witness_restored(meta, actions);
            self.advance_state_machine(actions);
            return;
        }
        let own = result.and_then(|sidecar| {
            let sidecar = sidecar.ok_or("there is no such snapshot")?;
            let own = sidecar::decode(&sidecar).map_err(|error| format!("bad sidecar: {error}"))?;
            own.ok_or_else(|| "its sidecar is empty".to_owned())
        });
        let (sessions, members) = match own {
            Ok(own) => own,
            Err(why) => {
                let is_replaceable = self.begin_snapshot_repair(moment, meta.last.index);
                actions.push(if is_replaceable {
                    Action::Report(Report::SnapshotLost(why))
                } else {
                    Action::Stop(StopReason::SnapshotUnusable(why))
                });
                return;
            }
        };
        let last = meta.last;
        self.applier.restored(last, sessions, members);
        self.storage.payloads.mark_applied(last.index);
        if !self.snapshots.covers(last.index) {
            self.snapshots.set_newest(meta);
        }
        actions.push(Action::Report(Report::SnapshotInstalled { last }));
        // The log may not refer to an adopted snapshot yet. Its compaction removes the older ones.
        if self.snapshots.is_restored(last) {
            remove_older_snapshots(last, actions);
        }
        self.on_snapshot_replaced(actions);
        self.members_changed(actions);
        self.answer_from_sessions(actions);
        self.serve_reads(actions);
        self.advance_state_machine(actions);
    }
}

/// The log durably refers to the snapshot at `keep`, so older ones can be removed. (There may
/// already be a newer one that the log does not refer to yet.)
pub(super) fn remove_older_snapshots(keep: Position, actions: &mut Vec<Action>) {
    actions.push(Action::Snapshot(SnapshotJob::RemoveOlder { keep }));
}
