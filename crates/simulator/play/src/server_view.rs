//! The state of a server as the page shows it: `Server` in `page/src/engine.ts`, without the entries of
//! its log.

use crate::view::{self, object};
use driftless_raft::progress::Flow;
use driftless_raft::{HardState, Index, LogTerms, Position, Progress, Raft, Role, Time};
use serde_json::{Value, json};

/// A server at a moment.
#[derive(Clone, Copy)]
pub struct ServerView<'a> {
    /// The process, while one runs.
    pub process: Option<ProcessView<'a>>,
    /// The disk.
    pub disk: DiskView<'a>,
    /// The speed of its clock. 1 is correct.
    pub clock: f64,
}

/// A running process.
#[derive(Clone, Copy)]
pub struct ProcessView<'a> {
    /// The algorithm.
    pub raft: &'a Raft,
    /// Whether the process stands still.
    pub is_suspended: bool,
    /// The last entry that the state machine has applied.
    pub applied: Index,
    /// The time on the server's clock.
    pub now: Time,
    /// When that clock shows a time, in microseconds of the run. `None`: never.
    pub when: &'a dyn Fn(Time) -> Option<u64>,
}

/// The state that a restart would find on a disk, and the pending writes.
#[derive(Clone, Copy)]
pub struct DiskView<'a> {
    /// Term and vote.
    pub hard_state: HardState,
    /// The log.
    pub log: &'a LogTerms,
    /// Number of incomplete writes.
    pub writes: usize,
    /// Writes take this many times as long.
    pub factor: f64,
    /// Whether the disk replaces a lost disk, and the server is not readmitted yet.
    pub is_replaced: bool,
}

impl<'a> ServerView<'a> {
    /// The log in memory or, while the server is down, the log on disk.
    pub(crate) fn log(&self) -> &'a LogTerms {
        self.process.map_or(self.disk.log, |process| process.raft.log_terms())
    }

    /// `more` contains the fields that only the driver knows.
    pub(crate) fn to_json<const FIELDS: usize>(self, more: [(&str, Value); FIELDS]) -> Value {
        let raft = self.process.map(|process| process.raft);
        let status = match self.process {
            None => "crashed",
            Some(process) if process.is_suspended => "suspended",
            Some(_) => "running",
        };
        let hard_state = raft.map_or(self.disk.hard_state, Raft::hard_state);
        let log = self.log();
        let base = log.base();
        let durable = raft.map_or(log.last().index, Raft::durable_index);
        let mut all = object([
            ("status", json!(status)),
            ("term", json!(hard_state.current_term.0)),
            ("vote", view::server(hard_state.voted_for)),
            ("snapshot", if base == Position::ZERO { Value::Null } else { view::position(base) }),
            ("durable", json!(durable.0)),
            ("membership", view::membership(log.membership())),
            ("disk", self.disk.to_json()),
            ("clock", json!(self.clock)),
        ]);
        let memory = self.process.map_or(Value::Null, ProcessView::to_json);
        for fields in [memory, object(more)] {
            if let (Value::Object(all), Value::Object(fields)) = (&mut all, fields) {
                all.extend(fields);
            }
        }
        all
    }
}

impl DiskView<'_> {
    fn to_json(self) -> Value {
        object([
            ("term", json!(self.hard_state.current_term.0)),
            ("vote", view::server(self.hard_state.voted_for)),
            ("last", view::position(self.log.last())),
            ("writes", json!(self.writes)),
            ("factor", if self.factor > 1.0 { json!(self.factor) } else { Value::Null }),
            ("replaced", if self.is_replaced { json!(true) } else { Value::Null }),
        ])
    }
}

impl ProcessView<'_> {
    fn to_json(self) -> Value {
        let raft = self.raft;
        let role = raft.role();
        let votes = match role {
            Role::Candidate | Role::PreCandidate => view::servers(raft.votes()),
            _ => Value::Null,
        };
        let followers = match role {
            Role::Leader => Value::Object(
                raft.followers().map(|(id, known)| (id.0.to_string(), follower(known))).collect(),
            ),
            _ => Value::Null,
        };
        let promise = raft.promised_until().filter(|until| *until > self.now);
        object([
            ("role", json!(role_name(role))),
            ("leader", view::server(raft.leader())),
            ("commit", json!(raft.commit_index().0)),
            ("applied", json!(self.applied.0)),
            ("votes", votes),
            ("followers", followers),
            ("leaseUntil", json!(self.lease_until())),
            ("promiseUntil", json!(promise.and_then(self.when))),
        ])
    }

    /// When the lease of this leader ends, if it hears from no follower any more.
    fn lease_until(self) -> Option<u64> {
        if !self.raft.has_lease(self.now) {
            return None;
        }
        // A lease is shorter than the election timeout.
        let (mut from, mut until) = (0, self.raft.config().election_timeout_us);
        while from < until {
            let middle = u64::midpoint(from, until);
            if self.raft.has_lease(self.now.after(middle)) {
                from = middle + 1;
            } else {
                until = middle;
            }
        }
        (self.when)(self.now.after(from))
    }
}

fn follower(known: &Progress) -> Value {
    let flow = match known.flow() {
        Flow::Probe { .. } => "probe",
        Flow::Replicate(_) => "replicate",
        Flow::Snapshot(_) => "snapshot",
    };
    json!({ "next": known.next_index().0, "match": known.match_index().0, "flow": flow })
}

pub(crate) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Follower => "follower",
        Role::PreCandidate => "preCandidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    }
}
