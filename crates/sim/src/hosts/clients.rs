//! The clients of the groups, and the operator that creates, moves and deletes the groups.

use super::machine::{KEYS, command};
use super::process::SimHost;
use super::{Event, Stage, Step, World};
use crate::engine::clock::WorldTime;
use crate::engine::network::Process;
use crate::history::{History, OperationId};
use crate::property::{Breach, Check, Property, ensure};
use crate::register::{Access, Seen, Verb};
use bytes::Buf;
use driftless_host::internal::{Command, DIRECTORY, HostEvent, MemberEvent, Reply};
use driftless_node::raft::{Change, GroupId, NodeId, Time};
use driftless_node::{Answer, ClientRequest, MemberChange, RequestToken};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Clients {
    pub(super) history: History<Access<(GroupId, u64), u64>, Seen<u64>>,
    pub(super) pending: BTreeMap<RequestToken, (Process, Pending)>,
    /// The groups whose creation was acknowledged, until their deletion is requested.
    pub(super) live: BTreeSet<GroupId>,
    /// When the deletion of each group was acknowledged.
    pub(super) deleted_at: BTreeMap<GroupId, WorldTime>,
    /// The hosts of each group, unless two changes may have overlapped.
    pub(super) expected_hosts: BTreeMap<GroupId, Option<BTreeSet<NodeId>>>,
    /// The last turn of a member: its time, its host and its group.
    pub(super) last_work: (WorldTime, NodeId, GroupId),
    /// The number of requests that have failed.
    pub(super) failed: u64,
    /// The groups whose deletion was requested.
    doomed: BTreeSet<GroupId>,
    groups: u64,
    next_group: u64,
    tokens: u64,
}

pub(super) enum Pending {
    Write(OperationId),
    Read(OperationId, GroupId, u64),
    Directory(Command),
    Other,
}

impl Clients {
    pub(super) fn new(groups: u64) -> Self {
        let (history, pending, live, deleted_at, expected_hosts) = Default::default();
        let last_work = (0, NodeId(0), GroupId(0));
        Self {
            history,
            pending,
            live,
            deleted_at,
            expected_hosts,
            last_work,
            failed: 0,
            doomed: BTreeSet::new(),
            groups,
            next_group: 0,
            tokens: 0,
        }
    }

    pub(super) fn process_ended(&mut self, process: Process) {
        let before = self.pending.len();
        self.pending.retain(|_, (at, _)| *at != process);
        self.failed += (before - self.pending.len()) as u64;
    }

    /// Drops a request whose member has been erased while its process was paused.
    pub(super) fn admit(&mut self, host: &SimHost, event: HostEvent) -> Option<HostEvent> {
        if let HostEvent::Member(group, MemberEvent::Request(request)) = &event
            && host.running.as_ref().is_some_and(|it| it.core.node(*group).is_none())
        {
            self.pending.remove(&request.token());
            self.failed += 1;
            return None;
        }
        Some(event)
    }
}

