//! Hosts in memory, which are flushed in rotation. So the work for a command is the same in every run.

use crate::core::HostCore;
use crate::files::Files;
use crate::job::{Job, JobKind};
use crate::log::{LogPort, LogTask};
use crate::metadata::{Command, METADATA_GROUP, Slot};
use crate::port::{HostAction, HostEvent, MemberEvent, Settings};
use bytes::Bytes;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Identity, Log, Options};
use driftless_node::machine::{Batch, Durable, RestoreError, Snapshot, StateMachine};
use driftless_node::raft::{GroupId, Membership, Moment, NodeId, Role, Time};
use driftless_node::{Action, Answer, ClientRequest, LinkId, Node, NodeOptions, RequestToken};
use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

mod promotions;
mod quiescence;
mod recovery;
mod scale;

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// The work of all hosts together.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Work {
    pub(super) turns: u64,
    pub(super) frames: u64,
    pub(super) log_tasks: u64,
    pub(super) jobs: u64,
    pub(super) answers: u64,
}

pub(super) struct Hosts {
    all: BTreeMap<NodeId, Host>,
    /// The two ends of each connection, by its number.
    links: Vec<[NodeId; 2]>,
    now: Time,
    has_faults: bool,
    pub(super) work: Work,
}

struct Host {
    core: HostCore,
    log: LogPort,
    disk: MemoryDisk,
    events: Vec<HostEvent>,
    turns: u64,
    sent_frames: u64,
    sent_bytes: u64,
    /// While this is set, the batches of the state machines wait here.
    blocked: Option<Vec<Job>>,
}

impl Hosts {
    fn new(ids: &[NodeId]) -> Self {
        let all = ids.iter().map(|&id| (id, Host::new(id, ids))).collect();
        let mut hosts =
            Self { all, links: Vec::new(), now: Time(0), has_faults: false, work: Work::default() };
        hosts.advance_ms(3000);
        hosts
    }

    /// Three hosts with this many idle groups.
    pub(super) fn start(groups: u64) -> Self {
        let mut hosts = Self::new(&IDS);
        for group in 0..groups {
            hosts.propose(METADATA_GROUP, Command::Create(GroupId(group), IDS.into()).encode());
        }
        hosts.advance_ms(10_000);
        hosts
    }

    pub(super) fn nodes(&self, group: GroupId) -> impl Iterator<Item = &Node> {
        self.all.values().map(move |host| host.core.node(group).unwrap())
    }

    pub(super) fn cached_bytes(&self) -> usize {
        self.all.values().map(|host| host.core.memory().cached).sum()
    }

    pub(super) fn propose(&mut self, group: GroupId, command: Bytes) {
        let request =
            ClientRequest::Propose { token: RequestToken(0), command, deadline: Time(u64::MAX) };
        self.request(group, Role::Leader, request);
    }

    /// Passes `request` to a member with this role.
    pub(super) fn request(&mut self, group: GroupId, role: Role, request: ClientRequest) {
        let has_role =
            |host: &&mut Host| host.core.node(group).is_some_and(|it| it.raft().role() == role);
        let host = self.all.values_mut().find(has_role).unwrap();
        host.events.push(HostEvent::Member(group, MemberEvent::Request(request)));
    }

    pub(super) fn advance_ms(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / 10 {
            self.now = self.now.after(10_000);
            self.settle();
        }
    }

    /// Runs the hosts until they wait for timers. No time passes.
    pub(super) fn settle(&mut self) {
        let now = self.now;
        while self.all.values().any(|host| !host.events.is_empty() || host.core.deadline() <= now) {
            for turn in 0..self.all.len() {
                let id = *self.all.keys().nth(turn).unwrap();
                self.flush(id);
            }
        }
    }

    fn host(&mut self, id: NodeId) -> &mut Host {
        self.all.get_mut(&id).unwrap()
    }

