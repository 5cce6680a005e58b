//! How messages travel, and what servers do with the requests of the client.

use crate::client::Ask;
use crate::event::{Letter, Loss, StepEvent};
use crate::input::{Payload, Trigger};
use crate::machine::Command;
use crate::network::{Body, End, Packet};
use crate::random::{between, random};
use crate::run::RunTime;
use crate::server::Server;
use crate::world::{Due, World};
use driftless_raft::{Index, Input, Message, NodeId, Position, Raft, ReadId, SnapshotOutcome};
use std::rc::Rc;

impl World {
    /// Sends a message.
    pub(crate) fn send(&mut self, from: End, to: End, body: Body, cause: usize) {
        let is_doomed = match &body {
            Body::Reply { request, .. } => self.loses_reply(*request),
            _ => false,
        };
        let latency = self.latency(from, to);
        // Where time stands still, the client's messages arrive at once: only the algorithm's wait.
        let arrives_at = match (self.is_manual, from.and(to)) {
            (true, Some(_)) => None,
            (true, None) => Some(self.now),
            (false, _) => Some(self.now + latency),
        };
        let packet = Packet {
            from,
            to,
            sent_at: self.now,
            sent_in: self.recorder.steps.len(),
            arrives_at,
            is_doomed,
            body: Rc::new(body),
        };
        let message = self.add_packet(packet);
        let Some(packet) = self.network.packets.get(&message) else { return };
        let rule = match &*packet.body {
            Body::Raft { message, .. } => rule_of_sending(message),
            _ => None,
        };
        let event = StepEvent::Sent(Letter::new(message, packet));
        self.record(from, event, rule, Some(cause));
        if is_doomed || self.network.is_cut(from, to) {
            self.after(latency / 2, Due::Loss(message));
        }
    }

    pub(crate) fn latency(&self, from: End, to: End) -> RunTime {
        let end = |end: End| end.map_or(0, |id| id.0);
        between(self.timing.latency, random(&[self.seed, end(from), end(to) << 32, self.now]))
    }

    /// Adds a message to the network, and returns its number.
    pub(crate) fn add_packet(&mut self, packet: Packet) -> u64 {
        let message = self.network.add(packet);
        if let Some(at) = self.network.packets.get(&message).and_then(|packet| packet.arrives_at) {
            self.at(at, Due::Arrival(message));
        }
        self.observe_message(message);
        message
    }

    fn loses_reply(&mut self, request: u64) -> bool {
        let request = self.client.requests.get_mut(&request);
        request.is_some_and(|request| std::mem::take(&mut request.loses_reply))
    }

    /// A message is due to arrive. It waits as long as the receiver is suspended.
    pub(crate) fn arrive(&mut self, message: u64) {
        let Some(packet) = self.network.packets.get(&message) else { return };
        if packet.arrives_at == Some(self.now) {
            self.deliver(message, None);
        }
    }

    /// Delivers a message now. `cause` is the visitor's action, if any.
    pub(crate) fn deliver(&mut self, message: u64, cause: Option<usize>) {
        let Some(packet) = self.network.packets.get(&message).cloned() else { return };
        let (from, to) = (packet.from, packet.to);
        let Some(receiver) = to else {
            self.remove_packet(message);
            self.client_receives(&packet);
            return;
        };
        let loss = match self.servers.get(&receiver).map(|server| server.process.as_ref()) {
            Some(Some(process)) if process.is_suspended => return,
            Some(Some(_)) if packet.is_doomed => Some(Loss::Dropped),
            Some(Some(_)) if self.network.is_cut(from, to) => Some(Loss::Cut),
            Some(Some(_)) if !self.accepts_disks(from, receiver) => Some(Loss::UnknownDisk),
            Some(Some(_)) => None,
            _ => Some(Loss::Down),
        };
        if let Some(loss) = loss {
            self.lose(message, loss, cause);
            return;
        }
        self.remove_packet(message);
        let event = Some(StepEvent::Delivered(Letter::new(message, &packet)));
        let cause = cause.or(Some(packet.sent_in));
        match (&*packet.body, from) {
            (Body::Raft { message, commands, snapshot }, Some(sender)) => {
                let payload = Payload {
                    commands: commands.clone(),
                    snapshot: snapshot.clone(),
                    proposal: None,
                };
                let rule = matches!(message, Message::AppendStored { .. }).then_some("SL.5");
                let input = Input::Receive { from: sender, message: message.clone() };
                self.input(receiver, input, &payload, Trigger { event, rule, cause });
                if packet.is_snapshot() {
                    self.report_snapshot(&packet, SnapshotOutcome::Delivered);
                }
            }
            (Body::Request { request, token }, _) => {
                let trigger = Trigger { event, rule: None, cause };
                self.serve(receiver, *request, *token, trigger);
            }
            _ => {}
        }
    }

    fn remove_packet(&mut self, message: u64) {
        self.network.packets.remove(&message);
        self.observe_message(message);
    }

    /// Whether both servers accept each other's messages. Servers refuse a member that lost its
    /// disk, until the membership names the new disk.
    fn accepts_disks(&self, from: End, to: NodeId) -> bool {
        let Some(from) = from else { return true };
        let (Some(one), Some(other)) = (self.servers.get(&from), self.servers.get(&to)) else {
            return false;
        };
        let accepts = |one: &Server, other: &Server| {
            let disk = other.disk.restored.replacement;
            let known = one.log().membership().readmitted.get(&other.id);
            one.disk.restored.replacement.is_some() || disk.is_none() || known == disk.as_ref()
        };
        accepts(one, other) && accepts(other, one)
    }

