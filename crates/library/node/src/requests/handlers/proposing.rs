//! How a leader turns the waiting commands into entries, as far as its log has space for them.

use crate::Node;
use crate::envelope::OPEN_SESSION_BYTES;
use crate::port::{Action, RequestError};
use crate::requests::forwarded::ForwardedEntry;
use crate::requests::proposals::TAKEN_MAX;
use crate::requests::refuse_all;
use crate::storage::log_space::entry_bytes;
use crate::storage::payloads::new_entry;
use crate::timekeeper::TICK_BYTES;
use bytes::Bytes;
use driftless_codec::frame::ForwardRefusal;
use driftless_codec::{Entry, EntryKind};
use driftless_raft::{Input, Moment, Role, Time};

/// The entries of one proposal, and what is needed to queue them again if the algorithm refuses it.
#[derive(Default)]
struct Proposal {
    entries: Vec<Entry>,
    forwarded: Vec<ForwardedEntry>,
    /// The sequence numbers of the commands of this member's clients.
    own_sequences: Vec<u64>,
    /// Whether the first entry is a tick.
    has_tick: bool,
}

/// When a proposal begins with a tick, the entry that tells the state machine the time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TickNeed {
    /// The state machine uses no time, or the last tick is recent.
    None,
    /// Only if the proposal has a command.
    BeforeCommands,
    /// Also without a command, because a timer of the state machine is due.
    ForTimer,
}

impl TickNeed {
    /// The space that the log must have for the tick.
    fn bytes(self) -> u64 {
        if self == Self::None { 0 } else { entry_bytes(TICK_BYTES) }
    }
}

impl Node {
    /// As leader: proposes all waiting entries that the log has space for now.
    pub(crate) fn propose(&mut self, moment: Moment, actions: &mut Vec<Action>) {
        while self.propose_some(moment, actions) {}
    }

    /// Makes one proposal from the waiting entries. Returns whether it was accepted with the maximum
    /// number of this member's own commands, in which case more may be waiting.
    fn propose_some(&mut self, moment: Moment, actions: &mut Vec<Action>) -> bool {
        let has_work = !self.requests.forwarded.is_empty()
            || self.requests.proposals.is_waiting()
            || self.timekeeper.is_due();
        if !has_work || self.awaits_agreement_on_ticks() {
            return false;
        }

        let is_out_of_space = self.is_out_of_space(moment.now);
        if is_out_of_space {
            self.refuse_for_full_disk(actions);
        }
        if self.storage.payloads.unapplied_bytes() > self.pending_bytes_max() {
            self.refuse_forwarded(ForwardRefusal::Busy, actions);
            return false;
        }

        let tick = self.tick_need(moment.now, is_out_of_space);
        let proposal = self.take_proposal(moment, tick, is_out_of_space);
        let is_tick_waiting = tick == TickNeed::ForTimer && !proposal.has_tick;
        // Entries that still wait may need more log space.
        self.claim_space(tick.bytes(), is_tick_waiting, is_out_of_space, actions);
        if proposal.entries.is_empty() {
            return false;
        }

        let is_full = proposal.own_sequences.len() == TAKEN_MAX;
        let is_accepted = self.submit_proposal(moment, proposal, actions);
        is_accepted && is_full
    }

    /// Whether this leader cannot know yet if ticks are in use. The entries of earlier leaders that it has not
    /// applied may contain the agreement on that version, and ticks.
    fn awaits_agreement_on_ticks(&self) -> bool {
        self.timekeeper.is_used_at(self.agreed_versions()) == Some(false)
            && self.applier.applied().term != self.raft.term()
    }

    fn tick_need(&self, now: Time, is_out_of_space: bool) -> TickNeed {
        let is_used = self.timekeeper.is_used_at(self.agreed_versions()) == Some(true);
        if !is_used || !self.timekeeper.is_outdated(now, self.raft.term()) {
            return TickNeed::None;
        }

        // The last space of a full disk is for commands that free some.
        if self.timekeeper.is_due() && !is_out_of_space {
            TickNeed::ForTimer
        } else {
            TickNeed::BeforeCommands
        }
    }

