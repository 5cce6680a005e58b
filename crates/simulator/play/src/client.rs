//! The client and the state of its requests.

mod calls;

use crate::machine::Operation;
use crate::run::RunTime;
use crate::view::{self, object};
use driftless_raft::{NodeId, Position};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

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

/// The content of a request.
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
