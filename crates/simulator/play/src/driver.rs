//! The driver of the algorithm: passes inputs to it, records its decisions, and carries out its effects.

use crate::decision::{Before, Decision, explain};
use crate::event::{Loss, StepEvent};
use crate::input::{Payload, Trigger};
use crate::machine::Machine;
use crate::network::{Body, Snapshot};
use crate::random::random;
use crate::recorder::see_decision;
use crate::server::{Process, Server, Timeout, Write};
use crate::world::{Due, World};
use driftless_checker::step;
use driftless_raft::{
    Effect, Effects, Index, Input, Message, Moment, NodeId, Note, Persist, Position, Raft, Role,
    SnapshotOutcome, Source, Term,
};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

impl World {
    /// Starts the process of a server from its disk.
    pub(crate) fn start(&mut self, id: NodeId) -> Result<(), String> {
        let moment = self.moment(id);
        let Some(server) = self.servers.get_mut(&id) else { return Ok(()) };
        let raft = Raft::new(server.config.clone(), server.disk.restored.clone(), moment)
            .map_err(|error| error.to_string())?;
        let snapshot = server.disk.snapshot.as_ref();
        server.process = Some(Process {
            raft,
            machine: snapshot.map_or_else(Machine::default, |snapshot| snapshot.machine.clone()),
            writes: VecDeque::new(),
            is_suspended: false,
            timeout: None,
            wake_at: None,
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            confirmed_reads: Vec::new(),
            saving: None,
            elected_in: None,
        });
        self.update_timeout(id);
        Ok(())
    }

    /// With leases: what the other members tell this one when it connects to them.
    pub(crate) fn peer_promises(&self, id: NodeId) -> Vec<Input> {
        let peers = self.servers.values().filter(|peer| peer.id != id);
        let with_leases = peers.filter(|peer| peer.config.lease_drift_ppm.is_some());
        let promise =
            |peer: &Server| Input::Promises { peer: peer.id, promise_us: peer.config.promise_us() };
        with_leases.map(promise).collect()
    }

    fn moment(&self, id: NodeId) -> Moment {
        let clock = self.servers.get(&id).map(|server| server.clock);
        let now = clock.map_or_else(Default::default, |clock| clock.at(self.now));
        Moment { now, random: random(&[self.seed, id.0, self.now]) }
    }

    /// Passes an input to a member, if it runs.
    pub(crate) fn input(&mut self, id: NodeId, input: Input, payload: &Payload, trigger: Trigger) {
        let moment = self.moment(id);
        let Some(process) = self.servers.get_mut(&id).and_then(|server| server.process.as_mut())
        else {
            return;
        };
        self.touched.insert(id);
        let raft = &mut process.raft;
        let before = Before::of(raft);
        // The last vote before an election is that of the sender, or the member's own.
        let voter = if let Input::Receive { from, .. } = &input { *from } else { id };
        let mut effects = Effects::with_notes();
        let mutation = self.mutation;
        let result = self.guard.call(|| step(mutation, raft, moment, input, &mut effects));
        if let Err(reason) = result {
            self.stop(id, reason, trigger);
            return;
        }
        self.update_timeout(id);
        self.store_commands(id, &effects.list, payload);
        let notes = effects.notes.take().unwrap_or_default();
        let raft = self.servers.get(&id).and_then(|server| server.raft());
        let decisions = raft.map_or_else(Vec::new, |raft| explain(raft, notes, &before, voter));
        let is_writing = effects.list.iter().any(|effect| matches!(effect, Effect::Persist(_)));
        let cause = self.record_decisions(id, decisions, &before, trigger, !is_writing);
        self.check_safety(id, &before);
        self.record_breaches(cause);
        for effect in effects.list {
            self.carry_out(id, effect, cause, payload);
        }
        self.schedule_wake(id);
    }

