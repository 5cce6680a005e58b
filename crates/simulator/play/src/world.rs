//! A cluster in virtual time: its servers, the network, the client, and the queue of events.

use crate::client::Client;
use crate::clock::Clock;
use crate::event::{Breach, StepEvent};
use crate::guard::{Guard, Stop};
use crate::input::{Payload, Trigger};
use crate::machine::{Command, Operation};
use crate::network::Network;
use crate::recorder::Recorder;
use crate::run::{DiskSetup, RunTime, ServerSetup, Setup, SetupRole, Timing};
use crate::safety::Safety;
use crate::server::{Disk, Server};
use crate::view;
use driftless_checker::Mutation;
use driftless_raft::{
    Config, Index, LogTerms, Membership, NodeId, Position, Restored, Term, TermRange,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// More steps than a page can show.
const STEPS_MAX: usize = 200_000;
/// Evaluating a run takes a few seconds at most, whatever a link contains.
const WORK_MAX: usize = 50_000_000;

/// A run that is being evaluated.
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) timing: Timing,
    pub(crate) snapshot_every: Option<u64>,
    /// Whether time stands still for servers, disks and messages.
    pub(crate) is_manual: bool,
    /// Whether each server is a cluster of its own. Nothing is promised then.
    pub(crate) is_independent: bool,
    pub(crate) now: RunTime,
    pub(crate) servers: BTreeMap<NodeId, Server>,
    pub(crate) network: Network,
    pub(crate) client: Client,
    pub(crate) reads: u64,
    pub(crate) mutation: Option<Mutation>,
    pub(crate) safety: Safety,
    /// The breaches that are not recorded yet.
    pub(crate) breaches: Vec<Breach>,
    pub(crate) recorder: Recorder,
    pub(crate) guard: Guard,
    /// The servers whose state may have changed since it was recorded.
    pub(crate) touched: BTreeSet<NodeId>,
    queue: BTreeMap<(RunTime, u64), Due>,
    queued: u64,
}

/// An event in the queue.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Due {
    /// A message arrives.
    Arrival(u64),
    /// A message ends where its link is cut.
    Loss(u64),
    /// A deadline of the algorithm has passed.
    Wake(NodeId),
    /// A disk write is complete.
    Durable(NodeId, u64),
    /// A snapshot is on disk.
    SnapshotSaved(NodeId),
    /// The client tries another server.
    AskAgain { request: u64, cause: usize },
}

impl World {
    /// The cluster at the beginning of a run. The setup must be valid.
    pub(crate) fn new(seed: u32, setup: &Setup, stops: &[Stop]) -> Self {
        let mut world = Self {
            seed: u64::from(seed),
            timing: setup.timing(),
            snapshot_every: setup.snapshot_every,
            is_manual: setup.manual,
            is_independent: setup.independent,
            now: 0,
            servers: BTreeMap::new(),
            network: Network::default(),
            client: Client::default(),
            reads: 0,
            mutation: None,
            safety: Safety::default(),
            breaches: Vec::new(),
            recorder: Recorder::default(),
            guard: Guard::new(stops),
            touched: BTreeSet::new(),
            queue: BTreeMap::new(),
            queued: 0,
        };
        let membership = first_membership(setup);
        for (id, server) in (1..).map(NodeId).zip(&setup.servers) {
            let alone = setup.independent.then(|| Membership::of([id]));
            let server = new_server(id, setup, server, alone.as_ref().unwrap_or(&membership));
            world.servers.insert(id, server);
            // A setup that was checked gives a consistent disk.
            let started = world.start(id);
            debug_assert!(started.is_ok(), "{started:?}");
            world.observe(id, true);
        }
        world.recorder.begin();
        for id in world.ids() {
            for input in world.peer_promises(id) {
                world.input(id, input, &Payload::default(), Trigger::default());
            }
            world.schedule_wake(id);
        }
        world
    }

