//! The events of a step: as JSON for the page, and as text for a terminal.

use crate::decision::Decision;
use crate::network::{Body, End, Packet};
use crate::view::{self, object};
use driftless_raft::{NodeId, Persist, Position, Source};
use serde_json::{Value, json};
use std::fmt;
use std::rc::Rc;

/// See `Event` in `page/src/engine.ts`.
pub(crate) enum StepEvent {
    Action {
        /// Its place in the run, and what the visitor does.
        action: usize,
        text: String,
        request: Option<u64>,
        refused: Option<Refused>,
    },
    Sent(Letter),
    Delivered(Letter),
    Lost(Letter, Loss),
    Timeout,
    Heartbeat,
    Writing {
        write: u64,
        record: Box<Persist>,
    },
    Durable {
        write: u64,
    },
    Applied {
        first: u64,
        last: u64,
    },
    Compacted {
        last: Position,
    },
    Restored {
        last: Position,
    },
    Answered {
        request: u64,
        value: Option<String>,
    },
    Redirected {
        request: u64,
        leader: Option<NodeId>,
    },
    Stopped {
        reason: String,
    },
    Broken(Breach),
    Decided(Decision),
    /// An event of another simulator, as JSON.
    Recorded(Value),
}

/// A message in an event: its number, and what it says.
pub(crate) struct Letter {
    pub(crate) message: u64,
    from: End,
    to: End,
    body: Rc<Body>,
}

impl Letter {
    pub(crate) fn new(message: u64, packet: &Packet) -> Self {
        Self { message, from: packet.from, to: packet.to, body: packet.body.clone() }
    }
}

/// Why an action had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    NoSuchServer,
    NotRunning,
    AlreadyRunning,
    NoSuchMessage,
    NoSuchRequest,
    NoLeader,
    CannotLead,
    NothingToDo,
}

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Cut,
    Down,
    Dropped,
    UnknownDisk,
}

/// A safety property of Figure 3, or a property that a client relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Property {
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    ReadsAreFresh,
    NoLostWrite,
}

/// A property that does not hold, with the servers and entries that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Breach {
    pub(crate) property: Property,
    pub(crate) servers: Vec<NodeId>,
    pub(crate) entry: Option<Position>,
    pub(crate) other: Option<Position>,
}

impl Breach {
    pub(crate) fn to_json(&self) -> Value {
        object([
            ("property", json!(self.property.name())),
            ("servers", view::servers(self.servers.iter().copied())),
            ("entry", json!(self.entry.map(view::position))),
            ("other", json!(self.other.map(view::position))),
        ])
    }
}

impl Property {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ElectionSafety => "electionSafety",
            Self::LeaderAppendOnly => "leaderAppendOnly",
            Self::LogMatching => "logMatching",
            Self::LeaderCompleteness => "leaderCompleteness",
            Self::StateMachineSafety => "stateMachineSafety",
            Self::ReadsAreFresh => "readsAreFresh",
            Self::NoLostWrite => "noLostWrite",
        }
    }
}

impl Refused {
    fn name(self) -> &'static str {
        match self {
            Self::NoSuchServer => "noSuchServer",
            Self::NotRunning => "notRunning",
            Self::AlreadyRunning => "alreadyRunning",
            Self::NoSuchMessage => "noSuchMessage",
            Self::NoSuchRequest => "noSuchRequest",
            Self::NoLeader => "noLeader",
            Self::CannotLead => "cannotLead",
            Self::NothingToDo => "nothingToDo",
        }
    }
}

impl Loss {
    fn name(self) -> &'static str {
        match self {
            Self::Cut => "cut",
            Self::Down => "down",
            Self::Dropped => "dropped",
            Self::UnknownDisk => "unknownDisk",
        }
    }
}