    /// The server has found its own state impossible, and ends itself.
    pub(crate) fn stop(&mut self, id: NodeId, reason: String, trigger: Trigger) {
        let mut cause = trigger.cause;
        if let Some(event) = trigger.event {
            cause = Some(self.record(Some(id), event, trigger.rule, cause));
        }
        if let Some(server) = self.servers.get_mut(&id) {
            server.process = None;
        }
        self.observe(id, true);
        self.record(Some(id), StepEvent::Stopped { reason }, None, cause);
    }

    /// Records the step of an input, and a step for each decision. The state of the server changes with
    /// the last of them. Returns its number.
    fn record_decisions(
        &mut self,
        id: NodeId,
        decisions: Vec<Decision>,
        before: &Before,
        trigger: Trigger,
        with_log: bool,
    ) -> usize {
        let mut cause = trigger.cause;
        if let Some(event) = trigger.event {
            if decisions.is_empty() {
                self.observe(id, with_log);
            }
            cause = Some(self.record(Some(id), event, trigger.rule, cause));
        }
        let (origin, count) = (cause, decisions.len());
        for (decision, number) in decisions.into_iter().zip(1..) {
            if number == count {
                self.observe(id, with_log);
            } else {
                see_decision(&mut self.recorder, id, &decision);
            }
            let is_election = matches!(decision.note, Note::Elected { .. });
            let rule = decision.rule(before.role);
            let step = self.record(Some(id), StepEvent::Decided(decision), rule, origin);
            cause = Some(step);
            if is_election && let Some(server) = self.servers.get_mut(&id) {
                server.process.iter_mut().for_each(|process| process.elected_in = cause);
            }
        }
        cause.unwrap_or(self.recorder.steps.len().saturating_sub(1))
    }

    /// Notices that the election timeout began again.
    fn update_timeout(&mut self, id: NodeId) {
        let (now, next) = (self.now, self.recorder.steps.len());
        let Some(process) = self.servers.get_mut(&id).and_then(|server| server.process.as_mut())
        else {
            return;
        };
        let deadline = process.raft.election_deadline();
        if process.timeout.as_ref().map(|timeout| timeout.deadline) != deadline {
            let begun_in = (now > 0).then_some(next);
            process.timeout =
                deadline.map(|deadline| Timeout { deadline, from: now, forced: None, begun_in });
        }
    }

    /// Plans the next call for the deadlines of the algorithm.
    pub(crate) fn schedule_wake(&mut self, id: NodeId) {
        let now = self.now;
        let Some(server) = self.servers.get_mut(&id) else { return };
        let clock = server.clock;
        let Some(process) = server.active() else { return };
        let forced = process.timeout.as_ref().and_then(|timeout| timeout.forced);
        let due = forced.or_else(|| process.raft.deadline().and_then(|due| clock.when(due)));
        let due = due.map(|due| due.max(now));
        if let Some(at) = due.filter(|_| process.wake_at != due) {
            process.wake_at = due;
            self.at(at, Due::Wake(id));
        }
    }

    /// A deadline of the algorithm has passed.
    pub(crate) fn wake(&mut self, id: NodeId) {
        let now = self.now;
        let Some(server) = self.servers.get_mut(&id) else { return };
        let local = server.clock.at(now);
        let Some(process) = server.active().filter(|process| process.wake_at == Some(now)) else {
            return;
        };
        process.wake_at = None;
        let raft = &process.raft;
        let (input, trigger) = match &process.timeout {
            Some(timeout) if timeout.forced == Some(now) || timeout.deadline <= local => {
                let rule = if raft.role() == Role::Follower { "SF.2" } else { "SC.7" };
                let is_forced = timeout.forced.is_some();
                let input = if is_forced { Input::Campaign } else { Input::Wake };
                (
                    input,
                    Trigger {
                        event: Some(StepEvent::Timeout),
                        rule: Some(rule),
                        cause: timeout.begun_in,
                    },
                )
            }
            _ if raft.heartbeat_due().is_some_and(|due| due <= local) => {
                let event = Some(StepEvent::Heartbeat);
                (Input::Wake, Trigger { event, rule: Some("SL.2"), cause: process.elected_in })
            }
            _ => (Input::Wake, Trigger::default()),
        };
        self.input(id, input, &Payload::default(), trigger);
    }

