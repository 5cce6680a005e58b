//! The members of a story: the links between them, a clock and disks. All of them advance only when
//! the story says so.

mod commands;

use driftless_raft::{
    Config, Effect, Effects, Index, Input, Membership, Message, Moment, NodeId, Persist, Promotion,
    Raft, Restored, Role, SnapshotOutcome, Source, Ticket, Time, Zone,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Default)]
pub(crate) struct World {
    pub(crate) output: Vec<String>,
    pub(crate) now: Time,
    flags: Vec<String>,
    members: BTreeMap<NodeId, Member>,
    links: BTreeMap<(NodeId, NodeId), VecDeque<Message>>,
    cut: BTreeSet<(NodeId, NodeId)>,
    /// The messages that were delivered.
    past: Vec<(NodeId, NodeId, Message)>,
    reads: u64,
}

struct Member {
    /// `None` while it is down.
    raft: Option<Raft>,
    disk: Restored,
    writes: VecDeque<Persist>,
    slow: bool,
    /// The offset of its clock in microseconds.
    ahead: u64,
}

impl World {
    fn start_group(&mut self, size: u64, flags: &[&str]) {
        let flags = flags.iter().map(ToString::to_string).collect();
        *self = Self { flags, ..Self::default() };
        let membership = Membership::of((1..=size).map(NodeId));
        for id in membership.iter() {
            self.add_member(id, &membership);
        }
    }

    fn add_member(&mut self, id: NodeId, membership: &Membership) {
        let disk = Restored::of(membership.clone());
        let writes = VecDeque::new();
        self.members.insert(id, Member { raft: None, disk, writes, slow: false, ahead: 0 });
        self.start(id);
    }

    fn start(&mut self, id: NodeId) {
        let flag = |name: &str| self.flag(name);
        let mut config = Config::new(id);
        config.pre_vote = !flag("no-pre-vote");
        config.check_quorum = !flag("no-check-quorum");
        if flag("readmit") {
            config.promotion = Promotion::Readmitted;
        }
        config.snapshots_from_followers = flag("delegate");
        if flag("lease") {
            config.lease_drift_ppm = Some(100_000);
        }
        if flag("ranked") {
            config.election_rank = 3 - u32::try_from(id.0).unwrap().min(3);
        }
        if flag("quiesce") {
            config.quiesce_after_us = Some(250_000);
        }
        if flag("zones") {
            (config.zone, config.commit_zones_min) = (zone(id), 2);
        }
        if flag("ticks") {
            config.election_timeout_us = 4;
            config.heartbeat_interval_us = 1;
            config.election_jitter_us = 0;
            config.lease_drift_ppm = config.lease_drift_ppm.map(|_| 500_000);
        }
        if flag("small") {
            config.message_bytes_max = 1 << 10;
        }
        let now = self.now.after(self.member(id).ahead);
        let moment = Moment { now, random: random(id) };
        let member = self.member(id);
        member.raft = Some(Raft::new(config, member.disk.clone(), moment).unwrap());
    }

    fn flag(&self, name: &str) -> bool {
        self.flags.iter().any(|flag| flag == name)
    }

    /// Replaces the disk. The links are lost as well, because both ends know the old disk.
    fn wipe(&mut self, id: NodeId, incarnation: u64) {
        self.links.retain(|(from, to), _| *from != id && *to != id);
        let member = self.member(id);
        member.writes.clear();
        member.disk = Restored { replacement: Some(incarnation), ..Restored::default() };
        self.start(id);
        self.print(id, &format!("lost its disk, and has a new one, {incarnation}"));
    }

    fn restart(&mut self, id: NodeId) {
        self.start(id);
        let now = self.now.after(self.member(id).ahead);
        let raft = self.member(id).raft.as_mut().unwrap();
        raft.restore_lease_promise(raft.config().prior_promise_us(), now);
        let (term, log) = (self.raft(id).term(), self.raft(id).log_terms());
        let text = format!("restarts in term {term} with {log}");
        self.print(id, &text);
        self.step(id, Input::Wake);
    }

    fn crash(&mut self, id: NodeId) {
        let member = self.member(id);
        member.raft = None;
        let lost = member.writes.len();
        member.writes.clear();
        self.print(id, &format!("crashes, {lost} of its writes are lost"));
    }

    fn run(&mut self) {
        let all: Vec<NodeId> = self.members.keys().copied().collect();
        loop {
            let mut is_idle = true;
            for &from in &all {
                for &to in &all {
                    while self.deliver_one(from, to) {
                        is_idle = false;
                    }
                }
                while !self.members[&from].slow && self.sync_one(from) {
                    is_idle = false;
                }
            }
            if is_idle {
                return;
            }
        }
    }

    fn live(&mut self, micros: u64) {
        let end = self.now.after(micros);
        self.run();
        while self.next_deadline().is_some_and(|(at, _)| at <= end) {
            self.wake_next();
        }
        self.now = end;
    }

