//! Requests of applications to the application on the leader: their sender and their receiver.

use crate::Node;
use crate::port::{Action, LeaderReply, LeaderRequestRefusal, ReplyTo, RequestError, RequestToken};
use bytes::Bytes;
use driftless_codec::PeerFrame;
use driftless_raft::{Moment, NodeId, Role, Time};

impl Node {
    pub(crate) fn request_from_application(
        &mut self,
        token: RequestToken,
        request: Bytes,
        deadline: Time,
    ) -> Result<(), RequestError> {
        let (bytes, bytes_max) = (request.len(), self.options.command_bytes_max);
        if bytes > bytes_max {
            return Err(RequestError::TooLarge { bytes, bytes_max });
        }
        self.requests.leader_requests.submit(token, request, deadline)
    }

    /// Sends the waiting requests to the leader, if it is known and connected.
    pub(crate) fn send_leader_requests(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if !self.requests.leader_requests.is_waiting() {
            return;
        }
        let Some(leader) = self.raft.leader() else { return };
        let leads = leader == self.raft.id();
        if !leads && !self.peers.reaches(leader) {
            return;
        }
        let requests = self.requests.leader_requests.take(moment.now);
        if requests.is_empty() {
            return;
        }
        if leads {
            self.on_leader_requests(moment, leader, requests, actions);
        } else {
            let frame = PeerFrame::LeaderRequests { requests };
            self.send_to_leader(moment, leader, &frame, actions);
        }
    }

    /// Handles replies of the leader.
    pub(crate) fn on_leader_replies(
        &mut self,
        now: Time,
        leader: NodeId,
        replies: impl IntoIterator<Item = (u64, LeaderReply)>,
        actions: &mut Vec<Action>,
    ) {
        for (number, reply) in replies {
            let answer = self.requests.leader_requests.replied(now, leader, number, reply);
            actions.extend(answer.map(|(token, answer)| Action::Answer { token, answer }));
        }
    }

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
            let refusal = if self.raft.role() != Role::Leader {
                LeaderRequestRefusal::NotLeader
            } else if let Some(bytes) = self.requests.leader_replies.begin(&request) {
                let reply_to = ReplyTo { member, number, term: self.raft.term(), bytes };
                actions.push(Action::PassRequest { request, reply_to });
                continue;
            } else {
                LeaderRequestRefusal::Busy
            };
            self.reply_to_application(moment, member, number, Err(refusal), actions);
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
        self.requests.leader_replies.end(bytes);
        let still_leads = self.raft.role() == Role::Leader && self.raft.term() == term;
        let reply = match reply {
            // The next leader does not know what this application has done.
            _ if !still_leads => Err(LeaderRequestRefusal::NotLeader),
            Ok(reply) if reply.len() > self.options.command_bytes_max => {
                Err(LeaderRequestRefusal::HandlerFailed)
            }
            reply => reply,
        };
        self.reply_to_application(moment, member, number, reply, actions);
    }

    fn reply_to_application(
        &mut self,
        moment: Moment,
        member: NodeId,
        number: u64,
        reply: LeaderReply,
        actions: &mut Vec<Action>,
    ) {
        if member == self.raft.id() {
            self.on_leader_replies(moment.now, member, [(number, reply)], actions);
        } else {
            self.requests.leader_replies.queue(member, number, reply);
        }
    }
}