    fn carry_out(&mut self, id: NodeId, effect: Effect, cause: usize, payload: &Payload) {
        match effect {
            Effect::Persist(record) => self.write(id, record, cause, payload),
            Effect::Send { to, message } => {
                let (commands, snapshot) = (BTreeMap::new(), None);
                self.send(Some(id), Some(to), Body::Raft { message, commands, snapshot }, cause);
            }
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
                let last = last_max.min(Index(prev.index.0 + bytes_max.max(1)));
                self.send_entries(id, to, term, prev, leader_commit, round, last, cause);
            }
            Effect::SendSnapshot { to, term, leader, least, .. } => {
                self.send_snapshot(id, to, term, leader, least, cause);
            }
            Effect::StopSnapshot { to, .. } => {
                for message in self.network.find(|packet| {
                    (packet.from, packet.to) == (Some(id), Some(to)) && packet.is_snapshot()
                }) {
                    self.lose(message, Loss::Dropped, Some(cause));
                }
            }
            Effect::Accept { first, .. } => self.accepted(id, first, payload),
            Effect::Refuse { .. } => {
                if let Some((request, _)) = &payload.proposal {
                    self.redirect(id, *request, cause);
                }
            }
            Effect::Apply { through } => self.apply(id, through, cause),
            Effect::Restore { snapshot } => self.restore(id, snapshot, cause),
            Effect::ReadReady { id: read, index } => {
                let Some(process) = self.process_of(id) else { return };
                if let Some(request) = process.reads.remove(&read) {
                    process.confirmed_reads.push((index, request));
                    self.answer_reads(id, cause);
                }
            }
            Effect::ReadRefused { id: read, .. } => {
                let request = self.process_of(id).and_then(|process| process.reads.remove(&read));
                if let Some(request) = request {
                    self.redirect(id, request, cause);
                }
            }
            // The notes explain the others.
            _ => {}
        }
    }

    /// Stores the commands of the entries that this step appends.
    fn store_commands(&mut self, id: NodeId, effects: &[Effect], payload: &Payload) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        for effect in effects {
            match (effect, &payload.proposal) {
                (Effect::Accept { first, .. }, Some((_, command))) => {
                    server.commands.insert(*first, command.clone());
                }
                (Effect::Persist(record), None) => {
                    let positions = record.runs.iter().flat_map(|run| {
                        (run.first.0..=run.last.0).map(|index| Position::new(run.term.0, index))
                    });
                    for position in positions {
                        // With a broken rule, another entry may have had this position before.
                        match payload.commands.get(&position) {
                            Some(command) => server.commands.insert(position, command.clone()),
                            None => server.commands.remove(&position),
                        };
                    }
                }
                _ => {}
            }
        }
    }

    pub(crate) fn process_of(&mut self, id: NodeId) -> Option<&mut Process> {
        self.servers.get_mut(&id)?.process.as_mut()
    }

    /// Begins a disk write.
    fn write(&mut self, id: NodeId, record: Persist, cause: usize, payload: &Payload) {
        let (now, is_manual, duration) = (self.now, self.is_manual, self.timing.disk_write);
        let Some(server) = self.servers.get_mut(&id) else { return };
        let Some(process) = &mut server.process else { return };
        server.writes_begun += 1;
        let number = server.writes_begun;
        let earlier = process.writes.back().and_then(|write| write.due).unwrap_or_default();
        let done = now + (duration as f64 * server.disk.factor) as u64;
        let due = (!is_manual).then_some(done.max(earlier));
        let snapshot = payload.snapshot.clone();
        let begun_in = self.recorder.steps.len();
        process.writes.push_back(Write { number, record: record.clone(), snapshot, due, begun_in });
        let rule = match record.source {
            Source::HardState => Some("ST.1"),
            Source::Proposal => Some("SL.3"),
            Source::Append { .. } => Some("AE.4"),
            Source::Membership => Some("MC.1"),
            Source::Snapshot { .. } => Some("IS.5"),
            Source::Noop => None,
        };
        self.observe(id, true);
        let event = StepEvent::Writing { write: number, record: Box::new(record) };
        self.record(Some(id), event, rule, Some(cause));
        if let Some(due) = due {
            self.at(due, Due::Durable(id, number));
        }
    }

    /// The oldest write is complete. `expected` is its number, if the disk reports it.
    pub(crate) fn complete_write(
        &mut self,
        id: NodeId,
        expected: Option<u64>,
        cause: Option<usize>,
    ) {
        let now = self.now;
        let Some(server) = self.servers.get_mut(&id) else { return };
        let Some(process) = server.active() else { return };
        let is_due = |write: &Write| {
            expected.is_none_or(|number| write.number == number && write.due == Some(now))
        };
        if !process.writes.front().is_some_and(is_due) {
            return;
        }
        let Some(write) = process.writes.pop_front() else { return };
        let event = Some(StepEvent::Durable { write: write.number });
        let cause = cause.or(Some(write.begun_in));
        let trigger = Trigger { event, rule: Some("ST.1"), cause };
        let (disk, guard) = (&mut server.disk, &mut self.guard);
        let completed = guard.call(|| disk.complete(&write.record, write.snapshot));
        match completed {
            Ok(()) => {
                let input = Input::Persisted { ticket: write.record.ticket };
                self.input(id, input, &Payload::default(), trigger);
            }
            Err(reason) => self.stop(id, reason, trigger),
        }
    }

    /// Sends entries up to `last`, as the algorithm permits.
    #[expect(clippy::too_many_arguments, reason = "the fields of `Effect::SendEntries`")]
    fn send_entries(
        &mut self,
        id: NodeId,
        to: NodeId,
        term: Term,
        prev_log: Position,
        leader_commit: Index,
        round: driftless_raft::Round,
        last: Index,
        cause: usize,
    ) {
        let Some(server) = self.servers.get(&id) else { return };
        let log = server.log();
        let first = prev_log.index.next();
        let last = last.min(log.last().index);
        let is_readable = log.contains(prev_log) && first <= last;
        let input = if is_readable {
            let (runs, memberships) =
                (log.runs_between(first, last), log.memberships_between(first, last));
            let is_witness = log.membership().is_witness(to);
            let sent = (first.0..=last.0).filter_map(|index| log.position_at(Index(index)));
            let sent = sent.filter(|_| !is_witness);
            let commands =
                sent.filter_map(|at| Some((at, server.commands.get(&at)?.clone()))).collect();
            let message =
                Message::Append { term, prev_log, runs, memberships, leader_commit, round };
            let body = Body::Raft { message, commands, snapshot: None };
            self.send(Some(id), Some(to), body, cause);
            Input::Sent { to, term, last, bytes: last.0 - prev_log.index.0 }
        } else {
            Input::Unreadable { to, term }
        };
        self.input(id, input, &Payload::default(), Trigger::of(cause));
    }

    fn send_snapshot(
        &mut self,
        id: NodeId,
        to: NodeId,
        term: Term,
        leader: NodeId,
        least: Index,
        cause: usize,
    ) {
        let Some(server) = self.servers.get(&id) else { return };
        let snapshot = server.disk.snapshot.clone().filter(|snapshot| snapshot.last.index >= least);
        let Some(snapshot) = snapshot else {
            let outcome = SnapshotOutcome::Failed;
            let input = Input::SnapshotSent { to, term, outcome };
            self.input(id, input, &Payload::default(), Trigger::of(cause));
            return;
        };
        let last = snapshot.last;
        let membership = Box::new(server.log().membership_at(last.index).clone());
        let message = Message::InstallSnapshot { term, leader, last, membership };
        let (commands, snapshot) = (BTreeMap::new(), Some(snapshot));
        self.send(Some(id), Some(to), Body::Raft { message, commands, snapshot }, cause);
    }

    /// The leader has appended the command of a client.
    fn accepted(&mut self, id: NodeId, at: Position, payload: &Payload) {
        let Some((number, _)) = &payload.proposal else { return };
        if let Some(process) = self.process_of(id) {
            process.proposals.insert(at, *number);
        }
        if let Some(request) = self.client.requests.get_mut(number) {
            request.entry = Some(at);
        }
        self.observe_request(*number);
    }

    /// Applies committed entries, and answers the requests that wait for them.
    fn apply(&mut self, id: NodeId, through: Index, cause: usize) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        let Some(process) = &mut server.process else { return };
        let first = process.machine.applied + 1;
        let mut answers = Vec::new();
        for index in (first..=through.0).map(Index) {
            let position = process.raft.log_terms().position_at(index).unwrap_or_default();
            let value = process.machine.apply(index.0, server.commands.get(&position));
            if let Some(request) = process.proposals.remove(&position) {
                answers.push((request, value, position));
            }
        }
        self.observe(id, false);
        let event = StepEvent::Applied { first, last: through.0 };
        let cause = self.record(Some(id), event, Some("SA.1"), Some(cause));
        for (request, value, seen) in answers {
            self.reply(id, request, value, seen, cause);
        }
        self.answer_reads(id, cause);
        self.save_snapshot_if_due(id);
    }

    /// Answers the reads whose index is applied.
    fn answer_reads(&mut self, id: NodeId, cause: usize) {
        let Some(process) = self.process_of(id) else { return };
        let applied = process.machine.applied;
        let ready = process.confirmed_reads.extract_if(.., |(index, _)| index.0 <= applied);
        let ready: Vec<u64> = ready.map(|(_, request)| request).collect();
        for request in ready {
            self.answer_read(id, request, cause);
        }
    }

    /// The snapshot of the leader has replaced the log.
    fn restore(&mut self, id: NodeId, last: Position, cause: usize) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        let Some(process) = &mut server.process else { return };
        match &server.disk.snapshot {
            Some(snapshot) if snapshot.last == last => process.machine = snapshot.machine.clone(),
            _ => return,
        }
        self.observe(id, true);
        self.record(Some(id), StepEvent::Restored { last }, Some("IS.8"), Some(cause));
    }

    fn save_snapshot_if_due(&mut self, id: NodeId) {
        let Some(every) = self.snapshot_every else { return };
        let Some(process) = self.process_of(id) else { return };
        let base = process.raft.log_terms().base().index.0;
        if process.machine.applied >= base + every {
            self.save_snapshot(id);
        }
    }

    /// Begins to save a snapshot of all applied entries. Returns false if there is nothing new.
    pub(crate) fn save_snapshot(&mut self, id: NodeId) -> bool {
        let (duration, is_manual) = (3 * self.timing.disk_write, self.is_manual);
        let Some(process) = self.process_of(id) else { return false };
        let log = process.raft.log_terms();
        let applied = Index(process.machine.applied);
        let last = log.position_at(applied).filter(|last| *last != log.base());
        let (None, Some(last)) = (&process.saving, last) else { return false };
        process.saving = Some(Rc::new(Snapshot { last, machine: process.machine.clone() }));
        if !is_manual {
            self.after(duration, Due::SnapshotSaved(id));
        }
        true
    }

    /// The snapshot is on disk, so the log begins after it.
    pub(crate) fn snapshot_saved(&mut self, id: NodeId, cause: Option<usize>) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        let Some(process) = server.active() else { return };
        let Some(snapshot) = process.saving.take() else { return };
        let last = snapshot.last;
        let log = &mut server.disk.restored.trail;
        if last.index <= log.base().index || !log.contains(last) {
            // A snapshot of the leader has replaced it.
            return;
        }
        log.compact(last);
        server.disk.snapshot = Some(snapshot);
        let event = Some(StepEvent::Compacted { last });
        let trigger = Trigger { event, rule: Some("SN.1"), cause };
        self.input(id, Input::Compacted { through: last }, &Payload::default(), trigger);
    }
}
