//! Recordings: runs that another simulator carries out, in the form in which the page shows its own runs.
//! A recording can be watched, but not changed.
//!
//! A recording keeps only the last steps. A page cannot show a run of minutes, and a failure is at the end.

use crate::decision::{Before, explain};
use crate::delivery::rule_of_sending;
use crate::event::StepEvent;
use crate::recorder::{Recorder, Step, see_decision};
use crate::run::RunTime;
use crate::server_view::ServerView;
use crate::view::{self, object};
use driftless_raft::{
    HardState, Index, LogTerms, Membership, MembershipEntry, Message, NodeId, Note, Position, Role,
    TermRange, Time,
};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// A log keeps at least this many entries in a recording, and at most twice as many.
const LOG_ENTRIES: u64 = 40;

/// The end of a run, step by step.
pub struct Recording {
    recorder: Recorder,
    steps_max: usize,
    /// The number of steps before the steps that are kept.
    forgotten: usize,
    /// When the last of those happened, and the last step of all.
    from: RunTime,
    until: RunTime,
    servers: BTreeMap<NodeId, Seen>,
    cut: BTreeSet<(NodeId, NodeId)>,
    messages: BTreeMap<u64, Sent>,
    /// The contents of all log entries.
    entries: BTreeMap<Position, Value>,
    /// The last request of each client, and the step in which it was sent.
    requests: BTreeMap<u64, (u64, usize)>,
}

/// Why a server processed an input.
#[derive(Clone, Copy, Debug)]
pub enum Trigger {
    /// This message arrived.
    Message(u64),
    /// A deadline may have passed.
    Clock,
    /// This disk write is complete.
    Durable(u64),
    /// This request of a client arrived.
    Request(u64),
    /// Something that is not recorded.
    Other,
}

/// A disk write that begins.
#[derive(Clone, Debug)]
pub struct Write {
    /// Its number, which is higher than that of the last one.
    pub number: u64,
    /// Term and vote after it.
    pub hard_state: HardState,
    /// The entries from this index on are deleted first.
    pub truncate_from: Option<Index>,
    /// The first and the last new entry.
    pub entries: Option<(Index, Index)>,
    /// A snapshot that replaces the log up to this entry.
    pub snapshot: Option<Position>,
}

/// The content of a log entry.
#[derive(Clone, Debug)]
pub enum Content {
    /// The first entry of a new leader.
    Noop,
    /// A command or another entry, in a few letters.
    Text(String),
    /// A membership.
    Membership(Membership),
}

/// A message between servers.
#[derive(Clone, Debug)]
pub enum Letter {
    /// A message of the algorithm.
    Raft(Message),
    /// Any other, as part of a sentence: `a forwarded command`.
    Text(String),
}

/// The known state of a server since its last step.
#[derive(Default)]
struct Seen {
    before: Option<Before>,
    election_deadline: Option<Time>,
    heartbeat_due: Option<Time>,
    /// When the election timeout began, and in which step.
    timeout_from: RunTime,
    timeout_begun_in: Option<usize>,
    elected_in: Option<usize>,
    last_step: Option<usize>,
    applied: Index,
    log: LogTerms,
    /// The recorded log begins after this entry.
    omitted: Index,
    /// The steps in which the incomplete writes began.
    writes: BTreeMap<u64, usize>,
}

/// A message on its way.
struct Sent {
    from: NodeId,
    to: NodeId,
    step: usize,
    is_stored: bool,
}

impl Recording {
    /// A recording of the last `steps_max` steps.
    pub fn new(steps_max: usize) -> Self {
        let mut recorder = Recorder::default();
        recorder.begin();
        Self {
            recorder,
            steps_max,
            forgotten: 0,
            from: 0,
            until: 0,
            servers: BTreeMap::new(),
            cut: BTreeSet::new(),
            messages: BTreeMap::new(),
            entries: BTreeMap::new(),
            requests: BTreeMap::new(),
        }
    }

    /// A log entry has this content. Report it before a server has the entry.
    pub fn entry(&mut self, at: Position, content: &Content) {
        let term = ("term", json!(at.term.0));
        let entry = match content {
            Content::Noop => object([term, ("type", json!("noop"))]),
            Content::Text(text) => object([term, ("type", json!("text")), ("text", json!(text))]),
            Content::Membership(membership) => object([
                term,
                ("type", json!("membership")),
                ("membership", view::membership(membership)),
            ]),
        };
        self.entries.insert(at, entry);
    }

