//! Requests of other members' applications, and of this one's own, to the application on this
//! member while it leads.
//!
//! The environment passes each request to the application, and returns the reply as an event. All
//! replies of a turn to one member are sent together.

use crate::peers::Peers;
use crate::port::{Action, LeaderReply};
use crate::requests::byte_limit::{ByteLimit, memory_of};
use bytes::Bytes;
use driftless_codec::PeerFrame;
use driftless_raft::NodeId;
use std::collections::BTreeMap;

/// The approximate maximum size of the replies in one frame.
const FRAME_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct LeaderReplies {
    /// The size of the requests that the application is answering.
    in_progress: ByteLimit,
    /// The replies that are to be sent, by their receiver.
    unsent: BTreeMap<NodeId, Vec<(u64, LeaderReply)>>,
}

impl LeaderReplies {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { in_progress: ByteLimit::new(bytes_max), unsent: BTreeMap::new() }
    }

    /// Reserves `request`'s memory while the application answers it. Returns its size, if it fits.
    pub(crate) fn begin(&mut self, request: &Bytes) -> Option<usize> {
        Some(memory_of(request)).filter(|bytes| self.in_progress.reserve(*bytes))
    }

    /// The application has answered a request of this size.
    pub(crate) fn end(&mut self, bytes: usize) {
        self.in_progress.release(bytes);
    }

    pub(crate) fn queue(&mut self, member: NodeId, number: u64, reply: LeaderReply) {
        self.unsent.entry(member).or_default().push((number, reply));
    }

    /// Sends the replies of this turn.
    pub(crate) fn send(&mut self, peers: &Peers, actions: &mut Vec<Action>) {
        // To take an empty map costs more than the rest of a turn without replies.
        if self.unsent.is_empty() {
            return;
        }
        for (member, replies) in std::mem::take(&mut self.unsent) {
            // The member repeats its requests when it is connected again. But the replies may be ready before this
            // member knows that the link from here is open.
            if peers.reaches(member) {
                for frame in frames(replies) {
                    peers.send(member, &frame, actions);
                }
            } else if peers.is_called_by(member) {
                self.unsent.insert(member, replies);
            }
        }
    }
}

/// Distributes replies to frames.
fn frames(replies: Vec<(u64, LeaderReply)>) -> Vec<PeerFrame> {
    let mut frames = Vec::new();
    let (mut part, mut bytes) = (Vec::new(), 0);
    for (number, reply) in replies {
        let reply_bytes = reply.as_ref().map_or(0, Bytes::len);
        if bytes + reply_bytes > FRAME_BYTES_MAX && !part.is_empty() {
            frames.push(PeerFrame::LeaderReplies { replies: std::mem::take(&mut part) });
            bytes = 0;
        }
        bytes += reply_bytes;
        part.push((number, reply));
    }
    frames.push(PeerFrame::LeaderReplies { replies: part });
    frames
}
