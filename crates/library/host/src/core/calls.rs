//! Sends requests to hosts, and answers theirs. Each request of this host gets exactly one response.

use super::HostCore;
use crate::calls::{CallId, HostRequest, HostResponse};
use crate::port::HostAction;
use crate::report::{HostFacts, HostReport};
use bytes::Bytes;
use driftless_node::Frame;
use driftless_node::codec::HostFrame;
use driftless_node::health::StateProblem;
use driftless_node::raft::{GroupId, NodeId, Time};

impl HostCore {
    /// The response of this host to a survey.
    pub fn report(&self) -> HostResponse {
        let started = self.members.values().filter_map(|member| member.report(&self.shared));
        let members = started.chain(self.placements.failures()).collect();
        let node = self.metadata_node();
        let agreed = self
            .members
            .iter()
            .map(|(group, member)| (*group, member.node().agreed_versions().machine));
        let facts = HostFacts {
            zones: node
                .raft()
                .membership()
                .iter()
                .filter_map(|id| Some((id, node.zone_of(id)?)))
                .collect(),
            machines: self.shared.settings.machines.clone(),
            agreed: agreed.filter(|(_, version)| *version > 0).collect(),
            problems: self.problems(),
            commit_zones_min: self.shared.settings.options.raft.commit_zones_min as u32,
            state_problems: self.state_problems(),
        };
        HostResponse::Members(Box::new(HostReport { members, facts }))
    }

    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::from_iter((self.shared.settings.problem)());
        let is_blocked =
            |since: &&Time| self.shared.now.since(**since) > self.shared.election_timeout_us();
        if let blocked @ 1.. = self.abandoned_batches.values().filter(is_blocked).count() {
            problems.push(format!("needs a restart, because `apply` of deleted or moved groups blocks {blocked} of its threads"));
        }
        if self.shared.is_superseded {
            problems.push(
                "serves no group, because other hosts were restored or belong to another cluster"
                    .into(),
            );
        }
        problems
    }

    fn state_problems(&self) -> Vec<(GroupId, NodeId, StateProblem)> {
        let mut problems = Vec::new();
        for (&group, member) in self.members.iter().filter(|(_, member)| member.is_running()) {
            let known =
                StateProblem::known_to(member.node().raft().id(), member.node().comparison());
            problems.extend(known.map(|(id, problem)| (group, id, problem)));
        }
        problems
    }

    pub(super) fn send_request(&mut self, number: u64, to: NodeId, request: HostRequest) {
        let deadline = request.deadline(self.shared.now, self.shared.election_timeout_us());
        if to == self.metadata_node().raft().id() {
            let call = CallId { link: None, number };
            self.calls.insert(call, deadline);
            return self.on_request(call, request);
        }
        match self.shared.connections.for_request(to) {
            Ok(link) => {
                self.calls.insert(CallId { link: Some(link), number }, deadline);
                let frame = Frame { parts: HostFrame::request(number, &request.encode()) };
                self.shared.connections.write(link, frame, &mut self.shared.actions);
            }
            Err(why) => self
                .shared
                .actions
                .push(HostAction::Response(number, HostResponse::Failed(why.into()))),
        }
    }

    pub(super) fn on_request_frame(&mut self, call: CallId, body: Bytes) {
        match HostRequest::decode(body) {
            Ok(request) => self.on_request(call, request),
            Err(_) => self.shared.refuse(call, "does not know this request: upgrade it"),
        }
    }

    pub(super) fn on_response_frame(&mut self, call: CallId, body: Bytes) {
        let invalid =
            |error| HostResponse::Failed(format!("has sent an invalid response: {error}"));
        self.end_call(call, HostResponse::decode(body).unwrap_or_else(invalid));
    }

    /// Sends the responses that the host and its members have made.
    pub(super) fn send_responses(&mut self) {
        for (call, response) in std::mem::take(&mut self.shared.responses) {
            if let Some(link) = call.link {
                let frame = Frame { parts: HostFrame::response(call.number, &response.encode()) };
                self.shared.connections.write(link, frame, &mut self.shared.actions);
            } else {
                self.end_call(call, response);
            }
        }
    }

    /// Fails the requests whose connection has ended, or whose time is over.
    pub(super) fn expire_calls(&mut self) {
        let shared = &mut self.shared;
        self.calls.retain(|call, deadline: &mut Time| {
            let waits = shared.now < *deadline
                && call.link.is_none_or(|link| shared.connections.is_open(link));
            if !waits {
                shared.actions.push(HostAction::Response(
                    call.number,
                    HostResponse::Failed("does not answer".into()),
                ));
            }
            waits
        });
    }

    fn on_request(&mut self, call: CallId, request: HostRequest) {
        let group = match request {
            HostRequest::Members => {
                return self.shared.responses.push((call, self.report()));
            }
            HostRequest::Export(group) | HostRequest::Chunk(group, ..) => group,
        };
        let Some(turn) = self.turn_of(group).filter(|turn| turn.member.can_export()) else {
            return self.shared.refuse(call, "runs no member of the group");
        };
        match request {
            HostRequest::Chunk(_, snapshot, offset) => {
                turn.member.export_chunk(call, snapshot, offset, turn.shared);
            }
            _ => turn.member.begin_export(call, turn.shared),
        }
    }

    fn end_call(&mut self, call: CallId, response: HostResponse) {
        if self.calls.remove(&call).is_some() {
            self.shared.actions.push(HostAction::Response(call.number, response));
        }
    }
}