    /// A server processed an input.
    pub fn step(
        &mut self,
        at: u64,
        id: NodeId,
        server: &ServerView<'_>,
        trigger: Trigger,
        notes: Vec<Note>,
        writes: &[Write],
    ) {
        let Some(process) = server.process else { return self.changed(at, id, Some(server)) };
        let raft = process.raft;
        let seen = self.servers.entry(id).or_default();
        let before = seen.before.take().unwrap_or_else(|| Before::of(raft));
        let (event, rule, mut cause, voter) = self.begin(id, before.role, trigger, process.now);
        let decisions = explain(raft, notes, &before, voter);
        let with_log = writes.is_empty();
        if let Some(event) = event {
            if decisions.is_empty() {
                self.see(at, id, server, with_log);
            }
            cause = Some(self.record(at, Some(id), event, rule, cause));
        }
        let (origin, count) = (cause, decisions.len());
        for (decision, number) in decisions.into_iter().zip(1..) {
            if number == count {
                self.see(at, id, server, with_log);
            } else {
                see_decision(&mut self.recorder, id, &decision);
            }
            let is_election = matches!(decision.note, Note::Elected { .. });
            let rule = decision.rule(before.role);
            let step = self.record(at, Some(id), StepEvent::Decided(decision), rule, origin);
            cause = Some(step);
            if is_election && let Some(seen) = self.servers.get_mut(&id) {
                seen.elected_in = cause;
            }
        }
        self.see(at, id, server, true);
        for write in writes {
            let step =
                self.record(at, Some(id), writing(write), Some(rule_of(write, raft.role())), cause);
            if let Some(seen) = self.servers.get_mut(&id) {
                seen.writes.insert(write.number, step);
            }
            cause = Some(step);
        }
        self.applied(at, id, process.applied, server.log(), cause);
        let next = self.forgotten + self.recorder.steps.len();
        if let Some(seen) = self.servers.get_mut(&id) {
            // The timeout began without a step of its own.
            if seen.timeout_begun_in >= Some(next) {
                seen.timeout_begun_in = cause;
            }
            seen.before = Some(Before::of(raft));
            seen.heartbeat_due = raft.heartbeat_due();
            seen.last_step = cause.or(seen.last_step);
        }
    }

    /// The event, the rule and the cause of a step, and the server whose vote may have arrived.
    fn begin(
        &mut self,
        id: NodeId,
        role: Role,
        trigger: Trigger,
        now: Time,
    ) -> (Option<StepEvent>, Option<&'static str>, Option<usize>, NodeId) {
        let Some(seen) = self.servers.get_mut(&id) else { return (None, None, None, id) };
        let is_past = |deadline: Option<Time>| deadline.is_some_and(|deadline| deadline <= now);
        match trigger {
            Trigger::Message(number) => {
                let Some(sent) = self.messages.remove(&number) else {
                    return (None, None, seen.last_step, id);
                };
                self.recorder.see(&["messages", &number.to_string()], Value::Null);
                let event = StepEvent::Recorded(json!({ "type": "delivered", "message": number }));
                let rule = sent.is_stored.then_some("SL.5");
                (Some(event), rule, Some(sent.step), sent.from)
            }
            Trigger::Clock if role != Role::Leader && is_past(seen.election_deadline) => {
                let rule = if role == Role::Follower { "SF.2" } else { "SC.7" };
                (Some(StepEvent::Timeout), Some(rule), seen.timeout_begun_in, id)
            }
            Trigger::Clock if role == Role::Leader && is_past(seen.heartbeat_due) => {
                (Some(StepEvent::Heartbeat), Some("SL.2"), seen.elected_in, id)
            }
            Trigger::Durable(write) => {
                let begun_in = seen.writes.remove(&write);
                (Some(StepEvent::Durable { write }), Some("ST.1"), begun_in, id)
            }
            Trigger::Request(request) => {
                let mut requests = self.requests.values();
                let sent = requests.find(|(number, _)| *number == request);
                (None, None, sent.map(|(_, step)| *step).or(seen.last_step), id)
            }
            Trigger::Clock | Trigger::Other => (None, None, seen.last_step, id),
        }
    }

