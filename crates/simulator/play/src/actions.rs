//! Carries out the visitor's actions. Each is possible at any time: if it makes no sense, its step says
//! why.

use crate::client::Ask;
use crate::event::{Loss, Refused, StepEvent};
use crate::input::{Payload, Trigger};
use crate::machine::Operation;
use crate::mutations;
use crate::run::{ActionKind, MembershipChange, RunTime};
use crate::server::{Process, Server};
use crate::world::{Due, World};
use driftless_raft::{Change, Input, NodeId, Raft, Restored, Role};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The consequence of an action, which follows after its step is recorded.
enum Consequence {
    Input(NodeId, Input),
    Lose(Vec<u64>, Loss),
    Deliver(u64),
    Ask { request: u64, to: NodeId },
    CompleteWrite(NodeId),
    SnapshotSaved(NodeId),
    Stopped(NodeId, String),
}

type Outcome = Result<Vec<Consequence>, Refused>;

impl World {
    /// The visitor acts now. `number` is the place of the action in the run.
    pub(crate) fn act(&mut self, number: usize, action: &ActionKind) {
        let begin = self.recorder.steps.len();
        let asked = self.client.requests.len();
        let outcome = self.perform(action);
        for id in std::mem::take(&mut self.touched) {
            self.observe(id, true);
        }
        let is_new = self.client.requests.len() > asked;
        let request = is_new.then_some(self.client.requests.len() as u64);
        let text = serde_json::to_string(action).unwrap_or_default();
        let (refused, consequences) = match outcome {
            Ok(consequences) => (None, consequences),
            Err(refused) => (Some(refused), Vec::new()),
        };
        let event = StepEvent::Action { action: number, text, request, refused };
        let step = self.record(action.server().map(NodeId), event, None, None);
        for consequence in consequences {
            self.follow(consequence, step);
        }
        self.finish_event(begin);
    }

    fn follow(&mut self, consequence: Consequence, cause: usize) {
        match consequence {
            Consequence::Input(id, input) => {
                self.input(id, input, &Payload::default(), Trigger::of(cause));
            }
            Consequence::Lose(messages, loss) => {
                for message in messages {
                    self.lose(message, loss, Some(cause));
                }
            }
            Consequence::Deliver(message) => self.deliver(message, Some(cause)),
            Consequence::Ask { request, to } => self.ask(request, to, cause),
            Consequence::CompleteWrite(id) => self.complete_write(id, None, Some(cause)),
            Consequence::SnapshotSaved(id) => self.snapshot_saved(id, Some(cause)),
            Consequence::Stopped(id, reason) => self.stop(id, reason, Trigger::of(cause)),
        }
    }

