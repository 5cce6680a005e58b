//! The hosts of a rehearsal: unmodified `HostCore`s with the default options, whose links and disks take no time.

use crate::property::Check;
use crate::random::Random;
use crate::stall::Stall;
use crate::standalone::{Launch, Standalone, StandaloneHost, failed};
use driftless_host::{Command, HostAction, HostEvent, METADATA_GROUP, MemberEvent, Survey};
use driftless_node::log::Options;
use driftless_node::log::memory::MemoryDisk;
use driftless_node::raft::{GroupId, LogTerms, Moment, NodeId, Time};
use driftless_node::{ClientRequest, LinkId, NodeOptions, RequestToken};
use std::collections::{BTreeMap, BTreeSet};

/// How often hosts dial again, and conditions are checked.
const POLL_US: u64 = 500_000;
const POLLS_MAX: u64 = 200;

pub(super) struct SpareHosts {
    hosts: BTreeMap<NodeId, SpareHost>,
    /// The dialling and the accepting end of each open link.
    links: BTreeMap<LinkId, [NodeId; 2]>,
    /// The last number of a link or a request.
    last_number: u64,
    now: Time,
    log_options: Options,
    random: Random,
}

struct SpareHost {
    process: StandaloneHost,
    disk: MemoryDisk,
    dialled: BTreeSet<NodeId>,
}

impl SpareHosts {
    pub(super) fn new(log_options: Options, random: Random) -> Self {
        Self {
            hosts: BTreeMap::new(),
            links: BTreeMap::new(),
            last_number: 0,
            now: Time(0),
            log_options,
            random,
        }
    }

    pub(super) fn start(&mut self, id: NodeId, disk: MemoryDisk) -> Check {
        let process = StandaloneHost::start(Launch {
            disk: disk.clone(),
            log_options: self.log_options.clone(),
            options: NodeOptions::new(id),
            adds_itself: false,
            sync_us: 0,
            moment: Moment { now: self.now, random: self.random.draw() },
        })?;
        self.hosts.insert(id, SpareHost { process, disk, dialled: BTreeSet::new() });
        self.flush(id)
    }

    /// Ends a host, and returns its disk.
    pub(super) fn cut_power(&mut self, id: NodeId) -> MemoryDisk {
        for (link, ends) in self.links.clone() {
            if ends.contains(&id) {
                self.close(link);
            }
        }
        let disk = self.hosts.remove(&id).expect("the host runs").disk.fork();
        disk.crash(self.random.draw());
        disk
    }

    pub(super) fn send(&mut self, id: NodeId, group: GroupId, event: MemberEvent) {
        self.host(id).process.receive(HostEvent::Member(group, event));
    }

    pub(super) fn propose(&mut self, id: NodeId, command: &Command) {
        self.last_number += 1;
        let request = ClientRequest::Propose {
            token: RequestToken(self.last_number),
            command: command.encode(),
            deadline: Time(u64::MAX),
        };
        self.send(id, METADATA_GROUP, MemberEvent::Request(request));
    }

    /// Fails the run with the text of `condition`, unless that holds soon.
    pub(super) fn run_until(&mut self, condition: impl Fn(&Self) -> Result<(), String>) -> Check {
        for _ in 0..POLLS_MAX {
            if condition(self).is_ok() {
                break;
            }
            self.run_for(POLL_US)?;
        }
        condition(self).map_err(|why| Stall::Procedure.because(format!("in a rehearsal, {why}")))
    }

    pub(super) fn run_for(&mut self, duration_us: u64) -> Check {
        for _ in 0..duration_us / POLL_US {
            self.connect();
            let until = self.now.after(POLL_US);
            while self.now < until {
                self.step()?;
            }
        }
        Ok(())
    }

