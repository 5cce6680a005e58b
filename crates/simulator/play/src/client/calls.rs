//! The client sends its requests, and tries another server if a server does not lead.

use crate::client::{Ask, Request};
use crate::event::{Breach, Property, StepEvent};
use crate::network::{Body, Packet};
use crate::run::RunTime;
use crate::world::{Due, World};
use driftless_raft::{NodeId, Position};
use serde_json::Value;

/// How long the client waits before it tries another server.
const PAUSE: RunTime = 100_000;

impl World {
    /// The client sends a request to this server.
    pub(crate) fn ask(&mut self, number: u64, to: NodeId, cause: usize) {
        let Some(request) = self.client.requests.get_mut(&number) else { return };
        request.server = Some(to);
        let body = Body::Request { request: number, token: request.token };
        self.observe_request(number);
        self.send(None, Some(to), body, cause);
    }

    /// A message arrives at the client.
    pub(crate) fn client_receives(&mut self, packet: &Packet) {
        let (cause, server) = (packet.sent_in, packet.from);
        match &*packet.body {
            Body::Reply { request: number, value, seen } => {
                self.answered(*number, value.clone(), *seen, server, cause);
            }
            Body::Redirect { request, leader } => {
                let event = StepEvent::Redirected { request: *request, leader: *leader };
                let cause = self.record(None, event, None, Some(cause));
                match leader.filter(|leader| Some(*leader) != server) {
                    Some(leader) => {
                        self.client.leader = Some(leader);
                        self.ask(*request, leader, cause);
                    }
                    None => self.ask_later(*request, cause),
                }
            }
            Body::Raft { .. } | Body::Request { .. } => {}
        }
    }

    fn answered(
        &mut self,
        number: u64,
        value: Option<String>,
        seen: Position,
        server: Option<NodeId>,
        cause: usize,
    ) {
        let now = self.now;
        let Some(request) = self.client.requests.get_mut(&number) else { return };
        if request.answer.is_none() {
            request.answer = Some((now, value.clone()));
        }
        let unseen = request.must_see.filter(|entry| entry.index > seen.index);
        match &request.ask {
            Ask::Change(_) => {
                self.client.leader = server;
                self.client.saved.insert((seen, number));
            }
            Ask::Read { is_stale: false, .. } if unseen.is_some() => {
                let breach = Breach {
                    property: Property::ReadsAreFresh,
                    servers: server.into_iter().collect(),
                    entry: unseen,
                    other: None,
                };
                self.breaches.push(breach);
            }
            Ask::Read { .. } => {}
        }
        self.observe_request(number);
        let cause =
            self.record(None, StepEvent::Answered { request: number, value }, None, Some(cause));
        self.record_breaches(cause);
    }

    /// The client tries the next server after a pause.
    pub(crate) fn ask_later(&mut self, number: u64, cause: usize) {
        if !self.is_manual && !self.is_independent {
            self.after(PAUSE, Due::AskAgain { request: number, cause });
        }
    }

    pub(crate) fn ask_again(&mut self, number: u64, cause: usize) {
        let Some(request) = self.client.requests.get(&number) else { return };
        if request.answer.is_none() {
            let last = request.server.map_or(0, |server| server.0);
            self.ask(number, NodeId(last % self.servers.len() as u64 + 1), cause);
        }
    }

    pub(crate) fn observe_request(&mut self, number: u64) {
        let request = self.client.requests.get(&number).map_or(Value::Null, Request::to_json);
        self.recorder.see(&["requests", &number.to_string()], request);
    }
}
