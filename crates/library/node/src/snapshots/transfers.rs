//! The snapshots that this member sends and receives (Figure 13, chunk by chunk).

use super::Snapshots;
use super::reception::Reception;
use super::window::{WINDOW_BYTES_MAX, Window};
use crate::port::{Keeping, SnapshotChunk};
use driftless_raft::{Index, NodeId, Position, Term, Time};
use std::collections::VecDeque;

/// A request to send a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotRequest {
    pub(crate) to: NodeId,
    pub(crate) term: Term,
    /// The leader of that term: this member, or the leader that delegated the transfer. If the
    /// receiver requested the snapshot, the receiver.
    pub(crate) leader: NodeId,
    /// The lowest index that the snapshot must cover.
    pub(crate) least: Index,
    /// The snapshot and the offset at which an interrupted transfer continues.
    pub(crate) resume: Option<(Position, u64)>,
}

/// A snapshot that is being sent to a follower.
#[derive(Debug)]
pub(super) struct Sending {
    request: SnapshotRequest,
    last_ack: Time,
    /// Whether the transfer waits for a snapshot that is still being saved.
    waits: bool,
    /// The number of bytes that the receiver has acknowledged.
    received: u64,
    window: Window,
}

/// The received chunks that wait to be written.
#[derive(Debug)]
pub(super) struct Writing {
    sender: ChunkSender,
    /// Their sizes, in order.
    chunks: VecDeque<u64>,
    bytes: u64,
    has_last_chunk: bool,
}

/// The acknowledgement of a chunk: its receiver has `received` bytes of the snapshot up to `last`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkAck {
    pub(crate) term: Term,
    pub(crate) last: Position,
    pub(crate) received: u64,
    pub(crate) done: bool,
}

/// The sender of received chunks, and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChunkSender {
    pub(crate) from: NodeId,
    pub(crate) term: Term,
    /// The leader of that term: the sender, or the leader that delegated the transfer. If this
    /// member requested the snapshot, this member.
    pub(crate) leader: NodeId,
}

impl Snapshots {
    /// Transfers whose receivers have acknowledged nothing for `stall_us`.
    pub(crate) fn stalled(&self, now: Time, stall_us: u64) -> Vec<(NodeId, Term)> {
        let silent = |sending: &Sending| now.since(sending.last_ack) >= stall_us;
        let silent = self.sending.iter().filter(|(_, sending)| silent(sending));
        silent.map(|(to, sending)| (*to, sending.request.term)).collect()
    }

    /// Whether a snapshot that covers `least` can be sent now.
    pub(crate) fn can_send(&self, least: Index) -> bool {
        if self.keeping == Keeping::WholeFiles {
            self.to_send().is_some_and(|newest| newest.last.index >= least)
        } else {
            self.copy.covers(least)
        }
    }

    /// Whether a copy needs no disk, and the state is there for it.
    pub(crate) fn can_stream(&self) -> bool {
        self.keeping == Keeping::ValueFile && !self.loads.is_pending()
    }

    /// The file that was being sent is damaged or missing. Returns whether this is new.
    pub(crate) fn lose_sent_file(&mut self) -> bool {
        if self.keeping == Keeping::WholeFiles { self.lose_newest() } else { self.copy.lose() }
    }

    /// Returns whether to remove the copy now.
    pub(crate) fn take_removal(&mut self, now: Time) -> bool {
        // The copy of a value file keeps compacted data alive, so only a transfer that advances keeps that copy.
        if self.is_sending() && self.keeping == Keeping::SyncedDisk {
            self.copy.mark_used(now);
        }
        self.copy.take_removal(now)
    }

    /// Begins a transfer. If no snapshot is recent enough, it waits for the next one.
    pub(crate) fn begin_sending(&mut self, now: Time, request: SnapshotRequest) {
        let waits = !self.can_send(request.least);
        if waits {
            let saves_whole_state = self.is_saving() && self.keeping == Keeping::WholeFiles
                || self.is_opening_transfer();
            self.requests.by_follower = !saves_whole_state;
        }

        let window = Window::new(request.resume.filter(|_| !waits).unwrap_or_default());
        let sending = Sending { request, last_ack: now, waits, received: 0, window };
        self.sending.insert(request.to, sending);
    }

