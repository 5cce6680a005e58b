//! The conversion of states to arrays of numbers, and back.

use super::maximal::Extent;
use super::{DeepSearch, MEMBERS_MAX};
use crate::action::Action;
use crate::search::{Step, steps};
use crate::state::State;
use driftless_raft::Term;
use std::collections::VecDeque;

/// A state: the numbers of its parts.
#[derive(Clone, Copy)]
pub(super) struct PackedState {
    pub(super) members: [u32; MEMBERS_MAX],
    /// The messages in flight to each member.
    pub(super) inboxes: [u32; MEMBERS_MAX],
    pub(super) history: u32,
    pub(super) budget: u32,
    /// Its index in `DeepSearch::predecessors`.
    pub(super) number: u32,
}

/// The frontier. Memory is released while states are taken out.
#[derive(Default)]
pub(super) struct Queue {
    pub(super) chunks: VecDeque<Vec<PackedState>>,
    pub(super) len: usize,
}

impl Queue {
    const CHUNK: usize = 1 << 16;

    pub(super) fn push(&mut self, state: PackedState) {
        if self.len.is_multiple_of(Self::CHUNK) {
            self.chunks.push_back(Vec::with_capacity(Self::CHUNK));
        }
        self.chunks.back_mut().expect("a chunk was added").push(state);
        self.len += 1;
    }
}

/// Properties of a member that the search reads often.
#[derive(Clone, Copy)]
pub(super) struct Traits {
    pub(super) may_crash: bool,
    /// See `Member::electable_from`.
    pub(super) electable_from: Term,
}

/// A step as a number: the member, the kind, and a detail that depends on the kind.
#[derive(Clone, Copy)]
pub(super) struct PackedStep(pub(super) u32);

/// A message arrives. The detail is its number.
pub(super) const DELIVER: u32 = 0;
/// An action of one member. The detail is its index in `DeepSearch::own`.
pub(super) const OWN: u32 = 1;
/// The clocks advance. The detail is the index in `Rules::clock_steps`.
pub(super) const CLOCKS: u32 = 2;
/// A client requests a read. The detail is the ID of the read.
pub(super) const READ: u32 = 3;
/// The sender's driver reports that a message has arrived. The detail is the number of the message.
pub(super) const REPORT: u32 = 4;
/// A message arrives, and will arrive again. The detail is its number.
pub(super) const DELIVER_AGAIN: u32 = 5;

impl PackedStep {
    pub(super) fn new(id: usize, kind: u32, detail: u32) -> Self {
        assert!(detail < 1 << 26, "the number of a message takes more than 26 bits");
        Self((id as u32) << 29 | kind << 26 | detail)
    }

    pub(super) fn id(self) -> usize {
        (self.0 >> 29) as usize
    }

    pub(super) fn kind(self) -> u32 {
        self.0 >> 26 & 7
    }

    pub(super) fn detail(self) -> usize {
        (self.0 & ((1 << 26) - 1)) as usize
    }
}

/// The result of a step.
#[derive(Clone, Copy)]
pub(super) struct PackedOutcome {
    pub(super) member: u32,
    /// A range of `DeepSearch::sent`.
    pub(super) sent: (u32, u32),
    /// The events that the history must record: an index in `DeepSearch::recorded`, or `NONE`.
    pub(super) recorded: u32,
    /// The situations that the step reached, as bits.
    pub(super) situations: u32,
}

/// No number.
pub(super) const NONE: u32 = u32::MAX;

/// Identifies a state.
pub(super) struct Key {
    /// The fingerprint of its members and its history.
    pub(super) fingerprint: u64,
    pub(super) extent: Extent,
}

impl DeepSearch<'_> {
    /// A state without its messages.
    pub(super) fn without_messages(&self, packed: &PackedState) -> State {
        let members = packed.members[..self.size].iter();
        State {
            members: members.map(|&at| self.members.parts[at as usize].clone()).collect(),
            network: Vec::new(),
            history: self.histories.parts[packed.history as usize].clone(),
            budget: self.budgets[packed.budget as usize],
            rules: self.start.rules.clone(),
            profile: self.start.profile,
            cache: self.start.cache.clone(),
            setup: self.start.setup.clone(),
        }
    }

    pub(super) fn unpack(&self, packed: &PackedState) -> State {
        let mut state = self.without_messages(packed);
        for &inbox in &packed.inboxes[..self.size] {
            let messages = self.inboxes.get(inbox).iter();
            state.network.extend(messages.map(|&at| self.messages.parts[at as usize].clone()));
        }
        state.network.sort_by_key(|envelope| envelope.hash);
        state
    }

    /// A step as an action of `state`.
    pub(super) fn action(&self, state: &State, step: PackedStep) -> Action {
        match step.kind() {
            kind @ (DELIVER | DELIVER_AGAIN) => {
                let message = &self.messages.parts[step.detail()].value;
                let at = state.network.iter().position(|other| other.value == *message);
                let at = at.expect("the message is in flight");
                if kind == DELIVER { Action::Deliver(at) } else { Action::DeliverAgain(at) }
            }
            OWN => {
                let member = &state.members[step.id()].value;
                let (rules, budget) = (&self.start.rules, &self.start.budget);
                rules.enabled(step.id(), self.size, member, budget)[step.detail()]
            }
            CLOCKS => Action::AdvanceClocks(step.detail()),
            _ => Action::Read(step.id()),
        }
    }

    /// The steps from the first state to the state with this number.
    pub(super) fn steps_to(&self, mut number: u32) -> Vec<Step> {
        let mut taken = Vec::new();
        while number != 0 {
            let (from, step) = self.predecessors[number as usize];
            taken.push(step);
            number = from;
        }
        steps(self.start, taken.into_iter().rev(), |state, step| self.action(state, step))
    }
}