    /// Takes the waiting entries that fit. The space goes first to this member's session, without which it cannot
    /// propose, and then to the tick, without which no command may follow.
    fn take_proposal(&mut self, moment: Moment, tick: TickNeed, is_out_of_space: bool) -> Proposal {
        let budget = self.storage.space.budget();
        let mut free_bytes = if is_out_of_space { budget.freeing } else { budget.any };
        let mut proposal = Proposal::default();

        if free_bytes >= entry_bytes(OPEN_SESSION_BYTES)
            && let Some(open) = self.requests.proposals.open_session(moment.now)
        {
            free_bytes -= entry_bytes(open.len());
            proposal.entries.push(new_entry(EntryKind::Session, open));
        }
        let tick_fits = free_bytes >= tick.bytes();
        free_bytes = free_bytes.saturating_sub(tick.bytes());

        // While space is short, forwarded entries must not keep this member's own commands out, nor the reverse.
        let reserved = self.own_share(is_out_of_space).min(free_bytes);
        free_bytes -= reserved;
        proposal.forwarded = self.requests.forwarded.take(&mut free_bytes);
        if !proposal.forwarded.is_empty() || self.requests.forwarded.is_empty() {
            free_bytes += reserved;
        }
        let forwarded = proposal.forwarded.iter();
        proposal.entries.extend(forwarded.map(|(_, kind, bytes)| new_entry(*kind, bytes.clone())));

        let space = &self.storage.space;
        let is_allowed = |command: &Bytes| !is_out_of_space || space.frees_space(command);
        let own = self.requests.proposals.take_allowed(free_bytes, is_allowed);
        proposal.own_sequences = own.iter().map(|(sequence, _)| *sequence).collect();
        proposal
            .entries
            .extend(own.into_iter().map(|(_, bytes)| new_entry(EntryKind::Command, bytes)));

        let wants_tick = match tick {
            TickNeed::None => false,
            TickNeed::BeforeCommands => {
                proposal.entries.iter().any(|entry| entry.kind == EntryKind::Command)
            }
            TickNeed::ForTimer => true,
        };
        if wants_tick && tick_fits {
            proposal.entries.insert(0, new_entry(EntryKind::Noop, self.timekeeper.tick(moment)));
            proposal.has_tick = true;
        }
        proposal
    }

    /// The space that forwarded entries leave for the next command of this member. On a full disk, deletions go first.
    fn own_share(&mut self, is_out_of_space: bool) -> u64 {
        let proposals = &mut self.requests.proposals;
        if is_out_of_space || proposals.session().is_none() {
            0
        } else {
            proposals.next_bytes().unwrap_or(0)
        }
    }

    /// Returns whether the algorithm has accepted the proposal. It refuses during a transfer of the leadership.
    fn submit_proposal(
        &mut self,
        moment: Moment,
        proposal: Proposal,
        actions: &mut Vec<Action>,
    ) -> bool {
        let count = proposal.entries.len() as u64;
        self.storage.payloads.offer(proposal.entries.into());
        self.step(moment, Input::Propose { count }, actions);

        if self.steps.take_refusal() {
            self.storage.payloads.end_offer();
            self.requests.proposals.put_back(proposal.own_sequences.into_iter());
            self.requests.forwarded.put_back(proposal.forwarded);
            self.refuse_forwarded(ForwardRefusal::NotLeader, actions);
            return false;
        }

        if proposal.has_tick {
            self.timekeeper.appended(moment.now, self.raft.last());
        }
        true
    }

    /// When this member must append a tick for a timer.
    pub(crate) fn tick_deadline(&self) -> Option<Time> {
        let is_used = self.timekeeper.is_used_at(self.agreed_versions())?;
        if !is_used || self.raft.role() != Role::Leader || self.lifecycle.is_stopping() {
            return None;
        }
        self.timekeeper.deadline(self.raft.term(), self.applier.applied().index)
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

    /// Asks the log for the space of the next waiting entry and its tick. Refuses forwarded entries if too many
    /// are waiting.
    fn claim_space(
        &mut self,
        tick_bytes: u64,
        is_tick_waiting: bool,
        is_out_of_space: bool,
        actions: &mut Vec<Action>,
    ) {
        let next_bytes = match self.requests.forwarded.next_bytes() {
            Some(bytes) => Some(bytes + self.own_share(is_out_of_space)),
            None => self.requests.proposals.next_bytes(),
        };
        if next_bytes.is_some() || is_tick_waiting {
            let bytes = next_bytes.unwrap_or(0) + tick_bytes;
            actions.extend(self.storage.space.request_claim(bytes).map(Action::Log));
        }

        if self.requests.forwarded.bytes() > self.pending_bytes_max() {
            self.refuse_forwarded(ForwardRefusal::Busy, actions);
        }
    }
}
