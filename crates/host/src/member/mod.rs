//! One member on a host: its node, the events for that node, and its turns.

mod actions;
pub(crate) mod channels;
mod duties;
mod jobs;

use crate::directory::{DIRECTORY, Slot, host_of};
use crate::files::Files;
use crate::job::{FilesOutcome, Outcome, catching};
use crate::log::LogTask;
use crate::machine::Machine;
use crate::port::{HostAction, MemberEvent};
use crate::shared::{Read, Shared, Source};
use bytes::Bytes;
use channels::Channels;
use driftless_node::codec::internal::HostFrame;
use driftless_node::internal::{Memory, SharedNode};
use driftless_node::raft::{GroupId, Index, NodeId, Role, Time};
use driftless_node::{
    Action, Answer, ClientRequest, Event, LinkId, LogDone, Node, RequestError, RequestToken,
    SnapshotDone, StopReason,
};
use duties::{Balance, DutyStage, candidates};
use jobs::Jobs;
use std::collections::VecDeque;

/// The tokens from here on belong to requests of the host itself.
pub(crate) const OWN_TOKENS: u64 = 1 << 62;
/// The members of a typed state machine propose a command each when they start.
const BATCHES_OF_A_START: u32 = 3;
pub(crate) struct Member {
    pub(crate) group: GroupId,
    pub(crate) slot: Slot,
    pub(crate) node: Node,
    /// Whether the member is in the list of those to flush.
    pub(crate) is_touched: bool,
    /// The earliest timer that the schedule has for this member.
    pub(crate) timer: Option<Time>,
    /// When it needs its next turn.
    pub(crate) deadline: Option<Time>,
    /// The answers of the directory's node to requests of the host.
    pub(crate) own_answers: Vec<(RequestToken, Answer)>,
    phase: Phase,
    channels: Channels,
    jobs: Jobs,
    /// The events that the node's own actions have caused.
    events: VecDeque<Event>,
    actions: Vec<Action>,
    memory: Memory,
    is_low_on_space: bool,
    /// The number of batches with commands since the group was idle.
    batches: u32,
    /// The number of the host's pauses that the node knows of.
    pauses: u64,
    duty: DutyStage,
    balance: Balance,
    /// Whether its current candidacy or leadership began with a pre-vote.
    has_pre_voted: bool,
    /// The attempts to hand over since a voter has returned.
    transfers: u32,
    /// While there is no leader but a quorum is connected: when this member may start an election.
    campaign_at: Option<Time>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The member has had no turn yet.
    New,
    Running,
    Stopped,
}

