//! The algorithm's types as JSON, as `page/src/engine.ts` defines it.

use crate::machine::{Command, Operation};
use crate::network::{Body, End, Packet};
use driftless_raft::{Membership, MembershipEntry, Message, NodeId, Position, Term, TermRange};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// An object with these fields. Those that are null are absent.
pub(crate) fn object<const FIELDS: usize>(fields: [(&str, Value); FIELDS]) -> Value {
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    Value::Object(present.map(|(name, value)| (name.to_owned(), value)).collect())
}

pub(crate) fn position(position: Position) -> Value {
    json!({ "term": position.term.0, "index": position.index.0 })
}

pub(crate) fn server(id: End) -> Value {
    json!(id.map(|id| id.0))
}

pub(crate) fn servers(ids: impl Iterator<Item = NodeId>) -> Value {
    ids.map(|id| Value::from(id.0)).collect()
}

pub(crate) fn membership(membership: &Membership) -> Value {
    let some = |ids: &[NodeId]| {
        if ids.is_empty() { Value::Null } else { servers(ids.iter().copied()) }
    };
    object([
        ("voters", servers(membership.voters.iter().copied())),
        ("outgoing", some(&membership.outgoing)),
        ("learners", some(&membership.learners)),
        ("witnesses", some(&membership.witnesses)),
    ])
}

/// A log entry. Entries without a membership and a command are those of new leaders, unless the
/// server is a witness, which does not know.
pub(crate) fn entry(
    term: Term,
    members: Option<&Membership>,
    command: Option<&Command>,
    is_witness: bool,
) -> Value {
    let term = ("term", json!(term.0));
    let kind = |kind: &str| ("type", json!(kind));
    let request = |command: &Command| ("request", json!(command.request));
    match (members, command) {
        (Some(members), _) => {
            object([term, kind("membership"), ("membership", membership(members))])
        }
        (None, Some(command)) => match &command.operation {
            Operation::Write { key, value } => object([
                term,
                kind("write"),
                ("key", json!(key)),
                ("value", json!(value)),
                request(command),
            ]),
            Operation::Increment { key } => {
                let number = ("number", json!(command.token));
                object([term, kind("increment"), ("key", json!(key)), request(command), number])
            }
        },
        (None, None) => object([term, kind(if is_witness { "withheld" } else { "noop" })]),
    }
}

/// The entries of a message.
fn entries(
    runs: &[TermRange],
    memberships: &[MembershipEntry],
    commands: &BTreeMap<Position, Command>,
) -> Value {
    let positions = runs
        .iter()
        .flat_map(|run| (run.first.0..=run.last.0).map(|index| Position::new(run.term.0, index)));
    let one = |at: Position| {
        let members = memberships.iter().find(|entry| entry.index == at.index);
        entry(at.term, members.map(|entry| &entry.membership), commands.get(&at), false)
    };
    positions.map(one).collect()
}

pub(crate) fn packet(packet: &Packet) -> Value {
    object([
        ("from", server(packet.from)),
        ("to", server(packet.to)),
        ("sentAt", json!(packet.sent_at)),
        ("arrivesAt", json!(packet.arrives_at)),
        ("body", body(&packet.body)),
    ])
}

fn body(body: &Body) -> Value {
    match body {
        Body::Raft { message, commands, snapshot } => {
            let data = snapshot.as_ref().map(|snapshot| &snapshot.machine.data);
            let entries = |runs: &[TermRange], memberships: &[MembershipEntry]| {
                entries(runs, memberships, commands)
            };
            self::message(message, entries, json!(data))
        }
        Body::Request { request, .. } => json!({ "type": "request", "request": request }),
        Body::Reply { request, value, .. } => {
            json!({ "type": "reply", "request": request, "result": result(value.as_deref()) })
        }
        Body::Redirect { request, leader } => object([
            ("type", json!("redirect")),
            ("request", json!(request)),
            ("leader", server(*leader)),
        ]),
    }
}

/// The result that the client receives.
pub(crate) fn result(value: Option<&str>) -> Value {
    object([("value", json!(value))])
}

/// `entries` returns the entries at these positions.
pub(crate) fn message(
    message: &Message,
    entries: impl FnOnce(&[TermRange], &[MembershipEntry]) -> Value,
    data: Value,
) -> Value {
    match message {
        Message::PreVote { term, last_log } => {
            json!({ "type": "preVote", "term": term.0, "lastLog": position(*last_log) })
        }
        Message::PreVoteReply { term, granted } => {
            json!({ "type": "preVoteReply", "term": term.0, "granted": granted })
        }
        Message::RequestVote { term, last_log, transfer } => object([
            ("type", json!("requestVote")),
            ("term", json!(term.0)),
            ("lastLog", position(*last_log)),
            ("transfer", if *transfer { json!(true) } else { Value::Null }),
        ]),
        Message::VoteReply { term, vote_granted } => {
            json!({ "type": "voteReply", "term": term.0, "granted": vote_granted })
        }
        Message::Append { term, prev_log, runs, memberships, leader_commit, .. } => json!({
            "type": "append",
            "term": term.0,
            "prevLog": position(*prev_log),
            "entries": entries(runs, memberships),
            "leaderCommit": leader_commit.0,
        }),
        Message::AppendHeard { term, .. } => json!({ "type": "appendHeard", "term": term.0 }),
        Message::AppendStored { term, last } => {
            json!({ "type": "appendStored", "term": term.0, "last": last.0 })
        }
        Message::AppendRejected { term, prev_log, hint, .. } => json!({
            "type": "appendRejected",
            "term": term.0,
            "prevLog": position(*prev_log),
            "hint": position(*hint),
        }),
        Message::InstallSnapshot { term, last, .. } => json!({
            "type": "installSnapshot",
            "term": term.0,
            "last": position(*last),
            "data": if data.is_null() { json!({}) } else { data },
        }),
        Message::TimeoutNow { term } => json!({ "type": "timeoutNow", "term": term.0 }),
        Message::Read { .. } => json!({ "type": "read" }),
        Message::ReadReply { index, .. } => {
            object([("type", json!("readReply")), ("index", json!(index.map(|index| index.0)))])
        }
        other => json!({ "type": "other", "text": other.to_string() }),
    }
}
