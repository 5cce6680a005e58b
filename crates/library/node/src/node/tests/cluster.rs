//! A cluster whose links and disks execute every job immediately.

use super::member::{Tally, TestMember, log_job, open_snapshots, snapshot_job};
use crate::Node;
use crate::port::{Action, Answer, ClientRequest, Event, LinkId, NodeOptions, RequestToken};
use bytes::Bytes;
use driftless_codec::{PeerFrame, Version};
use driftless_log::{Identity, Recovered};
use driftless_machine::Durable;
use driftless_raft::{GroupId, LogTerms, Membership, Moment, NodeId, Position, Role, Time};
use std::collections::{BTreeMap, VecDeque};

pub(super) struct Cluster {
    pub(super) now: u64,
    pub(super) random: u64,
    pub(super) members: BTreeMap<u64, TestMember>,
    /// Undelivered events, and the receiver of each.
    pub(super) queue: VecDeque<(u64, Event)>,
    /// The members at the two ends of each link.
    pub(super) links: BTreeMap<u64, (u64, u64)>,
    pub(super) next_link: u64,
    pub(super) isolated: Vec<u64>,
    /// The members that announce an older version of the protocol.
    pub(super) older: BTreeMap<u64, Version>,
    pub(super) options: fn(NodeId) -> NodeOptions,
}

pub(super) fn options(id: NodeId) -> NodeOptions {
    NodeOptions { allows_joins: true, first_listen_us: 0, ..NodeOptions::new(id) }
}

impl Cluster {
    pub(super) fn new(size: u64, options: fn(NodeId) -> NodeOptions) -> Self {
        Self::with_older(size, options, BTreeMap::new())
    }

    pub(super) fn with_older(
        size: u64,
        options: fn(NodeId) -> NodeOptions,
        older: BTreeMap<u64, Version>,
    ) -> Self {
        let mut cluster = Self {
            now: 1,
            random: 7,
            members: BTreeMap::new(),
            queue: VecDeque::new(),
            links: BTreeMap::new(),
            next_link: 0,
            isolated: Vec::new(),
            older,
            options,
        };
        for id in 1..=size {
            cluster.members.insert(id, TestMember::new(id, false));
        }
        for id in 1..=size {
            cluster.start(id);
        }
        cluster
    }

    /// Starts a joining member.
    pub(super) fn join(&mut self, id: u64) {
        self.members.insert(id, TestMember::new(id, true));
        self.start(id);
    }

    pub(super) fn moment(&mut self) -> Moment {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        Moment { now: Time(self.now), random: self.random >> 16 }
    }

    pub(super) fn start(&mut self, id: u64) {
        let moment = self.moment();
        let founders = self.members.iter().filter(|(_, member)| !member.joined);
        let founders = Membership::of(founders.map(|(id, _)| NodeId(*id)));
        let member = self.members.get_mut(&id).expect("a member");
        let Tally { is_compared, version, .. } = member.machine;
        member.machine = Tally { is_compared, version, ..Tally::default() };
        member.stopped = None;
        member.dials.clear();
        member.asked.clear();
        let disk = &mut member.disk;
        disk.boots += 1;
        member.snapshots = open_snapshots(disk);
        let snapshot = disk.snapshot.clone().or_else(|| disk.base.clone());
        let starts_empty = member.joined || disk.replacement;
        let at_start = if starts_empty { Membership::default() } else { founders };
        let at_base = snapshot.as_ref().map_or(at_start, |meta| meta.membership.clone());
        let base = snapshot.as_ref().map_or(Position::ZERO, |meta| meta.last);
        let mut log_terms = LogTerms::new(base, at_base);
        for entry in disk.entries.iter().filter(|entry| entry.position.index > base.index) {
            let (term, index) = (entry.position.term, entry.position.index);
            log_terms.append(driftless_raft::TermRange { term, first: index, last: index });
            if let Some(membership) = entry.membership() {
                log_terms.append_membership(membership);
            }
        }
        let positions = disk.entries.iter().map(|entry| entry.position);
        let is_damaged = |at: &Position| member.damaged.contains(&at.index.0);
        let damaged = positions.filter(|at| at.index > base.index && is_damaged(at)).collect();
        let recovered = Recovered {
            group: GroupId(1),
            hard_state: disk.hard_state,
            membership: log_terms.membership().clone(),
            trail: log_terms,
            snapshot,
            damaged,
        };
        let (boots, replacement, cluster) = (disk.boots, disk.replacement, disk.cluster.clone());
        let created = Identity::new(9, NodeId(id), member.incarnation);
        let identity = Identity { boots, replacement, cluster, ..created };
        let options = (self.options)(NodeId(id));
        let peers = disk.peers.clone();
        let node = Node::new(options, identity, recovered, peers, &Durable::default(), moment);
        let mut node = node.expect("it starts");
        node.attach(&member.machine, &mut Vec::new());
        node.enable_comparisons(&mut member.machine);
        member.node = Some(node);
        let running: Vec<u64> =
            self.members.iter().filter(|(_, m)| m.node.is_some()).map(|(id, _)| *id).collect();
        for other in running.into_iter().filter(|other| *other != id) {
            if !self.members[&id].joined && !self.members[&other].joined {
                self.connect(id, other);
                self.connect(other, id);
            } else if self.members[&other].dials.contains(&id) {
                self.connect(other, id);
            }
        }
        self.flush(id);
        self.settle();
    }

