//! Runs the node during a turn, and finds the time of the next turn.

use super::balance::ranked_voters;
use super::duties::NodeDuty;
use super::{Member, Phase};
use crate::panics::catch_panic;
use crate::shared::Shared;
use driftless_node::raft::{Moment, Role, Time};
use driftless_node::{Event, LogDone, Memory};

/// The members of a typed state machine propose a command each when they start. So only further batches
/// show that a group has clients.
const BATCHES_OF_A_START: u32 = 3;
/// The most voters that get a head start in an election.
const HEAD_STARTS_MAX: usize = 2;

impl Member {
    /// Begins a turn: tells the node what has changed around it since its last turn.
    pub(crate) fn begin_turn(&mut self, shared: &mut Shared) {
        assert!(!self.has_open_turn, "a turn began twice");
        self.has_open_turn = true;
        self.swap_buffers(shared);
        if self.phase == Phase::New {
            self.phase = Phase::Running;
            // A new node must be flushed before its first event.
            self.flush(shared);
        } else if self.known_pauses != shared.pauses {
            self.node.host_was_paused();
        }
        self.known_pauses = shared.pauses;
        self.node.set_waiting_handshake_of_host(shared.has_waiting_handshake);
        if self.has_stopped() {
            return;
        }
        let free_space = shared.space.free();
        if free_space.low_space != self.knows_low_space {
            self.events.push_back(Event::Log(LogDone::Room(free_space)));
        }
        self.channels.update(shared, &mut self.events);
        if !self.events.is_empty() {
            self.advance(shared);
        }
    }

    /// Passes an event to the node, and executes the resulting actions.
    pub(crate) fn handle(&mut self, event: Event, shared: &mut Shared) {
        assert!(self.has_open_turn, "no flush would follow this event");
        // Events are large, so they skip the queue where that keeps the order.
        if self.events.is_empty() && self.actions.is_empty() {
            self.pass_to_node(event, shared);
        } else {
            self.events.push_back(event);
        }
        self.advance(shared);
    }

    /// Ends a turn, and returns when the member needs its next turn.
    pub(crate) fn end_turn(&mut self, shared: &mut Shared) -> Option<Time> {
        assert!(self.has_open_turn, "a turn ended that had not begun");
        // A deadline that the events of this turn have brought forward causes another turn.
        if self.alarm.is_due(shared.now)
            && self.node_deadline(shared).is_some_and(|deadline| deadline <= shared.now)
        {
            self.handle(Event::Wake, shared);
        }
        self.balancer.update(&self.node, shared.now);
        self.do_duty(shared);
        self.node.evict_replicated();
        self.flush(shared);
        let is_quiet = self.counted_memory.pending == 0 && self.node.raft().deadline().is_none();
        if is_quiet && !self.is_metadata_group() {
            // The next entries may never come. After a restart, the member must not need a leader to apply its last ones.
            self.node.write_commit_index(shared.moment(), &mut self.actions);
            self.advance(shared);
        }
        if self.is_metadata_group() {
            shared.has_waiting_handshake = self.node.has_waiting_handshake();
        }
        self.advance_exports(shared);
        self.swap_buffers(shared);
        self.has_open_turn = false;
        if self.has_stopped() {
            return None;
        }

        let node_deadline = self.node_deadline(shared);
        if !self.is_metadata_group() && (node_deadline.is_none() || is_quiet) {
            // An idle member has no turns in which it could give up its cache for busy members.
            self.node.limit_memory(Memory::default());
            self.count_memory(shared);
            self.batches_since_idle = 0;
        }
        let deadlines = [
            node_deadline,
            self.channels.deadline(shared),
            self.duties.deadline(),
            self.balancer.deadline(),
        ];
        deadlines.into_iter().flatten().min().filter(|deadline| *deadline < Time(u64::MAX))
    }

    fn do_duty(&mut self, shared: &mut Shared) {
        if self.has_stopped() {
            return;
        }
        match self.duties.run(&mut self.node, &mut self.actions, shared) {
            Some(NodeDuty::Change(change)) => self.handle(Event::Client(change), shared),
            Some(NodeDuty::ContinueAlone) if !shared.space.free().low_space => {
                // The host refuses new channels of the dropped members.
                self.channels.reset(shared, &mut self.events);
                self.advance(shared);
                self.set_limits(shared);
                self.node.continue_alone(shared.moment(), &mut self.actions);
                self.advance(shared);
            }
            Some(NodeDuty::ContinueAlone) | None => {}
        }
    }

    /// Whether the member has finished waking: its group is idle again or has clients, or it cannot get a leader.
    pub(crate) fn is_settled(&self) -> bool {
        if self.has_stopped() {
            return true;
        }
        if self.channels.is_opening() {
            return false;
        }
        let has_clients = self.batches_since_idle > BATCHES_OF_A_START;
        let serves =
            self.node.is_current() && (has_clients || self.node.raft().deadline().is_none());
        serves || !self.reaches_quorum()
    }