    fn perform(&mut self, action: &ActionKind) -> Outcome {
        match action {
            ActionKind::Crash { server, writes } => self.crash(NodeId(*server), *writes),
            ActionKind::Restart { server } => self.restart(NodeId(*server)),
            ActionKind::Suspend { server } => {
                self.active(NodeId(*server))?.is_suspended = true;
                Ok(Vec::new())
            }
            ActionKind::Resume { server } => self.resume(NodeId(*server)),
            ActionKind::SlowDisk { server, factor } => self.slow_disk(NodeId(*server), *factor),
            ActionKind::LoseDisk { server } => self.lose_disk(NodeId(*server)),
            ActionKind::SetClock { server, speed } => self.set_clock(NodeId(*server), *speed),
            ActionKind::Cut { links } => Ok(self.set_links(links, &[])),
            ActionKind::Heal { links: Some(links) } => Ok(self.set_links(&[], links)),
            ActionKind::Heal { links: None } => {
                self.network.cut.clear();
                self.observe_links();
                Ok(Vec::new())
            }
            ActionKind::Partition { groups } => Ok(self.partition(groups)),
            ActionKind::Hold { message } => self.set_arrival(*message, None),
            ActionKind::Release { message } => {
                let packet = self.network.packets.get(message).ok_or(Refused::NoSuchMessage)?;
                let latency = self.latency(packet.from, packet.to);
                self.set_arrival(*message, Some(self.now + latency))
            }
            ActionKind::Deliver { message } => {
                self.set_arrival(*message, Some(self.now))?;
                Ok(vec![Consequence::Deliver(*message)])
            }
            ActionKind::Drop { message } => {
                let exists = self.network.packets.contains_key(message);
                let lost = Consequence::Lose(vec![*message], Loss::Dropped);
                exists.then(|| vec![lost]).ok_or(Refused::NoSuchMessage)
            }
            ActionKind::Duplicate { message } => {
                let copy = self.network.packets.get(message).ok_or(Refused::NoSuchMessage)?.clone();
                self.add_packet(copy);
                Ok(Vec::new())
            }
            ActionKind::Write { .. }
            | ActionKind::Increment { .. }
            | ActionKind::Read { .. }
            | ActionKind::LoseReply { .. }
            | ActionKind::Retry { .. } => self.perform_for_client(action),
            ActionKind::BreakRule { mutation } => {
                self.mutation = Some(*mutation);
                self.recorder.see(&["mutation"], json!(mutations::name_of(*mutation)));
                Ok(Vec::new())
            }
            ActionKind::RestoreRules => {
                self.mutation = None;
                self.recorder.see(&["mutation"], Value::Null);
                Ok(Vec::new())
            }
            ActionKind::Continue => self.end_manual(),
            _ => self.perform_on_algorithm(action),
        }
    }

    fn perform_for_client(&mut self, action: &ActionKind) -> Outcome {
        let (ask, server) = match action.clone() {
            ActionKind::Write { key, value, server } => {
                (Ask::Change(Operation::Write { key, value }), server)
            }
            ActionKind::Increment { key, server } => {
                (Ask::Change(Operation::Increment { key }), server)
            }
            ActionKind::Read { key, server, stale } => (Ask::Read { key, is_stale: stale }, server),
            ActionKind::LoseReply { request } => {
                let entry = self.client.requests.get_mut(&request).ok_or(Refused::NoSuchRequest)?;
                let replies = self.network.find(|packet| packet.replies_to(request));
                entry.loses_reply = replies.is_empty();
                return Ok(vec![Consequence::Lose(replies, Loss::Dropped)]);
            }
            ActionKind::Retry { request, server, forgetful } => {
                let to = self.target(server)?;
                if !self.client.requests.contains_key(&request) {
                    return Err(Refused::NoSuchRequest);
                }
                let is_open = self.client.retry(request, forgetful);
                self.observe_request(request);
                let ask = Consequence::Ask { request, to };
                return is_open.then(|| vec![ask]).ok_or(Refused::NothingToDo);
            }
            _ => return Err(Refused::NothingToDo),
        };
        let to = self.target(server)?;
        let request = self.client.add(ask, self.now);
        self.observe_request(request);
        Ok(vec![Consequence::Ask { request, to }])
    }

