//! The items for the other packages of Driftless. They may change in any version.

pub use crate::driver_input::{DriverInput, inform};
pub use crate::learner_rounds::LearnerRounds;

use crate::message::Message;
use crate::raft::Raft;
use crate::roles::RoleState;
use crate::rpc::is_well_formed;
use crate::types::{NodeId, Round, Time};

/// Whether this member follows a leader that has quiesced, and so expects no heartbeats.
pub fn is_quiesced_follower(raft: &Raft) -> bool {
    matches!(&raft.role, RoleState::Follower(follower) if follower.is_quiesced)
}

/// Whether the member may vote. After the loss of its disk, it may not until it is re-admitted.
pub fn may_vote(raft: &Raft) -> bool {
    raft.server.may_vote()
}

/// When the last quiescence of this leader has ended.
pub fn woke_at(raft: &Raft) -> Option<Time> {
    raft.role.as_leader()?.woke_at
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