    /// Executes the node's actions, and passes it the waiting events, until there is neither. An action can
    /// cause an event at once, as the closing of a channel does.
    pub(super) fn advance(&mut self, shared: &mut Shared) {
        self.execute_all(shared);
        while let Some(event) = self.events.pop_front() {
            self.pass_to_node(event, shared);
            self.execute_all(shared);
        }
        self.count_memory(shared);
    }

    fn pass_to_node(&mut self, event: Event, shared: &mut Shared) {
        if let Event::Log(LogDone::Appended { room, .. } | LogDone::Room(room)) = event {
            self.knows_low_space = room.low_space;
        }
        self.set_limits(shared);
        self.node.handle(shared.moment(), event, &mut self.actions);
    }

    /// Flushes the node, which now puts the commands of this turn into a record for the log, and into
    /// frames for its peers.
    fn flush(&mut self, shared: &mut Shared) {
        self.node.set_wall_clock(shared.wall_clock);
        while !self.has_stopped() {
            self.set_limits(shared);
            let moment = shared.moment();
            self.node.flush(moment, &mut self.actions);
            self.start_due_comparison(moment, shared);
            self.execute_all(shared);
            self.channels.update(shared, &mut self.events);
            if self.events.is_empty() {
                break;
            }
            self.advance(shared);
        }
        self.count_memory(shared);
    }

    fn start_due_comparison(&mut self, moment: Moment, shared: &mut Shared) {
        let Some(machine) = self.jobs.idle_machine() else { return };
        let freeze =
            || self.node.freeze_for_comparison(moment, |it| it.of(machine), &mut self.actions);
        match catch_panic(freeze) {
            Ok(Some(comparison)) => self.jobs.compare(comparison, shared),
            Ok(None) => {}
            Err(why) => self.fail(why),
        }
    }

    /// When to wake the node. The host skips deadlines while no quorum is connected, because the retries
    /// of all groups would occupy a host that is cut off. Waiting requests still get their timeouts.
    fn node_deadline(&mut self, shared: &Shared) -> Option<Time> {
        let deadline = self.node.deadline();
        if self.is_metadata_group() {
            return deadline;
        }
        let raft = self.node.raft();
        if raft.leader().is_some() {
            self.campaign_at = None;
            // A learner never forgets its leader, and would notify the voters without end.
            let is_learner = raft.role() != Role::Leader && !raft.membership().is_voter(raft.id());
            if is_learner && !self.reaches_quorum() && !self.node.has_requests() {
                return deadline.filter(|deadline| *deadline <= shared.now);
            }
            return deadline;
        }
        if !self.reaches_quorum() {
            self.campaign_at = None;
            return if self.node.has_requests() { deadline } else { None };
        }
        let campaign_at = self.campaign_at.unwrap_or_else(|| self.earliest_campaign(shared));
        self.campaign_at = Some(campaign_at);
        deadline.map(|deadline| deadline.max(campaign_at))
    }

    /// When a quorum returns, the deadlines of all voters have passed. The preferred voters get a head
    /// start, so that the vote is not split.
    fn earliest_campaign(&self, shared: &Shared) -> Time {
        let own = self.node.raft().id();
        let rank = ranked_voters(&self.node).iter().position(|voter| *voter == own);
        let voters_ahead = rank.unwrap_or(0).min(HEAD_STARTS_MAX) as u64;
        shared.now.after(voters_ahead * (shared.election_timeout_us() / 10))
    }

    fn reaches_quorum(&self) -> bool {
        let raft = self.node.raft();
        let reached = self.node.reached();
        raft.membership().is_quorum(|id| id == raft.id() || reached.contains_key(&id))
    }

    /// Gives the node its share of the disk space and the memory, which other members may have changed.
    fn set_limits(&mut self, shared: &Shared) {
        self.node.set_unused_space(shared.space.free_for(self.slot).claimed_bytes);
        // The metadata group must work even if the groups have used all memory.
        if !self.is_metadata_group() {
            self.node.limit_memory(shared.memory.free());
        }
    }

    fn count_memory(&mut self, shared: &mut Shared) {
        let counts = !self.is_metadata_group() && !self.has_stopped();
        let current = if counts { self.node.memory() } else { Memory::default() };
        shared.memory.count(self.counted_memory, current);
        self.counted_memory = current;
    }

    /// Borrows the host's buffers, or returns them.
    fn swap_buffers(&mut self, shared: &mut Shared) {
        assert!(self.events.is_empty(), "another member would get these events");
        let buffers = &mut shared.buffers;
        std::mem::swap(&mut self.events, &mut buffers.events);
        std::mem::swap(&mut self.actions, &mut buffers.actions);
        if !buffers.actions.is_empty() {
            assert!(self.phase == Phase::New, "only a new member has actions between two turns");
            self.actions.extend(std::mem::take(&mut buffers.actions));
        }
        self.node.swap_buffers(&mut buffers.steps);
    }
}