    pub(super) fn connect(&mut self, from: u64, to: u64) {
        if self.isolated.contains(&from) || self.isolated.contains(&to) {
            return;
        }
        self.next_link += 1;
        let link = LinkId(self.next_link);
        self.links.insert(link.0, (from, to));
        self.queue.push_back((to, Event::Accepted { link }));
        self.queue.push_back((from, Event::Connected { link, peer: NodeId(to) }));
    }

    /// Opens the links that members want and do not have, and delivers all events.
    fn connect_missing(&mut self) {
        self.open_missing_links();
        self.settle();
    }

    /// Opens the missing links, without delivering any event.
    fn open_missing_links(&mut self) {
        let wants = |(id, member): (&u64, &TestMember)| {
            let node = member.node.as_ref().filter(|_| member.stopped.is_none());
            let dials = member.dials.iter().filter(|_| node.is_some());
            dials.map(|peer| (*id, *peer)).collect::<Vec<_>>()
        };
        let wanted: Vec<(u64, u64)> = self.members.iter().flat_map(wants).collect();
        for (from, to) in wanted {
            let runs = self
                .members
                .get(&to)
                .is_some_and(|peer| peer.node.is_some() && peer.stopped.is_none());
            if runs && !self.links.values().any(|ends| *ends == (from, to)) {
                self.connect(from, to);
            }
        }
    }

    /// Kills a member and closes its links. Its disk remains.
    pub(super) fn kill(&mut self, id: u64) {
        self.crash(id);
        self.settle();
    }

    /// Kills a member, without delivering any event.
    pub(super) fn crash(&mut self, id: u64) {
        self.members.get_mut(&id).expect("a member").node = None;
        self.queue.retain(|(to, _)| *to != id);
        self.unlink(id);
    }

    pub(super) fn unlink(&mut self, id: u64) {
        let gone: Vec<(u64, (u64, u64))> = self
            .links
            .iter()
            .filter(|(_, (from, to))| *from == id || *to == id)
            .map(|(link, ends)| (*link, *ends))
            .collect();
        for (link, (from, to)) in gone {
            self.links.remove(&link);
            for end in [from, to] {
                self.queue.push_back((end, Event::Closed { link: LinkId(link) }));
            }
        }
    }

    pub(super) fn flush(&mut self, id: u64) {
        let moment = self.moment();
        let mut actions = Vec::new();
        if let Some(member) = self.members.get_mut(&id) {
            member.flush(moment, &mut actions);
        }
        self.carry_out(id, actions);
    }

    /// Delivers all events.
    pub(super) fn settle(&mut self) {
        for _ in 0..100_000 {
            if self.queue.is_empty() {
                return;
            }
            self.deliver_one();
        }
        panic!("there is always another event");
    }

    pub(super) fn deliver_one(&mut self) {
        let Some((id, event)) = self.queue.pop_front() else { return };
        let moment = self.moment();
        let mut actions = Vec::new();
        if let Some(member) = self.members.get_mut(&id)
            && let Some(node) = &mut member.node
        {
            node.handle(moment, event, &mut actions);
            member.flush(moment, &mut actions);
            self.carry_out(id, actions);
        }
    }

    /// Delivers one event after the other until the condition holds.
    #[track_caller]
    pub(super) fn run_until(&mut self, holds: impl Fn(&Self) -> bool) {
        for _ in 0..100_000 {
            if holds(self) {
                return;
            }
            if self.queue.is_empty() {
                let wants = |(id, member): (&u64, &TestMember)| {
                    Some((member.node.as_ref()?.deadline()?.0, *id))
                };
                let next = self.members.iter().filter_map(wants).min();
                let (at, id) = next.expect("a member has a deadline");
                self.now = self.now.max(at);
                self.queue.push_back((id, Event::Wake));
                self.open_missing_links();
            }
            self.deliver_one();
        }
        panic!("the condition never holds");
    }

    /// Advances the time, from one deadline to the next.
    pub(super) fn advance(&mut self, micros: u64) {
        let until = self.now + micros;
        for _ in 0..100_000 {
            let next = self
                .members
                .iter()
                .filter_map(|(id, member)| Some((member.node.as_ref()?.deadline()?.0, *id)))
                .min();
            match next {
                Some((at, id)) if at <= until => {
                    self.now = self.now.max(at);
                    self.queue.push_back((id, Event::Wake));
                    self.settle();
                    self.connect_missing();
                }
                _ => {
                    self.now = until;
                    return;
                }
            }
        }
        panic!("deadlines do not advance");
    }