    pub(crate) fn is_sending(&self) -> bool {
        !self.sending.is_empty()
    }

    /// The transfer to `to`, even if it waits for a snapshot.
    pub(crate) fn sending_to(&self, to: NodeId) -> Option<SnapshotRequest> {
        self.sending.get(&to).map(|sending| sending.request)
    }

    /// The transfer to `to`, unless it waits for a snapshot.
    pub(crate) fn sending_chunks_to(&self, to: NodeId) -> Option<SnapshotRequest> {
        self.sending.get(&to).filter(|sending| !sending.waits).map(|sending| sending.request)
    }

    /// The transfers that wait for a snapshot.
    pub(crate) fn waiting(&self) -> Vec<SnapshotRequest> {
        self.sending
            .values()
            .filter(|sending| sending.waits)
            .map(|sending| sending.request)
            .collect()
    }

    pub(crate) fn end_waiting(&mut self, now: Time, to: NodeId) {
        if let Some(sending) = self.sending.get_mut(&to) {
            sending.waits = false;
            sending.last_ack = now;
        }
    }

    /// `from` has `received` bytes. Returns whether it had more before.
    pub(crate) fn record_ack(&mut self, now: Time, from: NodeId, received: u64) -> bool {
        let Some(sending) = self.sending.get_mut(&from) else { return false };
        self.copy.record_ack(now, from, received);
        let has_discarded = received < sending.received;
        sending.last_ack = now;
        sending.received = received;
        has_discarded
    }

    /// The chunks in flight to `to`.
    pub(crate) fn window(&mut self, to: NodeId) -> Option<&mut Window> {
        self.sending.get_mut(&to).map(|sending| &mut sending.window)
    }

    pub(crate) fn end_sending(&mut self, to: NodeId) -> Option<SnapshotRequest> {
        self.sending.remove(&to).map(|sending| sending.request)
    }

    /// Returns whether a received chunk can be written after those that wait for it.
    pub(crate) fn begin_writing(&mut self, sender: ChunkSender, chunk: &SnapshotChunk) -> bool {
        if self.reception.ignores_chunks() {
            return false;
        }

        let is_busy = |writing: &Writing| {
            writing.sender != sender || writing.has_last_chunk || writing.bytes > WINDOW_BYTES_MAX
        };
        if self.is_saving() || self.writing.as_ref().is_some_and(is_busy) {
            self.refuse_chunk(sender, chunk.meta.last);
            return false;
        }

        let none = Writing { sender, chunks: VecDeque::new(), bytes: 0, has_last_chunk: false };
        let writing = self.writing.get_or_insert(none);
        writing.chunks.push_back(chunk.bytes.len() as u64);
        writing.bytes += chunk.bytes.len() as u64;
        writing.has_last_chunk = chunk.done;
        true
    }

    /// A chunk was written. The transfer has stalled unless another one follows before `until`.
    pub(crate) fn chunk_written(&mut self, until: Time, is_last: bool) {
        if self.keeping == Keeping::ValueFile {
            self.reception.chunk_written(until, is_last);
        }
    }

    /// A chunk could not be written. A conversion is not tried again before `until`.
    pub(crate) fn chunk_failed(&mut self, until: Time) {
        if self.keeping == Keeping::ValueFile {
            self.reception = Reception::Failed { until };
        }
    }

    /// The first waiting chunk was written. Returns its sender.
    pub(crate) fn end_writing(&mut self) -> Option<ChunkSender> {
        let writing = self.writing.as_mut()?;
        writing.bytes -= writing.chunks.pop_front()?;
        let sender = writing.sender;
        self.writing.take_if(|writing| writing.chunks.is_empty());
        Some(sender)
    }

    /// A chunk of the snapshot up to `last` cannot be written now, and is requested again later.
    pub(crate) fn refuse_chunk(&mut self, sender: ChunkSender, last: Position) {
        self.refused_chunk = Some((sender, last));
    }

    /// The chunk that was not accepted, if it can be accepted now.
    pub(crate) fn take_refused_chunk(&mut self) -> Option<(ChunkSender, Position)> {
        self.refused_chunk.take_if(|_| self.saving.is_none() && self.writing.is_none())
    }
}