    /// Advances the clock to the next deadline, wakes that member, and runs until nothing is left to do.
    pub(crate) fn wake_next(&mut self) {
        let (at, id) = self.next_deadline().expect("a deadline");
        self.now = self.now.max(at);
        self.step(id, Input::Wake);
        self.run();
    }

    fn next_deadline(&self) -> Option<(Time, NodeId)> {
        let members = self.members.iter();
        members.filter_map(|(&id, member)| Some((member.raft.as_ref()?.deadline()?, id))).min()
    }

    fn sync_one(&mut self, id: NodeId) -> bool {
        let Some(ticket) = self.write_one(id) else { return false };
        self.print(id, &format!("write {ticket} is durable"));
        self.step(id, Input::Persisted { ticket });
        true
    }

    /// Completes the oldest write without notifying the member.
    fn write_one(&mut self, id: NodeId) -> Option<Ticket> {
        let persist = self.member(id).writes.pop_front()?;
        let disk = &mut self.member(id).disk;
        disk.hard_state = persist.hard_state;
        if let Some(from) = persist.truncate_from {
            disk.trail.truncate_from(from);
        }
        if let Source::Snapshot { last, membership } = persist.source {
            if disk.trail.contains(last) {
                disk.trail.compact(last);
            } else {
                disk.trail.reset(last, *membership);
            }
        }
        for &run in &persist.runs {
            disk.trail.append(run);
        }
        for entry in persist.memberships {
            disk.trail.append_membership(entry);
        }
        Some(persist.ticket)
    }

    /// Finds a message by its text, and delivers or drops it.
    fn pick(&mut self, verb: &str, from: NodeId, to: NodeId, text: &str) {
        let has_text = |message: &Message| message.to_string() == text;
        let link = self.links.entry((from, to)).or_default();
        if verb == "again" {
            let past = self
                .past
                .iter()
                .find(|(one, other, message)| (*one, *other) == (from, to) && has_text(message));
            link.extend(past.map(|(_, _, message)| message.clone()));
            return;
        }
        let found = link.iter().position(has_text);
        let Some(message) = found.and_then(|at| link.remove(at)) else {
            return self.print(from, &format!("has not sent this message to S{to}"));
        };
        if verb == "repeat" {
            link.push_back(message.clone());
        }
        link.push_front(message);
        match verb {
            "drop" => self.drop_one(from, to),
            _ => self.deliver_one(from, to),
        };
    }

    fn deliver_one(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(message) = self.links.get_mut(&(from, to)).and_then(VecDeque::pop_front) else {
            return false;
        };
        if self.members.get(&to).is_none_or(|member| member.raft.is_none()) {
            self.lose(from, to, &message);
            return true;
        }
        self.print(to, &format!("<- S{from}  {message}"));
        self.past.push((from, to, message.clone()));
        let delivered = match message {
            Message::InstallSnapshot { term, .. } => Some(term),
            _ => None,
        };
        if self.flag("zones") {
            self.step(to, Input::Located { peer: from, zone: Some(zone(from)) });
        }
        self.step(to, Input::Receive { from, message });
        if let Some(term) = delivered {
            let outcome = SnapshotOutcome::Delivered;
            self.step(from, Input::SnapshotSent { to, term, outcome });
        }
        true
    }

    fn drop_one(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(message) = self.links.get_mut(&(from, to)).and_then(VecDeque::pop_front) else {
            return false;
        };
        self.lose(from, to, &message);
        true
    }

    fn lose(&mut self, from: NodeId, to: NodeId, message: &Message) {
        self.print(from, &format!("-> S{to}  {message} (lost)"));
        if let Message::InstallSnapshot { term, .. } = *message {
            let outcome = SnapshotOutcome::Failed;
            self.step(from, Input::SnapshotSent { to, term, outcome });
        }
    }

    fn step(&mut self, id: NodeId, input: Input) {
        let now = self.now.after(self.member(id).ahead);
        let moment = Moment { now, random: random(id) };
        let Some(raft) = &mut self.members.get_mut(&id).unwrap().raft else { return };
        let mut effects = Effects::with_notes();
        raft.step(moment, input, &mut effects);
        for note in effects.notes.unwrap() {
            let text = match note.rule() {
                Some(rule) => format!("{note} ({rule})"),
                None => note.to_string(),
            };
            self.print(id, &text);
        }
        for effect in effects.list {
            self.carry_out(id, effect);
        }
    }