    fn flush(&mut self, id: NodeId) {
        let now = self.now;
        let Host { core, events, .. } = self.host(id);
        for event in events.drain(..) {
            core.handle(now, event);
        }
        let mut actions = Vec::new();
        while core.flush_part(8, now, Duration::ZERO, &mut actions) {}
        core.flush(now, Duration::ZERO, &mut actions);

        let mut tasks = Vec::new();
        for action in actions {
            self.execute(id, action, &mut tasks);
        }
        self.work.log_tasks += tasks.len() as u64;
        let Host { log, events, .. } = self.host(id);
        let has_tasks = !tasks.is_empty();
        let report = log.run(&mut tasks).report;
        if has_tasks || !report.done.is_empty() {
            events.push(HostEvent::Log(report));
        }
    }

    fn execute(&mut self, id: NodeId, action: HostAction, tasks: &mut Vec<LogTask>) {
        match action {
            HostAction::Log(task) => tasks.push(task),
            HostAction::Run(job)
                if job.kind == JobKind::Apply && self.all[&id].blocked.is_some() =>
            {
                self.host(id).blocked.as_mut().unwrap().push(job);
            }
            HostAction::Run(job) => {
                self.work.jobs += 1;
                self.host(id)
                    .events
                    .push(HostEvent::Done { done: Box::new(job.run()), busy_us: 0 });
            }
            HostAction::Write(link, mut frame) => {
                self.work.frames += 1;
                self.host(id).sent_frames += 1;
                self.host(id).sent_bytes += frame.len() as u64;
                let to = self.links[link.0 as usize].into_iter().find(|end| *end != id).unwrap();

                if let Some(host) = self.all.get_mut(&to) {
                    // A copy would count as an allocation.
                    let bytes = if frame.parts.len() == 1 {
                        frame.parts.remove(0)
                    } else {
                        frame.parts.concat().into()
                    };
                    host.events.push(HostEvent::Frame(link, bytes));
                }
            }
            HostAction::Dial(peer, _) | HostAction::LookUp(peer, _)
                if self.all.contains_key(&peer) =>
            {
                let link = LinkId(self.links.len() as u64);
                self.links.push([id, peer]);
                self.host(id).events.push(HostEvent::Connected(link, peer));
                self.host(peer).events.push(HostEvent::Accepted(link));
            }
            HostAction::Worked(_) => {
                self.work.turns += 1;
                self.host(id).turns += 1;
            }
            HostAction::Member(_, Action::Answer { answer, .. }) => {
                assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
                self.work.answers += 1;
            }
            HostAction::Close(_) => assert!(self.has_faults, "a connection is closed"),
            HostAction::Stop(_) => panic!("a host stops"),
            _ => {}
        }
    }
}

impl Host {
    fn new(id: NodeId, ids: &[NodeId]) -> Self {
        let disk = MemoryDisk::new();
        let files = Files::open(disk.clone()).unwrap();
        let groups = [(Slot::METADATA.in_log(), Membership::of(ids.iter().copied()))];
        let identity = Identity::new(1, id, id.0);
        let (log, stored) = LogPort::new(
            Log::create(files.for_log(), &identity, &groups, Options::small(1 << 20)).unwrap(),
        );
        let mut options = NodeOptions::new(id);
        options.addresses = ids.iter().map(|&id| (id, format!("host:{}", id.0))).collect();
        options.compare_every_us = u64::MAX;
        let settings = Settings {
            options,
            factory: Arc::new(|_, _| Some(Box::new(Stateless))),
            machines: Vec::new(),
            problem: Arc::new(|| None),
            client_address: String::new(),
            adds_itself: false,
            waking_max: 256,
            throttle: Arc::new(|snapshot| snapshot),
        };
        let core =
            HostCore::new(settings, files, stored, Moment { now: Time(0), random: id.0 }).unwrap();
        Self {
            core,
            log,
            disk,
            events: Vec::new(),
            turns: 0,
            sent_frames: 0,
            sent_bytes: 0,
            blocked: None,
        }
    }
}

struct Stateless;

impl StateMachine for Stateless {
    type Reader = ();

    fn open(&mut self) -> Durable {
        Durable::default()
    }

    fn apply(&mut self, batch: &Batch<'_>) -> Vec<Bytes> {
        vec![Bytes::new(); batch.commands.len()]
    }

    fn reader(&self) {}

    fn snapshot(&mut self) -> Box<dyn Snapshot> {
        Box::new(Cursor::new(Vec::new()))
    }

    fn restore(&mut self, _: &mut dyn Read) -> Result<(), RestoreError> {
        Ok(())
    }
}