    /// Actions that are inputs of the algorithm.
    fn perform_on_algorithm(&mut self, action: &ActionKind) -> Outcome {
        let now = self.now;
        match action {
            ActionKind::Campaign { server } => {
                let id = NodeId(*server);
                let raft = &self.active(id)?.raft;
                if raft.role() == Role::Leader {
                    return Err(Refused::NothingToDo);
                }
                let input = Consequence::Input(id, Input::Campaign);
                raft.can_campaign().then(|| vec![input]).ok_or(Refused::CannotLead)
            }
            ActionKind::SetTimeout { server, after } => {
                let is_manual = self.is_manual;
                let timeout = self.active(NodeId(*server))?.timeout.as_mut();
                let timeout = timeout.filter(|_| !is_manual).ok_or(Refused::NothingToDo)?;
                timeout.forced = Some(now + after);
                self.touched.insert(NodeId(*server));
                self.schedule_wake(NodeId(*server));
                Ok(Vec::new())
            }
            ActionKind::ChangeMembership { changes, server } => {
                let id = server.map(NodeId).or(self.leader()).ok_or(Refused::NoLeader)?;
                let changes: Result<Vec<Change>, Refused> =
                    changes.iter().map(|change| self.change(*change)).collect();
                let (changes, forced) = (changes?, self.is_manual);
                self.active(id)?;
                Ok(vec![Consequence::Input(id, Input::ChangeMembership { changes, forced })])
            }
            ActionKind::Transfer { to } => {
                let (id, to) = (self.leader().ok_or(Refused::NoLeader)?, NodeId(*to));
                let server = self.server(id)?;
                let deadline = server.clock.at(now).after(server.config.election_timeout_us);
                self.server(to)?;
                Ok(vec![Consequence::Input(id, Input::TransferLeadership { to, deadline })])
            }
            ActionKind::TakeSnapshot { server } => {
                let id = NodeId(*server);
                self.active(id)?;
                if !self.save_snapshot(id) {
                    return Err(Refused::NothingToDo);
                }
                let saved = self.is_manual.then_some(Consequence::SnapshotSaved(id));
                Ok(saved.into_iter().collect())
            }
            ActionKind::CompleteWrite { server } => {
                let id = NodeId(*server);
                let is_writing = !self.active(id)?.writes.is_empty();
                is_writing.then(|| vec![Consequence::CompleteWrite(id)]).ok_or(Refused::NothingToDo)
            }
            ActionKind::Heartbeat { server } => {
                let id = NodeId(*server);
                let local = self.server(id)?.clock.at(now);
                let process = self.active(id)?;
                let leader = process.raft.state_mut().leader;
                *leader.ok_or(Refused::NothingToDo)?.heartbeat_due() = local;
                Ok(vec![Consequence::Input(id, Input::Wake)])
            }
            _ => Err(Refused::NothingToDo),
        }
    }

    fn crash(&mut self, id: NodeId, writes: usize) -> Outcome {
        self.touched.insert(id);
        let server = self.servers.get_mut(&id).ok_or(Refused::NoSuchServer)?;
        let process = server.process.take().ok_or(Refused::NotRunning)?;
        for write in process.writes.into_iter().take(writes) {
            let (disk, guard) = (&mut server.disk, &mut self.guard);
            if let Err(reason) = guard.call(|| disk.complete(&write.record, write.snapshot)) {
                return Ok(vec![Consequence::Stopped(id, reason)]);
            }
        }
        Ok(Vec::new())
    }

    fn restart(&mut self, id: NodeId) -> Outcome {
        if self.server(id)?.process.is_some() {
            return Err(Refused::AlreadyRunning);
        }
        self.touched.insert(id);
        if let Err(reason) = self.start(id) {
            return Ok(vec![Consequence::Stopped(id, reason)]);
        }
        // The first input applies what is known to be committed.
        let wake = (!self.is_manual).then_some(Input::Wake);
        let inputs = self.peer_promises(id).into_iter().chain(wake);
        Ok(inputs.map(|input| Consequence::Input(id, input)).collect())
    }

    fn resume(&mut self, id: NodeId) -> Outcome {
        let now = self.now;
        self.touched.insert(id);
        let server = self.server(id)?;
        let has_leases = server.config.lease_drift_ppm.is_some();
        let process = server.process.as_mut().ok_or(Refused::NotRunning)?;
        if !process.is_suspended {
            return Err(Refused::AlreadyRunning);
        }
        process.is_suspended = false;
        process.wake_at = None;
        // Everything that was due meanwhile happens now.
        let mut due = Vec::new();
        for write in process.writes.iter_mut().filter(|write| write.due.is_some_and(|at| at <= now))
        {
            write.due = Some(now);
            due.push(Due::Durable(id, write.number));
        }
        if process.saving.is_some() {
            due.push(Due::SnapshotSaved(id));
        }
        for (message, packet) in &mut self.network.packets {
            if packet.to == Some(id) && packet.arrives_at.is_some_and(|at| at <= now) {
                packet.arrives_at = Some(now);
                due.push(Due::Arrival(*message));
            }
        }
        for due in due {
            self.after(0, due);
        }
        // The product notices that it was suspended, and reports it before anything else.
        let input = if has_leases { Input::Paused } else { Input::Wake };
        Ok(if self.is_manual { Vec::new() } else { vec![Consequence::Input(id, input)] })
    }