    fn carry_out(&mut self, id: NodeId, effect: Effect) {
        match effect {
            Effect::Persist(persist) => {
                self.print(id, &format!("writes {}: {persist}", persist.ticket));
                self.member(id).writes.push_back(persist);
            }
            Effect::Send { to, message } => self.send(id, to, message),
            Effect::SendEntries {
                to,
                term,
                prev,
                last_max,
                bytes_max,
                leader_commit,
                round,
                ..
            } => {
                // An entry has one kilobyte.
                let last = last_max.min(Index(prev.index.0 + (bytes_max >> 10).max(1)));
                let (prev_log, first) = (prev, prev.index.next());
                let log_terms = self.raft(id).log_terms();
                let runs = log_terms.runs_between(first, last);
                let memberships = log_terms.memberships_between(first, last);
                let message =
                    Message::Append { term, prev_log, runs, memberships, leader_commit, round };
                self.send(id, to, message);
                let bytes = (last.0 - prev.index.0) << 10;
                self.step(id, Input::Sent { to, term, last, bytes });
            }
            Effect::StopSnapshot { to, .. } => {
                self.print(id, &format!("stops the snapshot for S{to}"));
            }
            Effect::SendSnapshot { to, term, least, .. }
                if self.raft(id).log_terms().base().index < least =>
            {
                self.print(id, &format!("has no snapshot up to {least} for S{to}"));
                let outcome = SnapshotOutcome::Failed;
                self.step(id, Input::SnapshotSent { to, term, outcome });
            }
            Effect::SendSnapshot { to, resume, .. } if self.flag("chunks") => {
                let from = match resume {
                    Some((snapshot, bytes)) => format!("byte {bytes} of that up to {snapshot}"),
                    None => "the beginning".to_owned(),
                };
                self.print(id, &format!("sends S{to} a snapshot, from {from}"));
            }
            Effect::SendSnapshot { to, term, leader, .. } => {
                let last = self.raft(id).log_terms().base();
                let membership = self.raft(id).log_terms().membership_at(last.index).clone();
                let membership = Box::new(membership);
                self.send(id, to, Message::InstallSnapshot { term, leader, last, membership });
            }
            Effect::Accept { first, count } => {
                self.print(id, &format!("accepts {count} from {first} on"));
            }
            Effect::AcceptChange { at, .. } => {
                self.print(id, &format!("accepts the change at {at}"));
            }
            Effect::RefuseChange { .. } | Effect::RefuseTransfer { .. } => {}
            Effect::TransferEnded { to, outcome } => {
                self.print(id, &format!("ends the transfer to S{to}: {outcome:?}"));
            }
            Effect::MembershipChanged { membership } => {
                self.print(id, &format!("uses membership {membership}"));
            }
            Effect::Refuse { reason } => self.print(id, &format!("refuses: {reason:?}")),
            Effect::Apply { through } => self.print(id, &format!("applies up to {through}")),
            Effect::Restore { snapshot } => {
                self.print(id, &format!("loads the snapshot up to {snapshot}"));
            }
            Effect::ReadReady { id: read, index } => {
                self.print(id, &format!("read {read} may be served at {index}"));
            }
            Effect::ReadRefused { id: read, reason } => {
                self.print(id, &format!("read {read} is refused: {reason:?}"));
            }
            Effect::RoleChanged { role, term, leader } => {
                let role = match (role, leader) {
                    (Role::Follower, Some(leader)) => format!("follower of S{leader}"),
                    (Role::Follower, None) => "follower without a leader".to_owned(),
                    (Role::PreCandidate, _) => "pre-candidate".to_owned(),
                    (Role::Candidate, _) => "candidate".to_owned(),
                    (Role::Leader, _) => "LEADER".to_owned(),
                };
                self.print(id, &format!("is {role} in term {term}"));
            }
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        if self.cut.contains(&(from, to)) {
            self.lose(from, to, &message);
        } else {
            self.print(from, &format!("-> S{to}  {message}"));
            self.links.entry((from, to)).or_default().push_back(message);
        }
    }

    fn show(&mut self) {
        let lines: Vec<_> = self
            .members
            .iter()
            .map(|(&id, member)| {
                let Some(raft) = &member.raft else { return (id, "down".to_owned()) };
                let text = format!(
                    "term {}, {:?}, commit {}, durable {}: {}",
                    raft.term(),
                    raft.role(),
                    raft.commit_index(),
                    raft.durable_index(),
                    raft.log_terms()
                );
                (id, text)
            })
            .collect();
        for (id, text) in lines {
            self.print(id, &text);
        }
    }

    fn print(&mut self, id: NodeId, text: &str) {
        self.output.push(format!("S{id} {text}"));
    }

    fn member(&mut self, id: NodeId) -> &mut Member {
        self.members.get_mut(&id).unwrap()
    }

    pub(crate) fn raft(&self, id: NodeId) -> &Raft {
        self.members[&id].raft.as_ref().expect("a member that is up")
    }
}

/// The zone of a member, with the setting `zones`.
fn zone(id: NodeId) -> Zone {
    Zone(if id.0 <= 2 { 1 } else { 2 })
}

/// Spreads the election timeouts. S1 has the shortest one.
fn random(id: NodeId) -> u64 {
    id.0 * 10_000
}
