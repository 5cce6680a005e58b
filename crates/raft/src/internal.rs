//! The items for the other packages of Driftless. They may change in any version.

use crate::raft::Raft;
use crate::types::{NodeId, Round, Time};

/// Sets the peers that the driver can send to. A leader then quiesces without the others, so the driver
/// must end the quiescence when it reaches one of them.
pub fn set_connected(raft: &mut Raft, peers: impl Iterator<Item = NodeId>) {
    raft.server.connected = Some(peers.collect());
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
