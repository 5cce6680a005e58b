//! A standalone single member. Its log must stay too short for a snapshot.

use super::opaque::Opaque;
use super::{Launch, Standalone, failed};
use crate::cluster::single::GROUP;
use crate::property::Breach;
use crate::random::Random;
use driftless_host::{HostAction, HostEvent, MemberEvent};
use driftless_node::log::memory::MemoryDisk;
use driftless_node::log::{Log, Opened};
use driftless_node::machine::Durable;
use driftless_node::raft::{Moment, Time};
use driftless_node::{Action, Event, LogJob, Node, run_log_jobs};
use std::collections::VecDeque;

pub(crate) struct StandaloneMember {
    node: Node,
    random: Random,
    events: Vec<Event>,
    log: Log<MemoryDisk>,
    log_jobs: VecDeque<LogJob>,
    sync_us: u64,
    /// When the log finishes its jobs, if it has any.
    synced_at: Option<Time>,
}

impl StandaloneMember {
    pub(crate) fn start(launch: Launch) -> Result<Self, Breach> {
        let Opened { log, identity, mut groups } =
            Log::open(launch.disk, None, launch.log_options).map_err(failed)?;
        let recovered = groups.pop().expect("a single member has one group");
        let known = log.known_peers().clone();
        let mut node = Node::new(
            launch.options,
            identity,
            recovered,
            known,
            &Durable::default(),
            launch.moment,
        )
        .map_err(failed)?;
        if launch.adds_itself {
            node.add_itself();
        }
        Ok(Self {
            node,
            random: Random::new(launch.moment.random),
            events: Vec::new(),
            log,
            log_jobs: VecDeque::new(),
            sync_us: launch.sync_us,
            synced_at: None,
        })
    }

    /// Returns the action of a host that has the same meaning, unless this process executes the action itself.
    fn execute(&mut self, now: Time, action: Action) -> Option<HostAction> {
        Some(match action {
            Action::Log(job) => {
                self.log_jobs.push_back(job);
                self.synced_at.get_or_insert(now.after(self.sync_us));
                return None;
            }
            Action::Apply(job) => {
                self.events.push(Event::Applied(job.run(&mut Opaque::default())));
                return None;
            }
            Action::Snapshot(_) => unreachable!("the log is too short for a snapshot"),
            Action::Write { link, frame } => HostAction::Write(link, frame),
            Action::Close { link } => HostAction::Close(link),
            Action::Dial { peer, address } => HostAction::Dial(peer, address),
            Action::LookUp { own, address } => HostAction::LookUp(own, address),
            Action::HangUp { peer } => HostAction::HangUp(peer),
            Action::Stop(reason) => HostAction::Stop(reason),
            action => HostAction::Member(GROUP, action),
        })
    }
}

impl Standalone for StandaloneMember {
    fn receive(&mut self, event: HostEvent) {
        self.events.push(match event {
            HostEvent::Accepted(link) => Event::Accepted { link },
            HostEvent::Connected(link, peer) => Event::Connected { link, peer },
            HostEvent::Frame(link, frame) => Event::Frame { link, frame },
            HostEvent::Closed(link) => Event::Closed { link },
            HostEvent::Member(_, MemberEvent::Request(request)) => Event::Client(request),
            _ => unreachable!("only a host gets this event"),
        });
    }

    fn due_at(&self) -> Time {
        if !self.events.is_empty() {
            return Time(0);
        }
        self.node.deadline().into_iter().chain(self.synced_at).min().unwrap_or(Time(u64::MAX))
    }

    fn turn(&mut self, now: Time) -> Vec<HostAction> {
        if self.synced_at.take_if(|synced_at| *synced_at <= now).is_some() {
            let mut done = Vec::new();
            run_log_jobs(&mut self.log, GROUP, &mut self.log_jobs, &mut done);
            self.events.extend(done.into_iter().map(Event::Log));
        }
        if self.node.deadline().is_some_and(|deadline| deadline <= now) {
            self.events.push(Event::Wake);
        }

        let mut actions = Vec::new();
        for event in self.events.drain(..) {
            self.node.handle(Moment { now, random: self.random.draw() }, event, &mut actions);
        }
        self.node.flush(Moment { now, random: self.random.draw() }, &mut actions);
        self.node.check_invariants();
        actions.into_iter().filter_map(|action| self.execute(now, action)).collect()
    }

    fn node(&self) -> &Node {
        &self.node
    }
}