    /// Evaluates all events up to this time.
    pub(crate) fn run_until(&mut self, until: RunTime) -> Result<(), String> {
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 <= until) {
            let ((at, _), due) = entry.remove_entry();
            self.now = at;
            let begin = self.recorder.steps.len();
            self.process(due);
            self.finish_event(begin);
            self.check_size()?;
        }
        self.now = self.now.max(until);
        self.check_size()
    }

    fn check_size(&self) -> Result<(), String> {
        if self.recorder.steps.len() > STEPS_MAX || self.recorder.work > WORK_MAX {
            let milliseconds = self.now / 1_000;
            return Err(format!("the run is too large: too much happens up to {milliseconds} ms"));
        }
        Ok(())
    }

    fn process(&mut self, due: Due) {
        match due {
            Due::Arrival(message) => self.arrive(message),
            Due::Loss(message) => self.lose_on_the_way(message),
            Due::Wake(id) => self.wake(id),
            Due::Durable(id, write) => self.complete_write(id, Some(write), None),
            Due::SnapshotSaved(id) => self.snapshot_saved(id, None),
            Due::AskAgain { request, cause } => self.ask_again(request, cause),
        }
    }

    /// Records the changes that belong to no step of their own. `begin` is the first step of this
    /// event: earlier ones do not change any more.
    pub(crate) fn finish_event(&mut self, begin: usize) {
        for id in std::mem::take(&mut self.touched) {
            self.observe(id, true);
        }
        if self.recorder.steps.len() > begin {
            self.recorder.flush();
            self.check_writes(begin);
        }
    }

    /// Adds an event to the queue.
    pub(crate) fn after(&mut self, time: RunTime, due: Due) {
        self.queued += 1;
        self.queue.insert((self.now + time, self.queued), due);
    }

    pub(crate) fn at(&mut self, time: RunTime, due: Due) {
        self.after(time.saturating_sub(self.now), due);
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.servers.keys().copied().collect()
    }

    /// Adds a step at the present time, and returns its number.
    pub(crate) fn record(
        &mut self,
        server: Option<NodeId>,
        event: StepEvent,
        rule: Option<&'static str>,
        cause: Option<usize>,
    ) -> usize {
        self.recorder.record(self.now, server.map(|id| id.0), event, rule, cause)
    }

    /// Adds a step for each new breach.
    pub(crate) fn record_breaches(&mut self, cause: usize) {
        for breach in std::mem::take(&mut self.breaches) {
            let path = ["broken", breach.property.name()];
            if !self.is_independent && self.recorder.seen(&path).is_null() {
                self.recorder.see(&path, breach.to_json());
                let server = breach.servers.first().copied();
                self.record(server, StepEvent::Broken(breach), None, Some(cause));
            }
        }
    }

    /// Compares the state of a server with the recorded state. A log entry that is being written
    /// appears only with its write.
    pub(crate) fn observe(&mut self, id: NodeId, with_log: bool) {
        let now = self.now;
        let Some(server) = self.servers.get_mut(&id) else { return };
        let key = id.0.to_string();
        self.recorder.see_except("log", &["servers", &key], server.to_json(now));
        if !with_log || *server.log() == server.log_seen {
            return;
        }
        let log = server.log().clone();
        let before = std::mem::replace(&mut server.log_seen, log);
        let log = server.log();
        let first = before.first_index().min(log.first_index());
        let last = before.last().index.max(log.last().index);
        self.recorder.work += (last.0.saturating_sub(first.0) / 8) as usize;
        for index in (first.0..=last.0).map(Index) {
            let (old, new) = (entry_at(&before, index), entry_at(log, index));
            if old != new {
                let entry = new.map_or(Value::Null, |at| server.entry(at));
                self.recorder.see(&["servers", &key, "log", &index.0.to_string()], entry);
            }
        }
    }

    /// Compares the links that are cut with the recorded links.
    pub(crate) fn observe_links(&mut self) {
        let name = |(from, to): &(NodeId, NodeId)| (format!("{}>{}", from.0, to.0), json!(true));
        let cut = self.network.cut.iter().map(name).collect();
        self.recorder.see(&["cut"], Value::Object(cut));
    }

    pub(crate) fn observe_message(&mut self, number: u64) {
        let message = self.network.packets.get(&number).map_or(Value::Null, view::packet);
        self.recorder.see(&["messages", &number.to_string()], message);
    }
}

/// The position of an entry of this log.
fn entry_at(log: &LogTerms, index: Index) -> Option<Position> {
    if index <= log.base().index { None } else { log.position_at(index) }
}

fn first_membership(setup: &Setup) -> Membership {
    let with = |roles: &'static [SetupRole]| {
        let servers = (1..).map(NodeId).zip(&setup.servers);
        servers.filter(|(_, server)| roles.contains(&server.role)).map(|(id, _)| id)
    };
    Membership {
        learners: with(&[SetupRole::Learner]).collect(),
        witnesses: with(&[SetupRole::Witness]).collect(),
        ..Membership::of(with(&[SetupRole::Voter, SetupRole::Witness]))
    }
}

fn new_server(id: NodeId, setup: &Setup, own: &ServerSetup, membership: &Membership) -> Server {
    let timing = setup.timing();
    let (from, until) = own.election_timeout.map_or(timing.election_timeout, |time| (time, time));
    let config = Config {
        election_timeout_us: from,
        election_jitter_us: until - from,
        heartbeat_interval_us: timing.heartbeat,
        pre_vote: setup.pre_vote,
        check_quorum: setup.check_quorum,
        lease_drift_ppm: setup.lease_drift.map(|percent| (percent * 10_000.0).round() as u32),
        snapshots_from_followers: false,
        // The driver counts an entry as a byte. The model checker sends one entry in a message.
        message_bytes_max: if setup.manual { 1 } else { 100 },
        ..Config::new(id)
    };
    let is_spare = own.role == SetupRole::Spare;
    let first = if is_spare { Membership::default() } else { membership.clone() };
    let mut restored = Restored::of(first.clone());
    let mut commands = BTreeMap::new();
    if let Some(disk) = &own.disk {
        restored = restored_from(disk, first.clone());
        commands = commands_of(disk);
    }
    let speed = own.clock.unwrap_or(1.0);
    Server {
        id,
        config,
        clock: Clock::new(if setup.manual { 0.0 } else { speed }),
        speed,
        disk: Disk { restored, snapshot: None, factor: 1.0, lost: 0 },
        commands,
        process: None,
        writes_begun: 0,
        log_seen: LogTerms::of(first),
    }
}

fn restored_from(disk: &DiskSetup, membership: Membership) -> Restored {
    let mut restored = Restored::of(membership);
    restored.hard_state.current_term = Term(disk.term);
    restored.hard_state.voted_for = disk.vote.map(NodeId);
    for (entry, index) in disk.log.iter().zip(1..) {
        restored.trail.append(TermRange::new(entry.term, index, index));
    }
    restored
}

fn commands_of(disk: &DiskSetup) -> BTreeMap<Position, Command> {
    let mut commands = BTreeMap::new();
    for (entry, index) in disk.log.iter().zip(1..) {
        if let Some(key) = entry.key.clone() {
            let value = entry.value.clone().unwrap_or_default();
            // Copies of an entry on several disks are the same command. The client's tokens are small.
            let token = u64::MAX - (entry.term << 32) - index;
            let operation = Operation::Write { key, value };
            let command = Command { token, request: None, operation };
            commands.insert(Position::new(entry.term, index), command);
        }
    }
    commands
}