impl World<'_> {
    /// A host that has a member of `group`.
    fn host_of(&mut self, group: GroupId) -> Option<NodeId> {
        let has = |host: &SimHost| {
            let running = host.running.as_ref().filter(|it| it.is_serving);
            running.is_some_and(|it| group == DIRECTORY || it.states.contains_key(&group))
        };
        let hosts: Vec<NodeId> =
            self.hosts.iter().filter(|(_, it)| has(it)).map(|(id, _)| *id).collect();
        self.random.pick(&hosts).copied()
    }

    fn send(
        &mut self,
        (host, group): (NodeId, GroupId),
        pending: Pending,
        request: impl FnOnce(RequestToken, Time) -> ClientRequest,
    ) {
        let SimHost { running: Some(running), clock, .. } = &self.hosts[&host] else { return };
        self.clients.tokens += 1;
        let (process, token) = (running.process, RequestToken(self.clients.tokens));
        let request = request(token, clock.at(self.now).after(self.plan.patience_us));
        self.clients.pending.insert(token, (process, pending));
        self.after(
            0,
            Event::Process(
                process,
                Step::Event(HostEvent::Member(group, MemberEvent::Request(request))),
            ),
        );
    }

    /// A group that exists. Some are busy, and most are quiet.
    fn any_group(&mut self, is_for_client: bool) -> Option<GroupId> {
        let count = self.clients.live.len() as u64;
        let among = if is_for_client && self.random.chance(19, 20) { count.min(3) } else { count };
        self.clients.live.iter().nth(self.random.below(among) as usize).copied()
    }

    pub(super) fn client(&mut self) {
        if self.stage != Stage::Faults {
            return;
        }
        let think_us = self.random.below(self.plan.think_us_max);
        self.after(think_us, Event::Client);
        // The checker needs a limit to the operations that overlap.
        let group = self.any_group(true).filter(|_| self.clients.pending.len() < 12);
        let Some((host, group)) = group.and_then(|group| Some((self.host_of(group)?, group)))
        else {
            return;
        };
        let key = self.random.below(KEYS);
        if self.random.chance(1, 3) {
            return self.read(host, group, key);
        }
        let value = self.clients.tokens + 1;
        let input = Access { key: (group, key), verb: Verb::Swap(value) };
        let operation = self.clients.history.invoke(value, input, self.now);
        let command = command(group, key, value, self.random.below(400) as usize);
        self.send((host, group), Pending::Write(operation), |token, deadline| {
            ClientRequest::Propose { token, command, deadline }
        });
    }

    pub(super) fn read(&mut self, host: NodeId, group: GroupId, key: u64) {
        let input = Access { key: (group, key), verb: Verb::Read };
        let operation = self.clients.history.invoke(self.clients.tokens + 1, input, self.now);
        self.send((host, group), Pending::Read(operation, group, key), |token, deadline| {
            ClientRequest::Read { token, deadline }
        });
    }

    pub(super) fn operator(&mut self) {
        if self.stage != Stage::Faults {
            return;
        }
        // Creations without an answer may have succeeded too.
        let Clients { live, doomed, next_group, groups, .. } = &self.clients;
        let lacks_groups =
            (live.len() as u64) < *groups && *next_group < doomed.len() as u64 + 2 * groups + 20;
        let pause_us =
            self.random.below(if lacks_groups { 1_000_000 / self.clients.groups } else { 600_000 });
        self.after(pause_us, Event::Operator);
        let (hosts, known) =
            (self.any_hosts(), GroupId(self.random.below(self.clients.next_group)));
        match (self.random.below(8), self.any_group(false)) {
            // A second creation must change nothing, also after a deletion.
            (0, _) => self.tell_directory(Command::Create(known, hosts)),
            _ if lacks_groups => self.create_group(),
            (1 | 2, Some(group)) => self.tell_directory(Command::Delete(group)),
            _ => self.move_group(),
        }
    }

    pub(super) fn create_group(&mut self) {
        let (group, hosts) = (GroupId(self.clients.next_group), self.any_hosts());
        self.clients.next_group += 1;
        self.tell_directory(Command::Create(group, hosts));
    }

    pub(super) fn move_group(&mut self) {
        if let (Some(group), hosts) = (self.any_group(false), self.any_hosts()) {
            self.tell_directory(Command::Move(group, hosts));
        }
    }

    /// Hosts for a group. They must survive the loss of a disk, if one is planned.
    fn any_hosts(&mut self) -> BTreeSet<NodeId> {
        let wanted = if self.plan.loses_disks {
            3
        } else {
            *self.random.pick(&[1, 2, 3, 3, 3, 3, 4]).expect("not empty")
        };
        let mut hosts = BTreeSet::new();
        while hosts.len() < self.hosts.len().min(wanted) {
            hosts.insert(self.any_host());
        }
        hosts
    }

    fn tell_directory(&mut self, command: Command) {
        let Some(host) = self.host_of(DIRECTORY) else { return };
        self.log(|| format!("the operator asks host {host} for {command:?}"));
        match &command {
            Command::Delete(group) => {
                self.clients.live.remove(group);
                self.clients.doomed.insert(*group);
            }
            Command::Move(group, hosts) => self.expect_hosts(*group, Some(hosts.clone())),
            _ => {}
        }
        let bytes = command.encode();
        self.send((host, DIRECTORY), Pending::Directory(command), |token, deadline| {
            ClientRequest::Propose { token, command: bytes, deadline }
        });
    }

    fn expect_hosts(&mut self, group: GroupId, hosts: Option<BTreeSet<NodeId>>) {
        self.clients.expected_hosts.entry(group).and_modify(|known| *known = None).or_insert(hosts);
    }

    /// Uses the handle of a member, as the application of a single group does.
    pub(super) fn use_handle(&mut self, change: Option<fn(NodeId) -> Change>) {
        let Some(group) = self.any_group(false) else { return };
        let (Some(host), other) = (self.host_of(group), self.any_host()) else { return };
        let Some(change) = change.map(|change| change(other)) else {
            return self.send((host, group), Pending::Other, |token, deadline| {
                ClientRequest::Transfer { token, to: other, deadline }
            });
        };
        self.log(|| format!("the application on host {host} asks group {group} for {change:?}"));
        self.expect_hosts(group, None);
        let change = MemberChange {
            contacts: BTreeMap::from([(other, format!("host-{other}"))]),
            ..change.into()
        };
        self.send((host, group), Pending::Other, |token, deadline| ClientRequest::Change {
            token,
            change,
            deadline,
        });
    }

    pub(super) fn answered(&mut self, token: RequestToken, answer: Answer) -> Check {
        let second = || Breach(Property::AnsweredOnce, format!("{token:?} is answered again"));
        let (process, pending) = self.clients.pending.remove(&token).ok_or_else(second)?;
        self.clients.failed += u64::from(matches!(answer, Answer::Refused(_)));
        match (pending, answer) {
            (Pending::Write(operation), Answer::Applied { mut reply, .. }) => {
                self.count("a command was acknowledged");
                self.clients.history.respond(operation, Seen::Value(reply.get_u64_le()), self.now);
            }
            (Pending::Read(operation, group, key), Answer::ReadReady) => {
                let state = self.running(process).and_then(|it| it.states.get(&group));
                if let Some(value) = state.map(|it| it.lock().expect("no panic")[1 + key as usize])
                {
                    self.clients.history.respond(operation, Seen::Value(value), self.now);
                }
            }
            (Pending::Write(operation) | Pending::Read(operation, ..), Answer::Refused(error))
                if !error.may_be_done() =>
            {
                self.clients.history.refuse(operation);
            }
            (Pending::Directory(command), Answer::Applied { reply, .. }) => {
                match (command, Reply::decode(&reply)) {
                    (Command::Create(group, _), Reply::Done)
                        if !self.clients.doomed.contains(&group) =>
                    {
                        self.count("a group was created");
                        self.clients.live.insert(group);
                    }
                    (Command::Delete(group), reply) => {
                        ensure!(
                            reply == Reply::Done,
                            ChangeIsDone,
                            "deleting group {group}: {reply:?}"
                        );
                        self.count("a group was deleted");
                        self.clients.live.remove(&group);
                        self.clients.deleted_at.entry(group).or_insert(self.now);
                    }
                    (Command::Move(..), Reply::Done) => self.count("a group was moved"),
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}