impl Member {
    /// `machine` was introduced to `node`.
    pub(crate) fn new(
        (group, slot): (GroupId, Slot),
        mut node: Node,
        machine: Box<dyn Machine>,
        files: &Files,
    ) -> Self {
        let mut actions = Vec::new();
        if group != DIRECTORY {
            node.begin_sharing();
        }
        machine.observe(&mut node, &mut actions);
        Self {
            group,
            slot,
            node,
            is_touched: false,
            timer: None,
            deadline: None,
            own_answers: Vec::new(),
            phase: Phase::New,
            channels: Channels::new(group),
            jobs: Jobs::new(slot, machine, files.port(slot, group)),
            events: VecDeque::new(),
            actions,
            memory: Memory::default(),
            is_low_on_space: false,
            batches: 0,
            pauses: 0,
            duty: DutyStage::None,
            balance: Balance::None,
            has_pre_voted: false,
            transfers: 0,
            campaign_at: None,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    pub(crate) fn has_stopped(&self) -> bool {
        self.phase == Phase::Stopped
    }

    /// Whether the member must learn of a change of the connection to `host`.
    pub(crate) fn is_concerned(&self, host: NodeId, closed: Option<LinkId>) -> bool {
        self.channels.concerns(host, closed)
    }

    /// Begins a turn: tells the node what has changed around it since its last turn.
    pub(crate) fn begin_turn(&mut self, shared: &mut Shared) {
        let (mut actions, events) = shared.buffers.pop().unwrap_or_default();
        actions.append(&mut self.actions);
        (self.actions, self.events) = (actions, events);
        let was_paused = std::mem::replace(&mut self.pauses, shared.pauses) != shared.pauses;
        if self.phase == Phase::New {
            self.phase = Phase::Running;
            self.flush(shared);
        } else if was_paused {
            self.node.host_was_paused();
        }
        if !self.has_stopped() {
            let room = shared.space.room();
            if room.low_space != self.is_low_on_space {
                self.events.push_back(Event::Log(LogDone::Room(room)));
            }
            self.channels.update(shared, &mut self.events);
            self.advance(shared);
        }
    }

    /// Ends a turn, and returns when the member needs its next one.
    pub(crate) fn end_turn(&mut self, shared: &mut Shared) -> Option<Time> {
        if self.node_deadline(shared).is_some_and(|deadline| deadline <= shared.now) {
            self.handle(Event::Wake, shared);
        }
        self.do_duties(shared);
        self.flush(shared);
        shared.buffers.push((std::mem::take(&mut self.actions), std::mem::take(&mut self.events)));
        if self.has_stopped() {
            return None;
        }
        let node_deadline = self.node_deadline(shared);
        if node_deadline.is_none()
            || self.node.raft().deadline().is_none() && self.memory.pending == 0
        {
            self.node.limit_memory(Memory::default());
            self.count_memory(shared);
            self.batches = 0;
        }
        let duty_at = match self.duty {
            DutyStage::DueAt(at) => Some(at),
            _ => None,
        };
        let balance_at = match self.balance {
            Balance::At(at) => Some(at),
            _ => None,
        };
        let deadlines = [node_deadline, self.channels.deadline(shared), duty_at, balance_at];
        deadlines.into_iter().flatten().min().filter(|at| *at < Time(u64::MAX))
    }

    /// Whether waking this member has ended: its group is idle again or has clients, or it cannot get a
    /// leader.
    pub(crate) fn is_settled(&self) -> bool {
        let serves = || {
            self.node.is_current()
                && (self.batches > BATCHES_OF_A_START || self.node.raft().deadline().is_none())
        };
        self.has_stopped() || !self.channels.is_opening() && (serves() || !self.reaches_quorum())
    }

    fn reaches_quorum(&self) -> bool {
        let (raft, reached) = (self.node.raft(), self.node.reached());
        raft.membership().is_quorum(|id| id == raft.id() || reached.contains_key(&id))
    }

    /// The deadline of the node. Without a leader, a member waits for a quorum, because retries of all
    /// groups would occupy a host that is cut off. It then gives each preferred voter a head start.
    fn node_deadline(&mut self, shared: &Shared) -> Option<Time> {
        let raft = self.node.raft();
        if self.group == DIRECTORY || raft.leader().is_some() {
            self.campaign_at = None;
            // A learner never forgets its leader, and would notify the voters without end.
            let waits = self.group != DIRECTORY
                && raft.role() != Role::Leader
                && !raft.membership().is_voter(raft.id())
                && !self.reaches_quorum()
                && !self.node.has_requests();
            return self.node.deadline().filter(|at| !waits || *at <= shared.now);
        }
        if !self.reaches_quorum() {
            self.campaign_at = None;
            return self.node.deadline().filter(|_| self.node.has_requests());
        }
        let campaign_at = *self.campaign_at.get_or_insert_with(|| {
            let rank = candidates(self.group, &self.node).iter().position(|id| *id == raft.id());
            let step_us = shared.settings.options.raft.election_timeout_us / 10;
            shared.now.after(rank.unwrap_or(0).min(2) as u64 * step_us)
        });
        self.node.deadline().map(|deadline| deadline.max(campaign_at))
    }

    pub(crate) fn handle(&mut self, event: Event, shared: &mut Shared) {
        self.events.push_back(event);
        self.advance(shared);
    }

    pub(crate) fn on_event(&mut self, event: MemberEvent, shared: &mut Shared) {
        match event {
            MemberEvent::Request(ClientRequest::Propose { token, command, .. })
                if !self.has_memory_for(&command, shared) =>
            {
                let answer = Answer::Refused(RequestError::Busy);
                self.execute(Action::Answer { token, answer }, shared);
            }
            MemberEvent::Request(request) => self.handle(Event::Client(request), shared),
            MemberEvent::LeaderReply(to, reply) => {
                self.handle(Event::LeaderReply { to, reply }, shared);
            }
            MemberEvent::Stop => {
                self.node.stop_for(None, &mut self.actions);
                self.halt(shared);
            }
            MemberEvent::Snapshot => _ = self.node.demand_snapshot(&mut self.actions),
            MemberEvent::ReadSnapshots(read) => self.jobs.read(read, shared),
        }
        self.advance(shared);
    }

    fn has_memory_for(&self, command: &Bytes, shared: &Shared) -> bool {
        // The node has a better error for a command that can never fit.
        let options = &shared.settings.options;
        let is_too_large = command.len() > options.command_bytes_max.min(options.pending_bytes_max);
        self.group == DIRECTORY
            || is_too_large
            || self.memory.pending + command.len() <= shared.free_memory().pending
    }

    /// A frame for this member has arrived on a connection with `host`.
    pub(crate) fn on_frame(
        &mut self,
        (connection, host): (LinkId, NodeId),
        (kind, frame): (HostFrame, Bytes),
        shared: &mut Shared,
    ) {
        if let HostFrame::Hello(_) = kind {
            self.channels.accept(connection, host, &mut self.events);
        }
        if let HostFrame::Close(_) = kind {
            self.channels.closed(connection, shared, &mut self.events);
        } else if let Some(link) = self.channels.receive(connection) {
            self.events.push_back(Event::Frame { link, frame });
        }
        self.advance(shared);
    }

    pub(crate) fn on_log(&mut self, mut done: LogDone, shared: &mut Shared) {
        match &mut done {
            LogDone::Appended { room, .. } | LogDone::Room(room) => *room = shared.space.room(),
            LogDone::Read { id, .. } => {
                if let Some(peer) = self.node.receiver_of_read(*id) {
                    shared.transfers.done(host_of(peer), Source::Log, self.slot);
                }
            }
            _ => {}
        }
        self.handle(Event::Log(done), shared);
    }

    pub(crate) fn on_job(&mut self, outcome: Outcome, busy_us: u64, shared: &mut Shared) {
        match outcome {
            Outcome::Applied(machine, applied) => self.machine_returned(machine, applied, shared),
            Outcome::Files(port, outcome) => {
                match outcome {
                    FilesOutcome::Done(done) => {
                        if let Some(SnapshotDone::Chunk { to, .. }) = done {
                            shared.transfers.done(host_of(to), Source::Snapshot, self.slot);
                        }
                        self.events.extend(done.map(Event::Snapshot));
                    }
                    FilesOutcome::Loaded(machine, done) => {
                        self.machine_returned(machine, Event::Snapshot(done), shared);
                    }
                    FilesOutcome::Compared(job, done) => {
                        if let Some((done, busy_us)) = self.jobs.compared(job, done, busy_us) {
                            self.node.comparison_done(
                                shared.moment(),
                                done,
                                busy_us,
                                &mut self.actions,
                            );
                        }
                    }
                }
                self.jobs.returned(port, shared);
            }
            Outcome::Failed(why) => self.fail(why),
            Outcome::Opened(..) | Outcome::Erased => unreachable!("a member has no such job"),
        }
        self.advance(shared);
    }

    fn machine_returned(&mut self, machine: Box<dyn Machine>, event: Event, shared: &mut Shared) {
        if matches!(&event, Event::Applied { replies } if !replies.is_empty()) {
            self.node.commands_applied(shared.moment());
            self.batches = self.batches.saturating_add(1);
        }
        if let Err(why) = catching(|| machine.observe(&mut self.node, &mut self.actions)) {
            self.fail(why);
        }
        self.jobs.machine = Some(machine);
        self.events.push_back(event);
    }

    fn fail(&mut self, why: String) {
        let entry = self.node.applied_position().index.next();
        self.node.stop_for(Some(StopReason::MachineFailed { entry, why }), &mut self.actions);
    }

    /// Starts a read for which the connection to its receiver has room.
    pub(crate) fn read(&mut self, read: Read, shared: &mut Shared) {
        match read {
            Read::Entries(job) => {
                shared.actions.push(HostAction::Log(LogTask::Job(self.slot, job)));
            }
            Read::Chunk(job) => self.jobs.add(job, shared),
        }
    }

    /// The oldest segment of the log has entries of this member up to `through`.
    pub(crate) fn release_log(&mut self, through: Index, shared: &mut Shared) {
        let released = if self.has_stopped() {
            Index(u64::MAX)
        } else if self.node.release_log(shared.moment(), through, &mut self.actions) {
            return self.advance(shared);
        } else {
            self.advance(shared);
            self.node.raft().log_terms().base().index
        };
        shared.actions.push(HostAction::Log(LogTask::Rewrite(self.slot, released)));
    }

    /// Whether a job for the snapshots runs.
    pub(crate) fn uses_files(&self) -> bool {
        self.jobs.is_busy()
    }

    /// Stops the member, because the directory has dropped it.
    pub(crate) fn remove(&mut self, shared: &mut Shared) {
        self.node.stop_for(Some(StopReason::Removed), &mut self.actions);
        self.advance(shared);
    }

    fn flush(&mut self, shared: &mut Shared) {
        self.node.set_wall_clock(shared.wall_clock);
        while !self.has_stopped() {
            self.share(shared);
            let moment = shared.moment();
            self.node.flush(moment, &mut self.actions);
            if let Some(machine) = &mut self.jobs.machine {
                match catching(|| {
                    machine.freeze_for_comparison(&mut self.node, moment, &mut self.actions)
                }) {
                    Ok(job) => job.into_iter().for_each(|job| self.jobs.compare(job, shared)),
                    Err(why) => self.fail(why),
                }
            }
            self.execute_all(shared);
            self.channels.update(shared, &mut self.events);
            if self.events.is_empty() {
                break;
            }
            self.advance(shared);
        }
        self.count_memory(shared);
    }

    /// Executes the node's actions, and passes it the waiting events, until there is neither.
    fn advance(&mut self, shared: &mut Shared) {
        self.execute_all(shared);
        while let Some(event) = self.events.pop_front() {
            if let Event::Log(LogDone::Appended { room, .. } | LogDone::Room(room)) = event {
                self.is_low_on_space = room.low_space;
            }
            self.share(shared);
            self.node.handle(shared.moment(), event, &mut self.actions);
            self.execute_all(shared);
        }
        self.count_memory(shared);
    }

    /// Gives the node its share of the disk space and the memory.
    fn share(&mut self, shared: &Shared) {
        self.node.set_unused_space(shared.space.room().claimed_bytes);
        if self.group != DIRECTORY {
            self.node.limit_memory(shared.free_memory());
        }
    }

    fn count_memory(&mut self, shared: &mut Shared) {
        let counts = self.group != DIRECTORY && !self.has_stopped();
        let now = if counts { self.node.memory() } else { Memory::default() };
        shared.count_memory(std::mem::replace(&mut self.memory, now), now);
    }
}
