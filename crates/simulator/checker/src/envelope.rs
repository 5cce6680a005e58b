//! Messages in flight, and the names of the members that they travel between.

use driftless_raft::{Input, Message, NodeId, SnapshotOutcome};

/// A message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The message.
    pub message: Message,
}

impl Envelope {
    /// The report of the sender's driver after the message has arrived, if it is a snapshot.
    pub(crate) fn report(&self) -> Option<Input> {
        match self.message {
            Message::InstallSnapshot { term, .. } => {
                let outcome = SnapshotOutcome::Delivered;
                Some(Input::SnapshotSent { to: self.to, term, outcome })
            }
            _ => None,
        }
    }
}

/// The name of the member with this index: members are counted from 0, and named S1, S2, ….
pub(crate) fn node_id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

pub(crate) fn member_index(id: NodeId) -> usize {
    id.0 as usize - 1
}
