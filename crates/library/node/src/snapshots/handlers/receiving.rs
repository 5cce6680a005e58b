//! Receiving a snapshot (Figure 13). The algorithm learns of it only when all of it is durable.

use crate::Node;
use crate::port::{Action, SnapshotChunk, SnapshotJob};
use crate::snapshots::ChunkSender;
use driftless_codec::PeerFrame;
use driftless_log::SnapshotMeta;
use driftless_raft::{Input, Message, Moment};

impl Node {
    /// A chunk of a snapshot arrived (Figure 13, receiver).
    pub(crate) fn chunk_arrived(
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
        } else if self.delay_disputed_copy() {
            self.snapshots.refuse_chunk(sender, meta.last);
        } else if self.snapshots.begin_writing(sender, &chunk) {
            // `SnapshotPort` follows the rules IS.2, IS.3 and IS.5, which concern the file.
            actions.push(Action::Snapshot(SnapshotJob::Receive(chunk)));
        }
    }

    /// A chunk was handled, and the file has `received` bytes. `done`: the snapshot is complete and durable.
    pub(super) fn chunk_written(
        &mut self,
        moment: Moment,
        meta: &SnapshotMeta,
        received: u64,
        done: bool,
        actions: &mut Vec<Action>,
    ) {
        let Some(sender) = self.snapshots.end_writing() else { return };
        self.snapshots.chunk_written(moment.now.after(self.options.raft.snapshot_stall_us), done);

        // Rule IS.4: reply and wait for more data chunks, unless this was the last one.
        if done {
            self.snapshot_arrived(moment, sender, meta, received, actions);
        } else {
            let ack = PeerFrame::SnapshotAck { term: sender.term, last: meta.last, received, done };
            self.peers.send(sender.from, &ack, actions);
        }
        self.request_refused_chunk(actions);
    }

    /// Requests the chunk that was not accepted, because this member was saving its state or
    /// writing another sender's chunk. Otherwise, its sender would wait until the transfer times
    /// out.
    pub(crate) fn request_refused_chunk(&mut self, actions: &mut Vec<Action>) {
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
}
