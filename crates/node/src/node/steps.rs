//! The next inputs of the Raft algorithm, which result from the effects of earlier ones.

use driftless_raft::{Effects, Input, Note};
use std::collections::VecDeque;

/// The queue of inputs for the next steps of the algorithm.
#[derive(Debug)]
pub(super) struct Steps {
    due: VecDeque<Input>,
    /// Reused for its allocated memory.
    effects: Effects,
    /// The notes of earlier steps, if they are recorded.
    recorded: Option<Vec<Note>>,
    is_proposal_refused: bool,
}

impl Steps {
    pub(super) fn new() -> Self {
        let effects = Effects::with_notes();
        Self { due: VecDeque::new(), effects, recorded: None, is_proposal_refused: false }
    }

    /// Adds `input` after all waiting ones.
    pub(super) fn then(&mut self, input: Input) {
        self.due.push_back(input);
    }

    /// Adds `input` after all waiting ones, and takes the first.
    pub(super) fn begin(&mut self, input: Input) -> Input {
        if let Some(first) = self.due.pop_front() {
            self.due.push_back(input);
            first
        } else {
            input
        }
    }

    /// The next input.
    pub(super) fn next(&mut self) -> Option<Input> {
        self.due.pop_front()
    }

    /// Removes the last input.
    pub(super) fn cancel_last(&mut self) {
        self.due.pop_back();
    }

    /// Returns an empty list for the effects of the next step.
    pub(super) fn take_effects(&mut self) -> Effects {
        // A step may begin while the effects of another one are carried out.
        std::mem::replace(&mut self.effects, Effects::with_notes())
    }

    /// Takes the list back for reuse. It must be empty, except for its notes.
    pub(super) fn put_back(&mut self, mut effects: Effects) {
        match (&mut self.recorded, &mut effects.notes) {
            (Some(recorded), Some(notes)) => recorded.append(notes),
            (None, Some(notes)) => notes.clear(),
            (_, None) => {}
        }
        self.effects = effects;
    }

    /// Records the reasons for the algorithm's decisions from now on.
    pub(super) fn record_notes(&mut self) {
        self.recorded.get_or_insert_default();
    }

    /// Takes the recorded reasons.
    pub(super) fn take_notes(&mut self) -> Vec<Note> {
        self.recorded.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The algorithm refuses the proposal.
    pub(super) fn refuse_proposal(&mut self) {
        self.is_proposal_refused = true;
    }

    /// Whether a proposal was refused since the last call.
    pub(super) fn take_refusal(&mut self) -> bool {
        std::mem::take(&mut self.is_proposal_refused)
    }
}
