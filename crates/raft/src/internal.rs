//! The items for the other packages of Driftless. They may change in any version.

pub use crate::learner_rounds::LearnerRounds;

use crate::message::Message;
use crate::raft::Raft;
use crate::roles::RoleState;
use crate::rpc::is_well_formed;
use crate::types::{NodeId, Promotion, Round, Time};
use alloc::vec::Vec;

/// Sets the peers that the driver can send to. A leader then quiesces without the others, so the driver
/// must end the quiescence when it reaches one of them.
pub fn set_connected(raft: &mut Raft, peers: impl Iterator<Item = NodeId>) {
    raft.server.connected = Some(peers.collect());
}

/// Sets the peers whose programs are too old to apply the log. They are about to stop, so only a forced change promotes them.
pub fn set_too_old(raft: &mut Raft, peers: impl Iterator<Item = NodeId>) {
    raft.server.too_old = peers.collect();
}

/// Sets the order in which this leader prefers its successors, if it steps down without a named target.
pub fn set_successors(raft: &mut Raft, successors: Vec<NodeId>) {
    if let RoleState::Leader(leader) = &mut raft.role {
        leader.successors = successors;
    }
}

/// Makes this leader step down with the next [`Input::Wake`](crate::Input::Wake). It may be elected again.
pub fn resign(raft: &mut Raft) {
    if let RoleState::Leader(leader) = &mut raft.role {
        leader.resigns = true;
    }
}

/// Whether this member follows a leader that has quiesced, and so expects no heartbeats.
pub fn is_quiesced_follower(raft: &Raft) -> bool {
    matches!(&raft.role, RoleState::Follower(follower) if follower.is_quiesced)
}

/// Sets which learners a leader promotes by itself.
pub fn set_promotion(raft: &mut Raft, promotion: Promotion) {
    raft.server.config.promotion = promotion;
}

/// The driver uses TCP, which doubles its pause after each lost packet. So a connection can be silent for twice as long
/// as packets were lost, and a leader waits for a second election timeout unless the connection has ended.
pub fn allow_for_retransmissions(raft: &mut Raft) {
    raft.server.retransmission_us = raft.server.config.election_timeout_us;
}

/// Whether the member may vote. After the loss of its disk, it may not until it is re-admitted.
pub fn may_vote(raft: &Raft) -> bool {
    raft.server.may_vote()
}

/// When the last quiescence of this leader has ended.
pub fn woke_at(raft: &Raft) -> Option<Time> {
    raft.role.as_leader()?.woke_at
}

/// Makes the next step write a record, which contains the commit index.
pub fn write_hard_state(raft: &mut Raft) {
    raft.server.outbox.write_hard_state();
}

/// The newest round that this member has opened as leader.
pub fn round(raft: &Raft) -> Round {
    raft.role.as_leader().map_or(Round(0), |leader| leader.round)
}

/// The newest round that `id` has answered, if a transfer or a change may rely on that follower now.
pub fn answered_round(raft: &Raft, id: NodeId, now: Time) -> Option<Round> {
    let leader =
        raft.role.as_leader().filter(|leader| leader.has_answered(id, &raft.server, now))?;
    leader.followers.get(id).map(|progress| progress.round_heard)
}

/// Whether `message` shows that a current leader lacks an entry that this member has committed. Raft rules that out (§5.4),
/// unless a majority has returned to older copies of its disks. The driver must then stop without a step, which could panic.
pub fn contradicts_committed(raft: &Raft, message: &Message) -> bool {
    let Message::Append { term, prev_log, runs, .. } = message else { return false };
    let log = raft.log_terms();
    let Some(committed) = log.position_at(raft.commit_index()) else { return false };
    if *term < raft.term() || prev_log.index > committed.index || !is_well_formed(message) {
        return false;
    }
    // The terms of compacted entries are unknown, but none is later than that of the last committed entry.
    prev_log.term > committed.term
        || runs.iter().any(|run| run.first <= committed.index && run.term > committed.term)
        || log.first_missing(runs).is_some_and(|index| index <= committed.index)
}
