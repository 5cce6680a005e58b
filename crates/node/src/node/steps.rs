//! The next inputs of the Raft algorithm, which result from the effects of earlier ones.

use driftless_raft::{Effects, Input, Note};
use std::collections::VecDeque;

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct Steps {
    due: VecDeque<Input>,
    /// Reused for its allocated memory.
    effects: Effects,
    is_proposal_refused: bool,
}

impl Steps {
    pub(crate) fn new() -> Self {
        Self { due: VecDeque::new(), effects: Effects::new(), is_proposal_refused: false }
    }

    /// Adds `input` after all waiting ones.
    pub(crate) fn then(&mut self, input: Input) {
        self.due.push_back(input);
    }

    /// Adds `input` after all waiting ones, and takes the first.
    pub(crate) fn begin(&mut self, input: Input) -> Input {
        if let Some(first) = self.due.pop_front() {
            self.due.push_back(input);
            first
        } else {
            input
        }
    }

    /// The next input.
    pub(crate) fn next(&mut self) -> Option<Input> {
        self.due.pop_front()
    }

    /// Removes the last input.
    pub(crate) fn cancel_last(&mut self) {
        self.due.pop_back();
    }

    /// Returns an empty list for the effects of the next step.
    pub(crate) fn take_effects(&mut self) -> Effects {
        std::mem::take(&mut self.effects)
    }

    /// Takes the list back for reuse. It must be empty, but its notes are kept.
    pub(crate) fn put_back(&mut self, effects: Effects) {
        self.effects = effects;
    }

    /// Records the reasons for the algorithm's decisions from now on.
    pub(crate) fn record_notes(&mut self) {
        self.effects.notes.get_or_insert_default();
    }

    /// Takes the recorded reasons.
    pub(crate) fn take_notes(&mut self) -> Vec<Note> {
        self.effects.notes.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The algorithm refuses the proposal.
    pub(crate) fn refuse_proposal(&mut self) {
        self.is_proposal_refused = true;
    }

    /// Whether a proposal was refused since the last call.
    pub(crate) fn take_refusal(&mut self) -> bool {
        std::mem::take(&mut self.is_proposal_refused)
    }
}
