//! Requests of the members' applications to the application on the leader, in plans with
//! [`Plan::asks_leader`](crate::Plan::asks_leader). The application on the leader returns each
//! request as its reply.

use crate::cluster::member::SimMember;
use crate::engine::clock::WorldTime;
use crate::engine::network::Process;
use crate::property::{Breach, ensure};
use crate::random::Random;
use crate::report::Situation;
use crate::workload::Workload;
use crate::world::{Phase, SimEvent, ToNode, World};
use bytes::Bytes;
use driftless_node::machine::StateMachine;
use driftless_node::{Answer, ClientRequest, Event, ReplyTo, RequestToken};
use std::collections::BTreeMap;

/// The longest time that the application takes for a reply.
const REPLY_US_MAX: u64 = 20_000;

/// The requests, until their clients would give up.
pub(crate) struct LeaderRequests {
    /// A separate sequence, so that it does not change the random numbers of clients and faults.
    random: Random,
    sent: BTreeMap<RequestToken, SentRequest>,
}

struct SentRequest {
    receiver: Process,
    sent_at: WorldTime,
    is_answered: bool,
}

impl LeaderRequests {
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: Random::new(seed ^ 0x006c_6561_6465_7200), sent: BTreeMap::new() }
    }

    pub(crate) fn contains(&self, token: RequestToken) -> bool {
        self.sent.contains_key(&token)
    }
}

/// The content of a request.
fn payload(token: RequestToken) -> Bytes {
    Bytes::copy_from_slice(&token.0.to_le_bytes())
}

impl<M: StateMachine, W: Workload<M>> World<'_, M, W> {
    /// The application on a random member sends a request to the leader.
    pub(crate) fn ask_leader(&mut self) {
        if self.phase >= Phase::Converging {
            return;
        }
        let random = &mut self.leader_requests.random;
        let pause_us = random.between(1, 2 * self.plan.think_us_max);
        let running: Vec<Process> = self.members.values().filter_map(SimMember::process).collect();
        let receiver = random.pick(&running).copied();
        self.after(pause_us, SimEvent::AskLeader);
        let Some(receiver) = receiver else { return };
        let token = self.clients.new_token();
        let sent = SentRequest { receiver, sent_at: self.now, is_answered: false };
        self.leader_requests.sent.insert(token, sent);
        let clock = self.members[&receiver.member].clock;
        let deadline = clock.at(self.now).after(self.plan.patience_us);
        let request = ClientRequest::AskLeader { token, request: payload(token), deadline };
        self.after(0, SimEvent::Node(receiver, ToNode::Event(Event::Client(request))));
        // A paused member answers late.
        let timeout_us = self.plan.patience_us * 3 + 1_000_000;
        self.after(timeout_us, SimEvent::LeaderRequestTimeout(token));
    }

    /// A node passes a request to its application.
    pub(crate) fn reply_as_application(
        &mut self,
        process: Process,
        request: Bytes,
        reply_to: ReplyTo,
    ) {
        let takes_us = self.leader_requests.random.below(REPLY_US_MAX);
        let reply = Event::LeaderReply { to: reply_to, reply: Ok(request) };
        self.after(takes_us, SimEvent::Node(process, ToNode::Event(reply)));
    }

    /// A node answers a request. Returns false if it is no request to the leader.
    pub(crate) fn on_leader_answer(
        &mut self,
        process: Process,
        token: RequestToken,
        answer: &Answer,
    ) -> Result<bool, Breach> {
        let Some(sent) = self.leader_requests.sent.get_mut(&token) else { return Ok(false) };
        let is_first = !std::mem::replace(&mut sent.is_answered, true);
        let is_valid = match answer {
            Answer::Replied(reply) => *reply == payload(token),
            Answer::Refused(_) => true,
            _ => false,
        };
        ensure!(
            is_first && is_valid,
            AnsweredOnce,
            "member {} answers {token:?} with {answer:?}, first answer: {is_first}",
            process.member
        );
        if matches!(answer, Answer::Replied(_)) {
            self.count(Situation::LeaderReplied);
        }
        Ok(true)
    }

    /// The application would give up waiting.
    pub(crate) fn on_leader_request_timeout(&mut self, token: RequestToken) -> Result<(), Breach> {
        let Some(sent) = self.leader_requests.sent.remove(&token) else { return Ok(()) };
        let responsive_since = self.responsive_since(sent.receiver);
        ensure!(
            sent.is_answered || responsive_since.is_none_or(|since| since > sent.sent_at),
            AnsweredOnce,
            "member {} was never paused and did not answer {token:?} by its deadline",
            sent.receiver.member
        );
        Ok(())
    }
}
