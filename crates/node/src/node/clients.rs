//! Requests of this member's clients. A leader proposes their commands, and a follower forwards
//! them to the leader. Reads are answered once they are confirmed. All requests fail at their
//! deadline.

use crate::envelope::{ENVELOPE_BYTES, OPEN_SESSION_BYTES};
use crate::node::Node;
use crate::port::{Action, Answer, ClientRequest, MESSAGE_PAYLOAD_MAX, RequestError};
use crate::requests::proposals::TAKEN_MAX;
use crate::requests::{refuse, refuse_all};
use crate::retry::HOUSEKEEPING_US;
use crate::storage::log_space::entry_bytes;
use crate::storage::payloads::new_entry;
use crate::timekeeper::TICK_BYTES;
use bytes::Bytes;
use driftless_codec::frame::ForwardRefusal;
use driftless_codec::{Entry, EntryKind, PeerFrame, Version};
use driftless_raft::{Input, Moment, NodeId, Role, Time};

/// The approximate maximum size of the commands in one forwarding frame.
const FORWARD_BYTES_MAX: u64 = 1 << 20;

impl Node {
    pub(super) fn on_client_request(
        &mut self,
        moment: Moment,
        request: ClientRequest,
        actions: &mut Vec<Action>,
    ) {
        match request {
            ClientRequest::Propose { token, .. } | ClientRequest::Read { token, .. }
                if self.is_witness() =>
            {
                refuse(token, RequestError::Witness, actions);
            }
            ClientRequest::Propose { token, command, deadline } => {
                let (bytes, bytes_max) = (command.len(), self.command_bytes_max());
                let taken = if bytes > bytes_max {
                    Err(RequestError::TooLarge { bytes, bytes_max })
                } else if self.has_no_space_for(&command, moment.now) {
                    Err(RequestError::DiskFull)
                } else {
                    self.requests.proposals.submit(token, command, deadline)
                };
                if let Err(error) = taken {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::Read { token, deadline } => {
                if let Err(error) = self.requests.reads.submit(token, deadline) {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::Change { token, change, deadline } => {
                if let Err(error) =
                    self.changes.submit(token, change, deadline, self.sharing.is_alone())
                {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::AskLeader { token, request, deadline } => {
                if let Err(error) = self.request_from_application(token, request, deadline) {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::Transfer { token, to, deadline } => {
                if let Err(error) = self.request_transfer(moment, token, to, deadline, actions) {
                    refuse(token, error, actions);
                }
            }
            ClientRequest::PromoteWhenReady { token, learners } => {
                if self.raft.role() == Role::Leader {
                    self.step(moment, Input::PromoteWhenReady { learners }, actions);
                    actions.push(Action::Answer { token, answer: Answer::Changed });
                } else {
                    let leader = self.raft.leader();
                    refuse(token, RequestError::NotLeader { leader }, actions);
                }
            }
        }
    }

    /// Whether a client's command is refused at once because a disk is full.
    fn has_no_space_for(&self, command: &Bytes, now: Time) -> bool {
        match self.raft.role() {
            Role::Leader => self.is_out_of_space(now) && !self.storage.space.frees_space(command),
            _ => self.storage.space.lags(now, self.raft.last().index),
        }
    }

    /// The size of the largest command that this member accepts, and all members can receive.
    pub(super) fn command_bytes_max(&self) -> usize {
        // A command that can never fit into the queue would otherwise be refused as `Busy`, and the
        // client would retry it forever.
        let may_wait = self.options.pending_bytes_max.saturating_sub(ENVELOPE_BYTES);
        let accepted = self.options.command_bytes_max.min(may_wait);
        if self.agreed_version() >= Version::AGREEMENT {
            accepted
        } else {
            accepted.min(MESSAGE_PAYLOAD_MAX as usize)
        }
    }

    /// As leader: proposes all waiting entries that the log has space for now.
    pub(super) fn propose(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        while self.propose_some(moment, actions) {}
    }

    /// Makes one proposal from the waiting entries. Returns whether the proposal has reached its
    /// maximum size, in which case more entries may be waiting.
    fn propose_some(&mut self, moment: Moment, actions: &mut Vec<Action>) -> bool {
        let is_waiting =
            !self.requests.forwarded.is_empty() || self.requests.proposals.is_waiting();
        if !is_waiting && !self.timekeeper.is_due() {
            return false;
        }
        let needs_tick = match self.timekeeper.is_used_at(self.agreed_versions()) {
            Some(true) => self.timekeeper.is_outdated(moment.now, self.raft.term()),
            // The entries of earlier leaders may contain the agreement, and ticks.
            Some(false) if self.applier.applied().term != self.raft.term() => return false,
            Some(false) | None => false,
        };
        let is_out_of_space = self.is_out_of_space(moment.now);
        if is_out_of_space {
            self.refuse_for_full_disk(actions);
        }
        if self.storage.payloads.unapplied_bytes() > self.pending_bytes_max() {
            self.refuse_forwarded(ForwardRefusal::Busy, actions);
            return false;
        }
        let budget = self.storage.space.budget();
        let mut free = if is_out_of_space { budget.freeing } else { budget.any };
        let mut entries: Vec<Entry> = Vec::new();
        if free >= entry_bytes(OPEN_SESSION_BYTES)
            && let Some(open) = self.requests.proposals.open_session(moment.now)
        {
            free -= entry_bytes(open.len());
            entries.push(new_entry(EntryKind::Session, open));
        }
        let tick_bytes = if needs_tick { entry_bytes(TICK_BYTES) } else { 0 };
        let tick_fits = needs_tick && free >= tick_bytes;
        free = free.saturating_sub(tick_bytes);
        let forwarded = self.requests.forwarded.take(&mut free);
        entries.extend(forwarded.iter().map(|(_, kind, bytes)| new_entry(*kind, bytes.clone())));
        let space = &self.storage.space;
        let is_allowed = |command: &Bytes| !is_out_of_space || space.frees_space(command);
        let own = self.requests.proposals.take_allowed(free, is_allowed);
        let is_full = own.len() == TAKEN_MAX;
        let sequences: Vec<u64> = own.iter().map(|(sequence, _)| *sequence).collect();
        entries.extend(own.into_iter().map(|(_, payload)| new_entry(EntryKind::Command, payload)));
        // The last space of a full disk is for commands that free some.
        let is_for_timer = needs_tick && self.timekeeper.is_due() && !is_out_of_space;
        let has_tick = tick_fits
            && (is_for_timer || entries.iter().any(|entry| entry.kind == EntryKind::Command));
        if has_tick {
            entries.insert(0, new_entry(EntryKind::Noop, self.timekeeper.tick(moment)));
        }
        self.claim_space(tick_bytes, is_for_timer && !has_tick, actions);
        if entries.is_empty() {
            return false;
        }
        let count = entries.len() as u64;
        self.storage.payloads.offer(entries.into());
        self.step(moment, Input::Propose { count }, actions);
        let is_refused = self.steps.take_refusal();
        if is_refused {
            self.storage.payloads.end_offer();
            self.requests.proposals.put_back(sequences.into_iter());
            self.requests.forwarded.put_back(forwarded);
            self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
        } else if has_tick {
            self.timekeeper.appended(moment.now, self.raft.last());
        }
        is_full && !is_refused
    }

    /// When this member must append a tick for a timer.
    pub(super) fn tick_deadline(&self) -> Option<Time> {
        let is_used = self.timekeeper.is_used_at(self.agreed_versions())?;
        let deadline = self.timekeeper.deadline(self.raft.term(), self.applier.applied().index);
        deadline.filter(|_| is_used && self.raft.role() == Role::Leader)
    }

    /// Refuses all waiting commands except those that free space.
    fn refuse_for_full_disk(&mut self, actions: &mut Vec<Action>) {
        let space = &self.storage.space;
        let frees_space = |command: &Bytes| space.frees_space(command);
        let answers =
            self.requests.proposals.refuse_unsent_except(RequestError::DiskFull, frees_space);
        refuse_all(answers, actions);
        let is_allowed = |kind, payload: &Bytes| space.is_allowed_when_full(kind, payload);
        for (peer, frame) in
            self.requests.forwarded.refuse_except(ForwardRefusal::DiskFull, is_allowed)
        {
            self.peers.send(peer, &frame, actions);
        }
    }

    /// The entries that are still waiting did not fit into the log. Asks the log for more space,
    /// and refuses forwarded entries if too many are waiting.
    fn claim_space(&mut self, tick_bytes: u64, is_tick_waiting: bool, actions: &mut Vec<Action>) {
        let unfitting =
            self.requests.forwarded.next_bytes().or_else(|| self.requests.proposals.next_bytes());
        let unfitting = unfitting.or(is_tick_waiting.then_some(0)).map(|bytes| bytes + tick_bytes);
        if let Some(job) = unfitting.and_then(|bytes| self.storage.space.request_claim(bytes)) {
            actions.push(Action::Log(job));
        }
        if self.requests.forwarded.bytes() > self.pending_bytes_max() {
            self.refuse_forwarded(ForwardRefusal::Busy, actions);
        }
    }

    /// As follower: forwards all waiting commands to the leader.
    pub(super) fn forward(&mut self, moment: Moment, leader: NodeId, actions: &mut Vec<Action>) {
        if !self.peers.reaches(leader) || !self.requests.proposals.may_forward(moment.now) {
            return;
        }
        if self.requests.proposals.session().is_none()
            && !self.is_witness()
            && let Some(open) = self.requests.proposals.open_session(moment.now)
        {
            let frame = PeerFrame::Forward { entries: vec![(EntryKind::Session, open)] };
            self.send_to_leader(moment, leader, &frame, actions);
        }
        while let Some(bytes) = self.requests.proposals.next_bytes() {
            let own = self.requests.proposals.take(FORWARD_BYTES_MAX.max(bytes));
            if own.is_empty() {
                break;
            }
            let entries = own.into_iter().map(|(_, payload)| (EntryKind::Command, payload));
            let frame = PeerFrame::Forward { entries: entries.collect() };
            self.send_to_leader(moment, leader, &frame, actions);
        }
    }

    /// Proposes entries that the node itself creates. If this member does not lead, they are
    /// forwarded to the leader.
    pub(super) fn propose_own(
        &mut self,
        moment: Moment,
        kind: EntryKind,
        payloads: &[Bytes],
        actions: &mut Vec<Action>,
    ) {
        let me = self.raft.id();
        match self.raft.leader() {
            Some(leader) if leader == me => {
                let entries = payloads.iter().map(|payload| (me, kind, payload.clone()));
                self.requests.forwarded.add(entries);
            }
            Some(leader) => {
                let entries = payloads.iter().map(|payload| (kind, payload.clone())).collect();
                self.send_to_leader(moment, leader, &PeerFrame::Forward { entries }, actions);
            }
            None => {}
        }
    }

    /// Sends a request to the leader. If the cluster is quiesced, the Raft algorithm then expects to
    /// hear from the leader again.
    pub(super) fn send_to_leader(
        &mut self,
        moment: Moment,
        leader: NodeId,
        frame: &PeerFrame,
        actions: &mut Vec<Action>,
    ) {
        self.peers.send(leader, frame, actions);
        self.end_quiescence(moment, actions);
    }

    /// Tells the Raft algorithm about a request that it does not handle itself. If the cluster is
    /// quiesced, the leader sends heartbeats again, and a follower expects them.
    pub(super) fn end_quiescence(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        if self.options.raft.quiesce_after_us.is_some() {
            self.step(moment, Input::Forwarded, actions);
        }
    }

    /// Refuses all forwarded entries, and tells the followers which of their commands are refused.
    pub(super) fn refuse_forwarded(&mut self, refusal: ForwardRefusal, actions: &mut Vec<Action>) {
        // Followers call this in every turn, usually without entries.
        if self.requests.forwarded.is_empty() {
            return;
        }
        for (peer, frame) in self.requests.forwarded.refuse(refusal) {
            self.peers.send(peer, &frame, actions);
        }
    }

    pub(super) fn forward_refused(
        &mut self,
        moment: Moment,
        refusal: ForwardRefusal,
        sequences: &[u64],
        actions: &mut Vec<Action>,
    ) {
        let error = match refusal {
            ForwardRefusal::NotLeader => None,
            ForwardRefusal::Busy => Some(RequestError::Busy),
            ForwardRefusal::DiskFull => Some(RequestError::DiskFull),
        };
        refuse_all(self.requests.proposals.refused(sequences, error), actions);
        self.requests.proposals.pause(moment.now.after(HOUSEKEEPING_US));
    }

    pub(super) fn serve_reads(&mut self, actions: &mut Vec<Action>) {
        if self.requests.proposals.awaits_initial() {
            return;
        }
        for token in self.requests.reads.ready(self.applier.applied().index) {
            let differs = self.differs(self.raft.id());
            let answer =
                if differs { Answer::Refused(RequestError::Corrupt) } else { Answer::ReadReady };
            actions.push(Action::Answer { token, answer });
        }
    }
}