    fn slow_disk(&mut self, id: NodeId, factor: f64) -> Outcome {
        let (now, is_manual) = (self.now, self.is_manual);
        let done = now + (self.timing.disk_write as f64 * factor) as RunTime;
        self.touched.insert(id);
        let server = self.server(id)?;
        server.disk.factor = factor;
        let writes = server.process.iter_mut().flat_map(|process| &mut process.writes);
        let mut started = Vec::new();
        for write in writes.filter(|_| !is_manual) {
            write.due = Some(done);
            started.push(write.number);
        }
        for write in started {
            self.at(done, Due::Durable(id, write));
        }
        Ok(Vec::new())
    }

    fn lose_disk(&mut self, id: NodeId) -> Outcome {
        self.touched.insert(id);
        let server = self.server(id)?;
        let disk = &mut server.disk;
        disk.lost += 1;
        disk.restored = Restored { replacement: Some(disk.lost), ..Restored::default() };
        disk.snapshot = None;
        server.commands = BTreeMap::new();
        server.process = None;
        let messages = self.network.find(|packet| packet.from == Some(id) || packet.to == Some(id));
        Ok(vec![Consequence::Lose(messages, Loss::UnknownDisk)])
    }

    fn set_clock(&mut self, id: NodeId, speed: f64) -> Outcome {
        let (now, is_manual) = (self.now, self.is_manual);
        self.touched.insert(id);
        let server = self.server(id)?;
        server.speed = speed;
        if !is_manual {
            server.clock.set_speed(now, speed);
            self.schedule_wake(id);
        }
        Ok(Vec::new())
    }

    /// Cuts and repairs links. The messages on their way over links that are cut are lost.
    fn set_links(&mut self, cut: &[(u64, u64)], healed: &[(u64, u64)]) -> Vec<Consequence> {
        let link = |&(from, to): &(u64, u64)| (NodeId(from), NodeId(to));
        let exists = |id: &NodeId| self.servers.contains_key(id);
        let cut: Vec<_> =
            cut.iter().map(link).filter(|(from, to)| exists(from) && exists(to)).collect();
        for link in healed.iter().map(link) {
            self.network.cut.remove(&link);
        }
        self.network.cut.extend(&cut);
        self.observe_links();
        let on_it = |from: NodeId, to: NodeId| cut.contains(&(from, to));
        let lost = self
            .network
            .find(|packet| packet.from.zip(packet.to).is_some_and(|(from, to)| on_it(from, to)));
        vec![Consequence::Lose(lost, Loss::Cut)]
    }