impl StepEvent {
    pub(crate) fn to_json(&self) -> Value {
        match self {
            Self::Action { action, request, refused, .. } => object([
                ("type", json!("action")),
                ("action", json!(action)),
                ("request", json!(request)),
                ("refused", json!(refused.map(Refused::name))),
            ]),
            Self::Sent(letter) => json!({ "type": "sent", "message": letter.message }),
            Self::Delivered(letter) => json!({ "type": "delivered", "message": letter.message }),
            Self::Lost(letter, reason) => {
                json!({ "type": "lost", "message": letter.message, "reason": reason.name() })
            }
            Self::Timeout => json!({ "type": "timeout" }),
            Self::Heartbeat => json!({ "type": "heartbeat" }),
            Self::Writing { write, record } => writing(*write, record),
            Self::Durable { write } => json!({ "type": "durable", "write": write }),
            Self::Applied { first, last } => {
                json!({ "type": "applied", "first": first, "last": last })
            }
            Self::Compacted { last } => {
                json!({ "type": "compacted", "last": view::position(*last) })
            }
            Self::Restored { last } => json!({ "type": "restored", "last": view::position(*last) }),
            Self::Answered { request, value } => json!({
                "type": "answered",
                "request": request,
                "result": view::result(value.as_deref()),
            }),
            Self::Redirected { request, leader } => object([
                ("type", json!("redirected")),
                ("request", json!(request)),
                ("leader", view::server(*leader)),
            ]),
            Self::Stopped { reason } => json!({ "type": "stopped", "reason": reason }),
            Self::Broken(breach) => json!({ "type": "broken", "breach": breach.to_json() }),
            Self::Decided(decision) => decision.to_json(),
            Self::Recorded(event) => event.clone(),
        }
    }
}

fn writing(write: u64, record: &Persist) -> Value {
    let ends = record.runs.first().zip(record.runs.last());
    let entries = ends.map(|(first, last)| json!({ "first": first.first.0, "last": last.last.0 }));
    let snapshot = match &record.source {
        Source::Snapshot { last, .. } => view::position(*last),
        _ => Value::Null,
    };
    object([
        ("type", json!("writing")),
        ("write", json!(write)),
        ("term", json!(record.hard_state.current_term.0)),
        ("vote", view::server(record.hard_state.voted_for)),
        ("truncateFrom", json!(record.truncate_from.map(|index| index.0))),
        ("entries", json!(entries)),
        ("snapshot", snapshot),
    ])
}

/// A line of the text of a run, after the server.
impl fmt::Display for StepEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Action { text, refused: None, .. } => write!(f, "> {text}"),
            Self::Action { text, refused: Some(why), .. } => {
                write!(f, "> {text}: no effect, {}", why.name())
            }
            Self::Sent(letter) => write!(f, "-> {}  {letter}", Name(letter.to)),
            Self::Delivered(letter) => write!(f, "<- {}  {letter}", Name(letter.from)),
            Self::Lost(letter, reason) => {
                let (from, to) = (Name(letter.from), Name(letter.to));
                write!(f, "lost ({}): {from} -> {to}  {letter}", reason.name())
            }
            Self::Timeout => f.write_str("election timeout"),
            Self::Heartbeat => f.write_str("a heartbeat is due"),
            Self::Writing { write, record } => write!(f, "begins write {write}: {record}"),
            Self::Durable { write } => write!(f, "write {write} is durable"),
            Self::Applied { first, last } if first == last => write!(f, "applies entry {first}"),
            Self::Applied { first, last } => write!(f, "applies entries {first} to {last}"),
            Self::Compacted { last } => write!(f, "has a snapshot up to {last}"),
            Self::Restored { last } => write!(f, "loads the snapshot up to {last}"),
            Self::Answered { request, value: Some(value) } => {
                write!(f, "the client learns the result of request {request}: {value}")
            }
            Self::Answered { request, value: None } => {
                write!(f, "the client learns the result of request {request}: no value")
            }
            Self::Redirected { request, leader: Some(leader) } => {
                write!(f, "the client learns that S{leader} leads, for request {request}")
            }
            Self::Redirected { request, leader: None } => {
                write!(f, "the client learns that no leader is known, for request {request}")
            }
            Self::Stopped { reason } => write!(f, "stops: {reason}"),
            Self::Broken(breach) => breach.fmt(f),
            Self::Decided(decision) => decision.fmt(f),
            Self::Recorded(event) => event.fmt(f),
        }
    }
}

impl fmt::Display for Letter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.body {
            Body::Raft { message, .. } => message.fmt(f),
            Body::Request { request, .. } => write!(f, "request {request}"),
            Body::Reply { request, value, .. } => {
                write!(f, "reply to request {request}: {}", value.as_deref().unwrap_or("no value"))
            }
            Body::Redirect { request, leader } => match leader {
                Some(leader) => write!(f, "request {request}: S{leader} leads"),
                None => write!(f, "request {request}: no leader is known"),
            },
        }
    }
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BROKEN: {}", self.property.name())?;
        self.servers.iter().try_for_each(|id| write!(f, " S{id}"))?;
        self.entry.iter().try_for_each(|entry| write!(f, ", entry {entry}"))?;
        self.other.iter().try_for_each(|other| write!(f, ", but {other}"))
    }
}

/// `S2`, or `client`.
pub(crate) struct Name(pub(crate) End);

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(id) => write!(f, "S{id}"),
            None => f.write_str("client"),
        }
    }
}
