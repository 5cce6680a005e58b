//! Requests of other members' applications, and of this one's own, to the application on this
//! member while it leads.
//!
//! The environment passes each request to the application, and returns the reply as an event. All
//! replies of a turn to one member are sent together.

use crate::node::Node;
use crate::port::{Action, LeaderReply, LeaderRequestRefusal, ReplyTo};
use crate::requests::byte_limit::{ByteLimit, memory_of};
use bytes::Bytes;
use driftless_codec::{PeerFrame, Version};
use driftless_raft::{Moment, NodeId, Role};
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
}

impl Node {
    /// Passes requests of the application on `member` to this member's application, or refuses
    /// them.
    pub(crate) fn on_leader_requests(
        &mut self,
        moment: Moment,
        member: NodeId,
        requests: Vec<(u64, Bytes)>,
        actions: &mut Vec<Action>,
    ) {
        self.end_quiescence(moment, actions);
        for (number, request) in requests {
            let bytes = memory_of(&request);
            let refusal = if self.raft.role() != Role::Leader {
                LeaderRequestRefusal::NotLeader
            } else if !self.leader_replies.in_progress.reserve(bytes) {
                LeaderRequestRefusal::Busy
            } else {
                let reply_to = ReplyTo { member, number, term: self.raft.term(), bytes };
                actions.push(Action::PassRequest { request, reply_to });
                continue;
            };
            self.reply_to_application(moment, (member, number), Err(refusal), actions);
        }
    }

    /// Handles the reply of this member's application, or its failure to reply.
    pub(crate) fn on_application_reply(
        &mut self,
        moment: Moment,
        ReplyTo { member, number, term, bytes }: ReplyTo,
        reply: LeaderReply,
        actions: &mut Vec<Action>,
    ) {
        self.leader_replies.in_progress.release(bytes);
        let still_leads = self.raft.role() == Role::Leader && self.raft.term() == term;
        let reply = match reply {
            // The next leader does not know what this application has done.
            _ if !still_leads => Err(LeaderRequestRefusal::NotLeader),
            Ok(reply) if reply.len() > self.options.command_bytes_max => {
                Err(LeaderRequestRefusal::HandlerFailed)
            }
            reply => reply,
        };
        self.reply_to_application(moment, (member, number), reply, actions);
    }

    fn reply_to_application(
        &mut self,
        moment: Moment,
        (member, number): (NodeId, u64),
        reply: LeaderReply,
        actions: &mut Vec<Action>,
    ) {
        if member == self.raft.id() {
            self.on_leader_replies(moment.now, member, [(number, reply)], actions);
        } else {
            self.leader_replies.unsent.entry(member).or_default().push((number, reply));
        }
    }

    /// Sends the replies of this turn.
    pub(crate) fn send_leader_replies(&mut self, actions: &mut Vec<Action>) {
        // To take an empty map costs more than the rest of a turn without replies.
        if self.leader_replies.unsent.is_empty() {
            return;
        }
        for (member, replies) in std::mem::take(&mut self.leader_replies.unsent) {
            match self.links.versions_of(member) {
                Some(versions) if versions.protocol >= Version::LEADER_REQUESTS => {
                    for frame in frames(replies) {
                        self.links.send(member, &frame, actions);
                    }
                }
                // The member repeats its requests when it accepts the link from here. The replies may
                // be ready before this member knows that the link is open.
                None if self.links.is_called_by(member) => {
                    self.leader_replies.unsent.insert(member, replies);
                }
                // The member repeats its requests when it is connected again, or runs an older
                // program now.
                _ => {}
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