    /// Records the entries that the state machine has applied since the last step.
    fn applied(
        &mut self,
        at: u64,
        id: NodeId,
        applied: Index,
        log: &LogTerms,
        cause: Option<usize>,
    ) {
        let Some(seen) = self.servers.get_mut(&id) else { return };
        let before = std::mem::replace(&mut seen.applied, applied);
        if applied <= before {
            return;
        }
        let (event, rule) = match log.position_at(applied) {
            // The first of these entries are only in a snapshot.
            Some(last) if log.base().index > before => (StepEvent::Restored { last }, "IS.8"),
            _ => (StepEvent::Applied { first: before.next().0, last: applied.0 }, "SA.1"),
        };
        self.record(at, Some(id), event, Some(rule), cause);
    }

    /// A server changed without an input. `None`: it no longer exists.
    pub fn changed(&mut self, at: u64, id: NodeId, server: Option<&ServerView<'_>>) {
        if let Some(server) = server {
            if server.process.is_none() {
                // The next process knows only what is on disk.
                let seen = self.servers.entry(id).or_default();
                (seen.before, seen.election_deadline) = (None, None);
                (seen.applied, seen.last_step) = (Index(0), None);
                seen.writes.clear();
            }
            self.see(at, id, server, true);
        } else {
            self.servers.remove(&id);
            self.recorder.see(&["servers", &id.0.to_string()], Value::Null);
        }
        self.attach(at);
    }

    /// A server sent a message. `arrives_at` may still change.
    pub fn sent(
        &mut self,
        at: u64,
        number: u64,
        link: (NodeId, NodeId),
        letter: &Letter,
        arrives_at: u64,
    ) {
        let (from, to) = link;
        let entries = |runs: &[TermRange], _: &[MembershipEntry]| {
            let indexes = runs.iter().flat_map(|run| {
                (run.first.0..=run.last.0).map(|index| Position::new(run.term.0, index))
            });
            indexes.map(|at| self.entry_at(at)).collect()
        };
        let (body, rule, is_stored) = match letter {
            Letter::Raft(message) => (
                view::message(message, entries, Value::Null),
                rule_of_sending(message),
                matches!(message, Message::AppendStored { .. }),
            ),
            Letter::Text(text) => (json!({ "type": "other", "text": text }), None, false),
        };
        let is_cut = self.cut.contains(&link);
        let message = object([
            ("from", json!(from.0)),
            ("to", json!(to.0)),
            ("sentAt", json!(at)),
            ("arrivesAt", if is_cut { Value::Null } else { json!(arrives_at) }),
            ("body", body),
        ]);
        self.recorder.see(&["messages", &number.to_string()], message);
        let event = StepEvent::Recorded(json!({ "type": "sent", "message": number }));
        let cause = self.servers.get(&from).and_then(|seen| seen.last_step);
        let step = self.record(at, Some(from), event, rule, cause);
        self.messages.insert(number, Sent { from, to, step, is_stored });
    }

    /// A message will never arrive.
    pub fn lost(&mut self, at: u64, number: u64) {
        let Some(Sent { to, step, .. }) = self.messages.remove(&number) else { return };
        self.recorder.see(&["messages", &number.to_string()], Value::Null);
        let key = to.0.to_string();
        let is_down = self.recorder.seen(&["servers", &key, "status"]) == "crashed";
        let reason = if is_down { "down" } else { "disconnected" };
        let event = json!({ "type": "lost", "message": number, "reason": reason });
        self.record(at, Some(to), StepEvent::Recorded(event), None, Some(step));
    }

    /// From now on, these links are cut, and no others. Messages wait until their link works again.
    pub fn cut(&mut self, at: u64, links: &[(NodeId, NodeId)]) {
        self.cut = links.iter().copied().collect();
        let names = links.iter().map(|(from, to)| (format!("{}>{}", from.0, to.0), json!(true)));
        self.recorder.see(&["cut"], Value::Object(names.collect()));
        let waits = |sent: &Sent| self.cut.contains(&(sent.from, sent.to));
        for (number, _) in self.messages.iter().filter(|(_, sent)| waits(sent)) {
            let key = number.to_string();
            self.recorder.see(&["messages", &key, "arrivesAt"], Value::Null);
        }
        self.attach(at);
    }

