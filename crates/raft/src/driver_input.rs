//! The inputs that the released [`Input`](crate::Input) lacks, because it cannot grow. Beyond Figure 2.

use crate::raft::Raft;
use crate::roles::RoleState;
use crate::types::{NodeId, Promotion};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// A fact or a wish of our own drivers. It has no effects of its own, and changes only what later steps decide.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum DriverInput {
    /// The peers that the driver can send to. A leader quiesces without the others, so the driver must end the
    /// quiescence when it reaches one of them.
    Connected(BTreeSet<NodeId>),
    /// The peers whose programs are too old to apply the log. They are about to stop, so only a forced change
    /// promotes them.
    TooOld(BTreeSet<NodeId>),
    /// The learners that a leader promotes by itself.
    Promotion(Promotion),
    /// The order in which this leader prefers its successors, if it steps down without a named target.
    Successors(Vec<NodeId>),
    /// This leader steps down with the next [`Input::Wake`](crate::Input::Wake). It may be elected again.
    Resign,
    /// The driver uses TCP, which doubles its pause after each lost packet. A connection can therefore be silent for
    /// twice as long as packets were lost, and a leader waits for a second election timeout unless it has ended.
    AllowForRetransmissions,
    /// The next step writes a record, which contains the commit index.
    WriteHardState,
}

/// Passes `input` to the member, between two steps.
pub fn inform(raft: &mut Raft, input: DriverInput) {
    let server = &mut raft.server;
    match (&mut raft.role, input) {
        (_, DriverInput::Connected(peers)) => server.connected = Some(peers),
        (_, DriverInput::TooOld(peers)) => server.too_old = peers,
        (_, DriverInput::Promotion(promotion)) => server.config.promotion = promotion,
        (_, DriverInput::AllowForRetransmissions) => {
            server.retransmission_us = server.config.election_timeout_us;
        }
        (_, DriverInput::WriteHardState) => server.outbox.write_hard_state(),

        // Only a leader uses these inputs, and they end with its leadership.
        (RoleState::Leader(leader), DriverInput::Successors(order)) => leader.successors = order,
        (RoleState::Leader(leader), DriverInput::Resign) => leader.resigns = true,
        (_, DriverInput::Successors(_) | DriverInput::Resign) => {}
    }
}
