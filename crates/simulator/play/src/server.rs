//! A server: its process, its disk and its clock.

use crate::clock::Clock;
use crate::machine::{Command, Machine};
use crate::network::Snapshot;
use crate::run::RunTime;
use crate::server_view::{DiskView, ProcessView, ServerView};
use crate::view;
use driftless_raft::{
    Config, Index, LogTerms, NodeId, Persist, Position, Raft, ReadId, Restored, Source, Time,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// A server, whether it is a member of the cluster or not.
pub(crate) struct Server {
    pub(crate) id: NodeId,
    pub(crate) config: Config,
    pub(crate) clock: Clock,
    /// The speed of its clock, unless time stands still.
    pub(crate) speed: f64,
    pub(crate) disk: Disk,
    /// The commands in its log, on disk or not.
    pub(crate) commands: BTreeMap<Position, Command>,
    pub(crate) process: Option<Process>,
    pub(crate) writes_begun: u64,
    /// Its log as the recorder has seen it.
    pub(crate) log_seen: LogTerms,
}

/// The state of a server that survives a crash.
pub(crate) struct Disk {
    pub(crate) restored: Restored,
    pub(crate) snapshot: Option<Rc<Snapshot>>,
    /// Writes take this many times as long.
    pub(crate) factor: f64,
    /// How many disks it has lost.
    pub(crate) lost: u64,
}

/// The state of a server in memory.
pub(crate) struct Process {
    pub(crate) raft: Raft,
    pub(crate) machine: Machine,
    pub(crate) writes: VecDeque<Write>,
    pub(crate) is_suspended: bool,
    pub(crate) timeout: Option<Timeout>,
    /// When the algorithm is woken next.
    pub(crate) wake_at: Option<RunTime>,
    /// The requests that wait until an entry is applied.
    pub(crate) proposals: BTreeMap<Position, u64>,
    /// The requests that wait for the read index.
    pub(crate) reads: BTreeMap<ReadId, u64>,
    /// The requests that wait until the read index is applied.
    pub(crate) confirmed_reads: Vec<(Index, u64)>,
    /// The snapshot that it is saving.
    pub(crate) saving: Option<Rc<Snapshot>>,
    /// The step in which it was elected last.
    pub(crate) elected_in: Option<usize>,
}

/// A disk write that is not complete.
pub(crate) struct Write {
    pub(crate) number: u64,
    pub(crate) record: Persist,
    pub(crate) snapshot: Option<Rc<Snapshot>>,
    /// `None` while time stands still.
    pub(crate) due: Option<RunTime>,
    /// The step in which it began.
    pub(crate) begun_in: usize,
}

/// A running election timeout.
pub(crate) struct Timeout {
    /// By the server's clock.
    pub(crate) deadline: Time,
    pub(crate) from: RunTime,
    /// When it ends by the visitor's will.
    pub(crate) forced: Option<RunTime>,
    /// The step that began it.
    pub(crate) begun_in: Option<usize>,
}

impl Disk {
    /// Carries out a complete write.
    pub(crate) fn complete(&mut self, record: &Persist, snapshot: Option<Rc<Snapshot>>) {
        let log = &mut self.restored.trail;
        self.restored.hard_state = record.hard_state;
        match (&record.source, record.truncate_from) {
            (Source::Snapshot { last, membership }, truncate_from) => {
                if truncate_from.is_none() && log.contains(*last) {
                    log.compact(*last);
                } else {
                    log.reset(*last, (**membership).clone());
                }
                self.snapshot = snapshot;
            }
            (_, Some(from)) => log.truncate_from(from),
            (_, None) => {}
        }
        record.runs.iter().for_each(|run| log.append(*run));
        for entry in &*record.memberships {
            log.append_membership(entry.clone());
        }
    }
}

impl Server {
    pub(crate) fn raft(&self) -> Option<&Raft> {
        self.process.as_ref().map(|process| &process.raft)
    }

    /// The process, if it runs and is not suspended.
    pub(crate) fn active(&mut self) -> Option<&mut Process> {
        self.process.as_mut().filter(|process| !process.is_suspended)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.is_suspended)
    }

    /// The log in memory or, while it is down, the log on disk.
    pub(crate) fn log(&self) -> &LogTerms {
        self.raft().map_or(&self.disk.restored.trail, Raft::log_terms)
    }

    pub(crate) fn is_witness(&self) -> bool {
        self.log().membership().is_witness(self.id)
    }

    /// An entry of its log, for the page.
    pub(crate) fn entry(&self, at: Position) -> Value {
        let memberships = self.log().memberships().iter();
        let members = memberships.rev().find(|entry| entry.index == at.index);
        let members = members.map(|entry| &entry.membership);
        view::entry(at.term, members, self.commands.get(&at), self.is_witness())
    }

    /// Its state for the page, without the log.
    pub(crate) fn to_json(&self, now: RunTime) -> Value {
        let when = |time| self.clock.when(time);
        let process = self.process.as_ref();
        let view = ServerView {
            process: process.map(|process| ProcessView {
                raft: &process.raft,
                is_suspended: process.is_suspended,
                applied: Index(process.machine.applied),
                now: self.clock.at(now),
                when: &when,
            }),
            disk: self.disk_view(),
            clock: self.speed,
        };
        let timeout = process.map_or(Value::Null, |process| self.timeout_to_json(process));
        let data = json!(process.map(|process| &process.machine.data));
        view.to_json([("timeout", timeout), ("data", data)])
    }

    fn disk_view(&self) -> DiskView<'_> {
        let Restored { hard_state, trail: log_terms, replacement } = &self.disk.restored;
        let readmitted = self.log().membership().readmitted.get(&self.id);
        DiskView {
            hard_state: *hard_state,
            log: log_terms,
            writes: self.process.as_ref().map_or(0, |process| process.writes.len()),
            factor: self.disk.factor,
            is_replaced: replacement.is_some() && replacement.as_ref() != readmitted,
        }
    }

    fn timeout_to_json(&self, process: &Process) -> Value {
        let Some(timeout) = &process.timeout else { return Value::Null };
        match timeout.forced.or_else(|| self.clock.when(timeout.deadline)) {
            Some(until) => json!({ "from": timeout.from, "until": until }),
            None => Value::Null,
        }
    }
}