    /// Gives the next hosts with work a turn.
    pub(super) fn step(&mut self) -> Check {
        let due_at = |host: &SpareHost| host.process.due_at();
        self.now =
            self.hosts.values().map(due_at).min().unwrap_or_default().max(self.now.after(100));
        let due: Vec<NodeId> = self
            .hosts
            .iter()
            .filter(|(_, host)| due_at(host) <= self.now)
            .map(|(id, _)| *id)
            .collect();
        due.into_iter().try_for_each(|id| self.flush(id))
    }

    /// The survey of the first of `ids`, which are the running hosts of one cluster.
    pub(super) fn survey(&self, ids: &[NodeId]) -> Survey {
        let mut survey = Survey::default();
        let reports = ids.iter().map(|id| (*id, self.hosts[id].process.core.report())).collect();
        survey.add_round(self.hosts[&ids[0]].process.core.metadata().read(Clone::clone), reports);
        survey
    }

    pub(super) fn check_whole(&self, ids: &BTreeSet<NodeId>) -> Result<(), String> {
        let ids: Vec<NodeId> = ids.iter().copied().collect();
        let health = self.survey(&ids).health(ids[0]);
        if health.is_whole() { Ok(()) } else { Err(format!("the verdict stays {health}")) }
    }

    pub(super) fn check_serving(&self, ids: &[NodeId]) -> Result<(), String> {
        let waiting = ids.iter().find(|id| !self.hosts[id].process.core.is_serving());
        waiting.map_or(Ok(()), |id| Err(format!("host {id} does not serve.")))
    }

    pub(super) fn has_members(&self, id: NodeId) -> bool {
        !self.hosts[&id].process.machines.is_empty()
    }

    /// The snapshot that the member of `group` has loaded last.
    pub(super) fn state(&self, id: NodeId, group: GroupId) -> Result<Vec<u8>, String> {
        let state =
            self.hosts[&id].process.machines.get(&group).map(|machine| machine.bytes().clone());
        state.ok_or_else(|| format!("host {id} starts no member of group {}.", group.0))
    }

    pub(super) fn log(&self, id: NodeId, group: GroupId) -> Option<&LogTerms> {
        Some(self.hosts[&id].process.core.node(group)?.raft().log_terms())
    }

    fn host(&mut self, id: NodeId) -> &mut SpareHost {
        self.hosts.get_mut(&id).expect("the host runs")
    }

    fn connect(&mut self) {
        let wanted =
            self.hosts.iter().flat_map(|(from, host)| host.dialled.iter().map(|to| [*from, *to]));
        for [from, to] in wanted.collect::<Vec<_>>() {
            if self.hosts.contains_key(&to) && !self.links.values().any(|ends| *ends == [from, to])
            {
                self.last_number += 1;
                let link = LinkId(self.last_number);
                self.links.insert(link, [from, to]);
                self.host(from).process.receive(HostEvent::Connected(link, to));
                self.host(to).process.receive(HostEvent::Accepted(link));
            }
        }
    }

    fn close(&mut self, link: LinkId) {
        for end in self.links.remove(&link).into_iter().flatten() {
            self.host(end).process.receive(HostEvent::Closed(link));
        }
    }

    fn flush(&mut self, id: NodeId) -> Check {
        let now = self.now;
        let actions = self.host(id).process.turn(now);
        actions.into_iter().try_for_each(|action| self.execute(id, action))
    }

    fn execute(&mut self, id: NodeId, action: HostAction) -> Check {
        match action {
            HostAction::Write(link, frame) => {
                if let Some(&to) =
                    self.links.get(&link).into_iter().flatten().find(|end| **end != id)
                {
                    self.host(to)
                        .process
                        .receive(HostEvent::Frame(link, frame.parts.concat().into()));
                }
            }
            HostAction::Close(link) => self.close(link),
            HostAction::Dial(peer, _) | HostAction::LookUp(peer, _) => {
                self.host(id).dialled.insert(peer);
            }
            HostAction::HangUp(peer) => _ = self.host(id).dialled.remove(&peer),
            HostAction::Stop(reason) => return Err(failed(format!("host {id} stops: {reason}"))),
            _ => {}
        }
        Ok(())
    }
}