    /// Something happened around the servers. `kind` is `fault`, `repair` or `phase`.
    pub fn event(&mut self, at: u64, kind: &str, text: &str) {
        let event = json!({ "type": "simulated", "kind": kind, "text": text });
        self.record(at, None, StepEvent::Recorded(event), None, None);
    }

    /// A client sent a request to a server.
    pub fn asked(&mut self, at: u64, request: u64, client: u64, server: NodeId, text: &str) {
        let state = json!({
            "command": { "type": "text", "text": text },
            "client": client,
            "sentAt": at,
            "server": server.0,
            "tries": 1,
        });
        self.recorder.see(&["requests", &request.to_string()], state);
        if let Some((last, _)) = self.requests.remove(&client) {
            self.recorder.see(&["requests", &last.to_string()], Value::Null);
        }
        let event = json!({ "type": "asked", "request": request });
        let step = self.record(at, Some(server), StepEvent::Recorded(event), None, None);
        self.requests.insert(client, (request, step));
    }

    /// A server answered a request, or its client has given up waiting.
    pub fn answered(&mut self, at: u64, request: u64, text: &str) {
        let key = request.to_string();
        if self.recorder.seen(&["requests", &key]).is_null() {
            return;
        }
        self.recorder.see(&["requests", &key, "result"], json!({ "value": text }));
        self.recorder.see(&["requests", &key, "answeredAt"], json!(at));
        let server = self.recorder.seen(&["requests", &key, "server"]).as_u64().map(NodeId);
        let cause = server.and_then(|id| self.servers.get(&id)?.last_step);
        let event = json!({ "type": "replied", "request": request });
        self.record(at, server, StepEvent::Recorded(event), None, cause);
    }

    /// A property does not hold any more.
    pub fn broken(&mut self, at: u64, property: &str, text: &str) {
        let breach = json!({ "property": property, "servers": [], "text": text });
        self.recorder.see(&["broken", property], breach.clone());
        let event = json!({ "type": "broken", "breach": breach });
        let cause = (self.forgotten + self.recorder.steps.len()).checked_sub(1);
        self.record(at, None, StepEvent::Recorded(event), None, cause);
    }

    /// The recording as JSON: `Recording` in `page/src/recording.ts`, which also contains the fields in
    /// `about`.
    pub fn into_json(mut self, about: Map<String, Value>) -> Value {
        self.recorder.flush();
        // The run begins when all servers have started.
        let starts = self.recorder.steps.iter().take_while(|step| step.at == 0).count();
        let surplus = self.recorder.steps.len().saturating_sub(self.steps_max);
        self.forget(surplus.max(starts));
        let forgotten = self.forgotten;
        let with_cause = |mut step: Step| {
            step.cause = step.cause.and_then(|cause| cause.checked_sub(forgotten));
            step.into_json()
        };
        let steps: Vec<Value> = self.recorder.steps.into_iter().map(with_cause).collect();
        let mut all = about;
        all.insert("from".to_owned(), json!(self.from));
        all.insert("until".to_owned(), json!(self.until));
        all.insert("start".to_owned(), self.recorder.start);
        all.insert("steps".to_owned(), json!(steps));
        Value::Object(all)
    }

    /// Adds a step, and returns its number in the whole run.
    fn record(
        &mut self,
        at: RunTime,
        server: Option<NodeId>,
        event: StepEvent,
        rule: Option<&'static str>,
        cause: Option<usize>,
    ) -> usize {
        self.until = at;
        let number = self.forgotten + self.recorder.steps.len();
        let cause = cause.filter(|cause| *cause < number);
        let step = self.recorder.record(at, server.map(|id| id.0), event, rule, cause);
        if step > 2 * self.steps_max {
            self.forget(step - self.steps_max);
        }
        number
    }

    fn forget(&mut self, count: usize) {
        if let Some(last) = count.checked_sub(1).and_then(|last| self.recorder.steps.get(last)) {
            self.from = last.at;
        }
        self.recorder.forget(count);
        self.forgotten += count;
    }

