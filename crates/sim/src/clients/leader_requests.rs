//! Requests of the members' applications to the application on the leader, in plans with
//! [`Scenario::asks_leader`](crate::Scenario::asks_leader). The application on the leader returns each
//! request as its reply.

use crate::cluster::Cluster;
use driftless_node::raft::GroupId;

use crate::describe::describe_answer;
use crate::engine::clock::WorldTime;
use crate::engine::event::{ClientEvent, Input, SimEvent};
use crate::engine::network::{Process, Replica};
use crate::property::{Breach, ensure};
use crate::random::Random;
use crate::situation::Situation;
use bytes::Bytes;
use driftless_node::{Answer, ClientRequest, ReplyTo, RequestToken};
use std::collections::BTreeMap;

/// The longest time that the application takes for a reply.
const REPLY_US_MAX: u64 = 20_000;

/// The requests, until their clients would give up.
pub(super) struct LeaderRequests {
    group: GroupId,
    /// A separate sequence, so that it does not change the random numbers of clients and faults.
    random: Random,
    sent: BTreeMap<RequestToken, SentRequest>,
}

struct SentRequest {
    receiver: Replica,
    sent_at: WorldTime,
    is_answered: bool,
}

impl LeaderRequests {
    pub(super) fn new(group: GroupId, seed: u64) -> Self {
        Self { group, random: Random::new(seed ^ 0x006c_6561_6465_7200), sent: BTreeMap::new() }
    }

    pub(super) fn contains(&self, token: RequestToken) -> bool {
        self.sent.contains_key(&token)
    }

    /// The application on a random member sends a request to the leader.
    pub(super) fn ask_leader(&mut self, cluster: &mut Cluster<'_>) {
        if !cluster.has_load(self.group) {
            return;
        }
        let random = &mut self.random;
        let pause_us = random.between(1, 2 * cluster.scenario.think_us_max);
        let running: Vec<Replica> =
            cluster.replicas(self.group).map(|(replica, _)| replica).collect();
        let receiver = random.pick(&running).copied();
        cluster.after(pause_us, SimEvent::Client(self.group, ClientEvent::AskLeader));
        let Some(receiver) = receiver else { return };
        let token = cluster.new_token();
        let sent = SentRequest { receiver, sent_at: cluster.now, is_answered: false };
        self.sent.insert(token, sent);
        let clock = cluster.members[&receiver.process.member].clock;
        let deadline = clock.at(cluster.now).after(cluster.scenario.patience_us);
        let request = ClientRequest::AskLeader { token, request: payload(token), deadline };
        cluster.after(0, SimEvent::request(receiver, request));
        // A paused member answers late.
        let timeout_us = cluster.scenario.patience_us * 3 + 1_000_000;
        cluster.after(
            timeout_us,
            SimEvent::Client(self.group, ClientEvent::LeaderRequestTimeout(token)),
        );
    }

    /// A node passes a request to its application.
    pub(super) fn reply_as_application(
        &mut self,
        cluster: &mut Cluster<'_>,
        process: Process,
        request: Bytes,
        reply_to: ReplyTo,
    ) {
        let takes_us = self.random.below(REPLY_US_MAX);
        let reply = Input::LeaderReply {
            group: self.group,
            to: reply_to,
            reply: request,
            asked_at: cluster.now,
        };
        cluster.after(takes_us, SimEvent::input(process, reply));
    }

    /// A node answers a request. Returns false if it is no request to the leader.
    pub(super) fn on_leader_answer(
        &mut self,
        cluster: &mut Cluster<'_>,
        process: Process,
        token: RequestToken,
        answer: &Answer,
    ) -> Result<bool, Breach> {
        let Some(sent) = self.sent.get_mut(&token) else { return Ok(false) };
        let is_first = !std::mem::replace(&mut sent.is_answered, true);
        let is_valid = match answer {
            Answer::Replied(reply) => *reply == payload(token),
            Answer::Refused(_) => true,
            _ => false,
        };
        ensure!(
            is_first && is_valid,
            AnsweredOnce,
            "member {} answers a request to the leader {}, with {}",
            process.member,
            if is_first { "wrongly" } else { "once more" },
            describe_answer(answer)
        );
        if matches!(answer, Answer::Replied(_)) {
            cluster.count(Situation::LeaderReplied);
        }
        Ok(true)
    }

    /// The application would give up waiting.
    pub(super) fn on_timeout(
        &mut self,
        cluster: &mut Cluster<'_>,
        token: RequestToken,
    ) -> Result<(), Breach> {
        let Some(sent) = self.sent.remove(&token) else { return Ok(()) };
        let responsive_since = cluster.responsive_since(sent.receiver);
        ensure!(
            sent.is_answered || responsive_since.is_none_or(|since| since > sent.sent_at),
            AnsweredOnce,
            "member {} was never paused and did not answer a request to the leader by its deadline",
            sent.receiver.process.member
        );
        Ok(())
    }
}

/// The content of a request.
fn payload(token: RequestToken) -> Bytes {
    Bytes::copy_from_slice(&token.0.to_le_bytes())
}