    fn partition(&mut self, groups: &[Vec<u64>]) -> Vec<Consequence> {
        let group = |id: u64| groups.iter().position(|group| group.contains(&id));
        let ids = self.ids();
        let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (from.0, to.0)));
        let known = pairs.filter_map(|(from, to)| Some(((from, to), group(from)? == group(to)?)));
        let (healed, cut): (Vec<_>, Vec<_>) = known.partition(|(_, is_together)| *is_together);
        let links = |links: Vec<((u64, u64), bool)>| -> Vec<(u64, u64)> {
            links.into_iter().map(|(link, _)| link).collect()
        };
        self.set_links(&links(cut), &links(healed))
    }

    /// Changes when a message arrives. `None` holds it.
    fn set_arrival(&mut self, message: u64, at: Option<RunTime>) -> Outcome {
        let packet = self.network.packets.get_mut(&message).ok_or(Refused::NoSuchMessage)?;
        packet.arrives_at = at;
        self.observe_message(message);
        if let Some(at) = at {
            self.at(at, Due::Arrival(message));
        }
        Ok(Vec::new())
    }

    /// From now on, time passes for servers, disks and messages.
    fn end_manual(&mut self) -> Outcome {
        if !std::mem::take(&mut self.is_manual) {
            return Err(Refused::NothingToDo);
        }
        for message in self.network.find(|packet| packet.arrives_at.is_none()) {
            let Some(packet) = self.network.packets.get(&message) else { continue };
            let latency = self.latency(packet.from, packet.to);
            self.set_arrival(message, Some(self.now + latency))?;
        }
        for id in self.ids() {
            let server = self.server(id)?;
            let (speed, factor) = (server.speed, server.disk.factor);
            self.set_clock(id, speed)?;
            self.slow_disk(id, factor)?;
        }
        Ok(Vec::new())
    }

    fn change(&mut self, change: MembershipChange) -> Result<Change, Refused> {
        let id = NodeId(change.server());
        let replacement = self.server(id)?.disk.restored.replacement;
        Ok(match change {
            MembershipChange::AddVoter { .. } => Change::AddVoter(id),
            MembershipChange::AddLearner { .. } => Change::AddLearner(id),
            MembershipChange::AddWitness { .. } => Change::AddWitness(id),
            MembershipChange::Promote { .. } => Change::Promote(id),
            MembershipChange::Demote { .. } => Change::Demote(id),
            MembershipChange::Remove { .. } => Change::Remove(id),
            MembershipChange::Readmit { .. } => {
                Change::Readmit { id, incarnation: replacement.ok_or(Refused::NothingToDo)? }
            }
        })
    }

    /// The running leader of the latest term.
    fn leader(&self) -> Option<NodeId> {
        let running = self.servers.values().filter(|server| server.is_active());
        let leaders = running.filter_map(Server::raft).filter(|raft| raft.role() == Role::Leader);
        leaders.max_by_key(|raft| raft.term()).map(Raft::id)
    }

    /// The server that the client sends a request to.
    fn target(&self, server: Option<u64>) -> Result<NodeId, Refused> {
        let id = server.map_or(self.client.target(), NodeId);
        if self.servers.contains_key(&id) { Ok(id) } else { Err(Refused::NoSuchServer) }
    }

    fn server(&mut self, id: NodeId) -> Result<&mut Server, Refused> {
        self.servers.get_mut(&id).ok_or(Refused::NoSuchServer)
    }

    fn active(&mut self, id: NodeId) -> Result<&mut Process, Refused> {
        self.touched.insert(id);
        self.server(id)?.active().ok_or(Refused::NotRunning)
    }
}

impl MembershipChange {
    fn server(self) -> u64 {
        match self {
            Self::AddVoter { server }
            | Self::AddLearner { server }
            | Self::AddWitness { server }
            | Self::Promote { server }
            | Self::Demote { server }
            | Self::Remove { server }
            | Self::Readmit { server } => server,
        }
    }
}

impl ActionKind {
    /// The server that the action concerns, if it concerns a single server.
    fn server(&self) -> Option<u64> {
        match self {
            Self::Crash { server, .. }
            | Self::Restart { server }
            | Self::Suspend { server }
            | Self::Resume { server }
            | Self::SlowDisk { server, .. }
            | Self::LoseDisk { server }
            | Self::SetClock { server, .. }
            | Self::Campaign { server }
            | Self::SetTimeout { server, .. }
            | Self::TakeSnapshot { server }
            | Self::CompleteWrite { server }
            | Self::Heartbeat { server } => Some(*server),
            _ => None,
        }
    }
}