    /// Adds changes without a step of their own to the last step, if it happened at the same time.
    fn attach(&mut self, at: RunTime) {
        self.until = self.until.max(at);
        if self.recorder.steps.last().is_some_and(|last| last.at == at) {
            self.recorder.flush();
        }
    }

    /// Compares the state of a server with the recorded state.
    fn see(&mut self, at: RunTime, id: NodeId, server: &ServerView<'_>, with_log: bool) {
        let key = id.0.to_string();
        let next = self.forgotten + self.recorder.steps.len();
        let seen = self.servers.entry(id).or_default();
        let mut timeout = Value::Null;
        if let Some(process) = server.process {
            let deadline = process.raft.election_deadline();
            if deadline != seen.election_deadline {
                seen.election_deadline = deadline;
                (seen.timeout_from, seen.timeout_begun_in) = (at, Some(next));
            }
            if let Some(until) = deadline.and_then(process.when) {
                timeout = json!({ "from": seen.timeout_from, "until": until });
            }
        }
        if with_log {
            self.see_log(id, server.log());
        }
        let omitted = self.servers.get(&id).map_or(0, |seen| seen.omitted.0);
        let base = server.log().base().index.0;
        let omitted = if omitted > base { json!(omitted) } else { Value::Null };
        let mut state = server.to_json([("timeout", timeout), ("omitted", omitted)]);
        if server.process.is_none() {
            // The memberships on a disk are not known.
            let membership = self.recorder.seen(&["servers", &key, "membership"]);
            if !membership.is_null() {
                state["membership"] = membership.clone();
            }
        }
        self.recorder.see_except("log", &["servers", &key], state);
    }

    /// Records the entries that changed. Only the last entries are kept.
    fn see_log(&mut self, id: NodeId, log: &LogTerms) {
        let Some(seen) = self.servers.get_mut(&id) else { return };
        if seen.log == *log {
            return;
        }
        let before = std::mem::replace(&mut seen.log, log.clone());
        let last = log.last().index;
        let base = log.base().index;
        let omitted = seen.omitted;
        if last <= omitted || last.0 - omitted.0 > 2 * LOG_ENTRIES {
            seen.omitted = Index(last.0.saturating_sub(LOG_ENTRIES));
        }
        seen.omitted = seen.omitted.max(base);
        let shown = seen.omitted;
        // Two logs with the same entry are equal up to it.
        let mut same = before.last().index.min(last);
        while same > shown.min(omitted) && before.position_at(same) != log.position_at(same) {
            same = same.previous();
        }
        let is_witness = log.membership().is_witness(id);
        let key = id.0.to_string();
        let first = omitted.min(shown).next();
        for index in (first.0..=before.last().index.max(last).0).map(Index) {
            let was_shown = index > omitted && index <= before.last().index;
            let is_shown = index > shown && index <= last;
            if (was_shown, is_shown) == (false, false) || was_shown && is_shown && index <= same {
                continue;
            }
            let position = log.position_at(index).filter(|_| is_shown);
            let entry = position.map_or(Value::Null, |at| {
                if is_witness { withheld(at) } else { self.entry_at(at) }
            });
            self.recorder.see(&["servers", &key, "log", &index.0.to_string()], entry);
        }
    }

    fn entry_at(&self, at: Position) -> Value {
        self.entries.get(&at).cloned().unwrap_or_else(|| withheld(at))
    }
}

fn withheld(at: Position) -> Value {
    json!({ "term": at.term.0, "type": "withheld" })
}

fn writing(write: &Write) -> StepEvent {
    let entries = write.entries.map(|(first, last)| json!({ "first": first.0, "last": last.0 }));
    StepEvent::Recorded(object([
        ("type", json!("writing")),
        ("write", json!(write.number)),
        ("term", json!(write.hard_state.current_term.0)),
        ("vote", view::server(write.hard_state.voted_for)),
        ("truncateFrom", json!(write.truncate_from.map(|index| index.0))),
        ("entries", json!(entries)),
        ("snapshot", json!(write.snapshot.map(view::position))),
    ]))
}

fn rule_of(write: &Write, role: Role) -> &'static str {
    match write {
        Write { snapshot: Some(_), .. } => "IS.5",
        Write { entries: Some(_), .. } if role == Role::Leader => "SL.3",
        Write { entries: Some(_), .. } => "AE.4",
        _ => "ST.1",
    }
}
