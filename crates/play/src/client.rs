//! The client: its requests, and what it does when a server does not lead.

use crate::event::{Breach, Property, StepEvent};
use crate::machine::Operation;
use crate::network::{Body, Packet};
use crate::run::RunTime;
use crate::view::{self, object};
use crate::world::{Due, World};
use driftless_raft::{NodeId, Position};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// How long the client waits before it tries another server.
const PAUSE: RunTime = 100_000;

/// The client and all its requests.
#[derive(Default)]
pub(crate) struct Client {
    pub(crate) requests: BTreeMap<u64, Request>,
    /// The server that it takes for the leader.
    leader: Option<NodeId>,
    tokens: u64,
    /// The entries whose commands were acknowledged, with their requests.
    pub(crate) saved: BTreeSet<(Position, u64)>,
}

/// A request, whether it is answered or not.
pub(crate) struct Request {
    pub(crate) ask: Ask,
    /// Equal for all tries, unless the client is forgetful.
    pub(crate) token: u64,
    sent_at: RunTime,
    server: Option<NodeId>,
    tries: u64,
    pub(crate) entry: Option<Position>,
    answer: Option<(RunTime, Option<String>)>,
    pub(crate) loses_reply: bool,
    /// For a read: the last entry that it must see.
    must_see: Option<Position>,
}

/// What the client wants.
#[derive(Clone, Debug)]
pub(crate) enum Ask {
    Change(Operation),
    Read { key: String, is_stale: bool },
}

impl Client {
    /// Adds a request, and returns its number.
    pub(crate) fn add(&mut self, ask: Ask, now: RunTime) -> u64 {
        let number = self.requests.len() as u64 + 1;
        let request = Request {
            ask,
            token: self.next_token(),
            sent_at: now,
            server: None,
            tries: 1,
            entry: None,
            answer: None,
            loses_reply: false,
            must_see: self.saved.last().map(|(entry, _)| *entry),
        };
        self.requests.insert(number, request);
        number
    }

    /// The client sends a request again. Returns false if it has the answer already.
    pub(crate) fn retry(&mut self, number: u64, is_forgetful: bool) -> bool {
        let token = is_forgetful.then(|| self.next_token());
        let Some(request) = self.requests.get_mut(&number) else { return false };
        if request.answer.is_some() {
            return false;
        }
        request.tries += 1;
        request.token = token.unwrap_or(request.token);
        true
    }

    /// The server that it sends the next request to.
    pub(crate) fn target(&self) -> NodeId {
        self.leader.unwrap_or(NodeId(1))
    }

    fn next_token(&mut self) -> u64 {
        self.tokens += 1;
        self.tokens
    }
}

impl Request {
    fn to_json(&self) -> Value {
        let command = match &self.ask {
            Ask::Change(Operation::Write { key, value }) => {
                json!({ "type": "write", "key": key, "value": value })
            }
            Ask::Change(Operation::Increment { key }) => json!({ "type": "increment", "key": key }),
            Ask::Read { key, is_stale: true } => {
                json!({ "type": "read", "key": key, "stale": true })
            }
            Ask::Read { key, is_stale: false } => json!({ "type": "read", "key": key }),
        };
        let (at, result) = match &self.answer {
            Some((at, value)) => (json!(at), view::result(value.as_deref())),
            None => (Value::Null, Value::Null),
        };
        object([
            ("command", command),
            ("number", json!(self.token)),
            ("sentAt", json!(self.sent_at)),
            ("server", view::server(self.server)),
            ("tries", json!(self.tries)),
            ("entry", json!(self.entry.map(view::position))),
            ("result", result),
            ("answeredAt", at),
        ])
    }
}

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