    pub(super) fn carry_out(&mut self, id: u64, actions: Vec<Action>) {
        for action in actions {
            let member = self.members.get_mut(&id).expect("a member");
            let event = match action {
                Action::Log(job) => {
                    let done = log_job(member, job);
                    if let Some(waiting) = &mut member.stalled {
                        waiting.push(done);
                        continue;
                    }
                    Some(Event::Log(done))
                }
                Action::Apply(job) => {
                    let mut outcome = job.run(&mut member.machine);
                    if member.drops_replies {
                        outcome.replies.bytes.clear();
                    }
                    member.batch = Some(outcome);
                    member.batch.take_if(|_| !member.applies_wait).map(Event::Applied)
                }
                Action::Snapshot(job) => snapshot_job(member, job).map(Event::Snapshot),
                Action::Write { link, frame } => {
                    member.written_bytes += frame.len();
                    let isolated = self.isolated.contains(&id);
                    if let Some(&(from, to)) = self.links.get(&link.0).filter(|_| !isolated) {
                        let other = if id == from { to } else { from };
                        let frame = Bytes::from(frame.parts.concat());
                        let frame = match self.older.get(&id) {
                            Some(version) => with_version(&frame, *version),
                            None => frame,
                        };
                        self.queue.push_back((other, Event::Frame { link, frame }));
                    }
                    None
                }
                Action::Close { link } => {
                    if let Some((from, to)) = self.links.remove(&link.0) {
                        let other = if id == from { to } else { from };
                        self.queue.push_back((other, Event::Closed { link }));
                    }
                    None
                }
                Action::Answer { token, answer } => {
                    let before = member.answers.insert(token.0, answer);
                    assert_eq!(before, None, "answered twice");
                    None
                }
                Action::PassRequest { request, reply_to } => {
                    member.asked.push_back((request, reply_to));
                    None
                }
                Action::Report(report) => {
                    member.reports.push(report);
                    None
                }
                Action::Dial { peer, address } => {
                    let id_part = address.split('/').next().unwrap_or_default();
                    assert_eq!(
                        id_part,
                        peer.0.to_string(),
                        "the address begins with the member ID"
                    );
                    member.dials.insert(peer.0);
                    let runs = self.members.get(&peer.0).is_some_and(|peer| peer.node.is_some());
                    if runs && !self.links.values().any(|ends| *ends == (id, peer.0)) {
                        self.connect(id, peer.0);
                    }
                    None
                }
                Action::HangUp { peer } => {
                    member.dials.remove(&peer.0);
                    None
                }
                // The simulator and the tests with sockets cover lookups.
                Action::LookUp { .. }
                | Action::StatusChanged
                | Action::MembersChanged
                | Action::ReachedChanged
                | Action::UpgradeChanged => None,
                Action::Stop(reason) => {
                    member.stopped = Some(reason);
                    None
                }
            };
            if let Some(event) = event {
                self.queue.push_back((id, event));
            }
        }
    }

    pub(super) fn leader(&self) -> u64 {
        let leads = |member: &TestMember| {
            member.node.as_ref().is_some_and(|node| node.status().role == Role::Leader)
        };
        *self.members.iter().find(|(_, member)| leads(member)).expect("there is a leader").0
    }

    pub(super) fn followers(&self) -> Vec<u64> {
        let leader = self.leader();
        self.members.keys().copied().filter(|id| *id != leader).collect()
    }

    pub(super) fn propose(&mut self, id: u64, token: u64, command: &'static str) {
        self.enqueue_command(id, token, command);
        self.settle();
    }

    /// Queues a command without delivering it, so that several can arrive together.
    pub(super) fn enqueue_command(&mut self, id: u64, token: u64, command: &'static str) {
        let request = ClientRequest::Propose {
            token: RequestToken(token),
            command: Bytes::from_static(command.as_bytes()),
            deadline: Time(self.now + 5_000_000),
        };
        self.queue.push_back((id, Event::Client(request)));
    }

    pub(super) fn read(&mut self, id: u64, token: u64) {
        let deadline = Time(self.now + 5_000_000);
        let request = ClientRequest::Read { token: RequestToken(token), deadline };
        self.queue.push_back((id, Event::Client(request)));
        self.settle();
    }

    pub(super) fn answer(&self, id: u64, token: u64) -> Option<&Answer> {
        self.members[&id].answers.get(&token)
    }

    #[track_caller]
    pub(super) fn assert_applied(&self, id: u64, token: u64, expected: &str) {
        match self.answer(id, token) {
            Some(Answer::Applied { reply, .. }) => assert_eq!(reply, expected),
            other => panic!("request {token} at member {id}: {other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn assert_same_state(&self) {
        let first = &self.members[&1].machine;
        for (id, member) in &self.members {
            assert_eq!(&member.machine, first, "member {id}");
        }
    }
}

/// Returns the frame as an older program sends it.
fn with_version(frame: &Bytes, version: Version) -> Bytes {
    let (group, mut frame) = PeerFrame::decode(frame).expect("a valid frame");
    match &mut frame {
        PeerFrame::Hello(hello) => hello.version = version,
        PeerFrame::HelloReply(reply) => reply.version = version,
        _ => {}
    }
    frame.encode(group).concat().into()
}

pub(super) fn elected(size: u64, options: fn(NodeId) -> NodeOptions) -> Cluster {
    let mut cluster = Cluster::new(size, options);
    cluster.advance(3_000_000);
    cluster.leader();
    cluster
}
