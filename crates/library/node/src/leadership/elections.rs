//! Finds the reason for each change of leader, in the notes of the step in which this member lost the
//! previous one. The peer protocol carries no reasons, so each member reports what it has seen itself.

use crate::Node;
use crate::port::{Election, ElectionReason, HandOver};
use driftless_raft::{Input, Message, NodeId, Note, Term, Time};
use std::collections::VecDeque;

/// How many elections are kept.
const RECENT_MAX: usize = 16;

/// This member's record of its leaders.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// Oldest first.
    recent: VecDeque<Election>,
    /// Why the last of these leaders was lost. Before the first, whether an election was seen.
    reason: Option<ElectionReason>,
    /// When the last message of the leader arrived.
    heard_at: Time,
    /// Whether this member follows a leader that has quiesced.
    is_quiesced: bool,
    /// When this member last led, or the last quiescence ended.
    expects_leader_since: Time,
    /// Whether this member leads, and has told another to take over.
    has_handed_over: bool,
    stepped_at: Time,
    /// When this process continued after a long pause, and its length in microseconds.
    pause: Option<(Time, u64)>,
}

impl Elections {
    /// Since when this member has neither led nor heard from a leader. `None` while it expects no heartbeats.
    pub(crate) fn without_leader_since(&self) -> Option<Time> {
        (!self.is_quiesced).then_some(self.heard_at.max(self.expects_leader_since))
    }
}

/// The facts about the input of a step that its notes do not contain.
#[derive(Clone, Copy)]
pub(crate) enum StepInput {
    Message { from: NodeId },
    VoteRequest { from: NodeId, transfer: bool },
    Paused,
    Other,
}

impl StepInput {
    pub(crate) fn of(input: &Input) -> Self {
        match *input {
            Input::Receive { from, message: Message::RequestVote { transfer, .. } } => {
                Self::VoteRequest { from, transfer }
            }
            Input::Receive { from, .. } => Self::Message { from },
            Input::Paused => Self::Paused,
            _ => Self::Other,
        }
    }
}

impl Node {
    /// The latest changes of leader that this member has seen, oldest first.
    pub fn elections(&self) -> impl DoubleEndedIterator<Item = Election> {
        self.elections.recent.iter().copied()
    }

    /// To be called after each step of the algorithm.
    pub(crate) fn observe_leader(&mut self, now: Time, step_input: StepInput, notes: &[Note]) {
        let since_step = now.since(std::mem::replace(&mut self.elections.stepped_at, now));
        if matches!(step_input, StepInput::Paused)
            && since_step >= self.options.raft.election_timeout_us / 2
        {
            self.elections.pause = Some((now, since_step));
        }
        if std::mem::replace(&mut self.elections.is_quiesced, self.raft.is_quiesced_follower()) {
            self.elections.expects_leader_since = now;
        }
        for note in notes {
            match note {
                Note::TransferHandedOver { .. } => self.elections.has_handed_over = true,
                Note::TransferFailed { .. } => self.elections.has_handed_over = false,
                _ => {}
            }
        }
        let current = self.raft.leader().map(|leader| (leader, self.raft.term()));
        let last = self.elections.recent.back().map(|last| (last.leader, last.term));
        if current.is_none() || current != last {
            self.leader_is_lost(now, last, step_input, notes);
            self.elections.has_handed_over = false;
        }
        let Some((leader, term)) = current else { return };
        if leader == self.raft.id() {
            self.elections.expects_leader_since = now;
        }
        // The member may have found its previous leader again, in the same term.
        let reason = self.elections.reason.take();
        if matches!(step_input, StepInput::Message { from } if from == leader) || current != last {
            self.elections.heard_at = now;
        }
        if current != last {
            let reason = reason.unwrap_or(ElectionReason::Earlier(self.raft.id()));
            if self.elections.recent.len() == RECENT_MAX {
                self.elections.recent.pop_front();
            }
            self.elections.recent.push_back(Election { term, leader, reason });
        }
    }

    /// After this step, the `last` leader is not the current one. The first reason is kept.
    #[cold]
    fn leader_is_lost(
        &mut self,
        now: Time,
        last: Option<(NodeId, Term)>,
        step_input: StepInput,
        notes: &[Note],
    ) {
        if self.elections.reason.is_some() {
            return;
        }
        self.elections.reason = if let Some((old, _)) = last {
            Some(self.why_lost(now, old, step_input, notes))
        } else {
            let takes_part = matches!(step_input, StepInput::VoteRequest { .. })
                || notes.iter().any(|note| matches!(note, Note::ElectionStarted { .. }));
            takes_part.then_some(ElectionReason::Start(self.raft.id()))
        };
    }

    fn why_lost(
        &self,
        now: Time,
        old: NodeId,
        step_input: StepInput,
        notes: &[Note],
    ) -> ElectionReason {
        let (me, timeout_us) = (self.raft.id(), self.options.raft.election_timeout_us);
        // After a pause, the timers of this member say nothing about the others or about its disk.
        if let Some((_, us)) = self.elections.pause.filter(|(at, _)| now.since(*at) < timeout_us) {
            return ElectionReason::Paused(me, us);
        }
        let noted = |is_it: fn(&Note) -> bool| notes.iter().any(is_it);
        // The old leader may learn of the new term from any response, before it is asked for its vote.
        let is_transfer = self.elections.has_handed_over
            || matches!(step_input, StepInput::VoteRequest { transfer: true, .. })
            || noted(|note| matches!(note, Note::TransferTaken { .. } | Note::Resigned { .. }));
        let silent_us = now.since(self.elections.heard_at);
        if noted(|note| matches!(note, Note::QuorumLost { .. })) {
            ElectionReason::QuorumLost(old)
        } else if noted(|note| matches!(note, Note::LeaderRemoved { .. }))
            || is_transfer && !self.raft.membership().voters.contains(&old)
        {
            ElectionReason::Removed(old)
        } else if is_transfer {
            let has_resigned = noted(|note| matches!(note, Note::Resigned { .. }));
            ElectionReason::HandedOver(
                old,
                self.why_hand_over(now, has_resigned).filter(|_| old == me),
            )
        } else if noted(|note| matches!(note, Note::LeaderLost { .. })) {
            ElectionReason::ConnectionLost(old)
        } else if matches!(step_input, StepInput::VoteRequest { from, .. } if from == old) {
            ElectionReason::SteppedDown(old)
        } else if old != me && silent_us >= timeout_us / 2 {
            ElectionReason::Silent(old, silent_us)
        } else {
            ElectionReason::Missed(me)
        }
    }

    fn why_hand_over(&self, now: Time, has_resigned: bool) -> Option<HandOver> {
        if !has_resigned && !self.changes.transfers.is_empty() {
            return Some(HandOver::Requested);
        }
        self.why_unfit(now).map(HandOver::Unfit).or(has_resigned.then_some(HandOver::Standstill))
    }
}
