//! Changes of a running member's log that an operator orders, and that no quorum has agreed on.
//!
//! They reach the algorithm as messages of a leader. So they become durable and take effect by the usual rules.

use crate::Node;
use crate::port::Action;
use crate::storage::recovery::entries_to_continue_alone;
use driftless_codec::PeerFrame;
use driftless_log::SnapshotMeta;
use driftless_raft::{Input, Message, Moment, NodeId, Position, Round};

/// The leader that these messages name. The node has no link to it, so the responses are dropped.
const OPERATOR: NodeId = NodeId(u64::MAX);

impl Node {
    /// Lets an empty log begin with a snapshot whose file is durable. All members of the group must begin with
    /// the same snapshot, or with an empty log that names no members.
    pub fn begin_with_snapshot(
        &mut self,
        moment: Moment,
        meta: SnapshotMeta,
        actions: &mut Vec<Action>,
    ) {
        if self.lifecycle.has_stopped() || self.raft.last() != Position::ZERO {
            return;
        }
        let message = Message::InstallSnapshot {
            term: self.raft.term().max(meta.last.term),
            leader: OPERATOR,
            last: meta.last,
            membership: Box::new(meta.membership),
        };
        self.receive_from_operator(moment, PeerFrame::Raft(message), actions);
    }

    /// Makes this member the only one of its group, as [`recovery`](crate::recovery) does for a stopped member. The caller
    /// must keep the other members away for good. The call has no effect on a damaged log, and only claims space if its
    /// entries do not fit. The caller must repeat it until the member is alone.
    pub fn continue_alone(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.lifecycle.has_stopped() || self.storage.repair.is_repairing() {
            return;
        }
        let term = self.raft.term().next();
        let prev_log = self.raft.last();
        let entries: Vec<_> = entries_to_continue_alone(
            self.peers.identity(),
            self.raft.membership(),
            prev_log.index,
            term,
        )
        .into();
        // A new term without its entries would use up the space that the next attempt needs.
        if self.storage.space.fitting(&entries) < entries.len() {
            self.claim_space_for(&entries, actions);
            return;
        }
        let leader_commit = self.raft.commit_index();
        let append = PeerFrame::Append { term, prev_log, leader_commit, round: Round(0), entries };
        self.receive_from_operator(moment, append, actions);
    }

    fn receive_from_operator(
        &mut self,
        moment: Moment,
        frame: PeerFrame,
        actions: &mut Vec<Action>,
    ) {
        let (message, entries) = frame.into_message().expect("the frame is for the algorithm");
        self.receive(moment, OPERATOR, message, entries, actions);
        // The member then starts an election.
        self.step(moment, Input::Disconnected { peer: OPERATOR }, actions);
    }
}