    /// A message ends at the place where its link is cut, if it still is.
    pub(crate) fn lose_on_the_way(&mut self, message: u64) {
        let Some(packet) = self.network.packets.get(&message) else { return };
        if packet.is_doomed {
            self.lose(message, Loss::Dropped, None);
        } else if self.network.is_cut(packet.from, packet.to) {
            self.lose(message, Loss::Cut, None);
        }
    }

    /// A message is lost.
    pub(crate) fn lose(&mut self, message: u64, loss: Loss, cause: Option<usize>) {
        let Some(packet) = self.network.packets.get(&message).cloned() else { return };
        self.remove_packet(message);
        let event = StepEvent::Lost(Letter::new(message, &packet), loss);
        let step = self.record(packet.to, event, None, cause.or(Some(packet.sent_in)));
        if packet.is_snapshot() {
            self.report_snapshot(&packet, SnapshotOutcome::Failed);
        }
        // The client notices that a server is down, but not that a message is lost.
        if let (Body::Request { request, .. }, Loss::Down) = (&*packet.body, loss) {
            self.ask_later(*request, step);
        }
    }

    /// The sender of a snapshot learns whether it arrived.
    fn report_snapshot(&mut self, packet: &Packet, outcome: SnapshotOutcome) {
        let Body::Raft { message: Message::InstallSnapshot { term, .. }, .. } = &*packet.body
        else {
            return;
        };
        if let (Some(from), Some(to)) = (packet.from, packet.to) {
            let input = Input::SnapshotSent { to, term: *term, outcome };
            let cause = self.recorder.steps.len().saturating_sub(1);
            self.input(from, input, &Payload::default(), Trigger::of(cause));
        }
    }

    /// A server receives a request of the client.
    fn serve(&mut self, id: NodeId, number: u64, token: u64, trigger: Trigger) {
        let Some(request) = self.client.requests.get(&number) else { return };
        let Some(server) = self.servers.get(&id) else { return };
        let deadline = server.clock.at(self.now).after(2 * server.config.election_timeout_us);
        let is_witness = server.is_witness();
        let has_lease = server.raft().is_some_and(|raft| raft.has_lease(server.clock.at(self.now)));
        let rule = if has_lease { "RI.3" } else { "RI.2" };
        match request.ask.clone() {
            Ask::Change(operation) => {
                let command = Command { token, request: Some(number), operation };
                let payload = Payload { proposal: Some((number, command)), ..Payload::default() };
                self.input(id, Input::Propose { count: 1 }, &payload, trigger);
            }
            Ask::Read { is_stale, .. } if is_stale || is_witness => {
                let Some(event) = trigger.event else { return };
                let cause = self.record(Some(id), event, None, trigger.cause);
                if is_witness {
                    self.redirect(id, number, cause);
                } else {
                    self.answer_read(id, number, cause);
                }
            }
            Ask::Read { .. } => {
                self.reads += 1;
                let read = ReadId(self.reads);
                if let Some(process) = self.process_of(id) {
                    process.reads.insert(read, number);
                }
                let trigger = Trigger { rule: Some(rule), ..trigger };
                self.input(id, Input::Read { id: read, deadline }, &Payload::default(), trigger);
            }
        }
    }

    /// Answers a read from the state of this server.
    pub(crate) fn answer_read(&mut self, id: NodeId, number: u64, cause: usize) {
        let Some(Ask::Read { key, .. }) = self.client.requests.get(&number).map(|it| &it.ask)
        else {
            return;
        };
        let Some(process) = self.servers.get(&id).and_then(|server| server.process.as_ref()) else {
            return;
        };
        let value = process.machine.data.get(key).cloned();
        let applied = Index(process.machine.applied);
        let seen = process.raft.log_terms().position_at(applied);
        let seen = seen.unwrap_or(Position { index: applied, ..Position::ZERO });
        self.reply(id, number, value, seen, cause);
    }

    /// A server sends the client a result.
    pub(crate) fn reply(
        &mut self,
        id: NodeId,
        request: u64,
        value: Option<String>,
        seen: Position,
        cause: usize,
    ) {
        self.send(Some(id), None, Body::Reply { request, value, seen }, cause);
    }

    /// A server tells the client that it does not lead.
    pub(crate) fn redirect(&mut self, id: NodeId, request: u64, cause: usize) {
        let raft = self.servers.get(&id).and_then(|server| server.raft());
        let leader = raft.and_then(Raft::leader);
        self.send(Some(id), None, Body::Redirect { request, leader }, cause);
    }
}

/// The rule by which a message is sent, if that is not the decision before it.
pub(crate) fn rule_of_sending(message: &Message) -> Option<&'static str> {
    Some(match message {
        Message::RequestVote { .. } => "SC.4",
        Message::Append { runs, .. } if runs.is_empty() => "SL.2",
        Message::Append { .. } => "SL.4",
        Message::AppendStored { .. } => "ST.1",
        Message::InstallSnapshot { .. } => "SN.2",
        Message::TimeoutNow { .. } => "LT.2",
        Message::PreVote { .. } => "PV.1",
        _ => return None,
    })
}
